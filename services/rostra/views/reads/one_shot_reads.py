"""Runs one-shot reads: reads of one service or node that the server responds to once, without a subscription.

Most get their response within milliseconds, so they wait without a task or a timer of their own. A read that is late, or whose response is
not fresh enough, continues in a task, which applies the timeouts and can fall back to a cached response.
"""

import asyncio
from collections.abc import Sequence
from functools import cached_property, partial
from typing import Final

from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import Topic, TopicKind
from rostra.errors import RostraError
from rostra.views.barriers import Barrier
from rostra.views.reader import ReadCallback, Reading
from rostra.views.reads.current_views import CurrentViews
from rostra.views.reads.fresh_reads import FreshReads
from rostra.views.reads.one_shot_requests import OneShotRead, OneShotRequests
from rostra.views.reads.stale_reads import StaleReads
from rostra.views.streams.watch_driver import WatchDriver

LATE_S: Final = 0.125
"""A read continues in a task after one to two times this delay. That is before the shortest timeout of a read."""


class OneShotReads:
    """The pending one-shot reads of a hub. ``stale`` and ``fresh`` complete those that need a task."""

    def __init__(self, stream: WatchDriver, views: CurrentViews, requests: OneShotRequests, stale: StaleReads, fresh: FreshReads) -> None:
        self._stream = stream
        self._subscriptions = stream.subscriptions
        self._views = views
        self._requests = requests
        self._stale = stale
        self._fresh = fresh
        self._waiting: dict[asyncio.Future[None], OneShotRead] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._is_stopped = False

    @cached_property
    def _loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()

    def read_once(self, topic: Topic, on_done: ReadCallback, consistency: Consistency = Consistency.STALE) -> bool:
        """Starts a one-shot read that calls ``on_done`` with its result. Returns False, and does nothing, if the caller must use
        ``read``."""
        name, now = self._views.resolver.one_shot_topic(topic), self._loop.time()
        # A stale read of a session needs a view, because only that serves it during an outage.
        if topic.kind is TopicKind.SESSION and consistency is not Consistency.STALE and self._needs_no_barrier:
            name = topic
        if name is None or not self._can_read_once(name, now):
            return False
        if consistency is Consistency.STALE or self._needs_no_barrier:
            self._start(name, on_done, consistency, None, now, self._stream.barriers.hold_s)
            return True
        try:
            self._stream.barrier(consistency).add_done_callback(partial(self._read_after_barrier, name, on_done, now))
        except RostraError as error:
            self._loop.call_soon(on_done, error)
        return True

    async def try_read(self, topics: Sequence[Topic], consistency: Consistency, timeout_s: float) -> Reading | None:
        """Returns the response to a one-shot read that carries its consistency, or None if the read needs a barrier."""
        name, now = self._views.one_shot_topic(topics), self._loop.time()
        if name is None or timeout_s < 2 * LATE_S or not (self._needs_no_barrier and self._can_read_once(name, now)):
            return None
        result: asyncio.Future[Reading | RostraError | None] = self._loop.create_future()
        self._start(name, lambda outcome: None if result.done() else result.set_result(outcome), consistency, None, now, timeout_s)
        if isinstance(outcome := await result, RostraError):
            raise outcome
        return outcome

    def _can_read_once(self, name: Topic, now: float) -> bool:
        """Whether a one-shot read is possible and needed: the hub has a server that does not lag, and no loaded view of the topic."""
        if not self._stream.upstream or self._subscriptions.history.unconfirmed_index or self._is_stopped:
            return False
        return (found := self._subscriptions.get(name, now)) is None or not found.loaded

    @property
    def _needs_no_barrier(self) -> bool:
        """Whether a one-shot read can carry its consistency. With an in-process catalog, a barrier and a direct call cost less."""
        return self._stream.can_read_fresh_without_barrier and not self._views.reads_in_process

    def _read_after_barrier(self, name: Topic, on_done: ReadCallback, started_at: float, barrier_future: asyncio.Future[Barrier]) -> None:
        """Continues a one-shot read when its barrier is done, and passes the result or the error to ``on_done``."""
        try:
            barrier = barrier_future.result()
            if (reading := self._views.peek((name,), barrier)) is None:
                self._start(name, on_done, barrier.consistency, barrier, started_at, self._stream.barriers.hold_s)
                return
        except RostraError as error:
            on_done(error)
        else:
            on_done(reading)

    def _start(
        self, name: Topic, on_done: ReadCallback, consistency: Consistency, barrier: Barrier | None, started_at: float, timeout_s: float
    ) -> None:
        start_seq = self._subscriptions.next_sequence_number()
        subscription = self._subscriptions.request_once(name, self._loop.time(), consistency if barrier is None else Consistency.STALE)
        self._track(OneShotRead(subscription, consistency, barrier, on_done, start_seq, started_at, timeout_s))

    def _track(self, read: OneShotRead) -> None:
        """Tracks a read whose request is queued, and pins its topic until the read is complete."""
        response = self._stream.live_future(read.subscription)
        read.subscription.pins += 1
        self._waiting[response] = read
        response.add_done_callback(self._on_response)
        if self._timer is None:
            self._timer = response.get_loop().call_later(LATE_S, self._move_late_reads_to_tasks)

    def stop(self) -> None:
        """Stops the timer. The driver has already failed all pending reads, and those that have a task exit with the same error."""
        self._is_stopped = True
        if self._timer is not None:
            self._timer.cancel()

    def _on_response(self, response: asyncio.Future[None]) -> None:
        read = self._waiting.pop(response)
        try:
            response.result()
            reading = self._requests.result(read)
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
            self._stream.discard_live_future(read.subscription, response)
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

    async def _finish_slow_read(self, read: OneShotRead) -> Reading:
        """Completes a read whose response is late or not fresh enough, with the timeouts and fallbacks of ``Hub.read``."""
        if reading := self._requests.result(read):
            return reading
        if read.consistency is Consistency.STALE:
            return await self._stale.read((read.subscription.topic,), None, read)
        return await self._fresh.finish(read)

    def _complete(self, read: OneShotRead, outcome: Reading | RostraError | None) -> None:
        read.subscription.pins -= 1
        self._stream.subscriptions.cancel_one_shot(read.subscription)
        read.on_done(outcome)
