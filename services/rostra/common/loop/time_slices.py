"""Cooperative scheduling of long work: it is split into slices of a millisecond, and each turn (iteration) of the event loop runs only a
few slices (docs/design/gateway.md).

Everything else, such as Raft messages, gossip, renewals and short requests, runs in every turn and waits only for these few slices. Slices
wait in four queues ("lanes"). Each lane gets one slice per turn, so none can delay another:

- The process's own work, such as applying the log, is scheduled round-robin (``TimeSlice()``).
- The first slice of each potentially long request runs in order of arrival (``start_request``). Most requests need no second one.
- Of the requests that need more slices, the oldest goes first, so few are in progress at a time. A request whose client reads slowly does
  not block the lane.
- After ``LARGE_SLICES``, a request moves to another oldest-first lane, so that a smaller request does not wait for a large list to finish.

A step that cannot be divided, such as the handler of a route, waits in a separate lane for its own kind (``take_turn``). Steps that are
short, but come in thousands, pass through a ``TurnLimit`` instead.

Some work is not sliced, and pauses a server for a time that grows with its data: removing, renaming or failing a node with many instances,
the hourly garbage collection, the console's page of a large service, and, while the key history is full, deleting many keys or disabling
the history of a prefix.
"""

import asyncio
import sys
from collections import OrderedDict
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextvars import Context, copy_context
from functools import lru_cache
from heapq import heappop, heappush
from itertools import count
from time import perf_counter, thread_time
from typing import Any, Final, NamedTuple

SLICE_S: Final = 0.001
"""The length of a slice in wall-clock time, not CPU time. On a busy machine a slice does less work, but at least one step."""
BATCH_SLICE_S: Final = 0.008
"""CPU time of a ``BatchSlice``: enough for about 64 registrations, and below the limit of 10 ms for a step."""
LARGE_SLICES: Final = 100
"""The maximum number of slices for which one request can delay a smaller one."""
CHECK_EVERY: Final = 16
"""The number of items between two checks of the clock."""
OVERRUN_S: Final = 0.02
"""Some steps of a request cannot be divided. After a turn that used this much CPU time, the lane pauses for as long as the turn took."""
MAX_REST_S: Final = 1.0

_numbers: Final = count(1)


def let_threads_interrupt_slices() -> None:
    """Shortens the GIL's switch interval, so that other threads, such as the log writer, can run during long work. Call it once, when the
    process starts.

    A thread demands the GIL only after it has waited for a whole switch interval, by default 5 ms. The event loop releases the GIL for an
    instant after each slice, which restarts that wait. The interval must therefore be shorter than a slice.
    """
    sys.setswitchinterval(SLICE_S / 2)


class TimeSlice:
    """The time for which work may run before other tasks get a turn. The work checks ``is_over`` after each of its steps."""

    __slots__ = ("_end", "_request", "_used")

    def __init__(self, request: int = 0) -> None:
        """``request`` is the number that ``start_request`` gave to the request, or 0 for the process's own work."""
        self._request = request
        self._used = 0
        self._end = perf_counter() + SLICE_S

    def is_over(self) -> bool:
        return perf_counter() >= self._end

    async def next(self) -> None:
        """Lets other tasks run, then starts a new slice."""
        lanes = _lanes(asyncio.get_running_loop())
        if self._request:
            self._used += 1
            await (lanes.further if self._used < LARGE_SLICES else lanes.large).wait(self._request)
        else:
            await lanes.own.wait(next(_numbers))
        self._end = perf_counter() + SLICE_S


class BatchSlice(TimeSlice):
    """A longer slice for a batch of writes, because each piece of a batch costs its own messages and disk sync. It counts CPU time, so that
    a busy machine does not split the batch either. A process that runs consensus must not use it."""

    __slots__ = ("_cpu_end",)

    def __init__(self) -> None:
        super().__init__()
        self._cpu_end = thread_time() + BATCH_SLICE_S

    def is_over(self) -> bool:
        return super().is_over() and thread_time() >= self._cpu_end  # the first clock needs no system call

    async def next(self) -> None:
        await super().next()
        self._cpu_end = thread_time() + BATCH_SLICE_S


def try_start_request() -> bool:
    """Takes the first slice for a potentially long request if it is available immediately, and returns whether it was. If not, the caller
    awaits ``start_request``."""
    return _lanes(asyncio.get_running_loop()).first.take_if_free()


async def start_request() -> TimeSlice:
    """Returns the first slice of a potentially long request. Waits only if the current turn has no time left for it."""
    number = next(_numbers)
    if not try_start_request():
        await _lanes(asyncio.get_running_loop()).first.wait(number)
    return TimeSlice(number)


