"""Finds the connectivity faults that a server can detect only by comparing itself with the other servers
(docs/design/consensus.md#servers-that-are-unfit-to-lead).

Each server polls the others for the state of their *links*: whom their gossip and their catalog can reach. The pure function
``link_faults`` compares the results. The faults feed the stall detection in ``stalls``, which decides whether a server is fit to lead.

``ServerLinks`` has these fields:

- ``lacks_gossip``: the server's gossip role does not respond to its consensus role.
- ``gossip_isolated``: no member responds to its gossip probes.
- ``failed_in_gossip``: the servers that its gossip lists as failed.
- ``unreached_by_catalog``: the servers whose server port its catalog cannot reach.
"""

import asyncio
import math
from collections.abc import Collection, Mapping, Sequence
from typing import Final, Protocol

from rostra.common import part
from rostra.common.loop.beats import next_beat
from rostra.common.model.members import MemberStatus
from rostra.common.role_clients.gossip import LAN, GossipClient
from rostra.consensus.core.model import PeerId
from rostra.consensus.service import stalls
from rostra.consensus.service.engine import Engine
from rostra.consensus.service.succession import STATUS_TIMEOUT_S, Status
from rostra.errors import RostraError, Timeout
from rostra.v1.consensus_pb2 import ServerLinks

POLL_S: Final = 2.0
"""Interval of the polls while no server reports a fault."""
ISOLATION_PROBES: Final = 2
"""A node's gossip counts as isolated after this many consecutive probes without any response. That happens before it declares the first
member failed."""
RECONNECT_S: Final = 30.0
"""The time that members get to reconnect after the gossip of all servers was isolated. It is Serf's reconnect interval."""
MAX_LOOKUPS: Final = 8
"""The most names that are looked up one by one. For more, fetching the whole member list is cheaper."""


class OtherServers(Protocol):
    """The part of ``Peers`` that is needed here."""

    async def get_status_of(self, peer: PeerId, timeout_s: float) -> Status: ...

    def gossip_of(self, peer: PeerId) -> GossipClient: ...


def is_partitioned(node_id: str, links: Mapping[str, ServerLinks]) -> bool:
    """Whether a server's gossip has lost contact with servers whose gossip runs. ``links`` has the responding servers by node ID."""
    others = [each for other, each in links.items() if other != node_id and not each.lacks_gossip]
    if links[node_id].gossip_isolated:
        return bool(others)
    connected = [each for each in others if not each.gossip_isolated]
    return bool(connected) and all(node_id in each.failed_in_gossip for each in connected)


def link_faults(node_id: str, links: Mapping[str, ServerLinks]) -> list[stalls.StallKind]:
    """Returns the faults of one server. A link to a server that does not respond at all does not count as a fault of this server."""

    def is_closed_to_catalogs(target: str) -> bool:
        others = [each for other, each in links.items() if other != target]
        return len(others) > 1 and all(target in each.unreached_by_catalog for each in others)

    faults = []
    if links[node_id].lacks_gossip:
        faults.append(stalls.GOSSIP_LINK)
    elif is_partitioned(node_id, links):
        faults.append(stalls.PARTITIONED_GOSSIP)
    if is_closed_to_catalogs(node_id):
        faults.append(stalls.CLOSED_TO_CATALOGS)
    if any(target in links and not is_closed_to_catalogs(target) for target in links[node_id].unreached_by_catalog):
        faults.append(stalls.PARTITIONED_CATALOG)
    return faults


