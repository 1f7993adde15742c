"""Decides when each check runs. It does no I/O: the caller passes the time as ``now`` and a random number generator.

The first run is at a random time within the interval, so that checks registered together do not always run together. The next run is due
one interval after the *end* of the last. So a check never runs twice at the same time, and a slow check delays only itself.
"""

import heapq
import random


class Schedule:
    """Schedule of all checks, by their IDs."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._heap: list[tuple[float, int, str]] = []
        self._entries: dict[str, tuple[int, float]] = {}
        """For each check, the number of its current heap entry, and its interval. Heap entries with another number are obsolete."""
        self._last_entry_number = 0

    @property
    def deadline(self) -> float | None:
        """Time at which the next check is due."""
        self._drop_obsolete()
        return self._heap[0][0] if self._heap else None

    def add(self, check_id: str, interval_s: float, now: float) -> None:
        """Adds a check, or starts its schedule again."""
        self._set(check_id, interval_s, now + self._rng.uniform(0.0, interval_s))

    def remove(self, check_id: str) -> None:
        self._entries.pop(check_id, None)

    def due(self, now: float) -> list[str]:
        """Returns the checks to run now. Each of them is due again only after ``on_run_finished``."""
        found = []
        self._drop_obsolete()
        while self._heap and self._heap[0][0] <= now:
            found.append(heapq.heappop(self._heap)[2])
            self._drop_obsolete()
        return found

    def on_run_finished(self, check_id: str, now: float) -> None:
        """Schedules the next run after the end of a run. Ignores a check that was removed during the run."""
        if check_id in self._entries:
            interval_s = self._entries[check_id][1]
            self._set(check_id, interval_s, now + interval_s)

    def _set(self, check_id: str, interval_s: float, at: float) -> None:
        self._last_entry_number += 1
        self._entries[check_id] = (self._last_entry_number, interval_s)
        heapq.heappush(self._heap, (at, self._last_entry_number, check_id))

    def _drop_obsolete(self) -> None:
        while self._heap and self._entries.get(self._heap[0][2], (0, 0.0))[0] != self._heap[0][1]:
            heapq.heappop(self._heap)
