"""Validates and completes the address and port settings: expands templates, derives defaults and advertised addresses, and reports
conflicts between listeners.

``Merged`` holds the merged settings by path: ``given`` has the paths that a file, variable or flag has set, and ``derive`` sets a computed
value. ``Diagnostics`` collects warnings, and *problems*, which prevent the start. Its ``bad_paths`` are the settings already reported as
invalid, and ``is_partial`` means that a file could not be read; both suppress follow-up messages.
"""

from collections.abc import Iterator
from contextlib import suppress
from ipaddress import ip_address, ip_network

from msgspec.structs import replace

from rostra.common.model.addresses import reachable_ip, same_host
from rostra.common.model.identity import Identity
from rostra.common.net.listening import ALL_IPV4, ALL_IPV6, UNIX, Ownership, has_ipv6, implies_ipv6
from rostra.config.addresses.machine import InterfaceAddress, Machine, is_routable, is_unspecified
from rostra.config.addresses.templates import expand_template
from rostra.config.key import Key, Kind, Value
from rostra.config.keys import SETTINGS
from rostra.config.merged import Merged
from rostra.config.raw_values import Diagnostics
from rostra.config.roles import SERVER_ROLES
from rostra.config.settings import Settings
from rostra.config.values import from_text, is_template

_TCP_LISTENERS = (
    ("dns", "dns", "addresses.dns"),
    ("dns_tls", "dns", "addresses.dns"),
    ("http", "gateway", "addresses.http"),
    ("https", "gateway", "addresses.https"),
    ("grpc", "gateway", "addresses.grpc"),
    ("server", "consensus", "bind_addr"),
    ("serf_lan", "gossip", "serf_lan"),
    ("serf_wan", "gossip", "serf_wan"),
)
"""For each TCP port: its name, the role that listens on it, and the setting with its addresses."""
_TAGGED = {
    "lan_ipv4": "advertise_addr_ipv4",
    "lan_ipv6": "advertise_addr_ipv6",
    "wan_ipv4": "advertise_addr_wan_ipv4",
    "wan_ipv6": "advertise_addr_wan_ipv6",
}
_CONFIRM = "confirm or change it with -advertise or -bind"
_LISTED_MAX = 10
"""The most addresses that a message lists."""
_FIRST_ADDRESSES = 256
"""A machine's first IPv4 addresses are preferred, so that a node keeps the address that its data directory has."""


def resolve_addresses(merged: Merged, machine: Machine, diagnostics: Diagnostics, *, spans_hosts: bool = False) -> dict[str, str]:
    """Applies all rules for addresses, in the order in which they depend on each other. Returns the advertised addresses that are set for
    one IP version, by tags such as ``lan_ipv4``. ``spans_hosts`` is whether each role of the node runs on its own host. Must run after
    ``fill_templates``."""
    values = merged.values
    needs_bind = "consensus" in values["roles"] or ("gossip" in values["roles"] and not values["serf_lan"])
    if needs_bind and not values["bind_addr"]:
        diagnostics.problem(merged.origin("bind_addr"), "bind_addr cannot be empty")
        diagnostics.bad_paths.add("bind_addr")
        values["bind_addr"] = SETTINGS["bind_addr"].default
    for path in ("serf_lan", "serf_wan"):
        if not values[path]:
            merged.derive(path, values["bind_addr"], merged.origins["bind_addr"])
    if not values["client_addr"]:
        merged.derive("client_addr", SETTINGS["client_addr"].default, "default")
    for path in ("addresses.dns", "addresses.http", "addresses.https", "addresses.grpc"):
        if not values[path]:
            merged.derive(path, values["client_addr"], merged.origins["client_addr"])
    tagged = _tagged_addresses(merged, diagnostics)
    if "gossip" in values["roles"]:
        _resolve_advertised(merged, machine, diagnostics)
        _warn_of_other_version(merged, machine, diagnostics)
    elif spans_hosts and not SERVER_ROLES.isdisjoint(values["roles"]):
        _resolve_advertised(merged, machine, diagnostics)
    _resolve_writers(merged)
    check_ports(merged, diagnostics)
    _check_sockets(merged, diagnostics)
    return tagged


