"""Keeps the catalog's nodes equal to gossip's member list while this server is the leader (docs/architecture.md, "A member fails").

A member that changes is compared with the catalog immediately. All members are compared when this server becomes the leader, when gossip
sends a full list, when a missing node's grace period ends, when a conclusion of ``witness`` changes, and every minute unless neither side
has changed since they last agreed.

Each command is valid only in the term in which it was decided, so a former leader changes nothing. The other servers must confirm a
member's failure (docs/design/consensus.md#partitioned-gossip); one that they dispute is checked again later.

A *missing* node is registered with ``serfHealth``, but gossip does not show it alive. A *reaped* member is one that gossip has dropped from
its list.
"""

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Final

from rostra.catalog import metrics
from rostra.catalog.cluster.member_tracker import MemberTracker
from rostra.catalog.cluster.missing_nodes import MissingNodes
from rostra.catalog.cluster.reconcile import (
    Reconciliation,
    ReconciliationKind,
    departures_first,
    reconcile,
    reconcile_missing,
    reconcile_without_gossip,
)
from rostra.catalog.cluster.witness import Witness
from rostra.catalog.core.restore import PART_TIMEOUT_NS
from rostra.catalog.driver.command_writer import CommandWriter
from rostra.catalog.driver.driver import CatalogDriver
from rostra.catalog.driver.leadership import LeadershipWatch
from rostra.catalog.driver.read_rounds import ReadRounds
from rostra.common.model.authors import LEADER
from rostra.common.model.catalog import RestorePart
from rostra.common.model.consistency import Consistency
from rostra.common.model.identity import Identity
from rostra.common.model.members import Member, MemberStatus
from rostra.common.model.processes import LOCAL_TAG
from rostra.errors import BadRequest, Conflict, RostraError

log = logging.getLogger("rostra.catalog")

RECONCILE_S: Final = 60.0
RETRY_INTERVAL_S: Final = 1.0
"""Delay after an error, before the leader's work restarts."""
MAX_CONCURRENT_PROPOSALS: Final = 64
"""Enough to fill a batch, but too few to fill the write queue."""
FIRST_LIST_TIMEOUT_S: Final = 1.0
"""How long a new leader waits for the first member list. Without a list there is nothing to compare."""
RECHECK_S: Final = 0.2
"""Delay before disputed failures are checked again, per failure and at most ``RETRY_INTERVAL_S``. Servers detect a failure at different
times."""
CONFIRMATION_BATCH_SIZE: Final = 4096
"""Maximum number of names in one request for confirmation, which must stay below the message size limit."""
COMPARE_BATCH_SIZE: Final = 64
"""Number of members that are compared before yielding to other tasks."""


class _LostLeadership(Exception):
    """This server no longer leads in the expected term."""


