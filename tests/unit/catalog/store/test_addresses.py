"""The keys of the address index: every spelling of an IP address has the same one."""

from ipaddress import IPv6Address
from itertools import combinations, product

import pytest

from rostra.common.model.address_parsing import canonical_address


@pytest.mark.ci
def test_every_way_to_omit_zeros_gives_the_canonical_address():
    for groups in product(("0", "a0"), repeat=8):
        address = IPv6Address(":".join(groups))
        runs = [(first, end) for first, end in combinations(range(9), 2) if set(groups[first:end]) == {"0"}]
        short = [f"{':'.join(groups[:first])}::{':'.join(groups[end:])}" for first, end in runs]
        spellings = (":".join(groups), address.exploded, str(address).upper(), f"{address}%eth0", *short)
        assert set(map(canonical_address, spellings)) == {str(address)}


@pytest.mark.parametrize(
    ("text", "expected"),
    [("http://10.0.0.1:80/x", "10.0.0.1"), ("::FFFF:a00:1", "::ffff:10.0.0.1"), ("db.example", ""), (":::", ""), ("", "")],
)
def test_only_the_ip_address_counts(text, expected):
    assert canonical_address(text) == expected
