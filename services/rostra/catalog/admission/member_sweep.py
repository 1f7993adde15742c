"""The leader's periodic comparison of a secure cluster's member records with the catalog and gossip (docs/design/admission.md#members).

A member's *record* is its token, which it renews by reporting to the admission port. An *edge* or *replica* is a DNS or gateway process
that runs without a node. A *link* is another cluster that reads this one; it has a record but no node. A *stranger* is a gossip member that
was never admitted, and is reported as a *trouble*, a persistent problem that ``rostra status`` shows. If the log is in etcd
(``configuration.engine``), each running server holds a *lease* there. The *log's time* is the timestamp of the last log entry.

Records expire by log time, which is paused while all servers are down. A cluster can therefore recover from a complete shutdown.
"""

import asyncio
import itertools
import logging
from collections.abc import Set
from typing import Final

from rostra.catalog import metrics
from rostra.catalog.admission.leases import FormerMembers
from rostra.catalog.cluster.absences import Absences
from rostra.catalog.cluster.admitted import is_admitted_server, is_stranger, membership_of
from rostra.catalog.cluster.member_tracker import MemberTracker
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.store.store import Store, fold
from rostra.common.loop.time_slices import in_slices
from rostra.common.model.access import AccessKind, RemoveAccess, Token
from rostra.common.model.authors import LEADER
from rostra.common.model.catalog import SERF_HEALTH, Deregistration
from rostra.common.model.consistency import Consistency
from rostra.common.model.members import MemberStatus
from rostra.common.model.topics import NODES
from rostra.common.role_clients.consensus import ConsensusClient
from rostra.common.telemetry import troubles
from rostra.errors import RostraError

log = logging.getLogger("rostra.catalog")

INTERVAL_S: Final = 1.0
LEASE_CHECK_TICKS: Final = 60
"""The servers' leases are compared with their records once in this many intervals."""
NEW_LEADER_GRACE_S: Final = 300.0
"""A new leader lets no replica expire for this long, because none could report while there was no leader."""
NEVER_NS: Final = 2**63


