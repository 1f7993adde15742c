"""Rules that decide which members a gossip pool accepts. Every living member in a message is checked before it is recorded or gossiped on.

A LAN pool has the members of one datacenter; the WAN pool has only servers. Rules check only tags and addresses. A LAN pool also accepts
members without rostra's tags (plain Serf agents). They are harmless: only members with rostra's tags are ever treated as servers.

A server is a member of both pools, with one node ID and one key. ``lan_members`` and ``wan_members`` keep the two apart.
"""

import ipaddress
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from rostra.common.model.servers import CLUSTER_TAG, CONSUL_SERVER_ROLE, LAN_PORT_TAG, ROLE_TAG, SERVER_ROLE, WAN_PORT_TAG, port_in
from rostra.gossip.swim.membership import Admit
from rostra.gossip.wire.address import Address
from rostra.gossip.wire.tags import decode_tags

type Networks = Callable[[bytes], bool]
"""Returns whether an IP address (4 or 16 bytes, as on the wire) is in one of the networks."""

_DEFAULT_LAN_PORT: Final = 8301
_DEFAULT_WAN_PORT: Final = 8302


def same_datacenter(datacenter: str) -> Admit:
    """Accepts members of this datacenter, for a LAN pool."""

    def admit(name: str, address: Address, meta: bytes) -> str:
        theirs = decode_tags(meta).get("dc", datacenter)
        return "" if theirs == datacenter else f"it belongs to datacenter {theirs!r}"

    return admit


def servers_only(server_roles: frozenset[str]) -> Admit:
    """Accepts only servers, for the WAN pool. A single client joined by mistake would connect the clients of whole datacenters."""

    def admit(name: str, address: Address, meta: bytes) -> str:
        role = decode_tags(meta).get("role", "")
        return "" if role in server_roles else f"its role {role!r} is not a server role"

    return admit


def no_other_server(datacenter: str) -> Admit:
    """Refuses the other servers of this datacenter, for a server that cannot authenticate them."""

    def admit(name: str, address: Address, meta: bytes) -> str:
        tags = decode_tags(meta)
        is_server = tags.get(ROLE_TAG) == SERVER_ROLE and tags.get("dc", datacenter) == datacenter
        return "a second server would receive all tokens: set a gossip key on every agent first" if is_server else ""

    return admit


def lan_members(name: str, address: Address, meta: bytes) -> str:
    """Accepts all but the members of a WAN pool. The reason is for an operator who has joined this member."""
    tags = decode_tags(meta)
    if not _is_wan_member(name, address, tags):
        return ""
    port = port_in(tags, LAN_PORT_TAG) or f"({_DEFAULT_LAN_PORT} by default)"
    return f"this is a WAN gossip port: join the LAN port {port} instead"


def wan_members(name: str, address: Address, meta: bytes) -> str:
    """Accepts only the members of a WAN pool. The reason is for an operator who has joined this member."""
    tags = decode_tags(meta)
    if _is_wan_member(name, address, tags):
        return ""
    port = port_in(tags, WAN_PORT_TAG) or f"of a server ({_DEFAULT_WAN_PORT} by default)"
    return f"this is a LAN gossip port: join the WAN port {port} instead"


def _is_wan_member(name: str, address: Address, tags: Mapping[str, str]) -> bool:
    """Whether this is a server named NODE.DATACENTER at its WAN port.

    No condition is enough alone: ``edge.dc1`` is a valid node name, and 8302 a valid LAN port. Both pools may even use one port, on two
    addresses, but only in the LAN pool does a server announce its cluster. Consul does not announce its WAN port in the WAN pool.
    """
    return (
        tags.get(ROLE_TAG) in (SERVER_ROLE, CONSUL_SERVER_ROLE)
        and name.endswith(f".{tags.get('dc')}")
        and tags.get(WAN_PORT_TAG, str(_DEFAULT_WAN_PORT)) == str(address.port)
        and CLUSTER_TAG not in tags
    )


def within(networks: Sequence[str]) -> Networks:
    """Compiles networks in CIDR notation. An empty list contains every address. An IPv4 address in 16 bytes counts as the IPv4 address."""
    known = [ipaddress.ip_network(network, strict=False) for network in networks]

    def contains(ip: bytes) -> bool:
        if not known:
            return True
        if len(ip) not in (4, 16):
            return False
        address = ipaddress.ip_address(ip)
        plain = getattr(address, "ipv4_mapped", None) or address
        return any(plain in network for network in known)

    return contains


ANYWHERE: Final = within(())


def from_networks(networks: Networks) -> Admit:
    """Accepts members whose advertised address is in the networks."""

    def admit(name: str, address: Address, meta: bytes) -> str:
        return "" if networks(address.ip) else f"its address {address.host} is not in an allowed network"

    return admit


def all_of(*rules: Admit) -> Admit:
    """Combines rules: a member must pass all of them. The reason for a refusal is that of the first rule that fails."""

    def admit(name: str, address: Address, meta: bytes) -> str:
        return next(filter(None, (rule(name, address, meta) for rule in rules)), "")

    return admit
