"""Who may be a member."""

import ipaddress

import pytest

from rostra.gossip.swim.admission import ANYWHERE, all_of, from_networks, lan_members, same_datacenter, servers_only, wan_members, within
from rostra.gossip.wire.address import Address
from rostra.gossip.wire.tags import encode_tags


@pytest.mark.parametrize(
    ("address", "is_inside"),
    [("10.1.2.3", True), ("10.2.0.1", False), ("fd00::1", True), ("fe80::1", False), ("::ffff:10.1.2.3", True), ("::ffff:9.9.9.9", False)],
)
def test_an_address_is_in_one_of_the_networks_or_outside(address: str, is_inside: bool) -> None:
    networks = within(["10.1.0.0/16", "fd00::/8"])
    ip = ipaddress.ip_address(address).packed
    assert networks(ip) is is_inside
    assert (from_networks(networks)("x", Address(ip, 1), b"") == "") is is_inside
    assert ANYWHERE(ip)


def test_an_address_that_is_none_is_in_no_network() -> None:
    assert not within(["0.0.0.0/0", "::/0"])(b"")
    assert not within(["0.0.0.0/0", "::/0"])(b"12345")


def test_all_rules_must_hold_and_the_first_that_does_not_says_why() -> None:
    rule = all_of(same_datacenter("dc1"), servers_only(frozenset({"rostra"})), from_networks(within(["10.0.0.0/8"])))
    inside, outside = Address(bytes([10, 0, 0, 1]), 1), Address(bytes([11, 0, 0, 1]), 1)
    server = {"dc": "dc1", "role": "rostra"}
    assert rule("x", inside, encode_tags(server)) == ""
    assert "11.0.0.1" in rule("x", outside, encode_tags(server))
    assert "'consul'" in rule("x", outside, encode_tags({**server, "role": "consul"}))
    assert "'dc2'" in rule("x", outside, encode_tags({"dc": "dc2"}))


SERVER = {"role": "rostra", "dc": "dc1", "wan_join_port": "8302"}


@pytest.mark.parametrize(
    ("name", "port", "tags", "is_wan"),
    [
        ("s1.dc1", 8302, SERVER, True),
        ("s1.dc1", 9302, SERVER | {"wan_join_port": "9302"}, True),
        ("s1.dc1", 8302, {"role": "consul", "dc": "dc1"}, True),
        ("s1", 8301, SERVER, False),
        ("s1.dc2", 8302, SERVER, False),
        ("edge.dc1", 8301, SERVER, False),
        ("edge.dc1", 8302, SERVER | {"wan_join_port": "-1"}, False),
        ("edge.dc1", 8302, SERVER | {"cluster": ""}, False),  # both pools on one port, at two addresses
        ("edge.dc1", 8302, {"role": "rostra-client", "dc": "dc1"}, False),
        ("edge.dc1", 8301, {"role": "consul", "dc": "dc1"}, False),
        ("serf", 8302, {}, False),
    ],
)
def test_a_member_belongs_to_exactly_one_pool(name: str, port: int, tags: dict[str, str], is_wan: bool) -> None:
    member = name, Address(bytes([10, 0, 0, 1]), port), encode_tags(tags)
    assert (not wan_members(*member), not lan_members(*member)) == (is_wan, not is_wan)


def test_the_reason_names_the_right_port_or_else_the_default() -> None:
    wan, lan = Address(bytes([10, 0, 0, 1]), 8302), Address(bytes([10, 0, 0, 1]), 8301)
    assert "LAN port 9301 " in lan_members("s1.dc1", wan, encode_tags(SERVER | {"lan_join_port": "9301"}))
    assert "LAN port (8301 by default)" in lan_members("s1.dc1", wan, encode_tags(SERVER))
    assert "WAN port 8302 " in wan_members("s1", lan, encode_tags(SERVER))
    assert "WAN port of a server (8302 by default)" in wan_members("s1", lan, encode_tags(SERVER | {"wan_join_port": "-1"}))
