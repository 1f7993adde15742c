"""Address templates. The expected texts are those of Consul 1.8.7 on a machine with these interfaces, unless a comment says otherwise."""

import pytest

from rostra.config.addresses.machine import IFF_BROADCAST, IFF_LOOPBACK, IFF_MULTICAST, IFF_UP, InterfaceAddress, Machine
from rostra.config.addresses.templates import expand_template

ETHERNET = IFF_UP | IFF_BROADCAST | IFF_MULTICAST
MACHINE = Machine(
    "host-1",
    (
        InterfaceAddress("lo", "127.0.0.1", 8, IFF_UP | IFF_LOOPBACK),
        InterfaceAddress("eth0", "10.1.2.3", 24, ETHERNET),
        InterfaceAddress("eth0", "10.1.2.9", 24, ETHERNET),
        InterfaceAddress("eth1", "192.168.7.7", 16, ETHERNET),
        InterfaceAddress("docker0", "172.17.0.1", 16, ETHERNET),
        InterfaceAddress("pub0", "8.8.9.9", 20, ETHERNET),
        InterfaceAddress("down0", "10.99.0.1", 30, IFF_BROADCAST | IFF_MULTICAST),
        InterfaceAddress("lo", "::1", 128, IFF_UP | IFF_LOOPBACK),
        InterfaceAddress("eth0", "fd00:1::3", 64, ETHERNET),
        InterfaceAddress("eth0", "fe80::1", 64, ETHERNET),
    ),
    default_interface="eth0",
)


def addresses(choice: str) -> str:
    return expand_template(f'{{{{ {choice} | join "address" "," }}}}', MACHINE).text


@pytest.mark.parametrize(
    ("template", "text"),
    [
        ("{{ GetPrivateIP }}", "10.1.2.3"),
        ("{{ GetPrivateIPs }}", "192.168.7.7 172.17.0.1 10.1.2.3 10.1.2.9 10.99.0.1 fd00:1::3"),
        ("{{ GetPublicIP }}", "8.8.9.9"),
        ("{{ GetPublicIPs }}", "8.8.9.9"),
        ("{{ GetInterfaceIP `docker0` }}", "172.17.0.1"),
        ('{{GetInterfaceIP "eth"}}', "192.168.7.7"),
        ('{{ GetInterfaceIP "lo" }}', "127.0.0.1"),  # Consul: nothing
        ('{{ GetInterfaceIPs "eth0" }}', "10.1.2.3 10.1.2.9 fd00:1::3 fe80::1"),
        ('{{ GetPrivateInterfaces | include "network" "10.0.0.0/8" | attr "address" }}', "10.1.2.3"),
        ('{{ GetPrivateInterfaces | exclude "name" "docker|eth0" | attr "address" }}', "192.168.7.7"),
        ('{{- attr "address" (GetPrivateInterfaces | offset -1) -}}', "172.17.0.1"),
        ('{{ attr "address" GetPrivateInterfaces }}', "10.1.2.3"),
        ("{{/* the office */}}127.0.0.1 {{ GetPrivateIP }}", "127.0.0.1 10.1.2.3"),
        ('{{ "10.0.0.1" }}', "10.0.0.1"),
        ('{{range GetDefaultInterfaces | include "type" "IPv4" }}{{. | attr "address" }} {{end}}', "10.1.2.3 10.1.2.9"),
    ],
)
def test_a_template_becomes_addresses(template: str, text: str) -> None:
    assert expand_template(template, MACHINE) == (text, ())


@pytest.mark.parametrize(
    ("choice", "found"),
    [
        ("GetAllInterfaces", "127.0.0.1,::1,10.1.2.3,10.1.2.9,fd00:1::3,fe80::1,192.168.7.7,172.17.0.1,8.8.9.9,10.99.0.1"),
        ("GetDefaultInterfaces", "10.1.2.3,10.1.2.9,fd00:1::3,fe80::1"),
        ("GetPrivateInterfaces", "10.1.2.3,10.1.2.9,fd00:1::3,192.168.7.7,172.17.0.1"),
        ("GetPublicInterfaces", "8.8.9.9"),
        ('GetAllInterfaces | include "network" "192.168.0.0/16|10.0.0.0/8"', "192.168.7.7,10.1.2.3,10.1.2.9,10.99.0.1"),
        ('GetAllInterfaces | include "flags" "up|loopback"', "127.0.0.1,::1"),
        ('GetAllInterfaces | include "flag" "down"', "10.99.0.1"),  # Consul: all
        ('GetAllInterfaces | exclude "flag" "forwardable"', "127.0.0.1,::1,fe80::1"),
        ('GetAllInterfaces | include "rfc" "4193|1918" | limit 2', "fd00:1::3,10.1.2.3"),
        ('GetAllInterfaces | include "type" "IPv6"', "::1,fd00:1::3,fe80::1"),
        ('GetAllInterfaces | include "type" "ipv4|ipv6" | limit 2', "127.0.0.1,::1"),
        ('GetAllInterfaces | exclude "RFC" "6890"', "8.8.9.9"),
        ('GetAllInterfaces | include "Flags" "UP|Loopback" | sort "-Type" | unique "Name" | math "Address" "+1"', "::2"),
        ('GetAllInterfaces | include "NAME" "^LO$"', ""),
        ('GetAllInterfaces | include "size" "24"', "10.1.2.3,10.1.2.9"),
        ('GetAllInterfaces | include "address" "^10[.]1"', "10.1.2.3,10.1.2.9"),
        ('GetAllInterfaces | sort "type,size" | limit 3', "127.0.0.1,192.168.7.7,172.17.0.1"),
        ('GetAllInterfaces | sort "-name" | unique "name"', "8.8.9.9,127.0.0.1,192.168.7.7,10.1.2.3,10.99.0.1,172.17.0.1"),
        ('GetAllInterfaces | offset 2 | limit 1 | math "address" "+1"', "10.1.2.4"),
        ('GetDefaultInterfaces | math "network" "-1"', "10.1.2.255,10.1.2.255,fd00:1::ffff:ffff:ffff:ffff,fe80::ffff:ffff:ffff:ffff"),
        ('GetDefaultInterfaces | limit 1 | math "mask" "16"', "10.1.0.0"),  # Consul 1.8.7: not yet
    ],
)
def test_interfaces_are_chosen_and_put_in_order(choice: str, found: str) -> None:
    assert addresses(choice) == found


