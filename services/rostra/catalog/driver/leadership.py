"""Tracks which server is the leader, as reported by consensus, and how fresh this server's state is. Decides how long requests wait for a
leader.

Consensus reports ``last_contact_ms``, the time since it heard from the leader, and ``needed_index``, the index that the state must have
applied to be that fresh. The state's *age* is the time since it was last known to be current.
"""

import asyncio
import contextlib
import math
import random
import time
from collections.abc import Callable
from typing import Final

from rostra.catalog.driver.configurations import Configurations
from rostra.catalog.driver.state_age import REPORT_S, StateAge
from rostra.catalog.store.changes import MAX_TERM_CHANGES
from rostra.common.loop.back_off import BackOff
from rostra.common.model.consistency import Contact
from rostra.common.role_clients.consensus import ConsensusClient, Leadership
from rostra.common.rpc.hold_time import MAX_READ_HOLD_S
from rostra.errors import RostraError
from rostra.views.applied_index import AppliedIndex

NO_LEADER: Final = Leadership()
UNKNOWN_AGE_MS: Final = 100 * 365 * 86_400_000
"""The age of a state that was never known to be current. Clients convert it to nanoseconds in a signed 64-bit integer."""


class LeadershipWatch:
    """The current leadership. While consensus is unreachable, ``current`` has no leader."""

    def __init__(
        self, consensus: ConsensusClient, applied: Callable[[], AppliedIndex], clock: Callable[[], float], rng: random.Random
    ) -> None:
        self.current = NO_LEADER
        self.lost_at_ns: dict[int, int] = {}
        """For each recent term, the date at which this server last lost its leader. Only for display."""
        self.configurations = Configurations(consensus)
        self._consensus = consensus
        self._clock = clock
        self._rng = rng
        self._applied = applied
        self._age = StateAge(is_remote=consensus.in_process_log is None)
        self._is_connected = False
        self._had_leader = False
        self._reported_at = clock()
        self._leaderless_since: float | None = clock()
        self._listeners: set[Callable[[], None]] = set()

    async def run(self) -> None:
        """Follows the reports of consensus, reconnecting after each failure. Runs until cancelled."""
        backoff = BackOff(self._rng)
        while True:
            try:
                async for leadership in self._consensus.watch_leadership(self.configurations.update):
                    backoff.reset()
                    self._on_report(leadership)
            except RostraError:
                pass  # the driver also depends on consensus, and logs the reason
            self.configurations.update(None)
            self._on_disconnect()
            await asyncio.sleep(backoff.next_delay_s())

    @property
    def commit_index(self) -> int | None:
        """The last commit index from consensus. None while consensus is unreachable."""
        return self.current.commit_index if self._is_connected else None

    def contact(self, applied_index: int) -> Contact:
        """Returns the heartbeat (``Contact``) with which this server reports to a hub how fresh its state is."""
        current = self.current
        elapsed_ms = 0 if current.is_leader else round((self._clock() - self._reported_at) * 1000)
        age_ms: float = current.last_contact_ms + elapsed_ms
        if current.needed_index:
            age_ms = max(age_ms, 1000 * self._age.age_s(self._applied().index, self._clock(), leads=current.is_leader))
        return Contact(
            known_leader=self._leaderless_since is None,
            last_contact_ms=round(min(age_ms, UNKNOWN_AGE_MS)),
            applied_index=applied_index,
            leader=current.leader,
            leader_address=current.leader_address,
        )

    async def report_catching_up(self, report: Callable[[], None]) -> None:
        """Calls ``report`` whenever the state has caught up with a new leader, because only then does its age drop. Runs until
        cancelled."""
        changed = asyncio.Event()
        stop_listening = self.listen(changed.set)
        try:
            while True:
                await changed.wait()
                changed.clear()
                if self._applied().index < self.current.needed_index:
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(REPORT_S):  # then the regular report is due
                            await self._applied().wait_for(self.current.needed_index)
                        report()
        finally:
            stop_listening()

    def leader_wait_s(self, hold_s: float) -> float:
        """Returns how long a request should wait for a leader: ``hold_s`` minus the time for which there has been none.

        Requests therefore fail immediately during a long outage.
        """
        if self._leaderless_since is None or self.current.needs_no_leader:
            return hold_s
        return max(0.0, self._leaderless_since + hold_s - self._clock())

    def read_wait_s(self) -> float:
        """Returns the longest time for which a client's read may wait for a leader now, however long the hold time is."""
        return self.leader_wait_s(MAX_READ_HOLD_S) if self._had_leader else math.inf

    def listen(self, listener: Callable[[], None]) -> Callable[[], None]:
        """Calls ``listener`` when the leader, the term or this server's role changes. Returns a function that removes the listener."""
        self._listeners.add(listener)
        return lambda: self._listeners.discard(listener)

    def _on_report(self, leadership: Leadership) -> None:
        old, self.current, self._reported_at, self._is_connected = self.current, leadership, self._clock(), True
        self._age.add_report(leadership.needed_index, leadership.last_contact_ms / 1000, self._applied().index, self._reported_at)
        if leadership.leader:
            self._leaderless_since, self._had_leader = None, True
        elif self._leaderless_since is None:
            self._leaderless_since = self._clock()
        if _leader_of(old) != _leader_of(leadership):
            self._on_change(old)

    def _on_disconnect(self) -> None:
        """Forgets the leader after the stream to consensus broke. ``last_contact_ms`` continues to grow."""
        old, self._is_connected = self.current, False
        self.current = lost = Leadership(term=old.term, last_contact_ms=old.last_contact_ms, needed_index=old.needed_index)
        self._age.stream_ended()
        if self._leaderless_since is None:
            self._leaderless_since = self._clock()
        if _leader_of(old) != _leader_of(lost):
            self._on_change(old)

    def _on_change(self, old: Leadership) -> None:
        if old.leader:
            self.lost_at_ns[old.term] = time.time_ns()
            if len(self.lost_at_ns) > MAX_TERM_CHANGES:
                del self.lost_at_ns[min(self.lost_at_ns)]
        for listener in tuple(self._listeners):
            listener()


def _leader_of(leadership: Leadership) -> tuple[int, str, str, bool, bool]:
    return (leadership.term, leadership.leader, leadership.leader_address, leadership.is_leader, leadership.has_diverged)