def announced_host(settings: Settings, identity: Identity) -> str:
    """Returns the address at which other nodes reach this process's ports: its ``-advertise``, or else its node's address.

    Roles other than gossip detect their own address only if each role runs on its own host (``Roles.spans_hosts``), because otherwise their
    ports may be forwarded from gossip's host.
    """
    own = reachable_ip(settings.addresses.advertise)
    return own if own and not same_host(own, identity.address) else identity.address


def host_for_agents(bind: str, settings: Settings, identity: Identity) -> str:
    """Returns the address on which a port for other agents listens.

    ``0.0.0.0`` becomes ``::``, which covers both IP versions for these ports, only if the node advertises an IPv6 address. ``identity`` may
    come from gossip in another process. If that node is on a loopback address, so is this port, unless the process has its own address.
    """
    own = settings.addresses
    if own.binds_like_node and not own.advertise and identity.address and ip_address(identity.address).is_loopback:
        return identity.address
    advertised = (identity.address, identity.wan_address, own.advertise, own.advertise_wan, *own.tagged.values())
    return ALL_IPV6 if bind == ALL_IPV4 and any(":" in address for address in advertised) and has_ipv6() else bind


def fill_templates(merged: Merged, machine: Machine, diagnostics: Diagnostics) -> None:
    """Replaces each address template with its addresses."""
    for path, key in SETTINGS.items():
        if key.kind not in (Kind.ADDRESS, Kind.ADDRESSES, Kind.HOSTS):
            continue
        value, origin = merged.values[path], merged.origin(path)
        if key.kind is Kind.ADDRESS:
            if is_template(value):
                merged.derive(path, _expand_template(key, value, origin, machine, diagnostics), merged.origins[path])
        elif any(map(is_template, value)):
            parts = [_expand_template(key, item, origin, machine, diagnostics) if is_template(item) else (item,) for item in value]
            merged.derive(path, tuple(dict.fromkeys(one for part in parts for one in part)), merged.origins[path])


def _expand_template(key: Key, template: str, origin: str, machine: Machine, diagnostics: Diagnostics) -> Value:
    """Returns the value of a template. As in Consul, a template without a matching address counts as not set, with a warning; for
    ``bind_addr`` it is a problem."""
    try:
        text, empty = expand_template(template, machine)
        if key.kind is Kind.ADDRESS and (preferred := _among_first_addresses(template, machine)) and preferred != text:
            diagnostics.warn(origin, f"{key.path}: using {preferred}, but the template also matches {text}: select one by its network")
            text = preferred
        if not text and key.path == "bind_addr":
            raise ValueError(f"{template.strip()}: no address on this machine matches")
        for action in empty:
            diagnostics.warn(origin, f"{key.path}: {action}: no address on this machine matches")
        if key.kind is not Kind.HOSTS:
            return from_text(key, text)
        return tuple(host for part in text.split() for host in from_text(key, part))
    except ValueError as error:
        diagnostics.problem(origin, f"{key.path}: {error}")
        diagnostics.bad_paths.add(key.path)
        return key.default


def _first_addresses(machine: Machine) -> Machine:
    """Returns the machine without the IPv4 addresses after the ``_FIRST_ADDRESSES``."""
    ipv6 = (one for one in machine.addresses[_FIRST_ADDRESSES:] if ":" in one.address)
    return replace(machine, addresses=(*machine.addresses[:_FIRST_ADDRESSES], *ipv6))


def _among_first_addresses(template: str, machine: Machine) -> str:
    """Returns what the template selects from the ``_first_addresses`` if other nodes could reach that, or else an empty string."""
    first = _first_addresses(machine)
    with suppress(ValueError):
        text = expand_template(template, first).text
        if any(one.address == text and one.is_up and not one.is_on_loopback for one in first.addresses) and is_routable(text):
            return text
    return ""


def _tagged_addresses(merged: Merged, diagnostics: Diagnostics) -> dict[str, str]:
    """Returns the advertised addresses that are set for one IP version. A LAN address also applies to the WAN, unless the WAN has its own
    address of that version."""
    values = merged.values
    tagged = {}
    for tag, path in _TAGGED.items():
        if not (address := values[path]):
            continue
        if (":" in address) != path.endswith("ipv6"):
            diagnostics.problem(merged.origin(path), f"{path}: {address} is not an IPv{path[-1]} address")
        elif not is_unspecified(address):
            tagged[tag] = address
    wan = values["advertise_addr_wan"]
    for version in ("ipv4", "ipv6"):
        if f"lan_{version}" in tagged and not (wan and (":" in wan) == (version == "ipv6")):
            tagged.setdefault(f"wan_{version}", tagged[f"lan_{version}"])
    return tagged


