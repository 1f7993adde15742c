"""Long work in slices of a millisecond, of which each turn of the event loop runs only a few (docs/design/gateway.md).

Everything else, such as Raft's messages, gossip, renewals and short requests, runs in every turn and waits for these few slices only.
Slices wait in four lanes. Each lane has one slice in each turn, so none can hold up another:

- The process's own work, such as applying the log, takes turns (``TimeSlice()``).
- The first slice of each request that may be long runs in the order of arrival (``begin_request``). Most requests need no second one.
- Of the requests that need more, the oldest goes first. So few are in progress at a time, and one whose client reads slowly holds no place.
- After ``LARGE_SLICES``, a request moves to a lane of the same order. So a smaller request does not wait for the end of a large list.

A step that cannot be divided, such as the handler of a route, waits in a further lane with only its own kind (``take_turn``).
Steps that are short, but come in thousands, pass a ``TurnLimit`` instead.
"""

from __future__ import annotations

import asyncio
import sys
from collections import OrderedDict
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextvars import Context, copy_context
from functools import lru_cache
from heapq import heappop, heappush
from itertools import count
from time import perf_counter, thread_time
from typing import Any, Final, NamedTuple, TypeVar

T = TypeVar("T")

SLICE_S: Final = 0.001
"""Time that passes, not CPU time. On a busy machine a slice does less work, but at least one step."""
BATCH_SLICE_S: Final = 0.008
"""CPU time of a ``BatchSlice``: enough for about 64 registrations, and below the limit of 10 ms for a step."""
LARGE_SLICES: Final = 100
"""The most slices for which one request holds up a smaller one."""
CHECK_EVERY: Final = 16
"""Items between two checks of the clock."""
OVERRUN_S: Final = 0.02
"""Some steps of a request cannot be divided. After a turn with this much CPU time, the lane rests for as long as the turn took."""
MAX_REST_S: Final = 1.0

_numbers: Final = count(1)


def let_threads_interrupt_slices() -> None:
    """Gives other threads, such as the one that writes the log, their turn during long work. Call it once, when the process starts.

    A thread demands the interpreter's lock only after it has waited for a whole switch interval, by default 5 ms. The event loop releases
    the lock for an instant after each slice, which starts that wait anew. So the interval must be shorter than a slice.
    """
    sys.setswitchinterval(SLICE_S / 2)


class TimeSlice:
    """The time for which work may run before other tasks get a turn. The work checks ``is_over`` after each of its steps."""

    __slots__ = ("_end", "_request", "_used")

    def __init__(self, request: int = 0) -> None:
        """``request`` is the number that ``begin_request`` gave to the request; 0 for the process's own work."""
        self._request = request
        self._used = 0
        self._end = perf_counter() + SLICE_S

    def is_over(self) -> bool:
        return perf_counter() >= self._end

    async def next(self) -> None:
        """Lets other tasks run, then begins a new slice."""
        lanes = _lanes(asyncio.get_running_loop())
        if self._request:
            self._used += 1
            await (lanes.further if self._used < LARGE_SLICES else lanes.large).wait(self._request)
        else:
            await lanes.own.wait(next(_numbers))
        self._end = perf_counter() + SLICE_S


class BatchSlice(TimeSlice):
    """A longer slice for a batch of writes, because each piece of a batch costs its own messages and disk sync. It counts CPU time, so a
    busy machine does not cut the batch either. Not for a process that runs consensus."""

    __slots__ = ("_cpu_end",)

    def __init__(self) -> None:
        super().__init__()
        self._cpu_end = thread_time() + BATCH_SLICE_S

    def is_over(self) -> bool:
        return super().is_over() and thread_time() >= self._cpu_end  # the first clock needs no system call

    async def next(self) -> None:
        await super().next()
        self._cpu_end = thread_time() + BATCH_SLICE_S


def may_begin_request() -> bool:
    """Whether a request that may be long can have its first slice at once. If so, the caller uses it; else it awaits ``begin_request``."""
    return _lanes(asyncio.get_running_loop()).first.take_if_free()


async def begin_request() -> TimeSlice:
    """Returns the first slice of a request that may be long. Does not wait while this turn has time for it."""
    number = next(_numbers)
    if not may_begin_request():
        await _lanes(asyncio.get_running_loop()).first.wait(number)
    return TimeSlice(number)


async def take_turn(kind: str) -> None:
    """Waits until this turn has time for a step of this kind, such as a route. A flood of one kind gets one slice of each turn, and no
    other kind waits behind it. Only the work before the caller's next wait counts. ``kind`` must not come from a request."""
    loop = asyncio.get_running_loop()
    lanes = _lanes(loop).by_kind
    if kind not in lanes:
        lanes[kind] = _Lane(loop, rests=False)
    if not lanes[kind].take_if_free():
        await lanes[kind].wait(next(_numbers))


