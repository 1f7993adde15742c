"""The trouble ``clock_off``: this node's wall clock differs from that of the servers (docs/design/consensus.md#time)."""

from __future__ import annotations

import math
import time
from typing import Final

from rostra.common.telemetry import troubles
from rostra.common.text.durations import format_duration

KIND: Final = "clock_off"
BOUND_S: Final = 10.0
"""Clocks that differ by more are reported."""
SERVER_PATIENCE_S: Final = 5.0
CLIENT_PATIENCE_S: Final = 10.0
"""A difference must last this long, because a late message looks like a wrong clock. A server finds its own fault before its clients do."""


class ClockCheck:
    """Reports and ends the trouble."""

    def __init__(self, patience_s: float) -> None:
        self._patience_s = patience_s
        self._differs_since = math.inf

    def compare(self, lead_s: float | None, now: float) -> None:
        """Takes a new measure of how far this node's clock is ahead. None: there is none."""
        if lead_s is None:
            return
        if abs(lead_s) <= BOUND_S:
            self.end()
        elif now < self._differs_since:
            self._differs_since = now
        elif now - self._differs_since >= self._patience_s:
            amount = f"{format_duration(round(abs(lead_s)))} {'ahead' if lead_s > 0 else 'behind'}"
            troubles.report(KIND, f"This node's clock is {amount}; the limit is {BOUND_S:g}s.", source=self)

    def end(self) -> None:
        """Forgets the difference."""
        if self._differs_since != math.inf:
            self._differs_since = math.inf
            troubles.clear(KIND, source=self)


def clock_for_clients_ms() -> int:
    """The wall clock of this server. 0 while it is known to be wrong, so that its clients do not take the blame."""
    return 0 if any(each.kind == KIND for each in troubles.present()) else time.time_ns() // 10**6
