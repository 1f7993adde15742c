"""Measures the age of the state: the time since it was last known to have every committed entry. Pure.

Raft heartbeats alone do not show that, because they continue while a disk is full or the catalog lags. Each periodic report from consensus
therefore names the index that the leader had committed at the last contact. That contact counts only once the state has applied that index.

The age has a resolution of one second, and can be overstated by as much. Measuring each write would cost throughput.
"""

import math
from collections import deque
from typing import Final

from msgspec import Struct

REPORT_S: Final = 1.0
"""Consensus sends a report at least this often."""
MAX_PENDING: Final = 64
"""Maximum number of reports whose index is not applied yet. A further one replaces the newest, which can only overstate the age."""


class _Report(Struct, frozen=True):
    index: int
    contact_at: float
    """The time of the contact at which the leader had committed nothing after ``index``."""
    pending_since: float
    """When this report was sent, or the first one that it has replaced."""


class StateAge:
    """Tracks the age. ``is_remote`` says that consensus runs in another process, so that either one can stall while the other runs."""

    def __init__(self, *, is_remote: bool) -> None:
        self._is_remote = is_remote
        self._reached = _Report(0, -math.inf, -math.inf)
        """The newest report whose index the state has applied."""
        self._pending: deque[_Report] = deque()
        """The later reports, with rising indexes."""
        self._read_at: float | None = None
        """When the last report was read; None if the next one is the first of its stream."""
        self._sent_at = -math.inf
        """When the last report was sent, as far as that is known."""

    def add_report(self, needed_index: int, last_contact_s: float, applied_index: int, now: float) -> None:
        """Records a report from consensus."""
        self._drop_applied(applied_index)
        self._sent_at = min(now, self._sent_at + REPORT_S) if self._may_have_queued(now) else now
        self._read_at = now
        pending_since = self._sent_at
        while self._pending and (self._pending[-1].index >= needed_index or len(self._pending) >= MAX_PENDING):
            pending_since = self._pending.pop().pending_since
        self._pending.append(_Report(needed_index, self._sent_at - last_contact_s, pending_since))

    def stream_ended(self) -> None:
        """Records that the next report will arrive on a new stream."""
        self._read_at = None

    def age_s(self, applied_index: int, now: float, *, leads: bool) -> float:
        """Returns the age, or infinity if it is unknown. On the leader it is 0, as long as each reported index is applied before the next
        report."""
        self._drop_applied(applied_index)
        is_late = bool(self._pending) and now - self._pending[0].pending_since > REPORT_S
        is_silent = self._is_remote and now - self._sent_at > 2 * REPORT_S
        if leads and not (is_late or is_silent):
            return 0.0
        return now - self._reached.contact_at if applied_index >= self._reached.index else math.inf

    def _may_have_queued(self, now: float) -> bool:
        """Whether this report may have waited in a queue. After this process was paused, the reports of that time arrive together, and must
        not count as new."""
        return self._is_remote and self._read_at is not None and not REPORT_S / 2 <= now - self._read_at <= 2 * REPORT_S

    def _drop_applied(self, applied_index: int) -> None:
        while self._pending and self._pending[0].index <= applied_index:
            self._reached = self._pending.popleft()
