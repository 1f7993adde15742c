"""Addresses: what is advertised, templates, and listeners that would collide."""

from collections.abc import Callable
from ipaddress import ip_address, ip_network
from typing import Any

import pytest

from rostra.common.model.identity import Identity
from rostra.config import network
from rostra.config.addresses.machine import InterfaceAddress, Machine, is_local, is_private, this_machine

CLIENT = "-data-dir=/data"
SEVERAL = Machine(
    "h", (InterfaceAddress("eth0", "10.0.0.1"), InterfaceAddress("docker0", "172.17.0.1"), InterfaceAddress("eth0", "fd00::1"))
)
PUBLIC_ONLY = Machine("h", (InterfaceAddress("lo", "127.0.0.1"), InterfaceAddress("eth0", "203.0.113.5")))
IPV6_ONLY = Machine("h", (InterfaceAddress("lo", "::1"), InterfaceAddress("eth0", "fe80::1"), InterfaceAddress("eth0", "fd00::1")))


def test_outside_development_the_client_listeners_are_for_this_machine_only(loaded: Callable[..., Any]) -> None:
    addresses = loaded(CLIENT).settings.addresses
    assert addresses.client == addresses.dns == addresses.http == addresses.grpc == ("127.0.0.1",)
    assert addresses.bind == "0.0.0.0"


def test_client_addresses_can_be_several_and_each_listener_can_have_its_own(loaded: Callable[..., Any]) -> None:
    addresses = loaded(CLIENT, "-client=127.0.0.1 10.1.2.3 127.0.0.1", "-hcl", 'addresses { http = "127.0.0.2" }').settings.addresses
    assert addresses.dns == ("127.0.0.1", "10.1.2.3")
    assert addresses.http == ("127.0.0.2",)


def test_the_only_private_address_is_advertised(loaded: Callable[..., Any]) -> None:
    result = loaded(CLIENT)
    assert (result.settings.addresses.advertise, result.origins["advertise_addr"]) == ("10.1.2.3", "private address of eth0")
    assert result.settings.addresses.advertise_wan == "10.1.2.3"
    assert loaded(CLIENT, machine=IPV6_ONLY).settings.addresses.advertise == "fd00::1"


def test_several_private_addresses_are_listed_and_none_is_guessed(problems: Callable[..., Any]) -> None:
    assert problems(CLIENT, machine=SEVERAL) == (
        "-advertise: this machine has multiple private addresses (10.0.0.1 (eth0), 172.17.0.1 (docker0)): choose one with -advertise or "
        "-bind",
    )
    assert problems(CLIENT, machine=PUBLIC_ONLY) == (
        "-advertise: this machine has no private address: set the address to advertise with -advertise or -bind",
    )


@pytest.mark.parametrize(
    ("argv", "advertised"),
    [(["-advertise=10.9.9.9"], "10.9.9.9"), (["-bind=10.0.0.1"], "10.0.0.1"), (["-bind=10.0.0.1", "-advertise=10.9.9.9"], "10.9.9.9"),
     (["-hcl=advertise_addr_ipv4 = \"10.7.7.7\""], "10.7.7.7"), (["-bind={{ GetInterfaceIP \"docker0\" }}"], "172.17.0.1"),
     (["-hcl=advertise_addr_ipv6 = \"fd00::7\""], "fd00::7")],
)  # fmt: skip
def test_what_is_advertised_can_be_said(argv: list[str], advertised: str, loaded: Callable[..., Any]) -> None:
    assert loaded(CLIENT, *argv, machine=SEVERAL).settings.addresses.advertise == advertised


def test_an_address_that_nobody_can_reach_is_not_advertised(problems: Callable[..., Any]) -> None:
    assert (
        problems(CLIENT, "-advertise=0.0.0.0")[0]
        == "-advertise: advertise_addr: cannot advertise 0.0.0.0: other nodes cannot connect to this address"
    )
    assert "is not an IPv6 address" in problems(CLIENT, "-hcl", 'advertise_addr_ipv6 = "10.0.0.1"')[0]


