"""A priority queue for deadlines that are often postponed, such as session TTLs. Pure: the caller passes the time.

Postponing only updates a dictionary. The outdated heap entry is corrected when it reaches the top.
"""

import heapq
import math
from collections.abc import Iterator


class TimerQueue[K: (str, tuple[str, str])]:
    """One deadline for each key."""

    def __init__(self) -> None:
        self._deadlines: dict[K, float] = {}
        self._heap: list[tuple[float, K]] = []

    def __contains__(self, key: K) -> bool:
        return key in self._deadlines

    def __len__(self) -> int:
        """The number of entries in memory, including outdated ones."""
        return len(self._heap)

    def set(self, key: K, deadline: float) -> None:
        if deadline < self._deadlines.get(key, math.inf):  # a postponed key needs no new entry: ``due`` moves the old one
            heapq.heappush(self._heap, (deadline, key))
        self._deadlines[key] = deadline
        if len(self._heap) > 2 * len(self._deadlines) + 64:
            self._heap = [(deadline, key) for key, deadline in self._deadlines.items()]
            heapq.heapify(self._heap)

    def discard(self, key: K) -> None:
        self._deadlines.pop(key, None)

    def due(self, now: float) -> Iterator[K]:
        """Yields the keys whose deadline has passed. Each is removed when it is yielded."""
        while self._heap and self._heap[0][0] <= now:
            deadline, key = heapq.heappop(self._heap)
            if self._deadlines.get(key) == deadline:
                del self._deadlines[key]
                yield key
            elif key in self._deadlines:
                heapq.heappush(self._heap, (self._deadlines[key], key))

    @property
    def next_deadline(self) -> float | None:
        """Returns a lower bound of the next deadline, or None if the queue is empty."""
        return self._heap[0][0] if self._heap else None
