"""Decides up to which date the leader may remove expired tokens. The module performs no I/O.

An expired token is refused according to the wall clock, and works again if that clock was wrong. But a removal cannot be undone, so it
needs a second source to confirm the date. That is either the log's time, which is immune to clock steps, or the wall clock's own reading
from a while ago.
"""

from typing import Final

CONFIRMATION_DELAY_S: Final = 600.0
"""How long a wall-clock reading must stand to be confirmed. A clock that is ahead for less than this destroys no token."""
MAX_CLOCK_DIFFERENCE_NS: Final = 60 * 10**9
"""The log's time confirms the wall clock only if it is this close. Otherwise it may be wrong too."""


class RemovalDate:
    """The date up to which expired tokens may be removed."""

    def __init__(self) -> None:
        self._confirmed_ns = 0
        self._log_lead_ns: int | None = None
        """The offset of the log's time from the monotonic clock."""
        self._unconfirmed: tuple[int, float] | None = None
        """A wall-clock reading that is not confirmed yet, and the monotonic time at which it was taken."""

    def at(self, wall_ns: int, log_time_ns: int, now: float) -> int:
        """Returns the confirmed date in Unix nanoseconds. ``log_time_ns`` is the time of the last log entry, and ``now`` is monotonic."""
        now_ns = round(now * 1e9)
        if self._log_lead_ns is None or self._log_lead_ns < log_time_ns - now_ns:
            self._log_lead_ns = log_time_ns - now_ns  # the log's time keeps running between entries
        claimed_ns, since = self._unconfirmed or (wall_ns, now)
        claimed_ns = min(claimed_ns, wall_ns)
        if now - since >= CONFIRMATION_DELAY_S:
            self._confirmed_ns, claimed_ns, since = claimed_ns, wall_ns, now
        self._unconfirmed = claimed_ns, since
        self._confirmed_ns = min(self._confirmed_ns, wall_ns)
        time_ns = now_ns + self._log_lead_ns
        return max(self._confirmed_ns, min(wall_ns, time_ns) if abs(wall_ns - time_ns) <= MAX_CLOCK_DIFFERENCE_NS else 0)
