"""``rostra`` with a clock on its event loop, for ``console.py``. While FILE exists, it measures the processor time of each turn. When FILE
is removed, it writes the longest turn and the longest full collection of garbage, in milliseconds, to FILE.longest. Such a collection does
not count for its turn: it comes at most once a minute (``rostra.common.telemetry.garbage``).

    python benchmarks/timed_agent.py FILE agent -dev ...
"""

from __future__ import annotations

import asyncio
import gc
import sys
from pathlib import Path
from time import thread_time
from typing import Final

import uvloop

from rostra.cli.main import main

LOOK_EVERY_S: Final = 0.05
FULL: Final = 2
"""The generation of a full collection."""


class TurnClock:
    """Adds a callback to every turn. The time of the thread, unlike that of the wall, has nothing of other programs."""

    def __init__(self, loop: asyncio.AbstractEventLoop, file: Path) -> None:
        self._loop = loop
        self._file = file
        self._result = file.with_name(f"{file.name}.longest")
        self._is_on = False
        self._last_s = self._longest_s = 0.0
        self._began_s = self._garbage_s = 0.0
        gc.callbacks.append(self._collection)
        self._look()

    def _collection(self, phase: str, info: dict[str, int]) -> None:
        if info["generation"] < FULL:
            return
        if phase == "start":
            self._began_s = thread_time()
        else:
            took_s = thread_time() - self._began_s
            self._last_s += took_s
            self._garbage_s = max(self._garbage_s, took_s)

    def _look(self) -> None:
        is_on = self._file.exists()
        if is_on and not self._is_on:
            self._last_s, self._longest_s, self._garbage_s = thread_time(), 0.0, 0.0
            self._loop.call_soon(self._turn)
        elif self._is_on and not is_on:
            self._result.write_text(f"{self._longest_s * 1000:.3f} {self._garbage_s * 1000:.3f}\n")
        self._is_on = is_on
        self._loop.call_later(LOOK_EVERY_S, self._look)

    def _turn(self) -> None:
        now_s = thread_time()
        self._longest_s = max(self._longest_s, now_s - self._last_s)
        self._last_s = now_s
        if self._is_on:
            self._loop.call_soon(self._turn)


if __name__ == "__main__":
    new_loop = uvloop.new_event_loop

    def timed_loop() -> uvloop.Loop:
        loop = new_loop()
        TurnClock(loop, Path(sys.argv[1]))
        return loop

    uvloop.new_event_loop = timed_loop
    sys.exit(main(sys.argv[2:]))
