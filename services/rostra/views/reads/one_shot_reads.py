"""Tracks pending one-shot reads: reads of one service or node that the server responds to once, without a subscription.

Most get their response within milliseconds, so they wait without a task or a timer of their own. A read that is late, or whose response is
not fresh enough, continues in a task, which applies the timeouts and can fall back to a cached response.
"""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, Final

from msgspec import Struct

from rostra.common.model.consistency import Consistency
from rostra.errors import RostraError
from rostra.views.barriers import Barrier
from rostra.views.reader import ReadCallback, Reading
from rostra.views.streams.watch_driver import WatchDriver
from rostra.views.subscriptions.subscription import TopicSubscription

LATE_S: Final = 0.125
"""A read continues in a task after one to two times this delay. That is before the shortest timeout of a read."""


class OneShotRead(Struct, eq=False):
    """One pending one-shot read."""

    subscription: TopicSubscription
    """The hub's record of the topic. The read pins it, so that it is not released."""
    consistency: Consistency
    barrier: Barrier | None
    """The leader's proof of freshness, obtained before the request. None if the read is stale, or if the request itself carries its
    consistency."""
    on_done: ReadCallback
    start_seq: int
    """A value of the counter that orders the hub's events, taken before the request. Only a response to a later request counts."""
    started_at: float
    timeout_s: float
    """The time limit, unless the read is stale."""


class OneShotReads:
    """The pending one-shot reads of a hub.

    ``get_result`` returns the result of a read after the server has responded, or None if the response is not fresh enough.
    ``finish_slow_read`` completes a read in a task.
    """

    def __init__(
        self,
        driver: WatchDriver,
        get_result: Callable[[OneShotRead], Reading | None],
        finish_slow_read: Callable[[OneShotRead], Coroutine[Any, Any, Reading]],
    ) -> None:
        self._driver = driver
        self._get_result = get_result
        self._finish_slow_read = finish_slow_read
        self._waiting: dict[asyncio.Future[None], OneShotRead] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self.is_stopped = False

    def add(self, read: OneShotRead) -> None:
        """Tracks a read whose request is queued, and pins its topic until the read is complete."""
        response = self._driver.live_future(read.subscription)
        read.subscription.pins += 1
        self._waiting[response] = read
        response.add_done_callback(self._on_response)
        if self._timer is None:
            self._timer = response.get_loop().call_later(LATE_S, self._move_late_reads_to_tasks)

    def stop(self) -> None:
        """Stops the timer. The driver has already failed all pending reads, and those that have a task exit with the same error."""
        self.is_stopped = True
        if self._timer is not None:
            self._timer.cancel()

    def _on_response(self, response: asyncio.Future[None]) -> None:
        read = self._waiting.pop(response)
        try:
            response.result()
            reading = self._get_result(read)
        except RostraError as error:
            self._complete(read, error)
            return
        if reading is None:
            self._continue_in_task(read)
        else:
            self._complete(read, reading)

    def _move_late_reads_to_tasks(self) -> None:
        loop = asyncio.get_running_loop()
        latest = loop.time() - LATE_S
        for response in [each for each, read in self._waiting.items() if read.started_at <= latest and not each.done()]:
            read = self._waiting.pop(response)
            self._driver.discard_live_future(read.subscription, response)
            self._continue_in_task(read)
        self._timer = loop.call_later(LATE_S, self._move_late_reads_to_tasks) if self._waiting else None

    def _continue_in_task(self, read: OneShotRead) -> None:
        task = asyncio.create_task(self._run_slow_read(read), name="views: slow read")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _run_slow_read(self, read: OneShotRead) -> None:
        outcome: Reading | RostraError | None = None
        try:
            outcome = await self._finish_slow_read(read)
        except RostraError as error:
            outcome = error
        finally:  # after an unexpected exception the outcome is None, so the caller reads again and reports it
            self._complete(read, outcome)

    def _complete(self, read: OneShotRead, outcome: Reading | RostraError | None) -> None:
        read.subscription.pins -= 1
        self._driver.subscriptions.cancel_one_shot(read.subscription)
        read.on_done(outcome)
