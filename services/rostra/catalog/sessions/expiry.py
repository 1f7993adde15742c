"""Expires sessions that were not renewed within their TTL. Runs only while this server is the leader.

Only time in which this leader could have served a renewal counts against a TTL. To measure that time, the leader probes itself: it runs the
steps of a renewal every ``PROBE_INTERVAL_S`` while any timer runs, and immediately before it expires a session. If a probe is late, because
the process stalled or the state was not fresh, the timers are paused for the same time.

A virtual node holds the instances that were registered without an agent. Their renewals may pass through a replica (a gateway process that
belongs to no node), so the timers of virtual nodes and of their sessions also slow down while a replica lags. ``SessionTimers.slowed_s`` is
the total time by which they were held back.
"""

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
from rostra.common.rpc.caller import TOKEN
from rostra.errors import NotFound, NotLeader, RostraError

log = logging.getLogger("rostra.catalog")

MIN_SCAN_INTERVAL_S: Final = 0.05
"""Shortest time between two scans of the sessions, so that many new sessions cost one scan."""
RETRY_DELAY_S: Final = 0.5
"""Pause after a session could not be destroyed."""
PROBE_INTERVAL_S: Final = 0.5
LATE_S: Final = 0.25
"""A probe that is late by more than this indicates an outage, in which renewals could not be served."""
OUTAGE_S: Final = 5.0
"""After an outage of this length, clients must reconnect. All timers then restart, as they do with a new leader."""
SLOW_RATE: Final = 0.2
"""The relative speed of the timers of virtual nodes while a replica lags. At 0, one faulty replica could keep dead instances passing
forever."""


class LeaderTimers(Protocol):
    """The leader's timers for virtual nodes and their checks, which run on the same clock as the session timers."""

    def restart(self) -> None: ...

    def is_behind(self) -> bool:
        """Whether heartbeats and renewals may be delayed on their way to this leader."""
        ...

    def step(self, store: Store, term: int, now: float) -> float | None:
        """Starts the work that is due. Returns the time of the next step, or None if nothing is due until a node changes."""
        ...


