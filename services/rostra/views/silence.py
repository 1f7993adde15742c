"""Detects a dead server by its silence: its host lost power, its process hangs, or the network drops its packets.

A server reports its freshness every second. While a barrier waits on the stream, it reports every ``ASKED_CONTACT_S``, even if it is still
looking for a leader. There are therefore two limits. If no request waits, silence may last ``idle_s``. If a request waits and another
server could answer it, the limit is ``asked_s``, so that the next server answers within a second of the death.

Blocking reads wait without sending anything. On their behalf, the hub sends a barrier to a server whose report is overdue. If this process
was itself suspended, that time does not count for the shorter limit, because the server may not be the cause of the silence.

A server may announce a longer interval to a hub that rests (``attention``). Its silence counts only from the end of that interval, or from
the end of the rest.

An overloaded server is silent too, and each hub that moves adds to the load of the next one. So the limits grow while a
hub leaves one server after the other (``Leniency``), and with the number of topics that a move would bring along. Pure.
"""

from __future__ import annotations

from typing import Final

from rostra.common.role_clients.messages import REPORT_S

OVERDUE_S: Final = 1.4
"""Age at which a report is overdue. Reports come every second; a later one is lost, or its host is very busy."""
LOOK_S: Final = 0.5
ASKED_LOOK_S: Final = 0.1
"""Intervals between two checks. ``ASKED_LOOK_S`` is that while a request waits."""
OWN_DELAY_S: Final = 0.2
"""If a check is late by more than this, this process was suspended, and the silence says nothing about the server."""
LARGE_FLEET: Final = 100
"""The moves of fewer processes overload no server."""
IDLE_FACTOR: Final = 4
"""For a hub of a large fleet that no request uses. Most are such, and a short stall must not move them all."""
FREE_MOVES: Final = 3
MAX_FACTOR: Final = 8
CALM_S: Final = 30.0
"""After this time without a move, the limits are as short as at first."""
TOPICS_A_STEP: Final = 2500
PROCESSES_A_STEP: Final = 1000
MAX_LOAD_FACTOR: Final = 6
"""A request still reaches the next server within the hold time."""


def load_factor(topics: int, population: int = 0, *, is_idle: bool = False) -> int:
    """The least factor of the limits for a hub that has or awaits so many topics. They keep any server busy for a while, so a hub that
    left at the first pause would begin again at each server, and never finish. So do the hubs of a large fleet that lose their server."""
    factor = 1 + max(topics // TOPICS_A_STEP, population // PROCESSES_A_STEP)
    return min(factor * (IDLE_FACTOR if is_idle and population >= LARGE_FLEET else 1), MAX_LOAD_FACTOR)


class Leniency:
    """The factor of the limits. It doubles with each server that the hub leaves because it did not answer."""

    def __init__(self) -> None:
        self._moves = 0
        self._factor = 1
        self._until = 0.0

    def factor(self, now: float) -> int:
        return self._factor if now < self._until else 1

    def left(self, now: float, population: int, *, said_hello: bool = True) -> None:
        """Takes note that the hub has left a server that did not answer. In a small fleet, the first moves do not count, nor do servers
        that never said Hello: they are more likely dead than overloaded."""
        if population >= LARGE_FLEET or said_hello:
            self._moves = 1 + (self._moves if now < self._until else 0)
            counts = population >= LARGE_FLEET or self._moves > FREE_MOVES
            self._factor, self._until = min(self.factor(now) * (2 if counts else 1), MAX_FACTOR), now + CALM_S


class Silence:
    """The silence on one stream. Call ``hear`` for each message, and ``look`` each time at ``next_look``."""

    def __init__(self, idle_s: float, asked_s: float, now: float) -> None:
        self._idle_s = idle_s
        self._asked_s = asked_s
        self.heard_at = now
        self.next_look = now + LOOK_S
        self._excused_until = now
        self._suspended_s = 0.0
        """The part of the silence since a request waits in which this process did not run."""

    def hear(self, now: float) -> None:
        """Takes note of a message from the server."""
        self.heard_at, self._suspended_s = now, 0.0

    def excuse(self, until: float) -> None:
        """Takes note that the server has announced its next report for that time."""
        self._excused_until = until

    def expect_report(self, now: float) -> None:
        """Ends an excuse. It is then as if the server's regular report were due now."""
        self._excused_until = min(self._excused_until, now - REPORT_S)
        self.next_look = min(self.next_look, now + LOOK_S)

    def is_overdue(self, now: float) -> bool:
        """Whether the server's next report is overdue."""
        return now - max(self.heard_at, self._excused_until) > OVERDUE_S

    def look(self, now: float, asked_at: float | None, factor: int = 1) -> str:
        """Returns the reason why the server counts as dead; empty if it may be alive. ``asked_at`` is since when a request waits that
        another server could answer; None: no such request. ``factor`` lengthens both limits."""
        idle_s, asked_s = self._idle_s * factor, self._asked_s * factor
        kept_from_running = now - self.next_look > OWN_DELAY_S
        own_delay_s = now - self.next_look if kept_from_running else 0.0
        if kept_from_running:
            self._suspended_s += now - max(self.next_look, self.heard_at, now if asked_at is None else asked_at)
        self.next_look = max(now, self._excused_until) + LOOK_S if asked_at is None else now + ASKED_LOOK_S
        if now - max(self.heard_at, self._excused_until) > idle_s + own_delay_s:
            return f"the server was silent for {idle_s:g} s"
        if asked_at is not None and not kept_from_running and now - max(self.heard_at, asked_at) - self._suspended_s > asked_s:
            return f"the server was silent for {asked_s:g} s while a request waited"
        return ""
