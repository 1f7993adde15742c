"""Distributed locks and leader elections. A lock is a key that only one session at a time can hold, compatible with ``consul lock`` and
Consul's Go client.

While a lock is held, one task renews its session and another watches its key. The *lease* is how long the holder trusts a renewal, counted
from when it was sent: the ``ttl``, but by default at most 60 s. The holder considers the lock lost at the latest one ``ttl`` after it sent
the last successful renewal; the cluster gives the lock to others only later.
https://developer.hashicorp.com/consul/docs/dynamic-app-config/sessions

The session depends on no health check, so it survives a failed agent. It is still invalidated immediately if the agent leaves the cluster,
and then the holder cannot be notified. The lock delay covers this case: the holder gives up before the delay is over.

A caller that abandons an acquisition first waits for the response to any write in flight. Otherwise the release could overtake the acquire,
and destroying the session would start a lock delay.
"""

import asyncio
import logging
import math
import os
import random
import time
from collections.abc import Coroutine
from contextlib import suppress
from types import TracebackType
from typing import Any, Final, Self

from rostra.client.errors import BadSetting, ClientError, LockLost, LockTaken, NotFound, NotReachable, Refused
from rostra.client.http import Http, path_of, path_of_key
from rostra.client.sessions import Sessions, create_session
from rostra.client.values import Entry, duration
from rostra.client.watching import WAIT_S

log = logging.getLogger("rostra.client")

LOCK_FLAGS: Final = 0x2DDCCBC058A50C18
"""The flags that mark a key as a lock, so that an ordinary key is not mistaken for one."""
DEFAULT_DELAY_S: Final = 15.0
MAX_DELAY_S: Final = 60.0
"""The longest lock delay that rostra and Consul apply."""
RETRY_S: Final = 1.0
REQUEST_TIMEOUT_S: Final = 10.0
"""The timeout of one request while a lock is acquired, held or released. It exceeds the 7 s that an agent waits for a leader, so that the
outcome of a write is known."""
LOST_CLEANUP_TIMEOUT_S: Final = 0.5
"""The timeout for destroying the session of a lost lock. It is short, because the holder must learn of the loss soon."""
WAITS_PER_LEASE: Final = 3
"""A read or a renewal waits at most the lease divided by this number. A caller that waits for the lock renews its session at the same
interval."""
RENEWALS_PER_LEASE: Final = 12
"""How often the holder renews its session per lease. An outage can start just before a renewal and end just after an attempt, so the
longest outage that the lock survives is two renewal intervals shorter than the lease."""