class SessionExpiry:
    """Runs the session timers on the leader. A session expires after ``multiplier`` times its TTL."""

    def __init__(self, parts: CatalogParts, virtual_timers: LeaderTimers, multiplier: float = CONSUL_MULTIPLIER) -> None:
        self._virtual_timers = virtual_timers
        self._access = parts.access
        self._driver = parts.driver
        self._reads = parts.reads
        self._writes = parts.writes
        self._leadership = parts.leadership
        self._timers = SessionTimers(multiplier, lambda session: session.node.lower() in self._driver.state.store.virtual.nodes)
        self._term = 0
        """The term in which the timers run, or 0 if this server does not lead."""
        self._outage_total_s = 0.0
        """The total length of all outages. The clock of the timers lags behind the clock of the event loop by this amount."""
        self._expiring: set[tuple[str, int]] = set()
        """The ID and create index of each session whose expiry is being written. A renewal cannot cancel that write."""
        self.renewed_by: dict[str, str] = {}
        """The accessor ID of the token of each session's last renewal under this leader, by table key. It may have ended sessions too."""

    async def renew(self, session_id: str) -> tuple[Session, float | None]:
        """Restarts the TTL of a session. Returns the session and the seconds until it expires.

        Raises ``NotFound`` or ``NotLeader``. The leader's lease guarantees that no other server expires the session in the meantime.
        """
        await self._ensure_fresh()
        return self._renew_now(session_id)

    def _renew_now(self, session_id: str) -> tuple[Session, float | None]:
        self.serving_term()
        session = self._driver.state.store.sessions.get(session_id.lower())
        if session is None or (session.id, session.create_index) in self._expiring:
            raise NotFound(f"Session id '{session_id}' not found")
        if self._access.is_on:
            self._note_token(session)
        return session, self._timers.renew(session, self.now())

    def _note_token(self, session: Session) -> None:
        sessions = self._driver.state.store.sessions
        self.renewed_by[session.id.lower()] = self._access.accessor_now(TOKEN.get())
        if len(self.renewed_by) > 2 * len(sessions):
            self.renewed_by = {key: token for key, token in self.renewed_by.items() if key in sessions}

    async def _ensure_fresh(self) -> None:
        if not self._reads.fresh_index_now(Consistency.DEFAULT):
            await self._reads.catch_up(Consistency.DEFAULT)

    def serving_term(self) -> int:
        """Returns the term in which the timers run. Raises ``NotLeader``."""
        if not self._term or not self._leads(self._term):
            raise NotLeader(self._leadership.current.leader)
        return self._term

    def now(self) -> float:
        """Returns the time of the timers, which excludes outages."""
        return asyncio.get_running_loop().time() - self._outage_total_s

    def virtual_now(self) -> float:
        """Returns the time of the timers of virtual nodes, which also excludes most delays of replicas."""
        return self.now() - self._timers.slowed_s

    async def renew_all(self, session_ids: Iterable[str]) -> set[str]:
        """Renews many sessions as ``renew`` does. Returns the IDs of those that no longer exist."""
        await self._ensure_fresh()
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
        unsubscribe = self._leadership.listen(changed.set)
        try:
            while True:
                changed.clear()
                if self._leadership.current.is_leader:
                    try:
                        await self._lead(self._leadership.current.term)
                    except RostraError as error:
                        log.debug("session expiry interrupted", extra={"reason": str(error)})
                        await asyncio.sleep(RETRY_DELAY_S)
                    finally:
                        self._term = 0
                        self.renewed_by = {}
                        self._timers.restart()
                        self._virtual_timers.restart()
                else:
                    await changed.wait()
        finally:
            unsubscribe()

    async def _lead(self, term: int) -> None:
        """Runs the timers, and returns when this server no longer leads in that term."""
        await self._reads.catch_up(Consistency.DEFAULT)
        wake = asyncio.Event()
        unsubscribe = self._leadership.listen(wake.set)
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
                self._term, probe_at = term, loop.time() + PROBE_INTERVAL_S
                next_step = self._virtual_timers.step(self._driver.state.store, term, self.virtual_now())
                next_step = None if next_step is None else next_step + self._timers.slowed_s
                overdue = [each for each in overdue if not self._timers.is_running(each)]
                overdue = await self._expire([*overdue, *self._timers.due(self.now())], term)
                end = min((each for each in (self._timers.next_deadline, next_step) if each is not None), default=None)
                if end is None:
                    probe_at = None
                wait_s = RETRY_DELAY_S if overdue else None if end is None else min(end - self.now(), PROBE_INTERVAL_S)
                try:
                    async with asyncio.timeout(wait_s):
                        await wake.wait()
                        await asyncio.sleep(MIN_SCAN_INTERVAL_S)
                except TimeoutError:
                    pass
        finally:
            sessions.cancel()
            unsubscribe()

    async def _probe(self, due_at: float) -> None:
        """Waits until a renewal would succeed. The delay beyond ``due_at`` does not count against the timers."""
        await self._ensure_fresh()
        late_s = asyncio.get_running_loop().time() - due_at
        if late_s > OUTAGE_S:
            log.warning("session renewals were unavailable, resetting session TTLs", extra={"seconds": round(late_s, 1)})
            self._timers.restart()
            self._virtual_timers.restart()
        elif late_s > LATE_S:
            self._outage_total_s += late_s
        if self._virtual_timers.is_behind():
            counted_s = max(0.0, PROBE_INTERVAL_S + (0.0 if late_s > LATE_S else late_s))  # since the last probe
            self._timers.slowed_s += (1 - SLOW_RATE) * counted_s
            metrics.AGENTLESS_SLOWED.inc((1 - SLOW_RATE) * counted_s)

    async def _watch_sessions(self, wake: asyncio.Event) -> None:
        while True:
            wake.set()  # also at the start: a session may have been created between the first scan and the start of this task
            await self._driver.publications.changed((SESSIONS_TOPIC, NODES))

    async def _expire(self, overdue: list[str], term: int) -> list[str]:
        """Destroys these sessions. Returns the IDs of those that must be retried."""
        sessions = [self._driver.state.store.sessions.get(session_id) for session_id in overdue]
        commands = [self._writes.write(DestroySession(session_id), only_in_term=term, author=EXPIRY) for session_id in overdue]
        self._expiring = {(each.id, each.create_index) for each in sessions if each is not None}
        try:
            results = await asyncio.gather(*commands, return_exceptions=True)
        finally:
            self._expiring.clear()
        to_retry: list[str] = []
        for session_id, session, result in zip(overdue, sessions, results, strict=True):
            if isinstance(result, RostraError):
                to_retry.append(session_id)
            elif isinstance(result, BaseException):
                raise result
            elif session is not None and session.owns_node:
                # The session was created together with its node, which is removed with it.
                metrics.PROGRAMS_LOST.inc()
                log.info("application deregistered: it stopped reporting", extra={"node": session.node, "service": session.name})
            else:
                metrics.SESSIONS_EXPIRED.inc()
                log.info("session expired: not renewed in time", extra={"session": session_id})
        return to_retry

    def _leads(self, term: int) -> bool:
        current = self._leadership.current
        return current.is_leader and current.term == term
