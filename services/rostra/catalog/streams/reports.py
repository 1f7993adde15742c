"""Schedules the *reports* on Watch streams: heartbeats (``Contact``) that say how fresh this server is. Pure.

A stream gets one every second. An idle client gets them less often, and each report then says when the next one is due
(docs/design/failover.md#idle-agents).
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
"""The total rate of reports to all idle streams, as far as their clients accept the resulting interval. It costs about 1 % of a core."""
MOST_ENTRIES: Final = MAX_STAMPS // 4
"""A report is always due after this many log entries. It advances the client's log position, which must stay recent enough for the server
to recognize."""


class Listener(Struct, eq=False):
    """The report schedule of one Watch stream."""

    send: Callable[[Contact], None]
    longest_ms: int = 0
    """The longest interval that the client accepts. 0 means that it is not idle, and needs a report every second."""
    interval_ms: int = 0
    """The interval that was announced to the client. 0 means one second."""
    due_at: float = 0.0
    due_index: int = 0
    is_worried: bool = False
    """Whether the last report showed a fault. The recovery is then reported promptly, because the client would otherwise change servers."""

    def report(self, contact: Contact) -> None:
        """Sends a report now. This does not postpone the next scheduled report."""
        self.is_worried = not contact.is_sound
        self.send(replace(contact, next_within_ms=self.interval_ms) if self.interval_ms else contact)


class Reports:
    """Schedules the reports of all streams of one server. ``idle`` is the number of idle clients as of the last ``report_due``."""

    def __init__(self) -> None:
        self.idle = 0
        self._listeners: dict[Listener, None] = {}

    def add(self, listener: Listener, contact: Contact) -> None:
        """Adds a stream, and sends its first report immediately."""
        self._listeners[listener] = None
        listener.report(contact)

    def remove(self, listener: Listener) -> None:
        self._listeners.pop(listener, None)

    def pace(self, listener: Listener, longest_ms: int, contact: Callable[[], Contact]) -> None:
        """Sets the longest interval that the client accepts. If it is shorter than the current interval, sends a report immediately."""
        listener.longest_ms = longest_ms
        if longest_ms < listener.interval_ms:
            listener.interval_ms, listener.due_at = 0, 0.0
            listener.report(contact())

    def report_all(self, contact: Contact) -> None:
        """Sends a report on every stream immediately, for urgent news such as a new leader."""
        for listener in self._listeners:
            listener.report(contact)

    def report_due(self, contact: Contact, now: float) -> None:
        """Sends the reports that are due. Must be called every ``REPORT_S``."""
        self.idle = sum(1 for listener in self._listeners if listener.longest_ms)
        shared_ms = max(round(1000 * IDLE_REPORT_S), 1000 * self.idle // IDLE_RATE)
        for listener in self._listeners:
            if listener.due_at <= now or listener.due_index <= contact.applied_index or (listener.is_worried and contact.is_sound):
                interval_ms = min(shared_ms, listener.longest_ms)
                listener.interval_ms = interval_ms if interval_ms >= 2000 * REPORT_S else 0
                listener.due_at = now + listener.interval_ms / 1000 - REPORT_S
                listener.due_index = contact.applied_index + MOST_ENTRIES
                listener.report(contact)
