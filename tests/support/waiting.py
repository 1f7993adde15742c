"""Waiting for a condition, never for a time."""

import asyncio
import inspect
import itertools
import time
from collections.abc import Callable

import dns.exception
import grpc
import httpx

from rostra.errors import RostraError

from .pressure import stretched
from .virtual_time import VirtualLoop

PAUSE_S = 0.02
PAUSE_MAX_S = 0.25
PAUSE_SHARE = 0.05
"""Of the time waited so far. A long wait polls less often, and so leaves the CPU to the awaited work."""
QUICK_POLLS = 100
"""``until`` first polls in each turn of the loop: most conditions need no timer."""
LOOP_PAUSE_S = 0.002
_NOT_THERE = (AssertionError, AttributeError, LookupError, TypeError, ValueError)
NOT_YET = (*_NOT_THERE, OSError, httpx.HTTPError, grpc.RpcError, dns.exception.DNSException, RostraError)
"""What a condition may raise while it does not hold yet, also where a response still has null."""


def eventually[Result](condition: Callable[[], Result | None], within_s: float, what: str = "") -> Result:
    """The first result of ``condition`` that is true. Fails after ``within_s``, stretched, with what it said last."""
    watch = Stopwatch()
    while True:
        last: object
        try:
            if result := condition():
                return result
            last = result
        except NOT_YET as error:
            last = f"{type(error).__name__}: {error}"
        if not watch.is_within(within_s):
            raise AssertionError(f"not within {within_s} s: {what or condition}; at last: {last}")
        time.sleep(min(max(PAUSE_S, PAUSE_SHARE * watch.elapsed_s), PAUSE_MAX_S))


async def until(condition: Callable[[], object], within_s: float = 20.0, what: str = "") -> None:
    """``eventually`` for an event loop. The condition may be a coroutine function. Its exceptions are not caught.

    The limit is exact in virtual time, and stretched otherwise.
    """
    loop = asyncio.get_running_loop()
    end = loop.time() + (within_s if isinstance(loop, VirtualLoop) else stretched(within_s))
    for poll in itertools.count():
        asked_at, result = loop.time(), condition()
        pause_s = 0.0 if poll < QUICK_POLLS else LOOP_PAUSE_S
        if inspect.isawaitable(result):
            result = await result
            pause_s = min(max(LOOP_PAUSE_S, 2 * (loop.time() - asked_at)), PAUSE_MAX_S)  # it may start a program each time
        if result:
            return
        if asked_at > end:
            raise AssertionError(f"not within {within_s} s: {what or condition}")
        await asyncio.sleep(pause_s)


class Stopwatch:
    """Seconds since it was made."""

    def __init__(self) -> None:
        self._start = time.monotonic()

    @property
    def elapsed_s(self) -> float:
        return time.monotonic() - self._start

    def is_within(self, limit_s: float) -> bool:
        """Whether no more than that has passed, stretched."""
        return self.elapsed_s <= stretched(limit_s)
