"""The functions that address templates can call, as in the documentation of go-sockaddr's template package
(https://pkg.go.dev/github.com/hashicorp/go-sockaddr/template), with the results of Consul 1.8.7.

Differences: the sort is stable, ``exclude`` with several networks leaves out all of them, the flag ``down`` selects interfaces that are
down, and the name of an interface is first compared as a whole, then as a regular expression. RFC 5180 has the network of its erratum, and
RFC 2765 includes the IPv4-translated addresses. ``size`` puts ``fe80::`` last, because it exists on every interface, and an agent
cannot bind it. If only IPv6 has a default route, its interface is the default one. Removing a difference would move the nodes of existing
clusters to other addresses; docs/reference/differences.md#addresses lists the common ones.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from ipaddress import IPv4Interface, IPv6Interface, ip_interface, ip_network
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.config.addresses.machine import (
    IFF_BROADCAST,
    IFF_LOOPBACK,
    IFF_MULTICAST,
    IFF_POINTOPOINT,
    IFF_UP,
    Machine,
    first_usable,
    is_local,
    is_private,
    is_routable,
    needs_zone,
)


class Candidate(Struct, frozen=True):
    """An address of an interface, with its network."""

    ip: IPv4Interface | IPv6Interface
    name: str
    flags: int
    is_default: bool

    @property
    def address(self) -> str:
        return str(self.ip.ip)

    @property
    def host_bits(self) -> int:
        return self.ip.max_prefixlen - self.ip.network.prefixlen


type Candidates = tuple[Candidate, ...]

_RFCS: Final[Mapping[str, Sequence[str]]] = {
    "919": ("255.255.255.255/32",),
    "1112": ("240.0.0.0/4",),
    "1122": ("0.0.0.0/8", "127.0.0.0/8"),
    "1918": ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"),
    "2544": ("198.18.0.0/15",),
    "2765": ("::ffff:0:0/96", "::ffff:0:0:0/96"),
    "2928": ("2001::/16",),
    "3056": ("2002::/16",),
    "3068": ("192.88.99.0/24", "2002:c058:6301::/120"),
    "3171": ("224.0.0.0/4",),
    "3330": (
        "0.0.0.0/8", "10.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "172.16.0.0/12", "192.0.2.0/24", "192.88.99.0/24", "192.168.0.0/16",
        "198.18.0.0/15", "224.0.0.0/4", "240.0.0.0/4",
    ),
    "3849": ("2001:db8::/32",),
    "3927": ("169.254.0.0/16",),
    "4038": ("::ffff:0:0/96",),
    "4193": ("fc00::/7",),
    "4291": ("::1/128", "::/128", "fe80::/10", "ff00::/8"),
    "4380": ("2001::/32",),
    "4773": ("2001::/23",),
    "4843": ("2001:10::/28",),
    "5180": ("2001:2::/48",),
    "5735": (
        "0.0.0.0/8", "10.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "172.16.0.0/12", "192.0.0.0/24", "192.0.2.0/24", "192.88.99.0/24",
        "192.168.0.0/16", "198.18.0.0/15", "198.51.100.0/24", "203.0.113.0/24", "224.0.0.0/4", "240.0.0.0/4",
    ),
    "5737": ("192.0.2.0/24", "198.51.100.0/24", "203.0.113.0/24"),
    "6052": ("64:ff9b::/96",),
    "6333": ("192.0.0.0/29",),
    "6598": ("100.64.0.0/10",),
    "6666": ("100::/64",),
    "6890": (
        "0.0.0.0/8", "10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "169.254.0.0/16", "172.16.0.0/12", "192.0.0.0/24", "192.0.2.0/24",
        "192.88.99.0/24", "192.168.0.0/16", "198.18.0.0/15", "198.51.100.0/24", "203.0.113.0/24", "240.0.0.0/4", "::1/128", "::/128",
        "64:ff9b::/96", "::ffff:0:0/96", "100::/64", "2001::/23", "2001:db8::/32", "2002::/16", "fc00::/7", "fe80::/10",
    ),
    "7335": ("192.0.0.0/29",),
}  # fmt: skip
"""The special networks of each RFC."""
_TEST_NETWORKS: Final = (*_RFCS["5737"], *_RFCS["2544"])
"""The only networks that Consul selects for RFC 5735. ``include`` returns them first, so that rostra and Consul choose the same address."""

_FLAGS: Final[Mapping[str, Callable[[Candidate], bool]]] = {
    "broadcast": lambda one: bool(one.flags & IFF_BROADCAST),
    "down": lambda one: not one.flags & IFF_UP,
    "forwardable": lambda one: is_routable(one.address),
    "global unicast": lambda one: not is_local(one.address),
    "interface-local multicast": lambda one: one.address.startswith("ff01:"),
    "link-local multicast": lambda one: one.address.startswith(("ff02:", "224.0.0.")),
    "link-local unicast": lambda one: one.ip.ip.is_link_local,
    "loopback": lambda one: bool(one.flags & IFF_LOOPBACK) or one.ip.ip.is_loopback,
    "multicast": lambda one: bool(one.flags & IFF_MULTICAST),
    "point-to-point": lambda one: bool(one.flags & IFF_POINTOPOINT),
    "unspecified": lambda one: one.ip.ip.is_unspecified,
    "up": lambda one: bool(one.flags & IFF_UP),
}

_VERSIONS: Final = {"ip": (4, 6), "ipv4": (4,), "ipv6": (6,), "unix": ()}

_ORDERS: Final[Mapping[str, Callable[[Candidate], Any]]] = {
    "address": lambda one: (one.ip.version, int(one.ip.ip)),
    "default": lambda one: not one.is_default,
    "name": lambda one: one.name,
    "port": lambda one: 0,
    "private": lambda one: not is_private(one.address),
    "size": lambda one: -one.host_bits,
    "type": lambda one: one.ip.version,
}

_ATTRIBUTES: Final[Mapping[str, Callable[[Candidate], object]]] = {
    "address": lambda one: one.ip.ip,
    "binary": lambda one: f"{int(one.ip.ip):0{one.ip.max_prefixlen}b}",
    "broadcast": lambda one: _of_family(one, 4, one.ip.network.broadcast_address),
    "first_usable": lambda one: one.ip.network[1 if one.ip.version == 4 and one.host_bits > 1 else 0],
    "flags": lambda one: "|".join(name for name in ("up", "broadcast", "loopback", "point-to-point", "multicast") if _FLAGS[name](one)),
    "hex": lambda one: one.ip.packed.hex(),
    "host": lambda one: one.ip.ip,
    "last_usable": lambda one: one.ip.network[-2 if one.ip.version == 4 and one.host_bits > 1 else -1],
    "mask_bits": lambda one: one.ip.network.prefixlen,
    "name": lambda one: one.name,
    "netmask": lambda one: one.ip.netmask,
    "network": lambda one: one.ip.network.network_address,
    "octets": lambda one: " ".join(map(str, one.ip.packed)),
    "port": lambda one: 0,
    "size": lambda one: one.ip.network.num_addresses,
    "string": lambda one: one.ip if one.host_bits else one.ip.ip,
    "type": lambda one: f"IPv{one.ip.version}",
    "uint32": lambda one: _of_family(one, 4, int(one.ip.ip)),
    "uint128": lambda one: _of_family(one, 6, int(one.ip.ip)),
}


def functions_of(machine: Machine) -> Mapping[str, Callable[..., object]]:
    """Returns the functions by name. A value from a pipe is the last argument. For invalid arguments they raise ``ValueError`` with the
    reason."""
    names = dict.fromkeys(one.interface for one in machine.addresses)
    positions = {name: position for position, name in enumerate(names)}
    # Linux lists IPv6 addresses by a hash that changes at each boot. Routable ones keep that order, so that an upgrade changes no node's
    # address.
    ordered = sorted(machine.addresses, key=lambda one: (positions[one.interface], ":" in one.address and is_local(one.address)))
    everything = tuple(
        Candidate(
            ip_interface(one.address if one.prefix is None else f"{one.address}/{one.prefix}"),
            one.interface,
            one.flags,
            one.interface == machine.default_interface,
        )
        for one in ordered
    )
    private = tuple(one for one in everything if is_private(one.address))
    public = tuple(one for one in everything if not is_private(one.address) and is_routable(one.address))

    def preferred(candidates: Candidates) -> Candidates:
        return sort("default,type,size", include("flag", "up", candidates))

    def of_interface(name: str) -> Candidates:
        exact = tuple(one for one in everything if one.name == name)
        return sort("type,size", exact or include("name", name, exclude("flag", "loopback", everything)))

    return {
        "GetAllInterfaces": lambda: everything,
        "GetDefaultInterfaces": lambda: tuple(one for one in everything if one.is_default),
        "GetPrivateInterfaces": lambda: preferred(private),
        "GetPublicInterfaces": lambda: preferred(public),
        "GetPrivateIP": lambda: attr("address", preferred(private)),
        "GetPrivateIPs": lambda: join("address", " ", sort("type,size", private)),
        "GetPublicIP": lambda: attr("address", preferred(public)),
        "GetPublicIPs": lambda: join("address", " ", sort("type,size", public)),
        "GetInterfaceIP": lambda name: first_usable(one.address for one in of_interface(name)),
        "GetInterfaceIPs": lambda name: join("address", " ", of_interface(name)),
        "attr": attr, "exclude": exclude, "include": include, "join": join, "limit": limit, "math": math, "offset": offset, "sort": sort,
        "unique": unique,
    }  # fmt: skip


def include(selector: str, wanted: str, candidates: Candidates) -> Candidates:
    """Returns the candidates that match any of the values in ``wanted``, separated by ``|``, in the order of these values. For flags,
    returns the candidates that have all of them."""
    tests = _tests(selector, wanted)
    if selector.lower() in ("flag", "flags"):
        return tuple(one for one in candidates if all(test(one) for test in tests))
    return tuple(dict.fromkeys(one for test in tests for one in candidates if test(one)))


def exclude(selector: str, unwanted: str, candidates: Candidates) -> Candidates:
    """Returns the candidates that match none of the values in ``unwanted``."""
    tests = _tests(selector, unwanted)
    return tuple(one for one in candidates if not any(test(one) for test in tests))


def sort(orders: str, candidates: Candidates) -> Candidates:
    """Sorts by each of ``orders``, separated by commas. An order with a leading minus is reversed."""
    found = list(candidates)
    for order in reversed(orders.split(",")):
        found.sort(key=_lookup(_ORDERS, order.strip().lstrip("+-"), "order"), reverse=order.strip().startswith("-"))
        if order.strip().lower() in ("size", "+size"):  # fe80::/64 is on every interface, and larger than any IPv4 network
            found.sort(key=lambda one: needs_zone(one.address))
    return tuple(found)


def unique(attribute: str, candidates: Candidates) -> Candidates:
    """Returns the first candidate for each address or for each name."""
    if attribute.lower() not in ("address", "name"):
        raise ValueError(f'unique expects "address" or "name", not "{attribute}"')
    return tuple({_ATTRIBUTES[attribute.lower()](one): one for one in reversed(candidates)}.values())[::-1]


def limit(count: int, candidates: Candidates) -> Candidates:
    """Returns the first ``count`` candidates."""
    if count < 0:
        raise ValueError(f"limit must be at least 0, not {count}")
    return candidates[:count]


def offset(count: int, candidates: Candidates) -> Candidates:
    """Returns the candidates after the first ``count``; if ``count`` is negative, the last ones."""
    return candidates[count:]


def attr(attribute: str, candidates: Candidates) -> str:
    """Returns an attribute of the first candidate; empty if there is no candidate."""
    return join(attribute, "", candidates[:1])


def join(attribute: str, separator: str, candidates: Candidates) -> str:
    """Returns an attribute of all candidates, joined by ``separator``."""
    return separator.join(str(_lookup(_ATTRIBUTES, attribute, "attribute")(one)) for one in candidates)


def math(operation: str, value: str, candidates: Candidates) -> Candidates:
    """Computes new addresses. ``address`` adds to the address, ``network`` counts from the start of its network, ``mask`` sets the last
    bits to zero."""
    operation = operation.lower()
    if operation not in ("address", "network", "mask"):
        raise ValueError(f'math expects "address", "network" or "mask", not "{operation}"')
    if not re.fullmatch(r"\d{1,3}" if operation == "mask" else r"[+-]\d{1,38}", value):
        raise ValueError(
            f'math "{operation}" expects {"a number of bits" if operation == "mask" else "a number with a + or - sign"}, not "{value}"'
        )
    return tuple(replace(one, ip=_apply_math(one.ip, operation, int(value))) for one in candidates)


def _apply_math(ip: IPv4Interface | IPv6Interface, operation: str, value: int) -> IPv4Interface | IPv6Interface:
    network = ip.network
    if operation == "mask":
        if value > ip.max_prefixlen:
            raise ValueError(f"a mask of {value} bits is too long for an IPv{ip.version} address")
        return type(ip)((int(type(ip)((int(ip.ip), value)).network.network_address), min(value, network.prefixlen)))
    if operation == "network":
        return type(ip)((int(network.network_address) + value % network.num_addresses, network.prefixlen))
    return type(ip)(((int(ip.ip) + value) % (1 << ip.max_prefixlen), network.prefixlen))


def _tests(selector: str, wanted: str) -> Sequence[Callable[[Candidate], bool]]:
    match selector.lower():
        case "address" | "name" | "port":
            try:
                pattern = re.compile(wanted)
            except re.error as error:
                raise ValueError(f'invalid regular expression "{wanted}": {error}') from None
            return [lambda one: pattern.search(str(_ATTRIBUTES[selector.lower()](one))) is not None]
        case "flag" | "flags":
            return [_lookup(_FLAGS, name, "flag") for name in wanted.split("|")]
        case "network":
            return [_in_networks([text]) for text in wanted.split("|")]
        case "rfc":
            return [test for number in wanted.split("|") for test in _rfc_tests(number)]
        case "size":
            return [lambda one: str(one.ip.network.prefixlen) == wanted.removeprefix("/")]
        case "type":
            versions = {version for name in wanted.split("|") for version in _lookup(_VERSIONS, name, "type")}
            return [lambda one: one.ip.version in versions]
        case _:
            pass  # refused below
    raise ValueError(f'unknown selector "{selector}": must be one of: address, flag, name, network, port, rfc, size, type')


def _rfc_tests(number: str) -> Sequence[Callable[[Candidate], bool]]:
    in_rfc = _in_networks(_lookup(_RFCS, number, "RFC"))
    return [_in_networks(_TEST_NETWORKS), in_rfc] if number == "5735" else [in_rfc]


def _in_networks(texts: Sequence[str]) -> Callable[[Candidate], bool]:
    networks = [ip_network(text, strict=False) for text in texts]
    return lambda one: any(one.ip.ip in network for network in networks)


def _of_family(one: Candidate, version: int, value: object) -> object:
    if one.ip.version != version:
        raise ValueError(f"{one.address}: this attribute is available only for IPv{version} addresses")
    return value


def _lookup(table: Mapping[str, Any], name: str, what: str) -> Any:
    if name.lower() not in table:
        raise ValueError(f'unknown {what} "{name}": must be one of: {", ".join(table)}')
    return table[name.lower()]
