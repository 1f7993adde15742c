"""Runs one candidate in a leader election on a key, for the ``Elect`` stream: renews its session, and holds the lock while it can.

An elected candidate must know that it no longer leads before another server lets a different candidate lead. The candidate therefore counts
its TTL from the moment when it sent the renewal. The Raft leader counts it from the moment when it received the renewal, which is later.
That period is the candidate's *lease*.

If gossip can invalidate the session, the lease is at most 4 s plus the lock delay. Most Raft elections would outlast the lease of a session
without a lock delay.
"""

import asyncio
import contextlib
import math
from collections.abc import AsyncGenerator, Awaitable, Callable
from functools import partial
from typing import Final

from msgspec import Struct

from rostra.common.loop.stream_tasks import StreamTasks
from rostra.common.model.catalog import SERF_HEALTH
from rostra.common.model.keys import KeyOperation, KeyValue, KeyVerb
from rostra.common.model.sessions import Session
from rostra.common.text.durations import parse_duration
from rostra.errors import BadRequest, Busy, Conflict, NotFound, PermissionDenied, RostraError
from rostra.views.elections.access import ElectionAccess

RETRY_DELAY_S: Final = 0.25
"""Pause after a lock was refused although nobody holds it, or after a request failed."""
RENEWALS_PER_LEASE: Final = 3
HANDOVER_GRACE_S: Final = 1.0
"""How long a leader that did not withdraw by itself has to stop its work, before its lock is released."""
MIN_FAILURE_DETECTION_S: Final = 4.0
"""The shortest time in which gossip, with its default timing, declares a partitioned node failed."""


class CandidateStatus(Struct, frozen=True):
    """The status that is sent to a candidate's client. ``fence`` is its fencing token, or 0 while it does not lead."""

    leads: bool
    fence: int = 0
    leader_value: bytes = b""


