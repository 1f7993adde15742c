"""Schedules the *reports* on Watch streams: heartbeats (``Contact``) that say how fresh this server is. Pure.

A stream gets one every second. An idle client gets them less often, and each report then says when the next one is due.
"""

from collections.abc import Callable
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.model.consistency import Contact
from rostra.common.model.log_position import MAX_STAMPS
from rostra.common.role_clients.messages import IDLE_REPORT_S, REPORT_S

IDLE_REPORTS_PER_S: Final = 50
"""The total rate of reports to all idle streams, as far as their clients accept the resulting interval. It costs about 1 % of a core."""
MAX_ENTRIES_BETWEEN_REPORTS: Final = MAX_STAMPS // 4
"""A report is always due after this many log entries. It advances the client's log position, which must stay recent enough for the server
to recognize."""


class ReportRecipient(Struct, eq=False):
    """The report schedule of one Watch stream."""

    send: Callable[[Contact], None]
    longest_ms: int = 0
    """The longest interval that the client accepts. 0 means that it is not idle, and needs a report every second."""
    interval_ms: int = 0
    """The interval that was announced to the client. 0 means one second."""
    due_at: float = 0.0
    due_index: int = 0
    saw_fault: bool = False
    """Whether the last report showed a fault. The recovery is then reported promptly, because the client would otherwise change servers."""

    def report(self, contact: Contact) -> None:
        """Sends a report now. This does not postpone the next scheduled report."""
        self.saw_fault = not contact.is_healthy
        self.send(replace(contact, next_within_ms=self.interval_ms) if self.interval_ms else contact)


class ReportScheduler:
    """Schedules the reports of all streams of one server. ``idle`` is the number of idle clients as of the last ``report_due``."""

    def __init__(self) -> None:
        self.idle = 0
        self._recipients: dict[ReportRecipient, None] = {}

    def add(self, recipient: ReportRecipient, contact: Contact) -> None:
        """Adds a stream, and sends its first report immediately."""
        self._recipients[recipient] = None
        recipient.report(contact)

    def remove(self, recipient: ReportRecipient) -> None:
        self._recipients.pop(recipient, None)

    def set_max_interval(self, recipient: ReportRecipient, longest_ms: int, contact: Callable[[], Contact]) -> None:
        """Sets the longest interval that the client accepts. If it is shorter than the current interval, sends a report immediately."""
        recipient.longest_ms = longest_ms
        if longest_ms < recipient.interval_ms:
            recipient.interval_ms, recipient.due_at = 0, 0.0
            recipient.report(contact())

    def report_all(self, contact: Contact) -> None:
        """Sends a report on every stream immediately, for urgent news such as a new leader."""
        for recipient in self._recipients:
            recipient.report(contact)

    def report_due(self, contact: Contact, now: float) -> None:
        """Sends the reports that are due. Must be called every ``REPORT_S``."""
        self.idle = sum(1 for recipient in self._recipients if recipient.longest_ms)
        shared_ms = max(round(1000 * IDLE_REPORT_S), 1000 * self.idle // IDLE_REPORTS_PER_S)
        for recipient in self._recipients:
            if recipient.due_at <= now or recipient.due_index <= contact.applied_index or (recipient.saw_fault and contact.is_healthy):
                interval_ms = min(shared_ms, recipient.longest_ms)
                recipient.interval_ms = interval_ms if interval_ms >= 2000 * REPORT_S else 0
                recipient.due_at = now + recipient.interval_ms / 1000 - REPORT_S
                recipient.due_index = contact.applied_index + MAX_ENTRIES_BETWEEN_REPORTS
                recipient.report(contact)
