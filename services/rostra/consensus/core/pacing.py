"""Decides how long a leader delays messages that no request waits for, in order to batch them: the commit index, and entries for peers that
are not needed for their commit.

After a single write, nothing follows that could share a message, so the delay is 0. The longer a series of writes has lasted, the more
likely another write is. So the delay grows with the duration of the series.
"""

import math
from typing import Final

SERIES_FRACTION: Final = 0.125
"""The delay is this fraction of the duration of the series."""


class Pacing:
    """Tracks the current series of writes. ``delay_s`` is the current delay, at most ``longest_s``. A series ends when nothing is proposed
    or committed for that long."""

    def __init__(self, longest_s: float) -> None:
        self.longest_s = longest_s
        self.delay_s = 0.0
        self._started_at = -math.inf
        self._active_at = -math.inf

    def proposed(self, now: float) -> None:
        """Records that entries were proposed, and updates the delay."""
        if now >= self._active_at + self.longest_s:
            self._started_at = now
        self._active_at = now
        self.delay_s = min(self.longest_s, (now - self._started_at) * SERIES_FRACTION)

    def committed(self, now: float) -> None:
        """Records a commit. It continues the series however long the disks took, because its client can write again only now."""
        self._active_at = now
