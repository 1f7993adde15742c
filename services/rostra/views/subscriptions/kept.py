"""The views of answered questions and of released topics.

A kept view is not updated. But the next question or subscription resumes from it, and it serves while no server does, unless it has
changed (``confirmations``).
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterator
from typing import Final
from weakref import WeakValueDictionary

from rostra.common.model.topics import Topic, TopicKind
from rostra.views.subscriptions.subscription import TopicSubscription
from rostra.views.view import View, name_bytes

MAX_MISSING: Final = 1024
"""Most names without entries that are kept, and most that repeated reads subscribe between two sweeps."""
KEPT_OVERHEAD: Final = 2048
"""Bytes that a kept view takes besides its entries."""


class Kept:
    """The kept views; the least recently used go first. Empty ones have a limit of their own, so that random names displace no response."""

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._bytes = 0
        self._responses: OrderedDict[Topic, tuple[TopicSubscription, int]] = OrderedDict()
        self._missing: OrderedDict[Topic, tuple[TopicSubscription, int]] = OrderedDict()
        self._last: WeakValueDictionary[tuple[TopicKind, str], View] = WeakValueDictionary()
        """The last response about each name, for any token."""

    def __iter__(self) -> Iterator[TopicSubscription]:
        return iter([each for each, _ in (*self._responses.values(), *self._missing.values())])

    def get(self, topic: Topic) -> TopicSubscription | None:
        for table in (self._responses, self._missing):
            if (found := table.get(topic)) is not None:
                table.move_to_end(topic)
                return found[0]
        return None

    def take(self, topic: Topic) -> TopicSubscription | None:
        table = self._responses if topic in self._responses else self._missing
        if topic not in table:
            return None
        found, size = table.pop(topic)
        self._bytes -= size
        return found

    def put(self, subscription: TopicSubscription) -> None:
        """Adds a view that is not here."""
        size = KEPT_OVERHEAD + name_bytes(subscription.topic) + subscription.view.size
        if not len(subscription.view):
            if name_bytes(subscription.topic):  # the limit of these counts no bytes
                return
            self._missing[subscription.topic] = (subscription, 0)
            if len(self._missing) > MAX_MISSING:
                self._missing.popitem(last=False)
        elif size <= self._max_bytes // 4:
            self._responses[subscription.topic] = (subscription, size)
            self._bytes += size
            while self._bytes > self._max_bytes:
                self.take(next(iter(self._responses)))

    def share(self, subscription: TopicSubscription) -> None:
        """Lets a view share its content with the last response to another token, if that was the same."""
        topic, view = subscription.topic, subscription.view
        if subscription.visible_set:
            other = self._last.get((topic.kind, topic.name), view)
            can_share = other is not view and (other.lasts or not view.lasts)
            if can_share and (other.history, other.index, *other.entries()) == (view.history, view.index, *view.entries()):
                view.load_from(other)
            self._last[topic.kind, topic.name] = view