async def take_turn(kind: str) -> None:
    """Waits until the current turn has time for a step of this kind, such as a route.

    A flood of one kind gets one slice per turn, and no other kind waits behind it. Only the work before the caller's next ``await`` counts.
    ``kind`` must not come from a request, because each kind gets a permanent lane.
    """
    loop = asyncio.get_running_loop()
    lanes = _lanes(loop).by_kind
    if kind not in lanes:
        lanes[kind] = _Lane(loop, pauses_after_overrun=False)
    if not lanes[kind].take_if_free():
        await lanes[kind].wait(next(_numbers))


async def in_slices[T](items: Iterable[T], time_slice: TimeSlice | None = None) -> AsyncIterator[T]:
    """Yields ``items``, and lets other tasks run after each slice. For work that takes some microseconds per item. A request passes its
    ``time_slice``."""
    time_slice = time_slice or TimeSlice()
    for number, item in enumerate(items):
        yield item
        if number % CHECK_EVERY == 0 and time_slice.is_over():
            await time_slice.next()


async def sorted_in_slices[T](items: Iterable[T], key: Callable[[T], Any], time_slice: TimeSlice | None = None) -> Iterator[T]:
    """Sorts like ``sorted``, but in slices. Half of the work is done while the result is iterated, so iterate in slices too."""
    heap: list[tuple[Any, int, T]] = []
    async for item in in_slices(items, time_slice):
        heappush(heap, (key(item), len(heap), item))
    return (heappop(heap)[2] for _ in range(len(heap)))


class TurnLimit:
    """Runs at most ``steps`` callbacks ("steps") in one turn of the event loop. Further steps wait in order of arrival, and equal ones are
    queued only once.

    It counts steps instead of time, because most steps only wake a task, whose work comes later.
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

    def run_now(self, step: Callable[[], None]) -> None:
        """Calls ``step`` immediately if it is queued."""
        if step in self._waiting:
            self._waiting.pop(step).run(step)

    def forget(self, step: Callable[[], None]) -> None:
        self._waiting.pop(step, None)

    def count(self) -> None:
        """Counts a step for a caller that has checked ``left`` itself. The budget is renewed only when it is used up, so most steps
        schedule no callback."""
        self.left -= 1
        if not self.left:
            asyncio.get_running_loop().call_soon(self._renew)

    def _renew(self) -> None:
        self.left = self._steps
        while self.left and self._waiting:
            step, context = self._waiting.popitem(last=False)
            try:
                context.run(self.run, step)
            except Exception as error:  # as for any loop callback: report it, and continue with the other steps
                asyncio.get_running_loop().call_exception_handler({"message": f"Exception in {step!r}", "exception": error})


class _Lane:
    """A queue of tasks that share one slice per turn. A task often needs only a small part of it, so the lane wakes twice as many tasks as
    the last turn had time for. Those that find the slice used up keep their position."""

    def __init__(self, loop: asyncio.AbstractEventLoop, *, pauses_after_overrun: bool) -> None:
        self._loop = loop
        self._pauses_after_overrun = pauses_after_overrun
        self._waiting: list[tuple[int, int, asyncio.Future[None]]] = []
        self._woken = 0
        """The number of tasks that have left ``_waiting``, but run only in the next turn. Until then, no other task may take the slice."""
        self._served = 0
        """The number of tasks that have had a part of this turn's slice."""
        self._end = 0.0
        self._cpu_s = 0.0
        self._is_scheduled = False

    def take_if_free(self) -> bool:
        """Takes a part of this turn's slice, unless others wait for it or it is used up. Returns whether it did."""
        return not (self._waiting or self._woken) and self._take()

    async def wait(self, rank: int) -> None:
        """Returns in a later turn, with a part of that turn's slice. The lowest rank goes first."""
        if not (self._waiting or self._woken):
            await asyncio.sleep(0)  # work that is alone in its lane need not queue
            if self.take_if_free():
                return
        while True:
            turn = self._loop.create_future()
            heappush(self._waiting, (rank, next(_numbers), turn))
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
            if self._pauses_after_overrun:  # only if needed: this clock is a system call, at which a busy machine often switches processes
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
        if self._pauses_after_overrun and self._served and thread_time() - self._cpu_s > OVERRUN_S:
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
            self._schedule()  # runs after the woken tasks


class _Lanes(NamedTuple):
    own: _Lane
    first: _Lane
    further: _Lane
    large: _Lane
    by_kind: dict[str, _Lane]


@lru_cache(maxsize=16)  # an agent has one event loop; an application that embeds agents may have more
def _lanes(loop: asyncio.AbstractEventLoop) -> _Lanes:
    return _Lanes(
        _Lane(loop, pauses_after_overrun=False),
        _Lane(loop, pauses_after_overrun=True),
        _Lane(loop, pauses_after_overrun=True),
        _Lane(loop, pauses_after_overrun=True),
        {},
    )