class Lock:
    """A lock that is held within ``async with``. If it is lost there, the block is cancelled and ``LockLost`` is raised."""

    def __init__(self, http: Http, key: str, value: bytes, ttl: float, lock_delay: float | None, wait: float | None) -> None:
        if ttl <= 0:  # the servers accept 0 as "no TTL"
            raise BadSetting(f"ttl: expected more than 0 s, not {ttl!r}")
        self.key = key
        self.fence = 0
        """A fencing token, which grows with each holder. A store that refuses lower numbers than it has seen is safe from a holder that
        does not know yet that it has lost the lock."""
        self._http = http
        self._sessions = Sessions(http)
        self._value = value
        self._ttl = ttl
        needed_delay = min(ttl, MAX_DELAY_S)
        self._lock_delay = max(needed_delay, DEFAULT_DELAY_S) if lock_delay is None else lock_delay
        self._lease = needed_delay if self._lock_delay >= needed_delay else ttl
        """How long the holder trusts a renewal. A caller that chose a shorter lock delay relies on the ``ttl`` alone."""
        self._wait = wait
        self._pid = 0
        """The process that acquired the lock; 0 before that."""
        self._is_entering = False
        self._session = ""
        self._clock = time.monotonic
        self._renewed_at = 0.0
        """When the last successful renewal, or the creation of the session, was sent."""
        self._index = 0
        """The index for the next blocking read of the key; with 0, the read returns immediately."""
        self._entry: Entry | None = None
        """The key as it was last read, or None if it did not exist."""
        self._is_released_or_lost = asyncio.Event()
        self._was_lost = False
        self._pending_write: asyncio.Task[None] | None = None
        self._hold_task: asyncio.Task[None] | None = None
        self._block: _GuardedBlock | None = None

    @property
    def is_held(self) -> bool:
        return self._hold_task is not None and not self._is_released_or_lost.is_set() and self._pid == os.getpid() and not self._is_overdue

    async def lost(self) -> None:
        """Returns when the lock is lost or released."""
        if self._pid in (0, os.getpid()):  # a forked child does not hold its parent's lock
            await self._is_released_or_lost.wait()

    async def __aenter__(self) -> Self:
        if self._is_entering or self._hold_task or self._session:
            raise ClientError(f"{self.key}: this lock object is already in use: create another one")
        self._is_entering = True
        if self._is_released_or_lost.is_set():
            self._is_released_or_lost = asyncio.Event()  # the last one may belong to another event loop
        self._was_lost = False
        self._clock = asyncio.get_running_loop().time
        try:
            await self._acquire()
        except BaseException:
            await _run_to_completion(self._release())
            raise
        finally:
            self._is_entering = False
        self._pid = os.getpid()
        self._block = _GuardedBlock()
        self._hold_task = asyncio.create_task(self._hold(self._block), name=f"lock {self.key}")
        return self

    async def __aexit__(self, _: type[BaseException] | None, error: BaseException | None, __: TracebackType | None) -> None:
        if self._pid != os.getpid():
            return  # a forked child: the lock belongs to its parent
        assert self._hold_task is not None
        assert self._block is not None
        self._hold_task.cancel()
        late_cancellation, is_cancelled = await self._block.end(error)
        await _run_to_completion(self._release_after_block())
        if late_cancellation is not None and is_cancelled:
            raise late_cancellation
        if self._was_lost and not is_cancelled and (error is None or isinstance(error, asyncio.CancelledError)):
            raise LockLost(f"{self.key}: the lock was lost") from error

    @property
    def _is_overdue(self) -> bool:
        """Whether the session may have expired. The background tasks cannot notice this while the event loop is blocked."""
        return self._clock() >= self._renewed_at + self._lease

    @property
    def _is_ours(self) -> bool:
        """Whether the session held the key at the last read."""
        return self._entry is not None and self._entry.session == self._session != ""

    async def _acquire(self) -> None:
        """Waits until the session holds the lock. The first attempt is always completed, however short ``wait`` is."""
        deadline = math.inf if self._wait is None else self._clock() + self._wait
        self._index = 0
        # Waits for an agent with a leader. Unlike the write that follows, this read can be cancelled immediately.
        await self._http.request("GET", path_of_key(self.key), accepted=(200, 404))
        while True:
            try:
                if await self._try_acquire(deadline):
                    return
            except NotReachable:
                if not self._session or self._clock() >= deadline:
                    raise
                await self._pause()
            except Refused as error:
                if not self._session or (not isinstance(error, NotFound) and "invalid session" not in str(error)):
                    raise
                self._session, self._index = "", 0  # the session expired while the agent was unreachable
            if self._clock() >= deadline:
                raise LockTaken(f"{self.key}: the lock is held by another session")

    async def _try_acquire(self, deadline: float) -> bool:
        """Waits for a change of the key, at most until the deadline, and acquires the lock if it is free. Returns whether the session holds
        it."""
        if not self._session:
            await self._shielded_write(self._create_session())
        await self._renew_if_older(self._lease / WAITS_PER_LEASE)
        await self._read(min(self._lease / WAITS_PER_LEASE, max(deadline - self._clock(), 0.001)))
        if self._entry is None or not self._entry.session:
            await self._shielded_write(self._claim())
        if self._entry is None or not self._entry.session:  # a lock delay is running, and Consul does not report how long it lasts
            self._index = 0
            await asyncio.sleep(min(random.uniform(RETRY_S / 2, RETRY_S), deadline - self._clock()))
        elif self._is_ours:
            self.fence = self._entry.index
            await self._renew_if_older(self._lease / RENEWALS_PER_LEASE)  # the holder starts with a full lease, however long it has waited
        return self._is_ours

    async def _shielded_write(self, step: Coroutine[Any, Any, None]) -> None:
        """Awaits a write, which continues if the caller is cancelled. ``_release`` then waits for it."""
        self._pending_write = asyncio.create_task(step, name=f"lock {self.key}: write")
        await asyncio.shield(self._pending_write)

    async def _create_session(self) -> None:
        self._renewed_at = self._clock()
        body = {"Name": f"lock {self.key}", "TTL": duration(self._ttl), "LockDelay": duration(self._lock_delay), "Checks": []}
        self._session = await create_session(self._http, body)

    async def _claim(self) -> None:
        """Tries to acquire a free lock, then reads which session holds it."""
        if self._entry is not None and self._entry.flags != LOCK_FLAGS:
            raise ClientError(f"{self.key}: the key exists and is no lock: it does not have the flags of a lock")
        self._index = 0
        await self._put("acquire")
        await self._read()

    async def _hold(self, block: _GuardedBlock) -> None:
        """Renews the session and watches the key. Cancels the caller's block when the lock is lost, or may have been lost."""
        with suppress(Exception):
            async with asyncio.timeout_at(self._renewed_at + self._ttl) as deadline, asyncio.TaskGroup() as tasks:
                tasks.create_task(self._keep_session(deadline), name=f"lock {self.key}: session")
                tasks.create_task(self._watch(), name=f"lock {self.key}: key")
        self._is_released_or_lost.set()
        block.cancel()
        self._note_loss()

    def _note_loss(self) -> None:
        self._was_lost = True
        reason = f"its session was not renewed for {self._lease:g} s" if self._is_overdue else "its session or its key was removed"
        log.warning("the lock %r was lost: %s", self.key, reason)

    async def _keep_session(self, deadline: asyncio.Timeout) -> None:
        """Renews the session periodically, and extends the deadline after each renewal. Raises ``NotFound`` if the session no longer
        exists."""
        sent_at = self._renewed_at
        while True:
            await asyncio.sleep(sent_at + self._lease / RENEWALS_PER_LEASE - self._clock())
            # True unless the previous attempt failed.
            is_first_try = sent_at <= self._renewed_at
            sent_at = self._clock()
            if is_first_try:  # after a blocked event loop, this try may still find the session alive
                end = max(self._renewed_at + self._lease, sent_at + REQUEST_TIMEOUT_S)
                deadline.reschedule(min(end, self._renewed_at + self._ttl))
            try:
                await self._renew_if_older(0.0)
            except NotFound:
                raise
            except ClientError:
                continue  # to be tried again until the deadline
            deadline.reschedule(self._renewed_at + self._ttl)

    async def _watch(self) -> None:
        """Raises ``LockLost`` when the session no longer holds the key."""
        while self._is_ours:
            try:
                await self._read(self._lease / WAITS_PER_LEASE)
            except ClientError:
                await self._pause()
        raise LockLost

    async def _renew_if_older(self, age: float) -> None:
        """Renews the session if the last renewal is at least ``age`` seconds old. Raises ``NotFound`` if the session no longer exists.

        The request is sent like a blocking query: without retries, and without queueing behind other requests.
        """
        sent_at = self._clock()
        if sent_at - self._renewed_at >= age:
            await self._http.request(
                "PUT", path_of("session", "renew", self._session), is_blocking=True, timeout=self._lease / WAITS_PER_LEASE
            )
            self._renewed_at = sent_at

    async def _read(self, wait: float = 0.0) -> None:
        """Reads the key. If ``wait`` is given and the key has been read before, blocks until it changes."""
        wait = min(wait, WAIT_S)
        blocking = {"index": str(self._index), "wait": duration(wait)} if self._index and wait else {}
        query = {"consistent": "", **blocking}
        timeout = wait + REQUEST_TIMEOUT_S
        response = await self._http.request("GET", path_of_key(self.key), query, is_blocking=True, timeout=timeout, accepted=(200, 404))
        self._index = response.index if response.index >= self._index else 0
        self._entry = next(iter(response.each(Entry.from_json)), None)

    async def _put(self, action: str) -> None:
        """Acquires or releases the key."""
        query = {action: self._session, "flags": str(LOCK_FLAGS)}
        await self._http.request("PUT", path_of_key(self.key), query, self._value, timeout=REQUEST_TIMEOUT_S)

    async def _pause(self) -> None:
        self._index = 0
        await asyncio.sleep(random.uniform(RETRY_S / 4, RETRY_S / 2))

    async def _release_after_block(self) -> None:
        """Releases the lock after the caller's block. If that code blocked the event loop for a whole lease, first reads the key to see
        whether the lock was lost."""
        if self._is_overdue and not self._was_lost:
            self._entry = None
            with suppress(ClientError):
                await self._read()
            if not self._is_ours:
                self._note_loss()
        await self._release()

    async def _release(self) -> None:
        """Deletes the key, so that the next caller gets the lock immediately, and destroys the session. If the agent is unreachable, the
        session expires automatically."""
        if self._pending_write is not None:
            await asyncio.gather(self._pending_write, return_exceptions=True)
        session, entry = self._session, self._entry
        with suppress(ClientError):
            if session and not self._was_lost:
                cas = {"cas": str(entry.index)} if entry and entry.session == session else {}
                is_gone = cas and (await self._http.request("DELETE", path_of_key(self.key), cas, timeout=REQUEST_TIMEOUT_S)).json()
                if not is_gone:  # another client wrote the key, or this session may not hold it
                    await self._put("release")
            if session:
                await self._sessions.end(session, timeout=LOST_CLEANUP_TIMEOUT_S if self._was_lost else REQUEST_TIMEOUT_S)
        self._is_released_or_lost.set()
        self._session, self._entry, self._pending_write, self._hold_task = "", None, None, None


