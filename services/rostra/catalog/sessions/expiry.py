"""Ends sessions that were not renewed in time, while this server leads.

Only the time counts in which this leader could renew. While any timer runs, it tries the steps of a renewal every ``PROBE_S``, and directly
before it ends a session. If that is late, because the process stood still or the state was not fresh, the timers stood still too.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable
from typing import Final, Protocol

from rostra.catalog import metrics
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.sessions.timers import CONSUL_MULTIPLIER, SessionTimers
from rostra.catalog.store.store import Store
from rostra.common.model.authors import EXPIRY
from rostra.common.model.consistency import Consistency
from rostra.common.model.sessions import DestroySession, Session
from rostra.common.model.topics import NODES, SESSIONS_TOPIC
from rostra.errors import NotFound, NotLeader, RostraError

log = logging.getLogger("rostra.catalog")

LOOK_S: Final = 0.05
"""Shortest time between two looks at the list of sessions, so that many new ones cost one look."""
TRY_AGAIN_S: Final = 0.5
"""Pause after a session could not be ended."""
PROBE_S: Final = 0.5
LATE_S: Final = 0.25
"""A probe that is later than this shows a time without service."""
OUTAGE_S: Final = 5.0
"""After so long without service, clients must connect again. So all timers start again, as with a new leader."""
SLOW_RATE: Final = 0.2
"""The speed of the timers of virtual nodes while a replica is behind. At 0, one bad replica could keep dead instances passing for ever."""


class LeaderTimers(Protocol):
    """The other timers of virtual nodes."""

    def restart(self) -> None: ...

    def is_behind(self) -> bool:
        """Whether heartbeats and renewals may be held up on their way to this leader."""
        ...

    def step(self, store: Store, term: int, now: float) -> float | None:
        """Starts what is due. Returns the time of the next step; None: not before a node changes."""
        ...


class SessionExpiry:
    """The timers of the leader. ``multiplier``: a session ends after this many times its time to live."""

    def __init__(self, parts: CatalogParts, others: LeaderTimers, multiplier: float = CONSUL_MULTIPLIER) -> None:
        self._others = others
        self._driver = parts.driver
        self._reads = parts.reads
        self._writes = parts.writes
        self._leadership = parts.leadership
        self._timers = SessionTimers(multiplier, lambda session: session.node.lower() in self._driver.state.store.virtual.nodes)
        self._term = 0
        """The term in which the timers run; 0: this server does not lead."""
        self._lost_s = 0.0
        """The sum of the times without service. The clock of the timers is behind that of the event loop by so much."""
        self._ending: set[tuple[str, int]] = set()
        """The ID and create index of each session whose expiry is being written. A renewal cannot recall that write."""

    async def renew(self, session_id: str) -> tuple[Session, float | None]:
        """Starts the time to live of a session again. Returns the session and the seconds until it ends. Raises ``NotFound``, or
        ``NotLeader``. The lease of the leader shows that no other server ends the session meanwhile."""
        await self._be_fresh()
        return self._renew_now(session_id)

    def _renew_now(self, session_id: str) -> tuple[Session, float | None]:
        self.serving_term()
        session = self._driver.state.store.sessions.get(session_id.lower())
        if session is None or (session.id, session.create_index) in self._ending:
            raise NotFound(f"Session id '{session_id}' not found")
        return session, self._timers.renew(session, self.now())

    async def _be_fresh(self) -> None:
        if not self._reads.fresh_index_now(Consistency.DEFAULT):
            await self._reads.wait_until_fresh(Consistency.DEFAULT)

    def serving_term(self) -> int:
        """Returns the term in which the timers run. Raises ``NotLeader``."""
        if not self._term or not self._leads(self._term):
            raise NotLeader(self._leadership.current.leader)
        return self._term

    def now(self) -> float:
        """Returns the time of the timers, which excludes outages."""
        return asyncio.get_running_loop().time() - self._lost_s

    def virtual_now(self) -> float:
        """Returns the time of the timers of virtual nodes, which also excludes most delays of replicas."""
        return self.now() - self._timers.slowed_s

    async def renew_all(self, session_ids: Iterable[str]) -> set[str]:
        """Renews many sessions as ``renew`` does. Returns the IDs of those that have ended."""
        await self._be_fresh()
        ended: set[str] = set()
        for session_id in session_ids:
            try:
                self._renew_now(session_id)
            except NotFound:
                ended.add(session_id)
        return ended

    async def run(self) -> None:
        """Runs until cancelled."""
        changed = asyncio.Event()
        forget = self._leadership.listen(changed.set)
        try:
            while True:
                changed.clear()
                if self._leadership.current.is_leader:
                    try:
                        await self._lead(self._leadership.current.term)
                    except RostraError as error:
                        log.debug("sessions are not watched", extra={"reason": str(error)})
                        await asyncio.sleep(TRY_AGAIN_S)
                    finally:
                        self._term = 0
                        self._timers.restart()
                        self._others.restart()
                else:
                    await changed.wait()
        finally:
            forget()

    async def _lead(self, term: int) -> None:
        """Returns when this server no longer leads in that term."""
        await self._reads.wait_until_fresh(Consistency.DEFAULT)
        wake = asyncio.Event()
        forget = self._leadership.listen(wake.set)
        sessions = asyncio.ensure_future(self._watch_sessions(wake))
        overdue: list[str] = []
        loop = asyncio.get_running_loop()
        probe_at: float | None = None
        try:
            while self._leads(term):
                wake.clear()
                if probe_at is not None:
                    await self._probe(probe_at)
                self._timers.follow(self._driver.state.store.sessions, self.now())
                self._term, probe_at = term, loop.time() + PROBE_S
                next_step = self._others.step(self._driver.state.store, term, self.virtual_now())
                next_step = None if next_step is None else next_step + self._timers.slowed_s
                overdue = [each for each in overdue if not self._timers.is_running(each)]
                overdue = await self._end([*overdue, *self._timers.due(self.now())], term)
                end = min((each for each in (self._timers.next_end, next_step) if each is not None), default=None)
                if end is None:
                    probe_at = None
                wait_s = TRY_AGAIN_S if overdue else None if end is None else min(end - self.now(), PROBE_S)
                try:
                    async with asyncio.timeout(wait_s):
                        await wake.wait()
                        await asyncio.sleep(LOOK_S)
                except TimeoutError:
                    pass
        finally:
            sessions.cancel()
            forget()

    async def _probe(self, due_at: float) -> None:
        """Waits until a renewal would succeed, and takes the time beyond ``due_at`` off the timers."""
        await self._be_fresh()
        late_s = asyncio.get_running_loop().time() - due_at
        if late_s > OUTAGE_S:
            log.warning("sessions could not be renewed for some time: their time to live starts again", extra={"seconds": round(late_s, 1)})
            self._timers.restart()
            self._others.restart()
        elif late_s > LATE_S:
            self._lost_s += late_s
        if self._others.is_behind():
            counted_s = max(0.0, PROBE_S + (0.0 if late_s > LATE_S else late_s))  # since the last probe
            self._timers.slowed_s += (1 - SLOW_RATE) * counted_s
            metrics.AGENTLESS_SLOWED.inc((1 - SLOW_RATE) * counted_s)

    async def _watch_sessions(self, wake: asyncio.Event) -> None:
        while True:
            wake.set()  # also at first: a session may have begun between the first look and the start of this task
            await self._driver.publications.changed((SESSIONS_TOPIC, NODES))

    async def _end(self, overdue: list[str], term: int) -> list[str]:
        """Ends these sessions. Returns those that must be tried again."""
        sessions = [self._driver.state.store.sessions.get(session_id) for session_id in overdue]
        commands = [self._writes.write(DestroySession(session_id), only_in_term=term, author=EXPIRY) for session_id in overdue]
        self._ending = {(each.id, each.create_index) for each in sessions if each is not None}
        try:
            results = await asyncio.gather(*commands, return_exceptions=True)
        finally:
            self._ending.clear()
        again: list[str] = []
        for session_id, session, result in zip(overdue, sessions, results, strict=True):
            if isinstance(result, RostraError):
                again.append(session_id)
            elif isinstance(result, BaseException):
                raise result
            elif session is not None and session.owns_node:
                metrics.PROGRAMS_LOST.inc()
                log.info("program removed: it no longer reports", extra={"node": session.node, "service": session.name})
            else:
                metrics.SESSIONS_EXPIRED.inc()
                log.info("session ended: not renewed in time", extra={"session": session_id})
        return again

    def _leads(self, term: int) -> bool:
        current = self._leadership.current
        return current.is_leader and current.term == term
