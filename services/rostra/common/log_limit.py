"""Limits log lines that clients can cause."""

import math
from collections.abc import Hashable
from typing import Final

INTERVAL_S: Final = 60.0


class LogLimit:
    """Allows one line for each key within ``INTERVAL_S``, for up to ``max_keys`` keys. So a client that retries cannot hide the others."""

    def __init__(self, max_keys: int) -> None:
        self._max_keys = max_keys
        self._keys: set[Hashable] = set()
        self._interval_start = -math.inf

    def is_reached(self, now: float) -> bool:
        """Whether no further line is allowed in the current interval."""
        return len(self._keys) >= self._max_keys and now - self._interval_start <= INTERVAL_S

    def allows(self, key: Hashable, now: float) -> bool:
        """Returns whether the caller may write a line, and counts that line."""
        if now - self._interval_start > INTERVAL_S:
            self._keys.clear()
            self._interval_start = now
        if key in self._keys or self.is_reached(now):
            return False
        self._keys.add(key)
        return True