def _warn_of_other_version(merged: Merged, machine: Machine, diagnostics: Diagnostics) -> None:
    """Warns if gossip cannot listen on the IP version of its advertised address. This is not an error, because a network gateway may
    translate between the versions."""
    values = merged.values
    has_wan = values["server"] and values["ports.serf_wan"] > 0 and values["advertise_addr_wan"] != values["advertise_addr"]
    for path, listens in (("advertise_addr", "serf_lan"), *([("advertise_addr_wan", "serf_wan")] if has_wan else [])):
        address, bind = values[path], values[listens]
        if not address or is_unspecified(address):
            continue
        if not is_unspecified(bind) and (":" in bind) != (":" in address):
            reason = f"gossip listens only on {bind}; set bind_addr to 0.0.0.0 for both IP versions"
        elif ":" in address and is_unspecified(bind) and not any(":" in one.address for one in machine.addresses):
            reason = "this machine has no IPv6 address"
        else:
            continue
        diagnostics.warn(merged.origin(path), f"{path}: other nodes cannot reach this node at {address}: {reason}")


def _resolve_writers(merged: Merged) -> None:
    """Allows HTTP writes from ``::1`` if they are allowed from ``127.0.0.1``. On ``0.0.0.0``, an application that connects to ``localhost``
    may arrive from ``::1``."""
    path, values = "http_config.allow_write_http_from", merged.values
    ipv4, ipv6 = (any(ip_address(own) in ip_network(network) for network in values[path]) for own in ("127.0.0.1", "::1"))
    if ipv4 and not ipv6 and any(implies_ipv6(values[f"addresses.{listener}"]) for listener in ("http", "https", "grpc")):
        merged.derive(path, (*values[path], "::1/128"), merged.origins[path])


def _resolve_advertised(merged: Merged, machine: Machine, diagnostics: Diagnostics) -> None:
    values, bind = merged.values, merged.values["bind_addr"]
    families = ("ipv6", "ipv4") if ":" in bind else ("ipv4", "ipv6")
    by_family = [f"advertise_addr_{family}" for family in families]
    wan_by_family = [f"advertise_addr_wan_{family}" for family in families]
    source = next((path for path in ("advertise_addr", *by_family) if values[path]), "")
    if source:
        merged.derive("advertise_addr", values[source], merged.origins[source])
    elif not is_unspecified(bind):
        merged.derive("advertise_addr", bind, merged.origins["bind_addr"])
    elif not {"bind_addr", "advertise_addr", *by_family} & diagnostics.bad_paths and not diagnostics.is_partial:
        _choose_private(merged, machine, diagnostics)
    if not values["advertise_addr_wan"]:
        source = next((path for path in wan_by_family if values[path]), "advertise_addr")
        merged.derive("advertise_addr_wan", values[source], merged.origins[source])
    for path in ("advertise_addr", "advertise_addr_wan"):
        if values[path] and is_unspecified(values[path]):
            diagnostics.problem(merged.origin(path), f"{path}: cannot advertise {values[path]}: other nodes cannot connect to this address")
    if (address := values["advertise_addr"]) and ip_address(address).is_link_local:
        origin = merged.origin(source or "bind_addr")
        diagnostics.warn(origin, f"advertising the link-local address {address}: other nodes may be unable to reach it")


def _choose_private(merged: Merged, machine: Machine, diagnostics: Diagnostics) -> None:
    """Advertises the machine's only private address. With the bind address ``::``, its only IPv6 address is the fallback. If there are
    several or none, the operator must choose."""
    private, kind = _private_candidates(machine, diagnostics), "private"
    ipv6_addresses = machine.ipv6() if ":" in merged.values["bind_addr"] else ()
    if ipv6_addresses and len(private) != 1:
        private, kind = ipv6_addresses, "IPv6"
    elif ipv6_addresses and private != ipv6_addresses:
        diagnostics.warn(merged.origin("bind_addr"), f"advertising the private address {private[0].address}: set advertise_addr to use "
                         f"another, such as {ipv6_addresses[0].address}")  # fmt: skip
    if kind == "private":
        private = _avoid_loopback(private, diagnostics)
    if len(private) == 1:
        merged.derive("advertise_addr", private[0].address, f"{kind} address of {private[0].interface}")
        return
    if private:
        listed = ", ".join(f"{one.address} ({one.interface})" for one in private[:_LISTED_MAX])
        if len(private) > _LISTED_MAX:
            listed += f" and {len(private) - _LISTED_MAX} more"
        diagnostics.problem("-advertise", f"this machine has multiple {kind} addresses ({listed}): choose one with -advertise or -bind")
    else:
        diagnostics.problem("-advertise", "this machine has no private address: set the address to advertise with -advertise or -bind")


