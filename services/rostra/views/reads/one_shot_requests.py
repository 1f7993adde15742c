"""Requests one service or node from the server without a subscription, and decides whether a response is fresh enough for a read.

Reads of the same name share the hub's record of it. A response counts for a read only if its request was sent after the read arrived.
"""

import asyncio

from msgspec import Struct

from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import Topic
from rostra.views.barriers import Barrier
from rostra.views.reader import ReadCallback, Reading
from rostra.views.reads.current_views import CurrentViews
from rostra.views.streams.watch_driver import WatchDriver
from rostra.views.subscriptions.subscription import Pins, TopicSubscription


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


class OneShotRequests:
    """Sends the requests of one-shot reads on the Watch stream."""

    def __init__(self, stream: WatchDriver, views: CurrentViews) -> None:
        self._stream = stream
        self._subscriptions = stream.subscriptions
        self._views = views

    async def fetch(self, name: Topic, barrier: Barrier | None, pins: Pins, one_shot: OneShotRead | None) -> Reading | None:
        """Sends a one-shot read and returns its response. If ``one_shot`` is still pending, waits for it instead of sending another.

        Returns None if the topic was subscribed instead and is now live, or if the barrier belongs to another stream.
        """
        subscriptions = self._subscriptions
        if one_shot is not None and subscriptions.is_pending_one_shot(one_shot.subscription):
            start_seq, subscription = one_shot.start_seq, pins.add(one_shot.subscription)
        else:
            start_seq, subscription = (
                subscriptions.next_sequence_number(),
                pins.add(subscriptions.request_once(name, asyncio.get_running_loop().time())),
            )
        try:
            await self._stream.wait_until_live(subscription)
        except asyncio.CancelledError:
            if subscription.is_one_shot:
                pins.remove(subscription)
                subscriptions.cancel_one_shot(subscription)
            raise
        return self._response_since(start_seq, subscription, barrier)

    def result(self, one_shot: OneShotRead) -> Reading | None:
        """Returns the result of a one-shot read, or None if no response that is fresh enough has arrived."""
        subscription, barrier, consistency = one_shot.subscription, one_shot.barrier, one_shot.consistency
        if barrier is not None or consistency is Consistency.STALE:
            return self._response_since(one_shot.start_seq, subscription, barrier) or self._views.peek((subscription.topic,), barrier)
        if subscription.response_seq <= one_shot.start_seq or subscription.response_consistency is not consistency:
            return None
        self._stream.count_fresh_response(consistency)
        return Reading((subscription.view,), self._stream.contact, consistency)

    def _response_since(self, start_seq: int, subscription: TopicSubscription, barrier: Barrier | None) -> Reading | None:
        """Returns the one-shot response if its request was sent after the sequence number ``start_seq``, otherwise None."""
        is_fresh = subscription.response_seq > start_seq and (barrier is None or self._subscriptions.is_from_current_stream(barrier))
        return self._views.reading((subscription.view,), barrier) if is_fresh else None
