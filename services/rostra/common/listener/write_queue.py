"""Protects the cluster from write overload, by limiting how long the pending writes of a process's clients may take
(docs/design/gateway.md#write-overload).

Only a window of writes is in progress at a time. This keeps all downstream queues short, for the sake of session renewals and health
updates. Other writes wait here, where they can still be refused as not applied. A write is refused if the measured throughput predicts that
it would finish too late.
"""

import asyncio
import math
from collections import OrderedDict, deque
from typing import Final, NamedTuple

from msgspec import Struct
from prometheus_client import Counter, Gauge

from rostra.common.loop.deadlines import Deadlines
from rostra.common.rpc.hold_time import HOLD_S
from rostra.errors import Overloaded

MIN_WRITES: Final = 32
"""This many writes of any size can always be in progress."""
MIN_WINDOW: Final = 512
MAX_WINDOW: Final = 2048
"""The bounds of the window, in units of ``cost_of``. The maximum is half of what a Write stream accepts, so that the stream has room for
health updates."""
WINDOW_S: Final = 0.5
"""Within its bounds, the window holds as much work as is completed in this time."""
SAMPLE_S: Final = 0.25
SAMPLES: Final = 12
MAX_WAITING_BYTES: Final = 256 * 1024 * 1024
REQUEST_BYTES: Final = 8192
"""The memory that a waiting request uses, without its body."""

_WAITING: Final = Gauge("rostra_write_queue_depth", "Client writes that wait because the cluster is at its write capacity")
_REFUSED: Final = Counter("rostra_write_queue_refused", "Client writes that were refused, and not applied, because of overload")