class MemberSweep:
    """Removes expired records, deregisters nodes without a record, and reports strangers.

    A record expires if a client has not reported for ``lifetime_ns``, a replica is silent, or a server has no lease. After a node or record
    has changed, the sweep also makes the leader compare all gossip members with the catalog again, because a member that was not trusted
    may now match its record.
    """

    def __init__(self, parts: CatalogParts, members: MemberTracker, consensus: ConsensusClient, lifetime_ns: int) -> None:
        self._parts = parts
        self._members = members
        self._consensus = consensus
        self._lifetime_ns = lifetime_ns
        self._compared_state: object = None
        """The term and the change counters at the last sweep, and at the last search for strangers. Work is skipped while they are
        unchanged."""
        self._strangers_state: object = None
        self._next_expiry_ns = NEVER_NS
        self._names: Set[str] = frozenset()
        """The names that had a record at the last sweep, and those whose record that sweep found removed."""
        self._just_removed: Set[str] = frozenset()
        self._strangers: list[str] = []
        self._waits: Absences[str] = Absences()
        """The grace period that is left to each stranger before it is reported."""
        self._former = FormerMembers()
        self._term_since = (0, 0.0)
        """The last term in which this server was the leader, and when that was first seen."""

    async def run(self) -> None:
        """Runs until cancelled."""
        try:
            for tick in itertools.count(1):
                await asyncio.sleep(INTERVAL_S)
                try:
                    if tick % LEASE_CHECK_TICKS == 0:
                        await self._expire_former_members()
                    await self._sweep()
                except RostraError as error:
                    log.debug("failed to reconcile admitted nodes", extra={"reason": error})
        finally:
            troubles.clear("stranger", source=self)

    @property
    def _store(self) -> Store:
        return self._parts.driver.state.store

    async def _sweep(self) -> None:
        state, leadership = self._parts.driver.state, self._parts.leadership.current
        if not leadership.is_leader:
            self._names, self._strangers, self._waits = frozenset(), [], Absences()
            troubles.clear("stranger", source=self)
            return
        access = state.store.access
        current_state = (leadership.term, state.topics.of(NODES), access.tokens.member_changes, access.cluster_secrets is None)
        if current_state != self._compared_state or self._just_removed or self._next_expiry_ns <= state.time_ns:
            await self._parts.reads.wait_until_fresh(Consistency.DEFAULT)
            self._members.compare_all()
            await self._deregister(leadership.term)
            await self._expire_silent_clients(leadership.term)
            self._compared_state = current_state
        if self._members.is_current:
            await self._report_strangers((current_state, self._members.events))

    async def _deregister(self, term: int) -> None:
        """Deregisters the nodes of agents that have no record.

        An agent can remove its own ``serfHealth``, and one of its writes can be in flight while its record is removed. The node of a
        removed record is therefore deregistered in any case, in this sweep and the next.
        """
        tokens = self._store.access.tokens
        names = frozenset(name for name, key in tokens.members.items() if (record := tokens.get(key)) and not record.is_link)
        removed = self._names - names
        async for name in in_slices([fold(node.name) for node in self._store.nodes]):
            store = self._store
            if name not in store.access.tokens.members and (
                name in removed or name in self._just_removed or (name, fold(SERF_HEALTH)) in store.checks
            ):
                await self._parts.writes.write(Deregistration(name), only_in_term=term, author=LEADER)
                log.info("deregistered a node that is not admitted", extra={"node": name})
        self._names, self._just_removed = names, removed

    async def _expire_silent_clients(self, term: int) -> None:
        """Removes the records of silent clients, by the log's time. No clock can set that time, and it stops while all servers are down."""
        next_expiry_ns = NEVER_NS
        async for name in in_slices(list(self._store.access.tokens.members)):
            if (record := self._store.access.member(name)) is None:
                continue
            if (expiry_ns := self._expiry_of(record)) > self._parts.driver.state.time_ns:
                next_expiry_ns = min(next_expiry_ns, expiry_ns)
                continue
            await self._parts.writes.write(RemoveAccess(AccessKind.TOKEN, record.accessor_id), only_in_term=term, author=LEADER)
            metrics.REMOVED_MEMBERS.labels("expired").inc()
            log.warning("removed a node that has not reported for credential_lifetime", extra={"node": name})
        self._next_expiry_ns = next_expiry_ns

    async def _expire_former_members(self) -> None:
        """Removes the records of servers without a lease, and of silent replicas.

        Every server runs the timers, so that a change of leader does not reset them. The log's time cannot be used, because it advances
        only with a write.
        """
        configuration, store = await self._consensus.get_configuration(), self._store
        records = {
            name: record.modify_index
            for name, key in store.access.tokens.members.items()
            if (record := store.access.tokens.get(key))
            and (record.is_replica or (configuration.engine and is_admitted_server(store, name)))
        }
        leadership, now = self._parts.leadership.current, asyncio.get_running_loop().time()
        due = self._former.expired(records, configuration, now)
        if not leadership.is_leader:
            return
        if self._term_since[0] != leadership.term:
            self._term_since = leadership.term, now
        is_new_leader = now - self._term_since[1] < NEW_LEADER_GRACE_S
        for name in due:
            record = self._store.access.member(name)
            if record is None or record.modify_index != records[name] or (record.is_edge and is_new_leader):
                continue
            await self._parts.writes.write(RemoveAccess(AccessKind.TOKEN, record.accessor_id), only_in_term=leadership.term, author=LEADER)
            if record.is_edge:
                log.info("removed a replica that has not reported for an hour", extra={"node": name})
            else:
                metrics.REMOVED_MEMBERS.labels("expired").inc()
                log.info("removed a server that has had no lease for an hour", extra={"node": name})

    def _expiry_of(self, record: Token) -> int:
        """Returns when a client's record expires, in the log's time.

        The lifetime starts no earlier than when this log got its secrets. Before that no report is recorded, and a record from a backup has
        the time of another log.
        """
        known, secrets = membership_of(self._store, record), next(iter(self._store.access.secrets), None)
        if known.is_server or known.is_edge or secrets is None:
            return NEVER_NS
        return max(known.seen_ns, secrets.since_ns) + self._lifetime_ns

    async def _report_strangers(self, current_state: object) -> None:
        """Reports the strangers as a trouble. A joining node first gets the same grace period as a node that is missing from gossip."""
        members = self._members
        if current_state != self._strangers_state:
            alive = [each for each in members.members.values() if each.status is MemberStatus.ALIVE]
            self._strangers = [each.name async for each in in_slices(alive) if is_stranger(self._store, each)]
            self._strangers_state = current_state
        now = asyncio.get_running_loop().time()
        overdue = self._waits.tick(self._strangers, now, has_leader=True, gossip_for_s=members.current_for_s)
        if (first := members.members.get(min(overdue, default=""))) is None:
            troubles.clear("stranger", source=self)
        else:
            more = f" There are {len(overdue) - 1:,} more." if len(overdue) > 1 else ""
            troubles.report("stranger", f"Its address is {first.address}.{more}", about=first.name, source=self)
