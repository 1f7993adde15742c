"""Busy polling: the event loop stays awake for some microseconds between requests that follow each other quickly.

If a client sends its next request as soon as it has its answer, the loop has just gone to sleep. Waking it takes longer than answering: two
to three times as long on a virtual machine, whose idle cores stop. So after an answer the loop polls its sockets for some microseconds
before it sleeps.

It does this only where it pays: after requests in quick succession, and less and less often if no request arrives in that time. An idle
agent never does it.
"""

from __future__ import annotations

import asyncio
import time
from typing import Final

QUICK_S: Final = 0.0005
"""Largest interval between two answers that counts as quick succession."""
LONGEST_PAUSE: Final = 1023
"""Most answers after which the loop sleeps at once, because polling failed repeatedly."""


class BusyPoll:
    """Busy polling for all connections of a loop. ``stay_s`` is how long the loop stays awake after an answer; 0 turns it off."""

    def __init__(self, stay_s: float) -> None:
        self._stay_s = stay_s
        self._answered_at = 0.0
        self._until = 0.0
        self._is_polling = False
        self._was_answered = False
        """Whether an answer was sent since the last look."""
        self._pause = 0
        self._pause_left = 0

    def answered(self) -> None:
        """Must be called after every answer."""
        if self._is_polling:
            self._was_answered = True
            return
        now = time.monotonic()
        is_quick = now - self._answered_at < QUICK_S
        self._answered_at = now
        if is_quick:
            if self._pause_left:
                self._pause_left -= 1
            elif self._stay_s:
                self._is_polling = True
                self._until = now + self._stay_s
                asyncio.get_running_loop().call_soon(self._look)

    def _look(self) -> None:
        """Schedules itself again until the time is up. While a callback is due, the loop polls its sockets without waiting."""
        now = time.monotonic()
        if self._was_answered:
            self._was_answered, self._pause = False, 0
            self._answered_at, self._until = now, now + self._stay_s
        if now < self._until:
            asyncio.get_running_loop().call_soon(self._look)
        else:
            self._is_polling = False
            self._pause_left = self._pause = min(2 * self._pause + 1, LONGEST_PAUSE)