def cost_of(size: int) -> int:
    """Estimates the work for a request of this size, in units of one small write. The first bytes are often operations, and later ones
    values."""
    return 1 + min(size // 512, 16) + size // 16384


class _Sample(NamedTuple):
    cost: int
    seconds: float


class _Throughput:
    """Measures the cost completed per second. A sample starts and ends with a completion, so a stall of any length affects only one."""

    def __init__(self, now: float) -> None:
        self.per_s = math.inf
        """Infinite while it is unknown."""
        self._samples: deque[_Sample] = deque(maxlen=SAMPLES)
        self._since = now
        self._cost = 0

    def count(self, cost: int, now: float) -> bool:
        """Counts a completed write. Returns whether there is a new estimate, which ignores the slowest sample."""
        self._cost += cost
        if now - self._since < SAMPLE_S:
            return False
        self._samples.append(_Sample(self._cost, now - self._since))
        self._since = now
        self._cost = 0
        kept = sorted(self._samples, key=lambda sample: sample.cost / sample.seconds)[1:]
        if kept:
            self.per_s = sum(sample.cost for sample in kept) / sum(sample.seconds for sample in kept)
        return bool(kept)


class _Waiter(Struct, eq=False):
    size: int
    deadline: float
    is_started: asyncio.Future[bool]
    """Becomes True when the write may start, and False when it is refused."""


class WriteQueue:
    """Starts writes in order of arrival. Call ``finish`` once for each write that ``try_start`` or ``wait`` has started. ``hold_s`` is the
    time within which a write must be expected to finish; it is at least ``HOLD_S`` (7 s)."""

    def __init__(self, hold_s: float = HOLD_S, datacenter: str = "") -> None:
        self._hold_s = max(hold_s, HOLD_S)  # the same setting limits the wait for a leader; lowering it for that must not refuse bursts
        self._datacenter = datacenter.lower()
        self._running = 0
        self._running_cost = 0
        self._window: float = MIN_WINDOW
        self._waiting: OrderedDict[_Waiter, None] = OrderedDict()
        self._waiting_cost = 0
        self._waiting_bytes = 0
        self._deadlines: Deadlines[_Waiter] = Deadlines(self._refuse)
        self._throughput: _Throughput | None = None
        """The throughput estimate. It is None under light traffic, whose throughput says nothing about the capacity."""

    def covers(self, datacenter: str) -> bool:
        """Whether writes to this datacenter use the queue. Only local writes do, so that an unreachable datacenter cannot fill the
        window."""
        return not datacenter or datacenter.lower() == self._datacenter

    def try_start(self, size: int) -> bool:
        """Starts a write if it need not wait, and returns whether it did."""
        if self._waiting or not self._has_room(self._window):
            return False
        self._start(size)
        return True

    async def wait(self, size: int) -> None:
        """Starts a write after all earlier ones. Raises ``Overloaded`` if it would finish too late."""
        loop = asyncio.get_running_loop()
        now = loop.time()
        if self._waiting and self._is_full(size):
            _REFUSED.inc()
            raise Overloaded
        waiter = _Waiter(size, now + self._hold_s, loop.create_future())
        self._add(waiter)
        if self._has_room(self._window):
            # deferred, because earlier writes may have been started, but their tasks have not resumed yet
            loop.call_soon(self._start_waiting)
        try:
            is_started = await waiter.is_started
        except asyncio.CancelledError:
            if waiter in self._waiting:
                self._remove(waiter)
            elif not waiter.is_started.cancelled() and waiter.is_started.result():
                self.finish(size)
            raise
        if not is_started:
            _REFUSED.inc()
            raise Overloaded

    def finish(self, size: int) -> None:
        """Records the end of a write with any outcome, and starts the next ones."""
        cost = cost_of(size)
        self._running -= 1
        self._running_cost -= cost
        if not self._waiting and self._has_room(MIN_WINDOW):
            self._throughput = None
            self._window = MIN_WINDOW
            return
        now = asyncio.get_running_loop().time()
        if self._throughput is None:
            self._throughput = _Throughput(now)
        elif self._throughput.count(cost, now):
            self._window = min(max(self._throughput.per_s * WINDOW_S, MIN_WINDOW), MAX_WINDOW)
            self._refuse_late(now)
        self._start_waiting()

    def _has_room(self, window: float) -> bool:
        return self._running < MIN_WRITES or self._running_cost < window

    def _duration_s(self, cost: int) -> float:
        return 0.0 if self._throughput is None else cost / self._throughput.per_s

    def _is_full(self, size: int) -> bool:
        """Whether the queue is at its memory limit, or a further write of this size would finish too late."""
        cost = self._running_cost + self._waiting_cost + cost_of(size)
        return self._waiting_bytes >= MAX_WAITING_BYTES or self._duration_s(cost) > self._hold_s

    def _refuse_late(self, now: float) -> None:
        """Refuses the waiting writes that would miss their deadline. They arrived while the throughput was unknown, or higher."""
        ahead = self._running_cost
        for waiter in tuple(self._waiting):
            cost = cost_of(waiter.size)
            if now + self._duration_s(ahead + cost) > waiter.deadline:
                self._refuse(waiter)
            else:
                ahead += cost

    def _start_waiting(self) -> None:
        while self._waiting and self._has_room(self._window):
            waiter = next(iter(self._waiting))
            self._remove(waiter)
            if not waiter.is_started.cancelled():
                self._start(waiter.size)
                waiter.is_started.set_result(True)

    def _start(self, size: int) -> None:
        self._running += 1
        self._running_cost += cost_of(size)

    def _refuse(self, waiter: _Waiter) -> None:
        self._remove(waiter)
        if not waiter.is_started.cancelled():
            waiter.is_started.set_result(False)

    def _add(self, waiter: _Waiter) -> None:
        self._waiting[waiter] = None
        self._waiting_cost += cost_of(waiter.size)
        self._waiting_bytes += REQUEST_BYTES + waiter.size
        self._deadlines.add(waiter, waiter.deadline)
        _WAITING.inc()

    def _remove(self, waiter: _Waiter) -> None:
        del self._waiting[waiter]
        self._waiting_cost -= cost_of(waiter.size)
        self._waiting_bytes -= REQUEST_BYTES + waiter.size
        self._deadlines.discard(waiter)
        _WAITING.dec()
