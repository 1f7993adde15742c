"""Finds the servers of this datacenter, from the gossip member list or from consensus.

``ServersByGossip`` lists the catalogs that a client agent's views can connect to. The ``RaftSource`` classes provide the leader and the
Raft peers for the gateway's status endpoints. A *cluster tag* is the gossip tag with a prefix of the cluster ID. *Hello* is the first
message of a stream to a catalog, and names the server's cluster. An *upstream* is a catalog's address with its channel.
"""

import asyncio
import random
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from rostra.common.model.identity import Identity
from rostra.common.model.members import Member, MemberChange, MemberChangeKind, MemberStatus
from rostra.common.model.servers import (
    CLUSTER_TAG,
    Leader,
    RaftSource,
    cluster_tag,
    is_rostra_agent,
    is_server,
    may_belong_to,
    server_address,
)
from rostra.common.part import Part
from rostra.common.role_clients.gossip import GossipClient, MemberEvent, Members, Settled
from rostra.common.rpc.channels import Connector
from rostra.errors import NotServed, RostraError
from rostra.views.failover.upstreams import Upstream
from rostra.views.hub import Hub
lazy from rostra.common.role_clients.consensus import ConsensusClient
lazy from rostra.consensus.service.engine import Engine

SWITCHES_PER_S: Final = 200
"""How many new agents one server can accept per second. An agent's connection and first views cost it about 5 ms."""
RETRY_DELAY_S: Final = 0.5
QUICK_TIMEOUT_S: Final = 1.0
"""The timeout of a call to consensus if there is another source."""


def switch_delay_s(population: int, rng: random.Random) -> float:
    """Returns a random delay before a client connects to a new cluster.

    All clients learn of the cluster at the same time, and it may have only one server. Handshakes that wait too long are abandoned and
    repeated, so a fleet that connects simultaneously might never get through.
    """
    return rng.random() * population // SWITCHES_PER_S


class ServersByGossip(Part):
    """The catalogs of a client agent: the live servers in the gossip member list (``rostra.views.failover.upstreams.Upstreams``).

    This node's own gossip tag names its cluster. Servers of other clusters are omitted.
    """

    name = "servers"

    def __init__(self, gossip: GossipClient, identity: Identity, connector: Connector, joins: Sequence[str]) -> None:
        """``joins`` has the configured join addresses."""
        self._gossip = gossip
        self._identity = identity
        self._connector = connector
        self._joins = joins
        self._servers: dict[str, Member] = {}
        self._agents: set[str] = set()
        self._upstreams: dict[str, Upstream] = {}
        self._cluster = ""
        """This node's own cluster tag."""
        self._tags: dict[str, str] = {}
        """The cluster tag of each live server, by address. It is empty if the server does not know its cluster yet."""
        self._used_cluster = ""
        """The cluster of the last accepted Hello. It applies while this node has no cluster tag."""
        self._switches_at = 0.0
        """After a change of cluster, there are no candidates until this event loop time."""

    @property
    def ready(self) -> bool:
        return bool(self.candidates())

    @property
    def cluster(self) -> str:
        """The cluster tag of this node; empty if it has none."""
        return self._cluster

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        return {"consul": {"known_servers": str(len(self.candidates()))}}

    def candidates(self) -> Sequence[Upstream]:
        if self._switches_at and asyncio.get_running_loop().time() < self._switches_at:
            return ()
        return tuple(self._upstreams.values())

    def searched_addresses(self) -> Sequence[str]:
        """Returns the servers that have not left, including failed ones, or the join addresses if no server was ever seen."""
        return self.known() or self._joins

    def known(self) -> Sequence[str]:
        """Returns the servers that have not left, in order of address."""
        return sorted(server_address(server) for server in self._servers.values() if may_belong_to(server.tags, self._cluster))

    def live_servers(self) -> tuple[Member, ...]:
        """Returns the servers that are candidates, for ``recall`` in a later run."""
        return tuple(server for server in self._servers.values() if server_address(server) in self._upstreams)

    def recall(self, servers: Sequence[Member]) -> None:
        """Uses these servers from a previous run until gossip shows any."""
        self._apply_event(Members(servers, settled=False))

    def population(self) -> int:
        """Returns the number of live agents in the datacenter, including this one."""
        return len(self._agents)

    async def run(self) -> None:
        """Follows the member list until it is cancelled."""
        while True:
            try:
                async for event in self._gossip.watch_members():
                    self._apply_event(event)
            except RostraError:
                pass  # gossip is unavailable; the last known servers may still be alive
            await asyncio.sleep(RETRY_DELAY_S)

    def _apply_event(self, event: MemberEvent) -> None:
        match event:
            case Members():
                servers = {member.name: member for member in event.members if self._is_server(member)}
                self._servers = servers or self._servers  # the list is empty at first if gossip has just started
                self._agents = {member.name for member in event.members if self._is_agent(member)}
            case MemberChange(member=member) if event.kind is not MemberChangeKind.REAPED and self._is_server(member):
                self._servers[member.name] = member
            case MemberChange(member=member):
                self._servers.pop(member.name, None)
            case Settled():
                return
        if isinstance(event, MemberChange):
            (self._agents.add if self._is_agent(event.member) else self._agents.discard)(event.member.name)
        for member in event.members if isinstance(event, Members) else (event.member,):
            if member.name == self._identity.name:
                self._set_cluster(member.tags.get(CLUSTER_TAG, ""))
        alive = {server_address(server): server for server in self._servers.values() if server.status is MemberStatus.ALIVE}
        self._tags = {address: server.tags.get(CLUSTER_TAG, "") for address, server in alive.items()}
        known, connect = self._upstreams, self._connector.connect
        self._upstreams = {
            address: known.get(address) or Upstream(address, connect(address), partial(self._check_cluster, address))
            for address, server in alive.items()
            if may_belong_to(server.tags, self._cluster)
        }

    def _set_cluster(self, cluster: str) -> None:
        if self._cluster and cluster not in ("", self._cluster):
            self._switches_at = asyncio.get_running_loop().time() + switch_delay_s(self.population(), random.Random())
        self._cluster = cluster

    def _check_cluster(self, address: str, cluster_id: str) -> None:
        """Raises ``NotServed`` if the cluster ID in a server's Hello message is not this node's.

        The Hello decides, because tags can lag. A node without a cluster tag stays with the cluster that it has used, while another
        server of that cluster is alive.
        """
        reported, own = cluster_tag(cluster_id), self._cluster or self._used_cluster
        if own not in ("", reported) and (self._cluster or any(tag == own for each, tag in self._tags.items() if each != address)):
            raise NotServed(f"the server at {address} belongs to cluster {reported}, but this node belongs to cluster {own}")
        self._used_cluster = reported

    def _is_agent(self, member: Member) -> bool:
        return is_rostra_agent(member.tags, self._identity.datacenter) and member.status is MemberStatus.ALIVE

    def _is_server(self, member: Member) -> bool:
        return is_server(member.tags, self._identity.datacenter) and member.status is not MemberStatus.LEFT