class Fitness(part.Part):
    """What this server knows about the fitness of all servers. A single server sends no requests."""

    name = "fitness"

    def __init__(self, engine: Engine, peers: OtherServers, gossip: GossipClient) -> None:
        self._engine = engine
        self._peers = peers
        self._gossip = gossip
        self._own = ServerLinks()
        """The gossip fields of this server's links."""
        self._statuses: dict[PeerId, Status] = {}
        """The responses to the last poll."""
        self._all_isolated_at = -math.inf
        """The last time when this server was partitioned in gossip, and no responding server had working gossip."""

    def links(self) -> ServerLinks:
        """Returns the state of this server's links, for the other servers."""
        links = ServerLinks(unreached_by_catalog=self._engine.state_machines.unreached_servers)
        links.MergeFrom(self._own)
        return links

    def unfit(self) -> dict[str, str]:
        """Returns, by node ID, the reason why each unfit server is unfit to lead."""
        reasons = {peer.node_id: status.progress.unfit for peer, status in self._statuses.items() if status.progress.unfit}
        if (stalled := self._engine.state_machines.stalls.stalled) is not None:
            reasons[self._engine.view.id.node_id] = stalled.text
        return reasons

    async def run(self) -> None:
        state_machines = self._engine.state_machines
        while True:
            others = self._others()
            if others:
                self._own, self._statuses = await asyncio.gather(self._examine_gossip(others), self._poll(others))
            else:
                self._own, self._statuses = ServerLinks(), {}
            links = self._all_links()
            faults = link_faults(self._engine.view.id.node_id, links)
            state_machines.link_faults[self.name] = dict.fromkeys(faults)
            is_partition_confirmed = state_machines.stalls.stalled is stalls.PARTITIONED_GOSSIP
            if is_partition_confirmed and not any(map(_has_working_gossip, links.values())):
                self._all_isolated_at = asyncio.get_running_loop().time()
            await next_beat(stalls.POLL_INTERVAL_S if faults or self.unfit() else POLL_S)

    async def disputed(self, names: Collection[str]) -> set[str]:
        """Returns the members among ``names`` that may be alive, although this server's gossip considers them failed."""
        if not (others := self._others()):
            return set()
        if asyncio.get_running_loop().time() - self._all_isolated_at < RECONNECT_S:
            return set(names)
        is_isolated = (await self._examine_gossip({})).gossip_isolated
        witnesses = list(others) if is_isolated else self._witnesses(others)

        async def alive_according_to(peer: PeerId) -> set[str]:
            try:
                alive = await _with_status(self._peers.gossip_of(peer), names, MemberStatus.ALIVE)
            except Timeout:
                return set(names) if is_isolated else set()
            except RostraError:
                return set()
            if is_isolated:  # that server's gossip responds over gRPC but not to probes: a partition, so any member may be alive
                return set(names)
            return alive

        return set().union(*await asyncio.gather(*map(alive_according_to, witnesses)))

    def _witnesses(self, others: Collection[PeerId]) -> Sequence[PeerId]:
        """Returns the servers whose member list can be trusted, because their gossip works. An isolated server lists dead members as alive
        for a long time."""
        if not self._statuses:
            return list(others)
        return [peer for peer in others if peer in self._statuses and _has_working_gossip(self._statuses[peer].links)]

    def _others(self) -> dict[PeerId, str]:
        """Returns the node names of the other servers, or nothing if this server is not a member."""
        view = self._engine.view
        if view.id not in view.configuration.by_id:
            return {}
        return {each.id: each.node_name for each in view.configuration.members if each.id.node_id != view.id.node_id}

    def _all_links(self) -> dict[str, ServerLinks]:
        return {peer.node_id: status.links for peer, status in self._statuses.items()} | {self._engine.view.id.node_id: self.links()}

    async def _examine_gossip(self, others: Mapping[PeerId, str]) -> ServerLinks:
        """Returns the gossip fields of this server's links."""
        try:
            pool = (await self._gossip.get_status(STATUS_TIMEOUT_S)).pools.get(LAN)
            if pool is None:
                return ServerLinks(lacks_gossip=True)
            failed = await _with_status(self._gossip, others.values(), MemberStatus.FAILED) if int(pool.stats.get("failed", 0)) else ()
        except RostraError:
            return ServerLinks(lacks_gossip=True)
        return ServerLinks(
            gossip_isolated=int(pool.stats.get("unanswered_probes", 0)) >= ISOLATION_PROBES,
            failed_in_gossip=[peer.node_id for peer, name in others.items() if name in failed],
        )

    async def _poll(self, others: Collection[PeerId]) -> dict[PeerId, Status]:
        async def fetch_status(peer: PeerId) -> Status | None:
            try:
                status = await self._peers.get_status_of(peer, STATUS_TIMEOUT_S)
            except RostraError:
                return None
            return status if status.id.store_id == peer.store_id else None

        responses = await asyncio.gather(*map(fetch_status, others))
        return {peer: status for peer, status in zip(others, responses, strict=True) if status is not None}


def _has_working_gossip(links: ServerLinks) -> bool:
    return not (links.lacks_gossip or links.gossip_isolated)


async def _with_status(gossip: GossipClient, names: Collection[str], status: MemberStatus) -> set[str]:
    """Returns the members among ``names`` that have this status."""
    filters = names if len(names) <= MAX_LOOKUPS else [""]
    lists = await asyncio.gather(*(gossip.list_members(LAN, status, STATUS_TIMEOUT_S, name=name) for name in filters))
    return {member.name for members, _ in lists for member in members}.intersection(names)
