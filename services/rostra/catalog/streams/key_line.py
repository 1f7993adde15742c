"""Subscriptions of keys and sessions that arrive in batches wait here (docs/design/views.md#fairness-between-topics).

Thousands arrive at once when agents move to this server. The lines of all streams take turns, and share one slice in each turn of the event
loop. So barriers and discovery pass them, on their own stream and on all others.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from rostra.common.loop.time_slices import TimeSlice, TurnLimit

MAX_WAITING: Final = 512
"""A stream with a longer line is not read. A hub has fewer in flight."""


class KeyLine:
    """The line of one stream. All lines share ``turns``, in which each slice is a step."""

    def __init__(self, turns: TurnLimit) -> None:
        self._turns = turns
        self._waiting: asyncio.Queue[Callable[[], None]] = asyncio.Queue(MAX_WAITING)

    async def add(self, subscribe: Callable[[], None]) -> None:
        """Calls ``subscribe`` now or later, also if the stream has ended by then. Waits while the line is full."""
        await self._waiting.put(subscribe)
        self._turns.run(self._run_slice)

    def _run_slice(self) -> None:
        time_slice = TimeSlice()
        while not self._waiting.empty():
            self._waiting.get_nowait()()
            if time_slice.is_over():
                self._turns.run(self._run_slice)
                return