class LeaderLoop:
    """The reconciliation loop. It runs in every server's catalog, except an observer (an extra catalog that only follows the log), but
    writes only while that server is the leader.

    ``disputed`` returns those of the given members whose failure another server disputes. ``refused`` has the members whose registration
    the catalog rejected, with the reason.
    """

    def __init__(
        self,
        *,
        identity: Identity,
        members: MemberTracker,
        missing: MissingNodes,
        witness: Witness,
        disputed: Callable[[Iterable[str]], Awaitable[set[str]]],
        leadership: LeadershipWatch,
        driver: CatalogDriver,
        reads: ReadRounds,
        writes: CommandWriter,
        reconcile_s: float = RECONCILE_S,
    ) -> None:
        self._identity = identity
        self._members = members
        self._missing = missing
        self._witness = witness
        self._disputed = disputed
        self._postponed: set[str] = set()
        """The members whose failure was disputed. They are polled, because no event reports that the other servers now agree."""
        self._leadership = leadership
        self._driver = driver
        self._reads = reads
        self._writes = writes
        self._reconcile_s = reconcile_s
        self._changed = asyncio.Event()
        self._awaited_part: tuple[bytes, int] | None = None
        """The restore ID and part number that an unfinished restore needs next, and since when."""
        self._awaited_since = 0.0
        self._agreed_fingerprint: object = None
        """The change counters of gossip and the store (``MemberTracker.fingerprint``) before the last full comparison, if that found no
        difference."""
        self.refused: dict[str, str] = {}

    async def run(self) -> None:
        """Runs until cancelled."""
        stop_listening = self._leadership.listen(self._changed.set)
        try:
            while True:
                if self._leadership.current.is_leader:
                    await self._lead(self._leadership.current.term)
                else:
                    await self._changed.wait()
                    self._changed.clear()
        finally:
            stop_listening()

    async def _lead(self, term: int) -> None:
        """Does the leader's work. Returns when this server is no longer the leader of that term, or after an error that needs a retry."""
        try:
            await self._reads.catch_up(Consistency.DEFAULT)
            await self._members.wait_for_list(FIRST_LIST_TIMEOUT_S)
            self._require_leadership(term)
            log.info("cluster leadership acquired", extra={"term": term})
            log.info("New leader elected: %s", self._identity.name, extra={"term": term})
            while True:
                await self._reconcile(term, None)
                await self._abort_stalled_restore(term)
                await self._follow_changes(term)
        except _LostLeadership:
            log.info("cluster leadership lost", extra={"term": term})
        except RostraError as error:
            log.debug("leader loop interrupted", extra={"term": term, "reason": str(error)})
            await asyncio.sleep(RETRY_INTERVAL_S)

    async def _abort_stalled_restore(self, term: int) -> None:
        """Aborts a restore whose next part is overdue.

        Any log entry aborts such a restore. This writes one, so that an idle cluster also frees the memory. It is an out-of-order part,
        which aborts a restore in every version.
        """
        staging, now = self._driver.state.staging, asyncio.get_running_loop().time()
        awaited = None if staging is None else (staging.restore_id, staging.next_number)
        if awaited != self._awaited_part:
            self._awaited_part, self._awaited_since = awaited, now
        elif staging is not None and now - self._awaited_since >= PART_TIMEOUT_NS / 1e9:
            log.warning("restore stalled, discarding its parts", extra={"parts": staging.next_number})
            with contextlib.suppress(Conflict):
                part = RestorePart(staging.restore_id, staging.next_number + 1, b"", last=False)
                await self._writes.write(part, only_in_term=term, author=LEADER)

    async def _follow_changes(self, term: int) -> None:
        """Compares each member as soon as it changes. Returns when a full comparison is due."""
        loop = asyncio.get_running_loop()
        due = loop.time() + self._reconcile_s
        stop_listening = self._leadership.listen(self._members.changed.set)
        try:
            while loop.time() < due:
                pause_s = min(RECHECK_S * len(self._postponed), RETRY_INTERVAL_S) if self._postponed else due - loop.time()
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(pause_s):
                        await self._members.changed.wait()
                names, all_changed = self._members.take_changes()
                names |= self._postponed
                self._postponed.clear()
                self._require_leadership(term)
                if all_changed:
                    return
                await self._reconcile(term, names)
                if self.refused:  # a name or ID that another member had may be free now
                    await self._reconcile(term, tuple(self.refused))
        finally:
            stop_listening()

    async def _reconcile(self, term: int, names: Iterable[str] | None) -> None:
        """Reconciles the members with these names, or all if ``names`` is None. An outdated list is skipped, because it could revive a dead
        node. Only the leader's own node is reconciled then."""
        if not self._members.is_current:
            await self._propose_all(term, reconcile_without_gossip(self._driver.state.store, self._identity.name, self._witness.own_trust))
            return
        if names is None:
            self._members.take_changes()
            # Missing nodes come first, because their names and IDs are unavailable to other members until they are critical.
            await self._propose_all(term, reconcile_missing(await self._missing.due()))
            fingerprint = self._members.fingerprint(self._driver.state.store), self._witness.is_established
            if fingerprint == self._agreed_fingerprint:
                return
            changes = await self._compare(list(self._members.members.values()), dict(self._members.reaped))
            # The trust in a member with this tag depends on its services and checks, which the fingerprint does not cover.
            may_change = any(LOCAL_TAG in each.tags for each in self._members.members.values())
            self._agreed_fingerprint = None if changes or may_change else fingerprint
        else:
            members, reaped = self._members.members, self._members.reaped
            changed = [members[name] for name in names if name in members]
            changes = await self._compare(changed, {name: reaped[name] for name in names if name in reaped})
        await self._propose_all(term, departures_first(changes))

    async def _compare(self, members: Sequence[Member], reaped: dict[str, Member]) -> list[Reconciliation]:
        changes: list[Reconciliation] = []
        reaped_items = list(reaped.items())
        for first in range(0, max(len(members), len(reaped_items)), COMPARE_BATCH_SIZE):
            changes += reconcile(
                self._driver.state.store,
                members[first : first + COMPARE_BATCH_SIZE],
                dict(reaped_items[first : first + COMPARE_BATCH_SIZE]),
                datacenter=self._identity.datacenter,
                own_name=self._identity.name,
                settled=self._members.settled,
                named=self._members.trusted_named,
                is_trusted=self._members.is_trusted,
                is_established=self._witness.is_established,
            )
            await asyncio.sleep(0)
        return changes

    async def _without_disputed(self, changes: Sequence[Reconciliation]) -> list[Reconciliation]:
        """Returns the changes without the failures that another server disputes."""
        names = [each.member for each in changes if self._needs_confirmation(each)]
        disputed: set[str] = set()
        for first in range(0, len(names), CONFIRMATION_BATCH_SIZE):
            disputed |= await self._disputed(names[first : first + CONFIRMATION_BATCH_SIZE])
        left = [each.member for each in changes if each.kind is ReconciliationKind.LEFT]
        disputed.update(filter(self._is_alive, names + left))  # they have returned since the comparison
        self._postponed |= disputed
        return [each for each in changes if each.member not in disputed]

    def _needs_confirmation(self, change: Reconciliation) -> bool:
        # A living member with the name of a missing node is another machine, and the other servers list it too.
        is_replaced = change.kind is ReconciliationKind.MISSING and self._is_alive(change.member)
        return change.kind.needs_confirmation and not is_replaced

    def _is_alive(self, name: str) -> bool:
        member = self._members.members.get(name)
        return member is not None and member.status is MemberStatus.ALIVE

    async def _propose_all(self, term: int, changes: Sequence[Reconciliation]) -> None:
        changes = await self._without_disputed(changes)
        for first in range(0, len(changes), MAX_CONCURRENT_PROPOSALS):
            self._require_leadership(term)
            proposals = [self._propose(term, change) for change in changes[first : first + MAX_CONCURRENT_PROPOSALS]]
            for error in await asyncio.gather(*proposals, return_exceptions=True):
                if isinstance(error, BaseException):
                    raise error

    async def _propose(self, term: int, change: Reconciliation) -> None:
        try:
            await self._writes.write(change.command, only_in_term=term, author=LEADER)
        except (Conflict, BadRequest) as error:
            if self.refused.get(change.member) != str(error):
                log.warning("failed to reconcile member", extra={"member": change.member, "reason": str(error)})
            self.refused[change.member] = str(error)
        else:
            log.info(f"member '%s' {change.kind.value}", change.member, extra={"member": change.member})
            self.refused.pop(change.member, None)
            metrics.RECONCILIATIONS.labels(change.kind.name.lower()).inc()

    def _require_leadership(self, term: int) -> None:
        current = self._leadership.current
        if not current.is_leader or current.term != term:
            raise _LostLeadership
