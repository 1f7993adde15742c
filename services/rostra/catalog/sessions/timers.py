"""Calculates when sessions with a TTL expire. Pure: the caller passes the time.

The timers exist only on the leader. A new leader restarts all of them, so a change of leader never expires a session early. By default a
session expires after twice its TTL, as in Consul: clients renew after half of the TTL or later, and some rely on the margin.

Sessions on virtual nodes (which hold instances that were registered without an agent) use a separate clock, which the caller can slow down.
"""

from collections.abc import Callable
from typing import Final

from rostra.catalog.sessions.timer_queue import TimerQueue
from rostra.catalog.store.session_table import SessionTable
from rostra.common.model.sessions import Session
from rostra.common.text.durations import parse_duration

CONSUL_MULTIPLIER: Final = 2.0


class SessionTimers:
    """The deadlines of all sessions. A session expires after ``multiplier`` times its TTL.

    ``is_virtual`` returns whether a session is on a virtual node.
    """

    def __init__(self, multiplier: float = CONSUL_MULTIPLIER, is_virtual: Callable[[Session], bool] = lambda session: False) -> None:
        self.slowed_s = 0.0
        """How far the clock of the sessions on virtual nodes lags behind. It only grows."""
        self._is_virtual = is_virtual
        self._virtual_queue: TimerQueue[str] = TimerQueue()
        self._multiplier = multiplier
        self._known: set[str] = set()
        self._queue: TimerQueue[str] = TimerQueue()
        self._followed: SessionTable | None = None

    def restart(self) -> None:
        """Drops all timers, and stops tracking changes of the session table."""
        if self._followed is not None:
            self._followed.changed = None
        self._followed = None
        self._known.clear()
        self._queue = TimerQueue()
        self._virtual_queue = TimerQueue()

    def follow(self, sessions: SessionTable, now: float) -> None:
        """Starts the timers of new sessions, and drops those of destroyed sessions.

        Inspects only the sessions that changed since the last call, unless the table is a new one, as after a restore.
        """
        changed = self._known.union(sessions.keys()) if sessions.changed is None else sessions.changed
        self._followed, sessions.changed = sessions, set()
        for session_id in changed:
            session = sessions.get(session_id)
            if session is None:
                self._known.discard(session_id)
                self._queue.discard(session_id)
                self._virtual_queue.discard(session_id)
            elif session_id not in self._known:
                self.renew(session, now)

    def renew(self, session: Session, now: float) -> float | None:
        """Restarts the TTL. Returns the seconds until the session expires, or None if it has no TTL."""
        self._known.add(session.id)
        ttl_s = parse_duration(session.ttl) if session.ttl else 0.0
        if ttl_s <= 0:
            return None
        left_s = ttl_s if session.owns_node else ttl_s * self._multiplier
        if session.id in self._virtual_queue or (session.id not in self._queue and self._is_virtual(session)):
            self._virtual_queue.set(session.id, now - self.slowed_s + left_s)
        else:
            self._queue.set(session.id, now + left_s)
        return left_s

    def is_running(self, session_id: str) -> bool:
        """Whether the session has a timer. After ``due``, only a renewal or a restart gives it one."""
        return session_id in self._queue or session_id in self._virtual_queue

    def due(self, now: float) -> list[str]:
        """Returns the IDs of the sessions that have expired by now. Each is returned once."""
        ended = [*self._queue.due(now), *self._virtual_queue.due(now - self.slowed_s)]
        self._known.difference_update(ended)  # an application may create its session again before the next ``follow``
        return ended

    @property
    def next_deadline(self) -> float | None:
        """Returns the earliest time at which a session may expire, or None if none has a TTL."""
        ends = ((self._queue.next_deadline, 0.0), (self._virtual_queue.next_deadline, self.slowed_s))
        return min((end + behind_s for end, behind_s in ends if end is not None), default=None)