def test_templates_are_filled_in_by_the_machine(loaded: Callable[..., Any], problems: Callable[..., Any]) -> None:
    addresses = loaded(
        CLIENT, "-bind={{ GetPrivateIP }}", '-client={{GetInterfaceIP "eth1"}}', "-advertise-wan={{ GetPublicIP }}"
    ).settings.addresses
    assert (addresses.bind, addresses.client, addresses.advertise_wan) == ("10.1.2.3", ("198.51.100.7",), "198.51.100.7")
    assert problems(CLIENT, "-bind={{ GetAllInterfaces }}") == (
        '-bind: bind_addr: GetAllInterfaces returns interfaces, not an address: add | attr "address"',
    )
    assert problems(CLIENT, "-bind={{ GetPrivateIP }}x") == ('-bind: bind_addr: "10.1.2.3x" is not an IP address',)
    assert problems(CLIENT, '-bind={{ GetInterfaceIP "eth9" }}') == (
        '-bind: bind_addr: {{ GetInterfaceIP "eth9" }}: no address on this machine matches',
    )


def test_a_template_that_finds_nothing_is_as_if_it_were_not_given(loaded: Callable[..., Any]) -> None:
    result = loaded(CLIENT, "-bind=127.0.0.5", "-advertise={{ GetInterfaceIP `eth9` }}", "-client={{ GetInterfaceIP `eth9` }}")
    assert (result.settings.addresses.advertise, result.settings.addresses.client) == ("127.0.0.5", ("127.0.0.1",))
    assert sum("no address on this machine matches" in warning for warning in result.warnings) == 2


def test_addresses_and_templates_can_stand_together(loaded: Callable[..., Any]) -> None:
    result = loaded(
        CLIENT, "-client=127.0.0.1 {{ GetInterfaceIP `eth1` }} {{ GetInterfaceIP `eth9` }}", "-retry-join={{ GetPrivateIP }}:81"
    )
    assert result.settings.addresses.client == ("127.0.0.1", "198.51.100.7")
    assert result.settings.join.retry_join == ("10.1.2.3:81",)
    assert "-client: client_addr: {{ GetInterfaceIP `eth9` }}: no address on this machine matches" in result.warnings
    every = '-client={{ GetAllInterfaces | include "type" "ipv4" | join "address" " " }}'
    assert loaded(CLIENT, every).settings.addresses.client == ("127.0.0.1", "10.1.2.3", "198.51.100.7")


def test_two_listeners_on_one_address_are_refused(loaded: Callable[..., Any], problems: Callable[..., Any]) -> None:
    assert problems("-dev", "-http-port=8600") == ("-http-port: ports.dns and ports.http both use port 8600 on 127.0.0.1",)
    assert problems("-dev", "-dns-port=8300", "-bind=0.0.0.0", "-advertise=127.0.0.1") == (
        "-dns-port: ports.dns and ports.server both use port 8300 on 127.0.0.1",
    )
    assert loaded("-dev", "-dns-port=8300", "-bind=127.0.0.2").warnings == ()
    assert loaded("-dev", "-dns-port=-1", "-http-port=-1").settings.ports.dns == -1


