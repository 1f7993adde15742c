"""``rostra`` with a clock on its event loop, which ``Clock`` controls from another process. It costs nothing while it is stopped.

    python benchmarks/timed_agent.py FILE agent -dev ...

The commands are signals, and the agent answers each by writing FILE.
"""

import asyncio
import gc
import os
import signal
import sys
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

import uvloop

from rostra.cli.main import main
from rostra.common.telemetry import garbage

START, STOP, COLLECT = range(signal.SIGRTMIN, signal.SIGRTMIN + 3)
TICK_S: Final = 0.001
POLL_INTERVAL_S: Final = 0.01
RESPONSE_S: Final = 60.0
FULL: Final = 2
"""The generation of a full collection."""


class Longest(NamedTuple):
    """In milliseconds of CPU time. A full collection of garbage does not count for the turn in which it happens to run."""

    turn_ms: float
    collection_ms: float


@dataclass(frozen=True)
class Clock:
    """The clock of a timed agent that already answers requests."""

    pid: int
    file: Path

    def start(self) -> None:
        self._ask(START)

    def stop(self) -> Longest:
        """Returns the longest times since the start."""
        return self._ask(STOP)

    def collect(self) -> None:
        """Makes the hourly collection of all garbage due, and waits until it has run."""
        self._ask(COLLECT)

    def _ask(self, command: int) -> Longest:
        self.file.unlink(missing_ok=True)
        os.kill(self.pid, command)
        end = time.monotonic() + RESPONSE_S
        while not self.file.exists():
            if time.monotonic() > end:
                raise TimeoutError(f"the clock of process {self.pid} does not answer")
            time.sleep(POLL_INTERVAL_S)
        return Longest(*map(float, self.file.read_text().split()))


class _TurnTimer:
    """Measures the thread's CPU time between the ticks of a timer. Unlike the time of the wall, it has nothing of other programs.

    The timer fires after each long turn. So a figure is too high by at most one tick.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, file: Path) -> None:
        self._loop = loop
        self._file = file
        self._timer: asyncio.TimerHandle | None = None
        self._ticked_s = 0.0
        self._collection_began_s = 0.0
        self._longest = Longest(0.0, 0.0)
        self._hour_s = garbage.UNFREEZE_INTERVAL_S
        gc.callbacks.append(self._on_collection)
        for command, handler in ((START, self._start), (STOP, self._stop), (COLLECT, self._collect)):
            loop.add_signal_handler(command, handler)

    def _start(self) -> None:
        self._longest = Longest(0.0, 0.0)
        self._answer()
        self._ticked_s = time.thread_time()
        self._tick()

    def _stop(self) -> None:
        self._tick()
        assert self._timer
        self._timer.cancel()
        self._answer()

    def _tick(self) -> None:
        now_s = time.thread_time()
        self._longest = self._longest._replace(turn_ms=max(self._longest.turn_ms, (now_s - self._ticked_s) * 1000))
        self._ticked_s = now_s
        if self._timer:
            self._timer.cancel()
        self._timer = self._loop.call_later(TICK_S, self._tick)

    def _collect(self) -> None:
        vars(garbage)["UNFREEZE_INTERVAL_S"] = 0.0

    def _on_collection(self, phase: str, info: dict[str, int]) -> None:
        if info["generation"] < FULL:
            return
        if phase == "start":
            self._collection_began_s = time.thread_time()
            return
        took_s = time.thread_time() - self._collection_began_s
        self._ticked_s += took_s
        self._longest = self._longest._replace(collection_ms=max(self._longest.collection_ms, took_s * 1000))
        if self._hour_s != garbage.UNFREEZE_INTERVAL_S:
            vars(garbage)["UNFREEZE_INTERVAL_S"] = self._hour_s
            self._answer()

    def _answer(self) -> None:
        draft = self._file.with_suffix(".new")
        draft.write_text(" ".join(map(str, self._longest)))
        draft.replace(self._file)


if __name__ == "__main__":
    new_loop = uvloop.new_event_loop

    def timed_loop() -> uvloop.Loop:
        loop = new_loop()
        loop.call_soon(_TurnTimer, loop, Path(sys.argv[1]))
        return loop

    uvloop.new_event_loop = timed_loop
    sys.exit(main(sys.argv[2:]))
