"""Serves default and consistent reads with a *barrier*, the leader's confirmation that the views miss no acknowledged write.

Only barriers wait for a leader, so one-shot reads that go wrong also continue here.

Default reads wait while a single write changes thousands of watched keys; stale reads do not.
"""

import asyncio
from collections.abc import Sequence
from functools import cached_property

from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import Topic
from rostra.errors import ViewLate
from rostra.views.barriers import Barrier
from rostra.views.reader import Reading
from rostra.views.reads.current_views import CurrentViews
from rostra.views.reads.one_shot_requests import OneShotRead, OneShotRequests
from rostra.views.reads.time_limits import TimeLimit, default_time_limit
from rostra.views.streams.watch_driver import WatchDriver
from rostra.views.subscriptions.subscription import Pins


class FreshReads:
    """The default and consistent reads of a hub that run in a task."""

    def __init__(self, stream: WatchDriver, views: CurrentViews, requests: OneShotRequests) -> None:
        self._stream = stream
        self._subscriptions = stream.subscriptions
        self._views = views
        self._requests = requests

    @cached_property
    def _loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()

    async def read(self, topics: Sequence[Topic], consistency: Consistency, timeout_s: float | None) -> Reading:
        """Returns the views once a barrier covers them. A ``timeout_s`` of None is the hold time."""
        deadline = self._loop.time() + (self._stream.barriers.hold_s if timeout_s is None else timeout_s)
        if timeout_s is None:
            # The usual path needs no timer: the hold time of the batch applies to this request.
            barrier = self._stream.immediate_barrier(consistency, 1, topics) or await asyncio.shield(self._stream.barrier(consistency))
            return self._views.peek(topics, barrier) or await self._wait_until_covered(
                topics, consistency, default_time_limit(self._stream, topics, deadline), barrier
            )
        return await self._wait_until_covered(topics, consistency, asyncio.timeout_at(deadline), None)

    async def finish(self, one_shot: OneShotRead) -> Reading:
        """Completes a one-shot read whose response is late or not fresh enough."""
        topics, barrier, consistency = (one_shot.subscription.topic,), one_shot.barrier, one_shot.consistency
        deadline = one_shot.started_at + one_shot.timeout_s
        if barrier is not None:
            return await self._wait_until_covered(topics, consistency, asyncio.timeout_at(deadline), barrier, one_shot)
        barrier_future = self._stream.barrier(consistency)  # distinguishes a distant server from one that is silent or has no leader
        if self._subscriptions.is_pending_one_shot(one_shot.subscription):
            live_future = self._stream.live_future(one_shot.subscription)
            try:
                await asyncio.wait((barrier_future, live_future), timeout=deadline - self._loop.time(), return_when=asyncio.FIRST_COMPLETED)
            finally:
                self._stream.discard_live_future(one_shot.subscription, live_future)
            if live_future.done():
                live_future.result()
            if reading := self._requests.result(one_shot):
                return reading
        await asyncio.wait((barrier_future,), timeout=deadline - self._loop.time())
        if not barrier_future.done():
            raise self._stream.no_leader_error()
        barrier = barrier_future.result()
        return self._views.peek(topics, barrier) or await self._wait_until_covered(
            topics, consistency, asyncio.timeout_at(deadline), barrier
        )

    async def _wait_until_covered(
        self,
        topics: Sequence[Topic],
        consistency: Consistency,
        limit: TimeLimit,
        barrier: Barrier | None,
        one_shot: OneShotRead | None = None,
    ) -> Reading:
        """Serves a default or consistent read: waits alternately for the topics to be live and for a barrier, until one barrier covers all
        topics."""
        with Pins() as pins:
            try:
                async with limit:
                    while True:
                        if barrier is not None:
                            if (name := self._views.one_shot_topic(topics)) is None:
                                await self._views.wait_until_live(topics, pins)
                            elif reading := await self._requests.fetch(name, barrier, pins, one_shot):
                                return reading
                            if reading := self._views.peek(topics, barrier):
                                return reading
                        barrier, one_shot = await asyncio.shield(self._stream.barrier(consistency)), None
                        if reading := self._views.peek(topics, barrier):
                            return reading
            except TimeoutError:
                if self._stream.contact.known_leader and any(source.parts is not None for source in pins):
                    raise ViewLate from None
                raise self._stream.no_leader_error() from None