def test_clients_can_be_served_on_unix_sockets(loaded: Callable[..., Any], problems: Callable[..., Any]) -> None:
    text = (
        'addresses { http = "unix:///run/http.sock 127.0.0.2" grpc = "unix:///run/grpc.sock" } unix_sockets { mode = "0660" group = "0" }'
    )
    result = loaded("-dev", f"-hcl={text}")
    addresses = result.settings.addresses
    assert (addresses.http, addresses.grpc) == (("unix:///run/http.sock", "127.0.0.2"), ("unix:///run/grpc.sock",))
    assert (addresses.socket_mode, addresses.socket_group, result.warnings) == ("0660", "0", ())
    for wrong, problem in {
        'client_addr = "unix:///a"': 'client_addr: "unix:///a": unix sockets are supported only in addresses.http, https, grpc and dns',
        'addresses { http = "unix:/a" }': 'addresses.http: "unix:/a" has no path: use the form unix:///run/rostra/http.sock',
        'addresses { http = "unix:///a" https = "unix:///a" }': "addresses.http and addresses.https use the same socket unix:///a",
        'addresses { http = "unix:///a" } unix_sockets { mode = "rw" }': 'unix_sockets.mode: "rw" is not an octal number such as 0660',
        'addresses { http = "unix:///a" } unix_sockets { user = "nosuch" }': 'unix_sockets.user: unknown user "nosuch" on this host',
    }.items():
        assert problems("-dev", f"-hcl={wrong}") == (f"-hcl:1: {problem}",)
    assert loaded("-dev", '-hcl=unix_sockets { mode = "rw" }').warnings == ()


def test_only_client_ports_that_nobody_chose_may_stay_closed(loaded: Callable[..., Any]) -> None:
    assert loaded("-dev").settings.ports.unasked == ("dns", "http", "grpc")
    assert loaded("-dev", "-http-port=8500", env={"ROSTRA_PORTS_GRPC": "8502"}).settings.ports.unasked == ("dns",)


def test_a_role_listener_beyond_this_machine_is_warned_of(loaded: Callable[..., Any]) -> None:
    assert loaded("-dev", "-grpc-addr=127.0.0.1:9000").warnings == ()
    assert "neither encrypted nor authenticated" in loaded("-dev", "-grpc-addr=0.0.0.0:9000").warnings[0]
    assert "neither encrypted nor authenticated" in loaded("-dev", "-grpc-addr=10.1.2.3:9000").warnings[0]


def test_private_and_local_addresses_are_distinguished() -> None:
    private = ["10.0.0.1", "172.16.0.1", "172.31.255.1", "192.168.0.1", "100.64.0.1", "fd00::1", "fc00::1"]
    local = ["127.0.0.1", "127.9.9.9", "169.254.1.1", "0.0.0.0", "::1", "::", "fe80::1"]
    public = ["172.32.0.1", "100.128.0.1", "192.169.0.1", "8.8.8.8", "2001:db8::1"]
    assert all(is_private(address) and not is_local(address) for address in private)
    assert all(is_local(address) and not is_private(address) for address in local)
    assert not any(is_local(address) or is_private(address) for address in public)


def test_this_machine_has_its_loopback_address_and_a_name() -> None:
    machine = this_machine()
    assert ("lo", "127.0.0.1", 8, True) in {(one.interface, one.address, one.prefix, one.is_up) for one in machine.addresses}
    assert machine.host_name


BOTH = 'advertise_addr_ipv4 = "10.0.0.2" advertise_addr_ipv6 = "fd00::2"'


@pytest.mark.parametrize(
    ("wan", "tagged"),
    [
        ("", {"wan_ipv4": "10.0.0.2", "wan_ipv6": "fd00::2"}),
        ('advertise_addr_wan = "203.0.113.2"', {"wan_ipv6": "fd00::2"}),
        ('advertise_addr_wan_ipv4 = "203.0.113.2" advertise_addr_wan_ipv6 = "2001:db8::2"',
         {"wan_ipv4": "203.0.113.2", "wan_ipv6": "2001:db8::2"}),
    ],
)  # fmt: skip
def test_the_addresses_of_both_ip_versions_are_kept(loaded: Callable[..., Any], wan: str, tagged: dict[str, str]) -> None:
    addresses = loaded(CLIENT, f"-hcl={BOTH} {wan}").settings.addresses
    assert addresses.advertise == "10.0.0.2"
    assert addresses.tagged == {"lan_ipv4": "10.0.0.2", "lan_ipv6": "fd00::2", **tagged}