class Election(Lock):
    """A leader election. The lock holder is the leader, and its ``value`` identifies it to the other candidates."""

    async def leader(self) -> bytes | None:
        """Returns the leader's value, or None if there is no leader. The caller does not need to be a candidate."""
        response = await self._http.request("GET", path_of_key(self.key), accepted=(200, 404))
        entry = next(iter(response.each(Entry.from_json)), None)
        return entry.value if entry is not None and entry.session else None


class _GuardedBlock:
    """The caller's code within ``async with``. It is cancelled in the same way as by ``asyncio.timeout``."""

    def __init__(self) -> None:
        self._task = asyncio.current_task()
        self._earlier_cancellations = self._task.cancelling() if self._task else 0
        self._is_cancelled = self._has_ended = False

    def cancel(self) -> None:
        self._is_cancelled = self._task is not None and not self._has_ended and self._task.cancel()

    async def end(self, error: BaseException | None) -> tuple[asyncio.CancelledError | None, bool]:
        """Withdraws this object's cancellation when the block exits with ``error``.

        Returns the ``CancelledError`` if it was delivered only after the block had exited, and whether other code has cancelled the task
        too.
        """
        self._has_ended = True
        if not self._is_cancelled or self._task is None:
            return None, isinstance(error, asyncio.CancelledError)
        late_cancellation = None
        if not isinstance(error, asyncio.CancelledError):
            try:
                await asyncio.sleep(0)
            except asyncio.CancelledError as found:
                late_cancellation = found
        return late_cancellation, self._task.uncancel() > self._earlier_cancellations


async def _run_to_completion(work: Coroutine[Any, Any, None]) -> None:
    """Runs the coroutine to completion, even if the caller is cancelled."""
    task = asyncio.create_task(work)
    try:
        await asyncio.shield(task)
    except asyncio.CancelledError:
        await asyncio.wait({task})
        raise
