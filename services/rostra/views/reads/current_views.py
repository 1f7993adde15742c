"""Finds what this process can read without waiting: a view, or one service or node of a catalog in this process.

A *view* is the copy of a *topic*, a part of the catalog. A *barrier* is the leader's confirmation that the views miss no acknowledged
write. A subscribed topic is *live* once its view has caught up and receives every change.
"""

import asyncio
import contextlib
from collections.abc import Sequence
from functools import cached_property

from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import Topic
from rostra.errors import Busy
from rostra.views.barriers import Barrier
from rostra.views.reader import InProcessTopics, Reading
from rostra.views.reads.node_names import NodeNames
from rostra.views.reads.topic_resolver import ResolvedTopic, TopicResolver
from rostra.views.streams.watch_driver import WatchDriver
from rostra.views.subscriptions.subscription import Pins, TopicSubscription
from rostra.views.view import View
from rostra.views.writer import CATCH_UP_S


class CurrentViews:
    """The views of a hub as they are now. Looking for a topic marks it as used, and subscribes to it unless it may get a one-shot read.

    ``in_process_topics`` is a catalog in this process.
    """

    def __init__(self, stream: WatchDriver, node_names: NodeNames, in_process_topics: InProcessTopics | None) -> None:
        self._stream = stream
        self._subscriptions = stream.subscriptions
        self._activity = stream.activity
        self._node_names = node_names
        self.resolver = TopicResolver(self._subscriptions)
        self.in_process_topics = in_process_topics

    @cached_property
    def _loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()

    @property
    def reads_in_process(self) -> bool:
        """Whether one service or node is read by a direct call to the catalog."""
        return self.in_process_topics is not None and self._stream.is_in_process

    def peek(self, topics: Sequence[Topic], barrier: Barrier | None = None) -> Reading | None:
        self._activity.mark_used()
        now = self._loop.time()
        views: list[View] = []
        for topic in topics:
            source = self._subscriptions.get(topic, now)
            if source is None and (name := self.one_shot_topic(topics)) is not None:
                source = None if name is topic else self._subscriptions.get(name, now)
                if source is None:
                    return self._peek_in_process(name, barrier, now)
            view, source = (source.view, source) if source is not None else self._find(topic, now)
            if source.loaded and (
                not self.may_lack_own_write(source, now) if barrier is None else self._subscriptions.covers(barrier, source)
            ):
                views.append(view)
        return self.reading(tuple(views), barrier) if len(views) == len(topics) else None

    def peek_node(self, topic: Topic) -> View | None:
        """Like ``peek``, for a node whose services and checks are not needed. Returns the view of the node list if that can serve the
        lookup."""
        now = self._loop.time()
        nodes = self._node_names.list_for(topic, now)
        if nodes is not None and not self.may_lack_own_write(nodes, now):
            self._activity.mark_used()
            return nodes.view
        if self._subscriptions.has_requests:
            self._stream.wake()
        reading = self.peek((topic,))
        return None if reading is None else reading.views[0]

    def _peek_in_process(self, name: Topic, barrier: Barrier | None, now: float) -> Reading | None:
        """Reads one service or node directly from the catalog in this process. Returns None if the stream must be used instead."""
        subscriptions = self._subscriptions
        if self.in_process_topics is None or not self._stream.is_in_process or subscriptions.history.unconfirmed_index:
            return None
        if barrier is not None and not subscriptions.is_from_current_stream(barrier):
            return None
        view = subscriptions.read_in_process(name, self.in_process_topics, now)
        return None if view is None else self.reading((view,), barrier)

    def find_all(self, topics: Sequence[Topic]) -> tuple[Reading | None, Sequence[TopicSubscription]]:
        """Returns the reading for these topics (None unless all are loaded), and the subscriptions behind it."""
        now = self._loop.time()
        found = [self._find(topic, now) for topic in topics]
        sources = [source for _, source in found]
        are_all_loaded = all(source.loaded and not self.may_lack_own_write(source, now) for source in sources)
        return self.reading(tuple(view for view, _ in found), None) if are_all_loaded else None, sources

    def _find(self, topic: Topic, now: float) -> ResolvedTopic:
        """Returns the view of a topic and its subscription. Wakes the sender if the subscription is new."""
        found = self.resolver.find(topic, now)
        if self._subscriptions.has_requests:
            self._stream.wake()
        return found

    def subscribe(self, topics: Sequence[Topic]) -> None:
        if not self.reads_in_process and (name := self.one_shot_topic(topics)) is not None:
            with contextlib.suppress(Busy):  # the read reports it
                self._find(name, self._loop.time())

    def subscription(self, topic: Topic) -> TopicSubscription:
        """Returns the subscription that serves a topic, and subscribes if necessary."""
        return self.resolver.find(topic, self._loop.time())[1]

    def has_view(self, topic: Topic) -> bool:
        return self._subscriptions.get(topic, self._loop.time()) is not None

    def is_subscribed(self, subscription: TopicSubscription) -> bool:
        """Whether the hub still follows the changes of this subscription."""
        return self._subscriptions.holds(subscription) and not subscription.is_one_shot

    async def wait_until_live(self, topics: Sequence[Topic], pins: Pins) -> None:
        """Waits until all topics are live, and pins them so that they are not released. Otherwise, reads that need more topics than the
        limit allows would evict each other's topics forever."""
        for topic in topics:
            while pins.add(source := self.subscription(topic)).live_seq is None:
                await self._stream.wait_until_live(source)

    def may_lack_own_write(self, source: TopicSubscription, now: float) -> bool:
        """Whether the topic is reloading its snapshot, and may not show the last write of this process yet.

        A write does not wait for such a topic. Stale reads of the topic wait instead, for at most the same time.
        """
        return (
            source.reload_started_at is not None
            and self._stream.last_write_index > source.view.index
            and now < source.reload_started_at + CATCH_UP_S
        )

    def reading(self, views: tuple[View, ...], barrier: Barrier | None) -> Reading:
        return Reading(views, self._stream.contact, barrier.consistency if barrier else Consistency.STALE)

    def one_shot_topic(self, topics: Sequence[Topic]) -> Topic | None:
        """Returns the topic for a one-shot read if ``topics`` is a single service or node, otherwise None."""
        return self.resolver.one_shot_topic(topics[0]) if len(topics) == 1 else None
