"""Splits long work into steps, so that it never blocks the event loop for more than 10 ms. The gossip protocol logic does no I/O, so it
cannot yield to the loop itself.

A task is a generator. Each ``yield`` ends a step, returns the cost of the step, and receives the time at which the next step runs.
``WorkQueue`` runs steps until the cost limit of one turn is reached, and continues in the next turn. The cost is counted, not measured, so
that the same seed replays the same steps.
"""

import math
from collections import deque
from collections.abc import Generator, Iterator
from typing import Final, NamedTuple

type CooperativeTask[T] = Generator[int, float, T]
"""Yields the cost of each step: roughly microseconds on a machine of 2020."""

GROUP: Final = 64
"""Group size for cheap items: counting each one would cost as much as processing it."""

TURN: Final = 1000
"""Cost limit of one turn. The last step may exceed it by the cost of that step."""

_WAITING_MAX: Final = 1024
_WAITING_BYTES_MAX: Final = 64 * 1024 * 1024


class _Work(NamedTuple):
    added_at: float
    steps: CooperativeTask[object]
    size: int


class WorkQueue:
    """Runs tasks in the order in which they were added. Callers must check ``has_room`` before ``add``."""

    def __init__(self) -> None:
        self._waiting: deque[_Work] = deque()
        self._waiting_bytes = 0

    def __len__(self) -> int:
        return len(self._waiting)

    def has_room(self, size: int) -> bool:
        """Whether a task that keeps ``size`` bytes in memory may be added. An empty queue always has room."""
        return not self._waiting or (len(self._waiting) < _WAITING_MAX and self._waiting_bytes + size <= _WAITING_BYTES_MAX)

    @property
    def deadline(self) -> float:
        """The time at which the oldest task was added, so the next turn is due immediately. Infinity if the queue is empty."""
        return self._waiting[0].added_at if self._waiting else math.inf

    def add(self, steps: CooperativeTask[object], size: int, now: float) -> None:
        assert self.has_room(size)
        next(steps)  # runs to the first ``yield``, which waits for the time
        self._waiting.append(_Work(now, steps, size))
        self._waiting_bytes += size

    def run(self, now: float) -> None:
        """Runs one turn."""
        spent = 0
        while self._waiting and spent < TURN:
            try:
                spent += self._waiting[0].steps.send(now)
            except StopIteration:
                self._waiting_bytes -= self._waiting.popleft().size


def groups(count: int) -> Iterator[int]:
    """Yields the size of each group when ``count`` items are split into groups of ``GROUP``."""
    for start in range(0, count, GROUP):
        yield min(GROUP, count - start)
