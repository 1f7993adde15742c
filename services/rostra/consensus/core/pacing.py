"""How long a leader keeps back what nobody waits for: the commit index, and entries for peers that their commit does not need.

After a single write nothing follows that could share a message, so the delay is 0. The longer writes have followed each other, the more
likely is another one. So the delay grows with the duration of the series.
"""

from __future__ import annotations

import math
from typing import Final

SERIES_PART: Final = 0.125
"""The delay is this part of the duration of the series."""


class Pacing:
    """``delay_s`` is the present delay, at most ``longest_s``. A series ends when nothing is proposed or committed for that long."""

    def __init__(self, longest_s: float) -> None:
        self.longest_s = longest_s
        self.delay_s = 0.0
        self._began_at = self._active_at = -math.inf

    def proposed(self, now: float) -> None:
        """Takes note of new entries."""
        if now >= self._active_at + self.longest_s:
            self._began_at = now
        self._active_at = now
        self.delay_s = min(self.longest_s, (now - self._began_at) * SERIES_PART)

    def committed(self, now: float) -> None:
        """Takes note of a commit. Its client may write again now, however long the disks took."""
        self._active_at = now
