"""Queues the subscriptions to keys and sessions that arrive in batches.

Thousands arrive together when agents fail over to this server. The queues of all streams are served in rotation, and share one time slice
in each iteration of the event loop. Read barriers and service discovery therefore overtake them, on the same stream and on all others.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from rostra.common.loop.time_slices import TimeSlice, TurnLimit

MAX_WAITING: Final = 512
"""The server stops reading a stream whose queue is full. An agent keeps fewer subscriptions than this in flight."""


class KeySubscriptionQueue:
    """The queue of one stream. All queues share ``turns``, which limits the number of time slices in each iteration of the event loop."""

    def __init__(self, turns: TurnLimit) -> None:
        self._turns = turns
        self._waiting: asyncio.Queue[Callable[[], None]] = asyncio.Queue(MAX_WAITING)

    async def add(self, subscribe: Callable[[], None]) -> None:
        """Calls ``subscribe`` now or later, even if the stream has closed by then. Waits while the queue is full."""
        await self._waiting.put(subscribe)
        self._turns.run(self._run_slice)

    def _run_slice(self) -> None:
        time_slice = TimeSlice()
        while not self._waiting.empty():
            self._waiting.get_nowait()()
            if time_slice.is_over():
                self._turns.run(self._run_slice)
                return
