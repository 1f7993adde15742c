"""Decides when each Watch stream gets a report of this server's freshness (docs/design/failover.md#idle-agents).

A stream gets one every second. If its watcher is idle, it gets them more rarely, and each one then says when the next is due. Pure.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.model.consistency import Contact
from rostra.common.model.history import MAX_STAMPS
from rostra.common.role_clients.messages import IDLE_REPORT_S, REPORT_S

IDLE_RATE: Final = 50
"""Reports a second that the idle streams share, as far as their watchers accept that. They cost about 1 % of a core."""
MOST_ENTRIES: Final = MAX_STAMPS // 4
"""After this many log entries a report is due in any case. It renews the watcher's place, which the server must not have forgotten."""


class Listener(Struct, eq=False):
    """One stream. ``longest_ms`` is the interval that its watcher accepts, and ``interval_ms`` the one that it was told; 0: a second."""

    tell: Callable[[Contact], None]
    longest_ms: int = 0
    interval_ms: int = 0
    due_at: float = 0.0
    due_index: int = 0
    is_worried: bool = False
    """Whether its last report showed a fault. It hears soon when that is over, or it would leave."""

    def report(self, contact: Contact) -> None:
        """Sends a report. If it is not due, the next one still comes at its time."""
        self.is_worried = not contact.is_sound
        self.tell(replace(contact, next_within_ms=self.interval_ms) if self.interval_ms else contact)


class Reports:
    """The streams of one server. ``idle`` is the number of those whose watchers are idle, as of the last ``report_due``."""

    def __init__(self) -> None:
        self.idle = 0
        self._listeners: dict[Listener, None] = {}

    def add(self, listener: Listener, contact: Contact) -> None:
        """Sends the first report at once."""
        self._listeners[listener] = None
        listener.report(contact)

    def remove(self, listener: Listener) -> None:
        self._listeners.pop(listener, None)

    def pace(self, listener: Listener, longest_ms: int, contact: Callable[[], Contact]) -> None:
        """Takes the watcher's wish. If that is shorter than its interval, it gets a report at once."""
        listener.longest_ms = longest_ms
        if longest_ms < listener.interval_ms:
            listener.interval_ms, listener.due_at = 0, 0.0
            listener.report(contact())

    def report_all(self, contact: Contact) -> None:
        """For news that cannot wait, such as another leader."""
        for listener in self._listeners:
            listener.report(contact)

    def report_due(self, contact: Contact, now: float) -> None:
        """Call it every ``REPORT_S``."""
        self.idle = sum(1 for listener in self._listeners if listener.longest_ms)
        shared_ms = max(round(1000 * IDLE_REPORT_S), 1000 * self.idle // IDLE_RATE)
        for listener in self._listeners:
            if listener.due_at <= now or listener.due_index <= contact.applied_index or (listener.is_worried and contact.is_sound):
                interval_ms = min(shared_ms, listener.longest_ms)
                listener.interval_ms = interval_ms if interval_ms >= 2000 * REPORT_S else 0
                listener.due_at = now + listener.interval_ms / 1000 - REPORT_S
                listener.due_index = contact.applied_index + MOST_ENTRIES
                listener.report(contact)
