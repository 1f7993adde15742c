"""Lets concurrent requests share a message to another process (docs/design/channels.md#gathering-requests)."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

FULL_BATCH: Final = 32
"""A message costs about as much as ten requests, so larger batches would save little, and add latency."""
CLIENT_TURNS: Final = 6
"""Iterations of the event loop for a response to leave, and for the client's next request to reach the queue."""
BUSY_S: Final = 0.005
"""Iterations can be long in a busy process, so gathering also ends after this time."""


async def gather(waiting: Callable[[], int], expected: int = FULL_BATCH, quiet_turns: int = 1) -> None:
    """Yields to the event loop until ``waiting`` returns ``expected``, or has not grown for ``quiet_turns`` iterations. Never sleeps."""
    clock = asyncio.get_running_loop().time
    seen, quiet, end = waiting(), 0, clock() + BUSY_S
    while seen < min(expected, FULL_BATCH) and quiet < quiet_turns and clock() < end:
        await asyncio.sleep(0)
        count = waiting()
        seen, quiet = (count, 0) if count > seen else (seen, quiet + 1)


class ReturningClients:
    """Clients that have just received a response often send their next request immediately. Unless the next message waits for them,
    they alternate in small groups. ``waiting`` returns the number of unsent requests."""

    def __init__(self, waiting: Callable[[], int]) -> None:
        self._waiting = waiting
        self._expected = 0

    def answered(self, count: int) -> None:
        """Notes that a message has completed ``count`` requests."""
        self._expected = max(self._expected, self._waiting()) + count

    async def wait(self) -> None:
        """Call it before each message. A client that is alone does not wait."""
        if waiting := self._waiting():
            if waiting < self._expected:
                await gather(self._waiting, self._expected, CLIENT_TURNS)
            self._expected = 0
