"""Detects that this node's wall clock differs from the servers' clocks, and reports it as the trouble ``clock_off``
(docs/design/consensus.md#time).

A trouble is a persistent problem that ``rostra status`` shows.
"""

import math
import time
from typing import Final

from rostra.common.telemetry import troubles
from rostra.common.text.durations import format_duration

KIND: Final = "clock_off"
BOUND_S: Final = 10.0
"""The largest clock difference that is not reported."""
SERVER_GRACE_S: Final = 5.0
CLIENT_GRACE_S: Final = 10.0
"""How long a difference must last to be reported, because a late message resembles a wrong clock. The time is shorter for a server, so that
it finds its own fault before its clients do."""


class ClockCheck:
    """Reports the trouble once the difference has lasted ``grace_s``, and clears it when the clock is correct again."""

    def __init__(self, grace_s: float) -> None:
        self._grace_s = grace_s
        self._differs_since = math.inf

    def compare(self, lead_s: float | None, now: float) -> None:
        """Processes a measurement of how far this node's clock is ahead. None means that there is no measurement."""
        if lead_s is None:
            return
        if abs(lead_s) <= BOUND_S:
            self.clear()
        elif now < self._differs_since:
            self._differs_since = now
        elif now - self._differs_since >= self._grace_s:
            amount = f"{format_duration(round(abs(lead_s)))} {'ahead' if lead_s > 0 else 'behind'}"
            troubles.report(KIND, f"This node's clock is {amount}; the limit is {BOUND_S:g}s.", source=self)

    def clear(self) -> None:
        """Forgets the difference, and clears the trouble."""
        if self._differs_since != math.inf:
            self._differs_since = math.inf
            troubles.clear(KIND, source=self)


def clock_for_clients_ms() -> int:
    """Returns this server's wall clock, or 0 while it is known to be wrong, so that its clients do not report their own clocks as wrong."""
    return 0 if any(each.kind == KIND for each in troubles.active()) else time.time_ns() // 10**6