@pytest.mark.parametrize(
    ("flags", "address", "host"),
    [
        ([], "10.0.0.2", "0.0.0.0"),
        ([], "fd00::2", "::"),
        ([f"-hcl={BOTH}"], "10.0.0.2", "::"),
        (["-bind=10.0.0.2", f"-hcl={BOTH}"], "10.0.0.2", "10.0.0.2"),
    ],
)
def test_ports_for_agents_open_ipv6_only_if_it_is_advertised(
    loaded: Callable[..., Any], monkeypatch: pytest.MonkeyPatch, flags: list[str], address: str, host: str
) -> None:
    settings, identity = loaded(CLIENT, *flags).settings, Identity("n", "id", "dc1", address, address)
    for has_ipv6, expected in ((True, host), (False, settings.addresses.bind)):
        monkeypatch.setattr(network, "has_ipv6", lambda has_ipv6=has_ipv6: has_ipv6)
        assert network.host_for_agents(settings.addresses.bind, settings, identity) == expected


def test_the_start_says_why_it_does_not_listen_on_what_it_advertises(loaded: Callable[..., Any]) -> None:
    assert loaded(CLIENT, "-advertise=fd00::1", machine=SEVERAL).warnings == ()
    (warning,) = loaded(CLIENT, "-advertise=fd00::1", "-bind=10.0.0.1", machine=SEVERAL).warnings
    assert "cannot reach this node at fd00::1: gossip listens only on 10.0.0.1" in warning
    (warning,) = loaded(CLIENT, "-advertise=fd00::1", machine=PUBLIC_ONLY).warnings
    assert warning.endswith("this machine has no IPv6 address")


@pytest.mark.parametrize(
    ("client", "writers", "added"),
    [("0.0.0.0", "127.0.0.0/8", ("::1/128",)), ("0.0.0.0", "10.0.0.0/8", ()), ("127.0.0.1 ::1", "127.0.0.0/8", ())],
)
def test_localhost_may_write_over_the_ipv6_that_is_implied(loaded: Callable[..., Any], client: str, writers: str, added: Any) -> None:
    settings = loaded("-dev", f"-client={client}", f"-allow-write-http-from={writers}").settings
    assert settings.http.allow_write_http_from == (writers, *added)


@pytest.mark.parametrize(("client", "may"), [("100.64.0.1", True), ("100.127.255.1", True), ("100.128.0.1", False), ("fd00::1", True)])
def test_private_addresses_may_use_the_recursors(loaded: Callable[..., Any], client: str, may: bool) -> None:
    assert is_private(client) is may
    assert any(ip_address(client) in ip_network(each) for each in loaded("-dev").settings.dns.allow_recursion) is may


def test_an_empty_bind_address_is_reported(problems: Callable[..., Any]) -> None:
    assert list(problems("-dev", "-bind=")) == ["-bind: bind_addr cannot be empty"]


def test_a_service_that_does_not_use_the_bind_address_accepts_an_empty_one(loaded: Callable[..., Any]) -> None:
    assert loaded(CLIENT, "-bind=", role="dns").settings.addresses.bind == ""


def test_a_join_address_may_start_with_a_node_name(loaded: Callable[..., Any]) -> None:
    join = loaded(CLIENT, "-retry-join=s1/10.0.0.1:8301", "-retry-join=s2/[fd00::2]:8301").settings.join
    assert join.retry_join == ("10.0.0.1:8301", "[fd00::2]:8301")


@pytest.mark.parametrize("address", ["10.0.0.0/8", "http://s1:8301", "/10.0.0.1", "s1/"])
def test_a_network_or_a_url_is_no_join_address(problems: Callable[..., Any], address: str) -> None:
    (problem,) = problems(CLIENT, f"-retry-join={address}")
    assert address in problem


def test_tagged_addresses_do_not_change_what_is_advertised(loaded: Callable[..., Any]) -> None:
    addresses = loaded(CLIENT, '-hcl=tagged_addresses { vpn = "fd00::4" }').settings.addresses
    assert (addresses.additional, addresses.tagged) == ({"vpn": "fd00::4"}, {})
