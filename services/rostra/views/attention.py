"""Notices whether any request uses a hub. A hub that nobody uses rests (docs/design/agent.md#agents-at-rest).

A resting hub still gets every change of its topics. But it asks its server for rare reports, checks for silence as rarely, and is in no
hurry to replace a lost server. The first request ends all of this at once. The agent's own work ends the rest only while it waits for the
server, and the hub stays *idle*.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Final

IS_BACKGROUND: Final = ContextVar("the task waits for no request", default=False)
"""Set by tasks that work for the whole life of the process. Their reads, waits and writes do not keep the hub awake."""


class Attention:
    """The hub is idle after ``rest_after_s`` without use. ``on_change`` is called when it begins or ends to rest."""

    def __init__(self, rest_after_s: float, on_change: Callable[[], None]) -> None:
        self.is_idle = False
        self.is_resting = False
        self._rest_after_s = rest_after_s
        self._on_change = on_change
        self._is_used = True
        self._used_at = 0.0
        self._waits = 0
        self._awake = asyncio.Event()
        self._wanted = asyncio.Event()

    def use(self) -> None:
        """Takes note of a request. Every read calls it, so it reads no clock. In the background, it ends a rest only until the next
        ``look`` at which nothing waits."""
        if not IS_BACKGROUND.get():
            self._is_used = True
            if self.is_idle:
                self.is_idle = False
                self._wanted.set()
        if self.is_resting:
            self.is_resting = False
            self._awake.set()
            self._on_change()

    @contextlib.contextmanager
    def kept(self) -> Iterator[None]:
        """Keeps the hub awake during the block, unless the task is in the background."""
        count = 0 if IS_BACKGROUND.get() else 1
        if count:
            self.use()
        self._waits += count
        try:
            yield
        finally:
            self._waits -= count

    def look(self, now: float, *, is_busy: bool) -> None:
        """Begins to rest if it is time. Call it regularly. ``is_busy``: a request waits for the server."""
        if not self.is_idle and (self._is_used or self._waits or is_busy):
            self._is_used, self._used_at = False, now
        elif not (self.is_resting or is_busy) and now - self._used_at >= self._rest_after_s:
            self.is_idle = self.is_resting = True
            self._wanted.clear()
            self._awake.clear()
            self._on_change()

    async def doze(self, longest_s: float | None = None) -> None:
        """Waits while the hub rests."""
        if self.is_resting:
            await _wait(self._awake, longest_s)

    async def idle(self, longest_s: float) -> None:
        """Waits while the hub is idle."""
        if self.is_idle:
            await _wait(self._wanted, longest_s)


async def _wait(event: asyncio.Event, longest_s: float | None) -> None:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(longest_s):
            await event.wait()
