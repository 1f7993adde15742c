"""Decides which expired tokens the leader removes. Pure.

A token is refused from its date on, by the wall clock, and works again if that clock was wrong. A removal cannot be undone. So it needs a
second witness: the time of the log, which no step of a clock moves, or the wall clock itself a while ago.
"""

from __future__ import annotations

from typing import Final

CONFIRM_S: Final = 600.0
"""A wall clock that is ahead for less than this destroys no token."""
AGREE_NS: Final = 60 * 10**9
"""The time of the log is a witness only this close to the wall clock. Further away, it may be wrong too."""


class RemovalDate:
    """The date up to which expired tokens may be removed."""

    def __init__(self) -> None:
        self._confirmed_ns = 0
        self._log_lead_ns: int | None = None
        self._waiting: tuple[int, float] | None = None

    def at(self, wall_ns: int, log_time_ns: int, now: float) -> int:
        """``log_time_ns`` is the time of the last entry, and ``now`` is monotonic."""
        now_ns = round(now * 1e9)
        if self._log_lead_ns is None or self._log_lead_ns < log_time_ns - now_ns:
            self._log_lead_ns = log_time_ns - now_ns  # the time runs on between entries
        claimed_ns, since = self._waiting or (wall_ns, now)
        claimed_ns = min(claimed_ns, wall_ns)
        if now - since >= CONFIRM_S:
            self._confirmed_ns, claimed_ns, since = claimed_ns, wall_ns, now
        self._waiting = claimed_ns, since
        self._confirmed_ns = min(self._confirmed_ns, wall_ns)
        time_ns = now_ns + self._log_lead_ns
        return max(self._confirmed_ns, min(wall_ns, time_ns) if abs(wall_ns - time_ns) <= AGREE_NS else 0)
