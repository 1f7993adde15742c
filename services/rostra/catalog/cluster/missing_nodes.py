"""Handles the registered nodes that have a ``serfHealth`` check but that gossip does not show alive (docs/architecture.md, "A node that
gossip does not know").

This happens after gossip restarts, for example. Every server has its gossip role try to contact these nodes. After a grace period, the
server has gossip list them as failed, and the leader marks them critical.

A *moved* node is one that gossip lists as alive, but at another address than the catalog has. It is contacted too.

Gossip reconnects to a node that it lists as failed in this way only if it was a member at that address during the previous run. This
prevents a clone restored from a backup from merging with the original cluster. When gossip restarts, a failed member's 72-hour timer
resets, and its ``advertise_reconnect_timeout`` is lost.
"""

import asyncio
import itertools
import logging
import random
from collections.abc import Collection, Sequence
from typing import Final

from rostra.catalog.cluster.absences import Absences
from rostra.catalog.cluster.member_tracker import GOSSIP_TIMEOUT_S, MemberTracker
from rostra.catalog.cluster.reconcile import as_member, has_matching_id, is_critical, is_missing
from rostra.catalog.driver.driver import CatalogDriver
from rostra.catalog.driver.leadership import LeadershipWatch
from rostra.catalog.store.store import fold
from rostra.common.loop.beats import next_beat
from rostra.common.loop.time_slices import in_slices
from rostra.common.model.catalog import Node
from rostra.common.model.members import MAX_MISSING, Member, MemberStatus
from rostra.common.role_clients.gossip import GossipClient
from rostra.errors import RostraError

log = logging.getLogger("rostra.catalog")

INTERVAL_S: Final = 1.0
MOVED_PROBE_TICKS: Final = 5
"""While nothing changes, a node that gossip lists at another address is probed once in this many intervals."""

type NameAndId = tuple[str, str]


class MissingNodes:
    """Tracks the missing nodes. Runs in every server's catalog, except an observer (an extra catalog that only follows the log)."""

    def __init__(
        self,
        *,
        datacenter: str,
        gossip: GossipClient,
        members: MemberTracker,
        leadership: LeadershipWatch,
        driver: CatalogDriver,
        rng: random.Random,
    ) -> None:
        self._datacenter = datacenter
        self._gossip = gossip
        self._members = members
        self._leadership = leadership
        self._driver = driver
        self._rng = rng
        self._absences: Absences[NameAndId] = Absences()
        self._missing: dict[NameAndId, Node] = {}
        self._moved: list[Node] = []
        self._overdue: Collection[NameAndId] = ()
        """The missing nodes whose grace period is over."""

    async def run(self) -> None:
        """Runs until cancelled."""
        seen = None
        for tick in itertools.count():
            await next_beat(INTERVAL_S)
            if not self._members.is_current:
                self._overdue = ()
                continue
            before, seen = seen, self._members.fingerprint(self._driver.state.store)
            if seen != before:
                await self._compare()
            if seen != before or self._missing or (self._moved and tick % MOVED_PROBE_TICKS == 0):
                try:
                    await self._tick()
                except RostraError as error:
                    log.debug("failed to report missing nodes to gossip", extra={"reason": str(error)})

    async def due(self) -> list[Node]:
        """Returns the nodes that must become critical: their grace period is over, and they are still missing."""
        due = []
        async for name, node_id in in_slices(self._overdue):
            store = self._driver.state.store
            node = store.nodes.get(fold(name))
            if node is not None and node.id == node_id and not is_critical(store, node) and self._needs_action(node):
                due.append(node)
        return due

    def _needs_action(self, node: Node) -> bool:
        """Whether the node is missing, and not yet both critical and listed by gossip."""
        store, same_name = self._driver.state.store, self._members.named(node.name)
        if not is_missing(store, node, filter(self._members.is_trusted, same_name), self._datacenter):
            return False
        return not is_critical(store, node) or not self._has_member(node)

    def _has_member(self, node: Node) -> bool:
        """Whether gossip lists a member whose departure would remove the node. Another machine whose name differs only in case does not
        count."""
        return node.name in self._members.members or self._is_listed(node, self._members.trusted_named(node.name))

    async def _compare(self) -> None:
        """Finds the missing and the moved nodes. A node with neither ``serfHealth`` nor a member can be neither, and is not visited."""
        store = self._driver.state.store
        missing, moved = {}, []
        async for key in in_slices(store.agents | dict.fromkeys(map(fold, self._members.members))):
            if (node := store.nodes.get(key)) is None:
                continue
            if self._needs_action(node):
                missing[node.name, node.id] = node
            elif self._is_listed_elsewhere(node):
                moved.append(node)
        self._missing, self._moved = missing, moved

    async def _tick(self) -> None:
        """Advances the grace periods, and reports to gossip which nodes to contact and which to list as failed."""
        members = self._members
        to_contact, failed = self._moved.copy(), []
        now, leadership = asyncio.get_running_loop().time(), self._leadership.current
        self._overdue = self._absences.tick(self._missing, now, has_leader=bool(leadership.leader), gossip_for_s=members.current_for_s)
        if leadership.is_leader and await self.due():
            members.compare_all()
        async for key, node in in_slices(self._missing.items()):
            listed = members.named(node.name)
            if key in self._overdue:
                if not self._has_member(node):
                    failed.append(node)
            elif node.id and not is_critical(self._driver.state.store, node) and not self._is_listed(node, listed):
                # A critical node is not contacted: it may come from another cluster's backup, whose gossip pool must not merge with this
                # one.
                to_contact.append(node)
        if (to_contact or failed) and not await self._has_left_cluster():
            await self._gossip.report_missing(self._sample(to_contact), self._sample(failed), GOSSIP_TIMEOUT_S)

    async def _has_left_cluster(self) -> bool:
        """Whether ``rostra leave`` has removed this server from the cluster that its catalog still describes.

        A server that is still a member of a working cluster, such as the only voter, must keep searching for the nodes.
        """
        status = await self._gossip.get_status(GOSSIP_TIMEOUT_S, without_pools=True)
        # ``stays_out`` means that this node has not rejoined the gossip pool since ``rostra leave``.
        if not status.stays_out:
            return False
        if not self._leadership.current.leader:
            return True
        configuration = await self._leadership.configurations.get_configuration(GOSSIP_TIMEOUT_S)
        return all(member.node_id != status.identity.id for member in configuration.members)

    def _is_listed(self, node: Node, listed: Sequence[Member]) -> bool:
        """Whether gossip lists this very node. After a restart, another machine with the same name may have reached gossip first."""
        return node.name in self._members.reaped or any(has_matching_id(node, member) for member in listed)

    def _is_listed_elsewhere(self, node: Node) -> bool:
        """Whether gossip lists the node as alive at another address.

        The node may have moved, but a server that has just started may also have heard from a clone of it first.
        """
        member = self._members.members.get(node.name)
        return member is not None and member.address != node.address and member.status is MemberStatus.ALIVE and bool(node.id)

    def _sample(self, nodes: Sequence[Node]) -> list[Member]:
        """Returns as many of the nodes as fit into one report to gossip. They are chosen at random, so that each is eventually included."""
        chosen = self._rng.sample(nodes, min(len(nodes), MAX_MISSING))
        return [as_member(self._driver.state.store, node, self._datacenter) for node in chosen]
