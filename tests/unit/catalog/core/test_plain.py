"""Addresses with something around them are made plain, and nothing else is touched."""

from __future__ import annotations

import pytest

from rostra.common.model.catalog import Node, Registration, Service, ServiceAddress
from rostra.common.model.plain import plain_address, plain_registration, plain_service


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


def test_a_port_with_the_address_counts_where_none_is_given() -> None:
    tagged = {"wan": ServiceAddress("[2001:db8::1]:443", 0), "lan": ServiceAddress("10.0.0.1", 1)}
    service = plain_service(Service("web", "web", address="192.0.2.3:80", tagged_addresses=tagged))
    assert (service.address, service.port) == ("192.0.2.3", 80)
    assert service.tagged_addresses == {"wan": ServiceAddress("2001:db8::1", 443), "lan": ServiceAddress("10.0.0.1", 1)}
    assert plain_service(Service("web", "web", address="192.0.2.3:80", port=81)).port == 81


def test_node_and_service_of_a_registration_are_made_plain_and_a_plain_one_is_not_copied() -> None:
    plain = Registration(Node("n", "10.0.0.1", tagged_addresses={"wan": "10.0.0.2"}), service=Service("web", "web", address="10.0.0.1"))
    assert plain_registration(plain) is plain
    given = Registration(
        Node("n", "[::1]", tagged_addresses={"wan": "10.0.0.2:1"}), service=Service("web", "web", address="http://10.0.0.1")
    )
    expected = Registration(Node("n", "::1", tagged_addresses={"wan": "10.0.0.2"}), service=Service("web", "web", address="10.0.0.1"))
    assert plain_registration(given) == expected
