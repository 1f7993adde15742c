"""Delays a message to another process for a few event loop iterations, so that concurrent requests can be batched into it."""

import asyncio
from collections.abc import Callable
from typing import Final

FULL_BATCH: Final = 32
"""The batch size at which waiting stops. A message costs about as much as ten requests, so larger batches would save little, and add
latency."""
CLIENT_ITERATIONS: Final = 6
"""The event loop iterations that it takes for a response to be sent, and for the client's next request to reach the queue."""
MAX_WAIT_S: Final = 0.005
"""The longest wait for a batch, because iterations can be long in a busy process."""


async def wait_for_batch(waiting: Callable[[], int], expected: int = FULL_BATCH, quiet_iterations: int = 1) -> None:
    """Yields to the event loop until ``waiting`` returns ``expected``, or has not grown for ``quiet_iterations`` iterations. Never
    sleeps."""
    clock = asyncio.get_running_loop().time
    seen, quiet, end = waiting(), 0, clock() + MAX_WAIT_S
    while seen < min(expected, FULL_BATCH) and quiet < quiet_iterations and clock() < end:
        await asyncio.sleep(0)
        count = waiting()
        seen, quiet = (count, 0) if count > seen else (seen, quiet + 1)


class ReturningClients:
    """Delays the next message briefly for clients that have just received a response, because they often send their next request
    immediately. Otherwise they would alternate in small batches. ``waiting`` returns the number of unsent requests."""

    def __init__(self, waiting: Callable[[], int]) -> None:
        self._waiting = waiting
        self._expected = 0

    def note_completed(self, count: int) -> None:
        """Notes that a message has completed ``count`` requests."""
        self._expected = max(self._expected, self._waiting()) + count

    async def wait(self) -> None:
        """Waits for the expected requests. Call it before each message. A single client does not wait."""
        if waiting := self._waiting():
            if waiting < self._expected:
                await wait_for_batch(self._waiting, self._expected, CLIENT_ITERATIONS)
            self._expected = 0
