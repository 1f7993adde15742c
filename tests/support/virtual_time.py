"""Clocks for event loops that take no real time.

``run`` and ``in_virtual_time`` use a loop whose clock jumps to the next timer when there is nothing else to do. So a test of hours takes
milliseconds, and always runs the same way. It must not wait for sockets or threads. A test that has those moves the clock of its ordinary
loop manually, with ``skip``, ``pending_for`` and ``stopped_clock``.

These clocks govern time slices too: a slice ends only if the test's time passes, however busy the machine is.
"""

import asyncio
import selectors
import time
from collections.abc import Awaitable, Callable, Coroutine, Generator
from concurrent.futures import Executor
from contextlib import contextmanager
from functools import partial, wraps
from typing import Any, Final

from rostra.common.files import disk_threads
from rostra.common.loop import time_slices

START_S: Final = 1000.0
"""The first time of a virtual loop. Not 0, which code may use for "never"."""
STEPS: Final = 50
TURNS: Final = 10
"""``skip`` moves the clock in ``STEPS`` steps, and the loop makes ``TURNS`` turns before and after each."""


class _Selector(selectors.SelectSelector):
    now = START_S
    turn_s = 0.0
    least_turn_s = 0.0

    def select(self, timeout: float | None = None) -> list[Any]:
        ready = super().select(0)
        if self.turn_s:
            self.now += self.turn_s
        elif not ready:
            assert timeout is not None, "the test waits for something that never comes"
            self.now += max(timeout, self.least_turn_s)
        return ready


class VirtualLoop(asyncio.SelectorEventLoop):
    """Use ``run``."""

    def __init__(self) -> None:
        self._virtual = _Selector()
        super().__init__(self._virtual)

    def time(self) -> float:
        return self._virtual.now

    def run_in_executor[*Arguments, Result](
        self, executor: Executor | None, func: Callable[[*Arguments], Result], *args: *Arguments
    ) -> asyncio.Future[Result]:
        """Does work on files at once, because the clock would run ahead of a thread."""
        if executor is not disk_threads.THREADS:
            return super().run_in_executor(executor, func, *args)
        result = self.create_future()
        try:
            result.set_result(func(*args))
        except Exception as error:
            result.set_exception(error)
        return result


_stopped: dict[asyncio.AbstractEventLoop, Callable[[float], None]] = {}
"""The loops with a stopped clock, and the function that moves each."""


def _governed(real: Callable[[], float], fake: Callable[[asyncio.AbstractEventLoop], float]) -> Callable[[], float]:
    """Returns a clock that is ``fake`` in a loop whose time the test controls, and ``real`` elsewhere."""

    def clock() -> float:
        loop = asyncio._get_running_loop()
        return fake(loop) if isinstance(loop, VirtualLoop) or loop in _stopped else real()

    return clock


# Set once and for all: a test that patches these names inside ``run`` restores them after its end.
vars(time_slices).update(
    perf_counter=_governed(time.perf_counter, lambda loop: loop.time()),
    thread_time=_governed(time.thread_time, lambda loop: 0.0),
)


def run[Result](main: Coroutine[Any, Any, Result]) -> Result:
    """As ``asyncio.run``."""
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        return runner.run(main)


def in_virtual_time(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    """Decorates a test. It cannot have asynchronous fixtures."""

    @wraps(test)
    def wrapped(**fixtures: Any) -> None:
        run(test(**fixtures))

    return wrapped


def never_stand_still() -> None:
    """Lets each turn of the running virtual loop take a nanosecond at least. Otherwise a timer that fires a rounding error too early, and
    is set again for the same time, fires for ever."""
    loop = asyncio.get_running_loop()
    assert isinstance(loop, VirtualLoop)
    loop._virtual.least_turn_s = 1e-9


@contextmanager
def slow_turns(turn_s: float) -> Generator[None]:
    """Makes each turn of the running virtual loop take this time, as in a process that has too much to do."""
    loop = asyncio.get_running_loop()
    assert isinstance(loop, VirtualLoop)
    loop._virtual.turn_s = turn_s
    try:
        yield
    finally:
        loop._virtual.turn_s = 0.0


@contextmanager
def stopped_clock() -> Generator[Callable[[float], None]]:
    """Stops the clock of the running loop, and yields a function that moves it. Work that ends in the block has waited for no timer."""
    loop = asyncio.get_running_loop()
    if loop in _stopped:
        yield _stopped[loop]
        return
    now = loop.time()

    def move(seconds: float) -> None:
        nonlocal now
        now += seconds

    setattr(loop, "time", lambda: now)
    _stopped[loop] = move
    try:
        yield move
    finally:
        del _stopped[loop]
        running = partial(type(loop).time, loop)
        ahead_s = now - running()
        setattr(loop, "time", lambda: running() + ahead_s)


async def skip(seconds: float) -> None:
    """Lets exactly this time pass for the timers of the running loop. Threads and other processes get no time."""
    with stopped_clock() as move:
        for step_s in (0.0, *[seconds / STEPS] * STEPS):
            move(step_s)
            for _ in range(TURNS):
                await asyncio.sleep(0)


async def pending_for[Result](seconds: float, work: Awaitable[Result]) -> Result:
    """Returns the result of ``work``. Fails if it is there before ``seconds`` were skipped."""
    task = asyncio.ensure_future(work)
    await skip(seconds)
    assert not task.done(), f"ended before {seconds} s had passed: {task}"
    return await task
