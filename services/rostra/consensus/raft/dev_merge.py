"""Merges clusters of dev agents that elected their leaders before they met (docs/design/consensus.md#dev-agents).

Two Raft logs cannot be combined. So a dev agent with join addresses restarts, which discards its in-memory data, and joins the preferred
cluster. That is the cluster with a leader that has the oldest server; a server that is not a joining dev agent counts as oldest.

Other servers and dev roles in separate processes never restart, so plain dev agents that are connected with ``rostra join`` keep separate
catalogs. Durable servers still depend on a dev agent in two cases: if they join a plain ``-dev`` agent, which keeps its vote, and for about
10 s if none of them has a bootstrap flag when a joining dev agent finds them.
"""

import asyncio
import logging
from collections.abc import Callable, Sequence
from typing import Final

from msgspec import Struct

from rostra.common.loop.beats import next_beat
from rostra.common.model.addresses import host_port
from rostra.common.model.members import Member
from rostra.common.model.servers import CLUSTER_TAG, DEV_JOIN_TAG, server_address
from rostra.common.part import Part
from rostra.consensus.peers.peers import Peers
from rostra.consensus.raft.servers import Servers, number_in
from rostra.errors import RostraError

log = logging.getLogger("rostra.consensus")

POLL_S: Final = 1.0
CONFIRMATIONS: Final = 4
"""Consecutive polls that must choose the same cluster, so that an ordinary election does not cost a cluster its data."""


class SeenServer(Struct, frozen=True):
    """A live server. ``joined_ms`` is the start time of a dev agent with join addresses, and 0 for any other server."""

    cluster_id: str
    has_leader: bool
    joined_ms: int
    gossip_address: str = ""


def cluster_to_join(own_cluster: str, servers: Sequence[SeenServer]) -> str:
    """Returns the ID of the cluster for which a dev agent must abandon its own, or an empty string. ``servers`` includes the agent."""

    def oldest_ms(cluster_id: str) -> int:
        return min(each.joined_ms for each in servers if each.cluster_id == cluster_id)

    with_leader = {each.cluster_id for each in servers if each.has_leader}
    if not own_cluster or not with_leader or (own_cluster in with_leader and not oldest_ms(own_cluster)):
        return ""
    best = min(sorted(with_leader, reverse=True), key=oldest_ms)
    return "" if best == own_cluster else best


class DevMerge(Part):
    """Calls ``restart`` with the gossip addresses of the cluster that this dev agent must join."""

    name = "dev merge"

    def __init__(self, servers: Servers, peers: Peers, restart: Callable[[Sequence[str]], None]) -> None:
        self._servers = servers
        self._peers = peers
        self._restart = restart

    async def run(self) -> None:
        chosen, polls = "", 0
        while not chosen or polls < CONFIRMATIONS:
            await next_beat(POLL_S)
            servers = await self._survey()
            previous, chosen = chosen, cluster_to_join(self._peers.cluster_id(), servers)
            polls = polls + 1 if chosen == previous else 1
        log.warning("found another cluster: discarding this dev agent's data and restarting to join it", extra={"cluster": chosen})
        self._restart([each.gossip_address for each in servers if each.cluster_id == chosen])
        await asyncio.Event().wait()

    async def _survey(self) -> Sequence[SeenServer]:
        """Returns all live servers, or none if there is nothing to merge or a server does not respond."""
        members = self._servers.alive()
        clusters = {tag for each in members if (tag := each.tags.get(CLUSTER_TAG))}
        if len(clusters) < 2:
            return ()
        try:
            return [await self._query_server(each) for each in members]
        except RostraError as error:
            log.debug("cannot compare the clusters", extra={"reason": error})
            return ()

    async def _query_server(self, member: Member) -> SeenServer:
        status = await self._peers.get_status_at(server_address(member))
        return SeenServer(
            cluster_id=status.cluster_id,
            has_leader=bool(status.leadership.leader),
            joined_ms=number_in(member, DEV_JOIN_TAG),
            gossip_address=host_port(member.address, member.port),
        )