@pytest.mark.parametrize(
    ("attribute", "value"),
    [
        ("string", "10.1.2.3/24"), ("name", "eth0"), ("type", "IPv4"), ("network", "10.1.2.0"), ("netmask", "255.255.255.0"),
        ("mask_bits", "24"), ("broadcast", "10.1.2.255"), ("first_usable", "10.1.2.1"), ("last_usable", "10.1.2.254"),
        ("hex", "0a010203"), ("binary", "00001010000000010000001000000011"), ("uint32", "167838211"), ("size", "256"), ("port", "0"),
    ],
)  # fmt: skip
def test_an_interface_has_attributes(attribute: str, value: str) -> None:
    assert expand_template(f'{{{{ GetDefaultInterfaces | attr "{attribute}" }}}}', MACHINE).text == value


@pytest.mark.parametrize(
    ("template", "problem"),
    [
        ("{{ GetNothing }}", "unknown function GetNothing: must be one of: GetAllInterfaces, "),
        ("{{ GetAllInterfaces }}", 'GetAllInterfaces returns interfaces, not an address: add | attr "address"'),
        ('{{ GetAllInterfaces | include "name" }}', "invalid arguments for include"),
        ('{{ GetAllInterfaces | limit "2" | attr "address" }}', "invalid arguments for limit"),
        ('{{ GetAllInterfaces | include "colour" "x" }}', 'unknown selector "colour"'),
        ('{{ GetAllInterfaces | include "name" "(" }}', 'invalid regular expression "("'),
        ('{{ GetAllInterfaces | include "name" "\\d" }}', "an invalid escape"),
        ('{{ GetAllInterfaces | sort "age" }}', 'unknown order "age": must be one of: address, '),
        ('{{ GetPrivateIP | "x" }}', "expected a function after |"),
        ("{{ (GetPrivateIP }}", "expected )"),
        ("{{ $x }}", "$x is not supported in an address template"),
        ("{{ range GetPrivateIP }}{{ end }}", "range requires a list of interfaces"),
        ('{{ . | attr "address" }}', "expected a function or a value"),
        ("{{ }}", "expected a function or a value"),
        ("{{ GetPrivateIP", "{{ without a closing }}"),
    ],
)
def test_a_template_that_cannot_be_is_reported_with_what_is_wrong_with_it(template: str, problem: str) -> None:
    with pytest.raises(ValueError, match=r".") as caught:
        expand_template(template, MACHINE)
    assert problem in str(caught.value)


def test_an_action_that_finds_nothing_is_named() -> None:
    assert expand_template("127.0.0.1 {{ GetInterfaceIP `eth9` }}", MACHINE) == ("127.0.0.1", ("{{ GetInterfaceIP `eth9` }}",))


@pytest.mark.ci
@pytest.mark.parametrize(
    ("rfc", "inside"),
    {
        2765: "::ffff:0:a00:1", 2928: "2001:400::1", 3056: "2002::1", 3068: "192.88.99.1", 3171: "224.0.0.1", 3330: "198.18.0.1",
        4038: "::ffff:a00:1", 4380: "2001::1", 4773: "2001:100::1", 4843: "2001:10::1", 5180: "2001:2::1", 6052: "64:ff9b::1",
        6333: "192.0.0.2", 6666: "100::1", 7335: "192.0.0.7",
    }.items(),
)  # fmt: skip
def test_the_networks_of_an_rfc_can_be_left_out(rfc: int, inside: str) -> None:
    own = tuple(InterfaceAddress("eth0", each, 128 if ":" in each else 32, ETHERNET) for each in (inside, "192.0.0.8", "2003::1"))
    template = f'{{{{ GetAllInterfaces | exclude "rfc" "{rfc}" | join "address" "," }}}}'
    assert expand_template(template, Machine("host-1", own, default_interface="eth0")).text == "192.0.0.8,2003::1"
