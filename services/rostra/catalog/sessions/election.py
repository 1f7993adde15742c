"""One candidate in the election of a key: keeps its session alive, and holds the lock while it can.

A leader must know that it no longer leads before another server lets somebody else lead. So the candidate counts its time to live from the
moment when it asked for the renewal; the leader of the cluster counts it from the moment when it got the request, which is later.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Awaitable, Callable
from typing import Final

from msgspec import Struct

from rostra.catalog.driver.driver import CatalogDriver
from rostra.catalog.serving.key_reads import get_keys
from rostra.common.loop.stream_tasks import StreamTasks
from rostra.common.model.changes import Command
from rostra.common.model.keys import KeyOperation, KeyValue, KeyVerb
from rostra.common.model.sessions import DestroySession, Session
from rostra.common.model.topics import key_topic
from rostra.common.text.durations import parse_duration
from rostra.errors import BadRequest, Conflict, NotFound, RostraError

TRY_AGAIN_S: Final = 0.25
"""Pause after a lock was refused although nobody holds it, or after a request failed."""
RENEWALS: Final = 3
"""In each time to live."""


class Standing(Struct, frozen=True):
    """The place of a candidate. ``lock_index`` is its fencing token; 0 while it does not lead."""

    leads: bool
    lock_index: int = 0
    leader_value: bytes = b""


class Candidate:
    """``write`` proposes a command and returns when this server has applied it. ``renew`` renews a session."""

    def __init__(
        self,
        driver: CatalogDriver,
        session: Session,
        key: bytes,
        value: bytes,
        *,
        write: Callable[[Command], Awaitable[int]],
        renew: Callable[[str], Awaitable[object]],
    ) -> None:
        self._driver = driver
        self._session = session
        self._key = key
        self._value = value
        self._write = write
        self._renew = renew
        self._ttl_s = parse_duration(session.ttl)
        self._safe_until = 0.0
        """Set by the first renewal: it is not known when the leader began to count for the new session."""
        self._locking: asyncio.Task[None] | None = None
        """The write that is on its way. It outlives the stream, because ``end`` must come after it."""
        self._wake = asyncio.Event()
        self._ends_with: RostraError | None = None
        self._leaving = False
        self._may_act_as_leader = False
        self.ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        """Done when the session was ended, or could not be."""

    def set_value(self, value: bytes) -> None:
        """Changes the value that the key has while the candidate leads."""
        self._value = value
        self._wake.set()

    def leave(self, error: RostraError | None = None) -> None:
        """Ends ``run``, with ``error`` if there is one, after the candidate was told that it does not lead."""
        self._leaving, self._ends_with = True, error
        self._wake.set()

    async def run(self) -> AsyncGenerator[Standing, None]:
        """Yields each new standing. Raises ``Conflict`` when the session has ended."""
        told: Standing | None = None
        async with StreamTasks() as tasks:
            tasks.start(self._keep_session(), "catalog: election, session")
            tasks.start(self._follow_key(), "catalog: election, key")
            while True:
                self._wake.clear()
                standing = self._standing()
                if standing != told:
                    told = standing
                    self._may_act_as_leader |= standing.leads
                    yield standing
                if self._leaving:
                    self._may_act_as_leader = False
                    if self._ends_with is not None:
                        raise self._ends_with
                    return
                if self._session.id not in self._driver.state.store.sessions:
                    raise self._session_ended()
                if self._locking is None and self._wants_to_lock():
                    self._locking = asyncio.create_task(self._lock(), name="catalog: election, lock")
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout_at(self._safe_until if standing.leads else None):
                        await self._wake.wait()

    async def end(self) -> None:
        """Ends the session. Gives the lock back before, so that the next leader need not wait for the lock delay, unless the stream broke
        after the candidate was told that it leads: it may go on for a while as if it led."""
        try:
            if self._locking is not None:
                await self._locking
            if not self._may_act_as_leader:
                with contextlib.suppress(Conflict):  # it did not lead
                    await self._write(KeyOperation(KeyVerb.UNLOCK, self._key, session=self._session.id))
            await self._write(DestroySession(self._session.id))
        except RostraError:
            pass  # the session ends by itself when its time to live is over
        finally:
            if not self.ended.done():
                self.ended.set_result(None)

    @property
    def _record(self) -> KeyValue | None:
        return next(iter(get_keys(self._driver.state, [self._key]))).record

    @property
    def _is_safe(self) -> bool:
        return asyncio.get_running_loop().time() < self._safe_until

    def _session_ended(self) -> Conflict:
        return Conflict(f"the session {self._session.id} ended")

    def _standing(self) -> Standing:
        record = self._record
        if record is None or not record.session:
            return Standing(leads=False)
        if record.session != self._session.id:
            return Standing(leads=False, leader_value=record.value)
        leads = not self._leaving and self._is_safe
        return Standing(leads, record.lock_index if leads else 0, record.value)

    def _wants_to_lock(self) -> bool:
        """Whether the key is free, or is the candidate's and has an old value."""
        record = self._record
        if record is None or not record.session:
            return self._is_safe
        return record.session == self._session.id and record.value != self._value

    async def _lock(self) -> None:
        """Runs beside ``run``, which must tell the end of the lead in time, however long a write takes."""
        try:
            await self._write(KeyOperation(KeyVerb.LOCK, self._key, self._value, session=self._session.id))
        except BadRequest as error:  # a retry cannot succeed
            self.leave(error if self._session.id in self._driver.state.store.sessions else self._session_ended())
        except RostraError:  # a lock delay, another candidate was faster, or there is no leader
            await asyncio.sleep(TRY_AGAIN_S)
        self._locking = None
        self._wake.set()

    async def _keep_session(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            asked = loop.time()
            try:
                await self._renew(self._session.id)
            except NotFound:  # the state of this server may not show it yet
                self.leave(self._session_ended())
                return
            except RostraError:
                await asyncio.sleep(TRY_AGAIN_S)
            else:
                self._safe_until = asked + self._ttl_s
                self._wake.set()
                await asyncio.sleep(asked + self._ttl_s / RENEWALS - loop.time())

    async def _follow_key(self) -> None:
        while True:
            self._wake.set()
            await self._driver.publications.changed((key_topic(self._key),))