class Candidate:
    """One client's candidacy for the lock on a key."""

    def __init__(self, access: ElectionAccess, session: Session, key: bytes, value: bytes) -> None:
        self._access = access
        self._session = session
        self._key = key
        self._value = value
        self._acquired: KeyValue | None = None
        """The key as it was first seen after this candidate last acquired the lock."""
        self._safe_until = 0.0
        """The loop time until which no rival can hold the lock. Only the first renewal sets it, because it is not known when the Raft
        leader started the timer of the new session."""
        self._locking: asyncio.Task[None] | None = None
        """The lock write that is in flight. It outlives the stream, because the writes of ``end`` must come after it."""
        self._has_tried_to_lock = False
        self._next_lock_at = 0.0
        """The loop time before which no lock write is tried, because the last one has failed."""
        self._wake = asyncio.Event()
        self._exit_error: RostraError | None = None
        self._leaving = False
        self._may_act_as_leader = False
        """Whether the client was notified that it leads, and has not been notified since of its withdrawal."""
        self._needs_grace = False
        """Whether the client was the leader until an error, rather than its own request, ended the candidacy."""
        self.ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        """Done when the session has been destroyed, or the attempt has failed."""

    def set_value(self, value: bytes) -> None:
        """Changes the value that the key has while the candidate leads."""
        self._value = value
        self._wake.set()

    def leave(self, error: RostraError | None = None) -> None:
        """Makes ``run`` yield a status without leadership and then exit. It raises ``error`` if one is given."""
        self._leaving, self._exit_error = True, error
        self._needs_grace |= error is not None and self._may_act_as_leader and self._is_holder
        self._wake.set()

    async def run(self) -> AsyncGenerator[CandidateStatus]:
        """Yields the status whenever it changes. Raises ``Conflict`` if the session no longer exists."""
        last_sent: CandidateStatus | None = None
        async with StreamTasks() as tasks:
            tasks.start(self._renew_periodically(), "election: session")
            tasks.start(self._watch_key(), "election: key")
            while True:
                self._wake.clear()
                status = self._current_status()
                if status != last_sent:
                    last_sent = status
                    self._may_act_as_leader |= status.leads
                    yield status
                if self._leaving:
                    self._may_act_as_leader = False
                    if self._exit_error is not None:
                        raise self._exit_error
                    return
                wake_at = self._safe_until if status.leads else math.inf
                if self._locking is None and self._wants_to_lock():
                    if asyncio.get_running_loop().time() >= self._next_lock_at:
                        self._locking = asyncio.create_task(self._lock(), name="election: lock")
                    else:
                        wake_at = min(wake_at, self._next_lock_at)
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout_at(wake_at if wake_at < math.inf else None):
                        await self._wake.wait()

    async def end(self) -> None:
        """Destroys the session.

        The lock is released first, so that the next leader need not wait for the lock delay. The exception is a stream that broke after the
        client was notified that it leads: that client may continue to act as the leader for a while.
        """
        try:
            if self._locking is not None:
                await self._locking
            if self._needs_grace:
                await asyncio.sleep(HANDOVER_GRACE_S)
            async with asyncio.timeout(_lease_s(self._session)):
                if self._has_tried_to_lock and not self._may_act_as_leader:
                    unlock = KeyOperation(KeyVerb.UNLOCK, self._key, session=self._session.id)
                    with contextlib.suppress(Conflict, PermissionDenied):  # it did not lead, or may no longer write the key
                        await _despite_rate_limits(partial(self._access.write, unlock))
                await _despite_rate_limits(partial(self._access.destroy_session, self._session.id))
        except RostraError, TimeoutError:
            pass  # the session expires automatically after its TTL
        finally:
            if not self.ended.done():
                self.ended.set_result(None)

    @property
    def _is_holder(self) -> bool:
        return (record := self._access.record) is not None and record.session == self._session.id

    @property
    def _is_lease_valid(self) -> bool:
        return asyncio.get_running_loop().time() < self._safe_until

    def _session_ended(self) -> Conflict:
        return Conflict(f"the session {self._session.id} ended")

    def _current_status(self) -> CandidateStatus:
        record = self._access.record
        if record is None or not record.session:
            return CandidateStatus(leads=False)
        if record.session != self._session.id:
            return CandidateStatus(leads=False, leader_value=record.value)
        leads = not self._leaving and self._is_lease_valid
        return CandidateStatus(leads, self._fence(record) if leads else 0, record.value)

    def _fence(self, held: KeyValue) -> int:
        """Returns the fencing token: a modify index, because deleting the key resets its lock index. It stays the same when the holder
        changes the value."""
        if self._acquired is None or (self._acquired.create_index, self._acquired.lock_index) != (held.create_index, held.lock_index):
            self._acquired = held
        return self._acquired.modify_index

    def _wants_to_lock(self) -> bool:
        """Whether a lock write is needed: the key is free, or this candidate holds it with an outdated value."""
        record = self._access.record
        if record is None or not record.session:
            return self._is_lease_valid
        return record.session == self._session.id and record.value != self._value

    async def _lock(self) -> None:
        """Tries once to acquire the lock. Runs in its own task, because ``run`` must report a loss of leadership in time, however long a
        write takes."""
        self._has_tried_to_lock = True
        try:
            await self._access.write(KeyOperation(KeyVerb.LOCK, self._key, self._value, session=self._session.id))
        except BadRequest as error:  # a retry cannot succeed
            self.leave(self._session_ended() if error.field == "session" else error)
        except RostraError as error:  # a lock delay, a rate limit, another candidate was faster, or there is no leader
            pause_s = max(RETRY_DELAY_S, error.retry_after_s if isinstance(error, Conflict | Busy) else 0.0)
            self._next_lock_at = asyncio.get_running_loop().time() + pause_s
        self._locking = None
        self._wake.set()

    async def _renew_periodically(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            sent_at = loop.time()
            try:
                self._session = await self._access.renew_session(self._session.id)
            except NotFound:
                self.leave(self._session_ended())
                return
            except PermissionDenied as error:
                self.leave(error)
                return
            except RostraError:
                await asyncio.sleep(RETRY_DELAY_S)
            else:
                lease_s = _lease_s(self._session)
                self._safe_until = sent_at + lease_s
                self._wake.set()
                await asyncio.sleep(sent_at + lease_s / RENEWALS_PER_LEASE - loop.time())

    async def _watch_key(self) -> None:
        while True:
            self._wake.set()
            try:
                await self._access.wait_for_change(self._access.record, self._session)
            except PermissionDenied as error:
                self.leave(error)
                return
            except RostraError:  # the lease runs out if this lasts
                await asyncio.sleep(RETRY_DELAY_S)


async def _despite_rate_limits(write: Callable[[], Awaitable[None]]) -> None:
    """Repeats a write until it is admitted. A refused release would leave the key locked until the session expires."""
    while True:
        try:
            return await write()
        except Busy:
            await asyncio.sleep(RETRY_DELAY_S)


def _lease_s(session: Session) -> float:
    """Returns how long after a renewal no rival can hold the lock. Gossip may invalidate the session long before its TTL."""
    ttl_s = parse_duration(session.ttl)
    return min(ttl_s, MIN_FAILURE_DETECTION_S + session.lock_delay_ns / 1e9) if SERF_HEALTH in session.node_checks else ttl_s
