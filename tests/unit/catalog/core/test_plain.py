"""Addresses with something around them are made plain, and nothing else is touched."""

import pytest

from rostra.client import Instance
from rostra.common.model.address_parsing import endpoint_of, plain_address
from rostra.common.model.catalog import Node, Service, ServiceInstance


@pytest.mark.parametrize(
    ("text", "plain"),
    [
        ("[2001:db8::1]", ("2001:db8::1", 0)),
        ("[2001:db8::1]:80", ("2001:db8::1", 80)),
        ("[fe80::1%eth0]", ("fe80::1%eth0", 0)),
        ("192.0.2.3:80", ("192.0.2.3", 80)),
        ("http://192.0.2.16/x", ("192.0.2.16", 0)),
        ("https://web.example:8443/a?b#c", ("web.example", 8443)),
        ("http://[2001:db8::1]:80/", ("2001:db8::1", 80)),
        ("web.example:80", ("web.example", 80)),
        (" 192.0.2.3 ", ("192.0.2.3", 0)),
    ],
)
def test_what_stands_around_an_address_is_taken_off(text: str, plain: tuple[str, int]) -> None:
    assert plain_address(text) == plain
    assert plain_address(plain[0]) == (plain[0], 0)


@pytest.mark.ci
@pytest.mark.parametrize(
    "text",
    [
        *("", "192.0.2.3", "2001:db8::1", "fe80::1%eth0", "::ffff:192.0.2.3", "web.example", "web.example.", "_a_b"),
        *("/run/web.sock", "unix:///run/web.sock", "192.0.2.0/24", "192.0.2.3:http", "192.0.2.3:99999"),
        *("0.0.0.0:80", "[::]", "http://u:p@web/", "a b", "[web]"),
    ],
)
def test_what_is_plain_or_means_nothing_plain_stays_as_it_is(text: str) -> None:
    assert plain_address(text) == (text, 0)


@pytest.mark.parametrize(
    ("address", "port", "endpoint"),
    [
        ("192.0.2.3:80", 0, ("192.0.2.3", 80)),
        ("192.0.2.3:80", 81, ("192.0.2.3", 81)),
        ("https://db.example:8443/x", 0, ("db.example", 8443)),
        ("[2001:db8::1]", 1, ("2001:db8::1", 1)),
        ("2001:db8::1", 1, ("2001:db8::1", 1)),
        ("unix:///run/web.sock", 0, ("unix:///run/web.sock", 0)),
        ("", 0, ("192.0.2.9", 0)),
    ],
)
def test_agent_and_client_library_find_the_same_endpoint(address: str, port: int, endpoint: tuple[str, int]) -> None:
    node = "http://192.0.2.9:1"
    assert endpoint_of(ServiceInstance(Node("n", node), Service("web", "web", address=address, port=port), ())) == endpoint
    service = {"Service": "web", "ID": "web", "Address": address, "Port": port, "Tags": None, "Meta": None}
    found = Instance.from_json({"Node": {"Node": "n", "Address": node}, "Service": service, "Checks": None})
    assert (found.address, found.port) == endpoint
