"""Backpressure for one stream: limits the memory that its client can occupy on this server (docs/design/views.md#limits-in-bytes)."""

import asyncio
from typing import Any, Final

MAX_BYTES: Final = 8 * 1024 * 1024
"""The server stops reading a stream whose backlog reaches this size. gRPC flow control then stops the client."""
RESPONSE_OVERHEAD_BYTES: Final = 1024
"""The estimated memory of a response that waits to be sent, excluding its strings."""
TASK_OVERHEAD_BYTES: Final = 4096
"""The estimated memory of a task, excluding its request."""


class Backlog:
    """Counts the bytes of the responses that have not been sent yet, and of the requests that are still waiting."""

    def __init__(self) -> None:
        self.size = 0
        self._unsent = 0
        self._shrunk = asyncio.Event()

    @property
    def is_full(self) -> bool:
        return self.size >= MAX_BYTES

    async def wait_for_room(self) -> None:
        """Waits until the stream may be read again."""
        while self.is_full:
            self._shrunk.clear()
            await self._shrunk.wait()

    def add_response(self, size: int) -> None:
        """Counts a response whose strings have this size, until ``sent`` is called."""
        self._unsent += RESPONSE_OVERHEAD_BYTES + size
        self.size += RESPONSE_OVERHEAD_BYTES + size

    def sent(self) -> None:
        """Releases all counted responses. Called when the stream's sender has taken them."""
        if self._unsent:
            self._free(self._unsent)
            self._unsent = 0

    def add_task(self, task: asyncio.Task[Any], size: int) -> None:
        """Counts a task with a request of this size, until the task is done."""
        self.add_request(size)
        task.add_done_callback(lambda _: self.remove_request(size))

    def add_request(self, size: int) -> None:
        """Counts a waiting request of this size, until ``remove_request`` is called."""
        self.size += TASK_OVERHEAD_BYTES + size

    def remove_request(self, size: int) -> None:
        self._free(TASK_OVERHEAD_BYTES + size)

    def _free(self, size: int) -> None:
        self.size -= size
        self._shrunk.set()