def _private_candidates(machine: Machine, diagnostics: Diagnostics) -> tuple[InterfaceAddress, ...]:
    """Returns the private addresses. If exactly one of several is among the ``_FIRST_ADDRESSES``, returns only that one, with a warning."""
    private = machine.private()
    first = _first_addresses(machine).private()
    if len(first) == 1 and first != private:
        diagnostics.warn("-advertise", f"advertising {first[0].address}, the first of multiple private addresses: {_CONFIRM}")
        return first
    return private


def _avoid_loopback(private: tuple[InterfaceAddress, ...], diagnostics: Diagnostics) -> tuple[InterfaceAddress, ...]:
    """Drops the addresses of loopback interfaces, unless there is no other. Many machines may share such an address, as on WSL 2."""
    if len(private) == 1 and private[0].is_on_loopback:
        diagnostics.warn("-advertise", f"advertising {private[0].address}, although it is on a loopback interface: {_CONFIRM}")
    others = tuple(one for one in private if not one.is_on_loopback)
    if len(others) == 1 and others != private:
        diagnostics.warn(
            "-advertise", f"advertising {others[0].address} instead of {private[-1].address}, which is on a loopback interface: {_CONFIRM}"
        )
    return others or private


def _check_sockets(merged: Merged, diagnostics: Diagnostics) -> None:
    """Reports two listeners on the same unix socket, and an unknown owner of the sockets."""
    listeners = [(f"addresses.{name}", one) for name in ("dns", "http", "https", "grpc") if f"addresses.{name}" in merged.given
             for one in merged.values[f"addresses.{name}"] if one.startswith(UNIX)]  # fmt: skip
    owners: dict[str, str] = {}
    for path, socket in listeners:
        if owners.setdefault(socket, path) != path:
            diagnostics.problem(merged.origin(path), f"{owners[socket]} and {path} use the same socket {socket}")
    if listeners:
        try:
            Ownership.of(*(merged.values[f"unix_sockets.{name}"] for name in ("user", "group", "mode")))
        except ValueError as error:
            diagnostics.problem(merged.origin(f"unix_sockets.{str(error).partition(':')[0]}"), f"unix_sockets.{error}")


def check_ports(merged: Merged, diagnostics: Diagnostics) -> None:
    """Reports two TCP listeners of this process with the same address and port."""
    listeners = [(f"ports.{name}", merged.values[f"ports.{name}"], _listed(merged.values[path])) for name, role, path in _TCP_LISTENERS
             if role in merged.values["roles"]]  # fmt: skip
    for position, (path, port, addresses) in enumerate(listeners):
        for other_path, other_port, other_addresses in listeners[:position]:
            if port == other_port and port > 0 and (shared := _shared_address(addresses, other_addresses)):
                culprit = path if path in merged.given or other_path not in merged.given else other_path
                diagnostics.problem(merged.origin(culprit), f"{other_path} and {path} both use port {port} on {shared}")


def _listed(value: str | tuple[str, ...]) -> tuple[str, ...]:
    return (value,) if isinstance(value, str) else value


def _shared_address(addresses: tuple[str, ...], others: tuple[str, ...]) -> str:
    """Returns an IP address on which both listen, or an empty string. An unspecified address includes all others."""
    return next((address for address in _overlaps(addresses, others) if not address.startswith(UNIX)), "")


def _overlaps(addresses: tuple[str, ...], others: tuple[str, ...]) -> Iterator[str]:
    for one in addresses:
        for other in others:
            if one == other or is_unspecified(other):
                yield one
            elif is_unspecified(one):
                yield other