async def in_slices(items: Iterable[T], time_slice: TimeSlice | None = None) -> AsyncIterator[T]:
    """Yields ``items``, and lets other tasks run after each slice. For work that takes some microseconds per item. A request passes its
    ``time_slice``."""
    time_slice = time_slice or TimeSlice()
    for number, item in enumerate(items):
        yield item
        if number % CHECK_EVERY == 0 and time_slice.is_over():
            await time_slice.next()


async def sorted_in_slices(items: Iterable[T], key: Callable[[T], Any], time_slice: TimeSlice | None = None) -> Iterator[T]:
    """``sorted`` without a long step. Half of the work is done while the result is read, so read it in slices too."""
    heap: list[tuple[Any, int, T]] = []
    async for item in in_slices(items, time_slice):
        heappush(heap, (key(item), len(heap), item))
    return (heappop(heap)[2] for _ in range(len(heap)))


class TurnLimit:
    """Runs at most ``steps`` steps in one turn of the event loop. Further ones wait in order of arrival; equal ones share a place.

    It counts steps and reads no clock, because most of them only wake a task, whose work comes later.
    """

    def __init__(self, steps: int) -> None:
        self._steps = self.left = steps
        self._waiting: OrderedDict[Callable[[], None], Context] = OrderedDict()

    def run(self, step: Callable[[], None]) -> None:
        """Calls ``step`` now, or in a later turn with the caller's context variables, such as its token."""
        if self.left:
            self.count()
            step()
        else:
            self._waiting[step] = copy_context()

    def hurry(self, step: Callable[[], None]) -> None:
        """Calls ``step`` now if it waits."""
        if step in self._waiting:
            self._waiting.pop(step).run(step)

    def forget(self, step: Callable[[], None]) -> None:
        self._waiting.pop(step, None)

    def count(self) -> None:
        """Counts a step of a caller that has checked ``left``. The count is renewed only when it is used up, so most cost no callback."""
        self.left -= 1
        if not self.left:
            asyncio.get_running_loop().call_soon(self._renew)

    def _renew(self) -> None:
        self.left = self._steps
        while self.left and self._waiting:
            step, context = self._waiting.popitem(last=False)
            try:
                context.run(self.run, step)
            except Exception as error:  # as in a callback of its own: the other steps go on
                asyncio.get_running_loop().call_exception_handler({"message": f"Exception in {step!r}", "exception": error})


class _Lane:
    """Tasks that share one slice in each turn. A task often needs only a small part of it, so the lane wakes twice as many as the last turn
    had time for. Those that find the slice used up keep their place."""

    def __init__(self, loop: asyncio.AbstractEventLoop, *, rests: bool) -> None:
        self._loop = loop
        self._rests = rests
        self._waiting: list[tuple[int, int, asyncio.Future[None]]] = []
        self._woken = 0
        """Tasks that have left ``_waiting``, but run only in the next turn. Until then, no other task may take the slice."""
        self._served = 0
        self._end = 0.0
        self._cpu_s = 0.0
        self._is_scheduled = False

    def take_if_free(self) -> bool:
        """Takes a part of this turn's slice, unless others wait for it or it is used up."""
        return not (self._waiting or self._woken) and self._take()

    async def wait(self, place: int) -> None:
        """Returns in a later turn, with a part of its slice. The lowest place goes first."""
        if not (self._waiting or self._woken):
            await asyncio.sleep(0)  # work that is alone in its lane needs no place
            if self.take_if_free():
                return
        while True:
            turn = self._loop.create_future()
            heappush(self._waiting, (place, next(_numbers), turn))
            self._schedule()
            try:
                await turn
            finally:
                if turn.done() and not turn.cancelled():
                    self._woken -= 1
            if self._take():
                return

    def _take(self) -> bool:
        if not self._served:
            self._end = perf_counter() + SLICE_S
            if self._rests:  # this clock is a system call, at which a busy machine often runs another process
                self._cpu_s = thread_time()
            self._schedule()
        elif perf_counter() >= self._end:
            return False
        self._served += 1
        return True

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            self._loop.call_soon(self._end_turn)

    def _end_turn(self) -> None:
        if self._rests and self._served and thread_time() - self._cpu_s > OVERRUN_S:
            self._loop.call_later(min(perf_counter() - self._end, MAX_REST_S), self._wake)
        else:
            self._wake()

    def _wake(self) -> None:
        wanted, self._served, self._is_scheduled = 2 * self._served or 1, 0, False
        while wanted and self._waiting:
            turn = heappop(self._waiting)[2]
            if not turn.cancelled():
                turn.set_result(None)
                self._woken += 1
                wanted -= 1
        if self._waiting:
            self._schedule()  # behind the woken tasks


class _Lanes(NamedTuple):
    own: _Lane
    first: _Lane
    further: _Lane
    large: _Lane
    by_kind: dict[str, _Lane]


@lru_cache(maxsize=16)  # an agent has one event loop; a program that embeds agents may have more
def _lanes(loop: asyncio.AbstractEventLoop) -> _Lanes:
    return _Lanes(_Lane(loop, rests=False), _Lane(loop, rests=True), _Lane(loop, rests=True), _Lane(loop, rests=True), {})
