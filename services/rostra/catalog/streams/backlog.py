"""The memory that the caller of one stream holds at this server (docs/design/views.md#limits-in-bytes)."""

from __future__ import annotations

import asyncio
from typing import Any, Final

MAX_BYTES: Final = 8 * 1024 * 1024
"""A stream with a larger backlog is not read. Flow control then stops the caller."""
RESPONSE_BYTES: Final = 1024
"""What a response takes that waits to be sent, without the texts in it."""
TASK_BYTES: Final = 4096
"""What a task takes, without its request."""


class Backlog:
    """Counts the responses that the sender has not taken yet, and the requests that wait in a task."""

    def __init__(self) -> None:
        self.size = 0
        self._unsent = 0
        self._shrunk = asyncio.Event()

    @property
    def is_full(self) -> bool:
        return self.size >= MAX_BYTES

    async def room(self) -> None:
        """Waits until the stream may be read again."""
        while self.is_full:
            self._shrunk.clear()
            await self._shrunk.wait()

    def add_response(self, size: int) -> None:
        """Counts a response with texts of this size, until ``sent`` is called."""
        self._unsent += RESPONSE_BYTES + size
        self.size += RESPONSE_BYTES + size

    def sent(self) -> None:
        """Called when the sender takes the responses."""
        if self._unsent:
            self._free(self._unsent)
            self._unsent = 0

    def add_task(self, task: asyncio.Task[Any], size: int) -> None:
        """Counts a task with a request of this size, until it ends."""
        self.add_request(size)
        task.add_done_callback(lambda _: self.remove_request(size))

    def add_request(self, size: int) -> None:
        """Counts a waiting request of this size, until ``remove_request`` is called."""
        self.size += TASK_BYTES + size

    def remove_request(self, size: int) -> None:
        self._free(TASK_BYTES + size)

    def _free(self, size: int) -> None:
        self.size -= size
        self._shrunk.set()
