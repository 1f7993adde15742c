"""Decides when a ``WatchKeys`` stream sends a progress message, which shows an idle client that it has missed no change."""

import asyncio
import math
from contextlib import suppress
from typing import Final

from rostra.errors import BadRequest

MIN_INTERVAL_MS: Final = 1000
"""Each progress message costs as much as a read, and the rate limits count a stream only once."""


class ProgressTimer:
    """Measures the time since the last message of a watch. With an interval of 0, it is never due."""

    def __init__(self, interval_ms: int) -> None:
        if 0 < interval_ms < MIN_INTERVAL_MS:
            raise BadRequest(f"progress_interval_ms must be 0, or at least {MIN_INTERVAL_MS}", field="progress_interval_ms")
        self._interval_s = interval_ms / 1000
        self._loop = asyncio.get_running_loop()
        self._due_at = self._loop.time() if interval_ms else None  # a resumed watch learns immediately that it has missed nothing

    @property
    def is_due(self) -> bool:
        return self._due_at is not None and self._loop.time() >= self._due_at

    @property
    def left_s(self) -> float:
        return math.inf if self._due_at is None else self._due_at - self._loop.time()

    def restart(self) -> None:
        if self._interval_s:
            self._due_at = self._loop.time() + self._interval_s

    async def wait_for(self, event: asyncio.Event) -> None:
        """Returns when the event is set or a progress message is due."""
        if self._due_at is None:
            await event.wait()
            return
        with suppress(TimeoutError):
            async with asyncio.timeout_at(self._due_at):
                await event.wait()
