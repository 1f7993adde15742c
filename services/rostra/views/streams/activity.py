"""Tracks whether requests use a hub, or it is idle.

The hub keeps this process's copies of catalog data. An idle hub still receives every change. But it accepts less frequent heartbeats from
its server, and replaces a lost server more slowly. The first request makes it active again immediately.

The first stale read on an idle agent may use views and permissions from the time its server failed: up to 5 s old in a small cluster, or
20 s in a large one.
"""

import contextlib
from collections.abc import Callable, Generator
from contextvars import ContextVar
from typing import Final

IS_BACKGROUND: Final = ContextVar("the task waits for no request", default=False)
"""Set by tasks that work for the whole life of the process. A hub stays idle during their reads, waits and writes."""


class Activity:
    """The hub is idle after ``idle_after_s`` without use. ``on_change`` is called when it becomes idle or active."""

    def __init__(self, idle_after_s: float, on_change: Callable[[], None]) -> None:
        self.is_idle = False
        self._idle_after_s = idle_after_s
        self._on_change = on_change
        self._is_used = True
        self._used_at = 0.0
        self._waits = 0

    def mark_used(self) -> None:
        """Records a request. Every read calls this method, so it does not read the clock."""
        if not (self._is_used or IS_BACKGROUND.get()):
            self._is_used = True
            if self.is_idle:
                self.is_idle = False
                self._on_change()

    @contextlib.contextmanager
    def keep_active(self) -> Generator[None]:
        """Keeps the hub active during the block, unless the task is a background task."""
        count = 0 if IS_BACKGROUND.get() else 1
        self.mark_used()
        self._waits += count
        try:
            yield
        finally:
            self._waits -= count

    def tick(self, now: float, *, is_busy: bool) -> None:
        """Makes the hub idle if it has been unused for long enough. Call it regularly. ``is_busy`` says that something waits for the
        server."""
        if self.is_idle:
            return
        if self._is_used or self._waits:
            self._is_used, self._used_at = False, now
        elif not is_busy and now - self._used_at >= self._idle_after_s:
            self.is_idle = True
            self._on_change()
