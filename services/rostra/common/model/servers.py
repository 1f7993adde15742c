"""How other agents recognize a server: the tags of its member in gossip, and its service in the catalog.

The tags differ from Consul's. A real Consul agent therefore never uses a rostra server, and rostra never uses a Consul server.

A *linked* cluster is another cluster whose services this one reads, without gossip between them.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple, Protocol

from msgspec import Struct

from rostra.common.model.addresses import host_port, reachable_ip
from rostra.common.model.catalog import CONSUL_SERVICE, Service
from rostra.common.model.members import Member, MemberStatus
from rostra.version import VERSION, as_consul

ROLE_TAG: Final = "role"
SERVER_ROLE: Final = "rostra"
CLIENT_ROLE: Final = "rostra-client"
CONSUL_SERVER_ROLE: Final = "consul"
WAN_PORT_TAG: Final = "wan_join_port"
"""The WAN gossip port of a server, or -1 if it has none."""
LAN_PORT_TAG: Final = "lan_join_port"
"""In the WAN pool, the LAN gossip port of a server."""
CLUSTER_TAG: Final = "cluster"
"""The cluster that a member of the LAN pool belongs to. It is empty on a server that does not know its cluster yet."""
RESTORED_TAG: Final = "was"
"""On a server of a secure cluster, the ``CLUSTER_TAG`` of the lost cluster that it last restored."""
EXPECT_TAG: Final = "expect"
"""The ``bootstrap_expect`` of a server, if that is more than 1."""
FIRST_START_S: Final = 60.0
"""How long a new server waits for the others without a warning. It cannot distinguish a late server from a wrong join address."""
BOOTSTRAP_TAG: Final = "bootstrap"
"""Set on a server with ``bootstrap``, or with a ``bootstrap_expect`` of 1."""
DEV_JOIN_TAG: Final = "dev_join"
"""The start time, in Unix milliseconds, of a dev server with join addresses."""
LOOPBACK_TAG: Final = "loopback"
"""Set on a lone server that is on a loopback address only by default."""
ENGINE_TAG: Final = "engine"
"""``engine=etcd`` on a server whose log is on etcd."""
ETCD: Final = "etcd"
SERVER_HOST_TAG: Final = "rpc_host"
"""The IP address of the server port, if it differs from the member's."""


class DatacenterHealth(Struct, frozen=True):
    """What one server measures on its route to another datacenter."""

    error: str = ""
    """Why the datacenter is unreachable. Empty while it is up."""
    round_trip_s: float = 0.0
    """The round trip time, or 0 while the datacenter is unreachable."""

    @property
    def is_up(self) -> bool:
        return not self.error


class Datacenter(Struct, frozen=True):
    """A datacenter in the WAN pool, or a linked cluster. ``servers`` has the ``HOST:PORT`` of each live server's server port (8300)."""

    name: str
    servers: Sequence[str] = ()
    """Empty if all its servers have failed, and for a link."""
    link_id: str = ""
    """Changes when the link is replaced."""
    link_state: str = ""
    """The state of the connection to a linked cluster: the value of a ``LinkState``."""
    refusal: str = ""
    """Why a living server is missing in ``servers``."""

    @property
    def is_link(self) -> bool:
        return bool(self.link_id)


def cluster_tag(cluster_id: str) -> str:
    """Returns the value of ``CLUSTER_TAG``: the first part of the cluster ID, which is a random UUID."""
    return cluster_id[:8]


def may_belong_to(tags: Mapping[str, str], cluster: str) -> bool:
    """Whether a member with these tags can belong to the cluster with this tag. An empty ``cluster`` means unknown, and matches any
    member."""
    return not cluster or tags.get(CLUSTER_TAG, "") in ("", cluster)


def are_on_etcd(servers: Iterable[Member]) -> bool:
    """Whether these servers of one cluster keep the log on etcd."""
    return any(server.tags.get(ENGINE_TAG) == ETCD for server in servers if server.status is not MemberStatus.LEFT)