class RaftByGossip(RaftSource):
    """The leader and the peers for a gateway that cannot reach consensus. The peers are the servers in the gossip member list.

    ``followed``, if given, already tracks these servers, so that a request need not scan all members. ``changes`` returns gossip's count of
    member changes, or None if it is unknown.
    """

    def __init__(
        self,
        gossip: GossipClient,
        datacenter: str,
        views: Hub,
        followed: ServersByGossip | None = None,
        changes: Callable[[], object] = lambda: None,
    ) -> None:
        self._changes = changes
        self._followed = followed
        self._gossip = gossip
        self._own = datacenter
        self._views = views

    async def leader(self) -> Leader:
        return self.known_leader()

    def known_leader(self) -> Leader:
        return _reported_leader(self._views)

    def version(self) -> object:
        peers = (self._followed and self._followed.known()) or self._changes()
        return peers and (self.known_leader(), peers)

    async def peers(self) -> Sequence[str]:
        if self._followed is not None and (known := self._followed.known()):
            return known
        members, _ = await self._gossip.list_members("lan")
        return sorted(server_address(each) for each in members if is_server(each.tags, self._own) and each.status is not MemberStatus.LEFT)


class RaftByConsensus(RaftSource):
    """The leader and the peers for a gateway whose consensus runs in another process. Consensus learns of a new leader before the views.

    Calls on ``held`` wait while the consensus process is being replaced. ``fallback`` is used while the views have failed over from this
    server's catalog to another server (``is_on_fallback``). ``changes`` returns consensus's count of changes, or None if it is unknown.
    """

    def __init__(
        self,
        consensus: ConsensusClient,
        views: Hub,
        held: ConsensusClient,
        fallback: RaftByGossip,
        changes: Callable[[], object] = lambda: None,
    ) -> None:
        self._changes = changes
        self._held = held
        self._consensus = consensus
        self._views = views
        self._fallback = fallback

    def version(self) -> object:
        """Includes what the fallback depends on, because it also responds if a call fails."""
        if self._views.health.is_on_fallback or (count := self._changes()) is None:
            return None
        return count, self._views.failover.connection, self._fallback.known_leader()

    async def leader(self) -> Leader:
        if not self._views.health.is_on_fallback:
            with suppress(RostraError):
                leadership = (await self._consensus.get_status(QUICK_TIMEOUT_S)).leadership
                return Leader(leadership.leader, leadership.leader_address)
        return await self._fallback.leader()

    async def peers(self) -> Sequence[str]:
        try:
            configuration = await (
                self._consensus.get_configuration(QUICK_TIMEOUT_S) if self._views.health.is_on_fallback else self._held.get_configuration()
            )
            if configuration.members or not self._views.health.is_on_fallback:
                return sorted(member.address for member in configuration.members)
        except RostraError:
            if not self._views.health.is_on_fallback:
                raise
        return await self._fallback.peers()


class RaftInProcess(RaftSource):
    """The leader and the peers for a gateway in the same process as consensus."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    async def leader(self) -> Leader:
        return self.known_leader()

    def known_leader(self) -> Leader:
        leadership = self._engine.leadership
        return Leader(leadership.leader_name, leadership.leader_address)

    def version(self) -> object:
        """Includes the configuration's identity, because an equal one may be from a later log entry."""
        configuration = self._engine.view.configuration
        return self._engine.leadership, configuration, id(configuration)

    async def peers(self) -> Sequence[str]:
        return sorted(member.address for member in self._engine.view.configuration.members)


def _reported_leader(views: Hub) -> Leader:
    """Returns the leader from the last heartbeat of a server, unless that heartbeat is outdated."""
    contact = views.contact
    return Leader(contact.leader, contact.leader_address) if contact.known_leader or views.health.is_connected else Leader()
