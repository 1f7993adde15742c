"""Tracks the log index that a catalog, or a copy of its data, has applied, and lets tasks wait for a higher one."""

import asyncio
import heapq
import itertools
from typing import Final

MAX_CANCELLED: Final = 16
"""This many cancelled waits may always stay in the queue."""


class AppliedIndex:
    """The log index up to which everything is applied, and the tasks that wait for a higher one."""

    def __init__(self) -> None:
        self.index = 0
        self.is_unconfirmed = False
        """Whether ``index`` may belong to a log that was replaced. While it is set, new waits last until the next ``advance``."""
        self._order = itertools.count()
        self._waiting: list[tuple[int, int, asyncio.Future[None]]] = []
        self._cancelled = 0

    def __len__(self) -> int:
        """Returns the number of waiting tasks, including a few that were cancelled."""
        return len(self._waiting)

    def advance(self, index: int) -> None:
        """Sets the applied index and wakes the tasks that wait for it. A state machine publishes its changes before this call."""
        self.index, self.is_unconfirmed = index, False
        while self._waiting and self._waiting[0][0] <= index:
            future = heapq.heappop(self._waiting)[2]
            if future.cancelled():
                self._cancelled -= 1
            elif not future.done():
                future.set_result(None)

    def restart(self, index: int) -> None:
        """Sets the applied index of a new state, which may be lower. The waiting tasks continue to wait."""
        self.index = 0
        self.advance(index)

    async def wait_for(self, index: int) -> None:
        """Waits until everything up to ``index`` is applied."""
        if self.index < index or self.is_unconfirmed:
            future = asyncio.get_running_loop().create_future()
            heapq.heappush(self._waiting, (index, next(self._order), future))
            try:
                await future
            finally:
                if future.cancelled():
                    self._count_cancellation()

    def _count_cancellation(self) -> None:
        """Counts a cancelled wait. Cancelled waits are removed together once there are many, so that each costs little."""
        self._cancelled += 1
        if self._cancelled > MAX_CANCELLED and self._cancelled * 2 > len(self._waiting):
            self._waiting = [waiting for waiting in self._waiting if not waiting[2].cancelled()]
            heapq.heapify(self._waiting)
            self._cancelled = 0