def host_in(member: Member, tag: str) -> str:
    """Returns the IP address in this tag, or else the member's address. Any other text is ignored, so that a tag cannot name a unix
    socket."""
    return (reachable_ip(member.tags[tag]) if tag in member.tags else "") or member.address


def port_in(tags: Mapping[str, str], tag: str) -> int:
    """Returns the port in this tag, or 0 if there is no valid one."""
    text = tags.get(tag, "")
    return int(text) if text.isascii() and text.isdecimal() and int(text) < 65536 else 0


def server_address(member: Member) -> str:
    """Returns HOST:PORT of the server's gRPC port, 8300 by default."""
    return host_port(host_in(member, SERVER_HOST_TAG), member.tags["port"])


def is_server(tags: Mapping[str, str], datacenter: str) -> bool:
    """Whether a member with these tags is a rostra server of that datacenter."""
    return tags.get(ROLE_TAG) == SERVER_ROLE and tags.get("dc") == datacenter and tags.get("port", "").isdecimal()


def choose_server(claims: Sequence[Member], known_address: str, known_name: str = "") -> Member | None:
    """Chooses between several gossip members that claim the same server's node ID.

    If only one is alive, returns it. If several are, returns the one at the known address, or else None: some of them run on a copy of a
    data directory, and it is unknown which.

    If none is alive, prefers the known address, then the known name (a renamed server has a record for each name), then a member that has
    not left.
    """
    alive = [member for member in claims if member.status is MemberStatus.ALIVE]
    if len(alive) > 1:
        return next((member for member in alive if server_address(member) == known_address), None)

    def rank(member: Member) -> tuple[bool, bool, bool]:
        return server_address(member) == known_address, member.name == known_name, member.status is not MemberStatus.LEFT

    return alive[0] if alive else max(reversed(claims), key=rank)


def is_rostra_agent(tags: Mapping[str, str], datacenter: str) -> bool:
    """Whether a member with these tags is a rostra agent of that datacenter, server or client."""
    return tags.get(ROLE_TAG) in (SERVER_ROLE, CLIENT_ROLE) and tags.get("dc") == datacenter


def consul_service(server_port: int, version: str = VERSION) -> Service:
    """Returns the service on every server's node. The leader and the server itself both register it, so both must use this function.

    The metadata has Consul's keys. Every server is meant to vote, and speaks the protocol versions that Consul announces.
    """
    meta = {
        "non_voter": "false",
        "raft_version": "3",
        "serf_protocol_current": "2",
        "serf_protocol_max": "5",
        "serf_protocol_min": "1",
        "version": as_consul(version),
    }
    return Service(id=CONSUL_SERVICE, name=CONSUL_SERVICE, port=server_port, meta=meta)


def tagged_addresses(address: str, wan_address: str = "") -> dict[str, str]:
    """Returns a node's addresses under Consul's tags: ``lan`` and ``wan``, and the same with the address family, for example
    ``lan_ipv4``."""
    tagged = {}
    for tag, host in (("lan", address), ("wan", wan_address or address)):
        if host:
            tagged[tag] = host
            tagged[f"{tag}_{'ipv6' if ':' in host else 'ipv4'}"] = host
    return tagged


class Leader(NamedTuple):
    """The Raft leader. Both fields are empty if none is known."""

    name: str = ""
    address: str = ""


class RaftSource(Protocol):
    """Provides the leader and the servers of this datacenter, as far as this node knows them. It works without a leader."""

    async def leader(self) -> Leader: ...

    def known_leader(self) -> Leader | None:
        """Returns the result of ``leader`` if it is available without a call, and otherwise None."""
        return None

    def version(self) -> object:
        """Returns a value that changes with the leader and the peers, without a call. Returns None if there is none."""
        return None

    async def leader_address(self) -> str:
        """Returns ``HOST:PORT`` of the leader, or an empty string if none is known."""
        return (await self.leader()).address

    async def peers(self) -> Sequence[str]:
        """Returns ``HOST:PORT`` of each server in the Raft configuration."""
        ...
