"""The hub's cache of the last responses about services and nodes that it is not subscribed to.

Each entry is a view (a copy of one service or node) from a one-shot read or from a released subscription. It is not updated. But the next
read or subscription resumes from it, and it is served while no server responds, unless it is known to have changed (``confirmations``).
"""

from collections import OrderedDict
from collections.abc import Iterator
from typing import Final
from weakref import WeakValueDictionary

from rostra.common.model.topics import Topic, TopicKind
from rostra.views.subscriptions.subscription import TopicSubscription
from rostra.views.view import View, name_bytes

MAX_MISSING: Final = 1024
"""Maximum number of cached empty responses, for names that do not exist. It also limits how many such names repeated reads may subscribe to
between two sweeps of idle topics."""
OVERHEAD_BYTES: Final = 2048
"""Bytes that a cached view takes besides its entries."""


class ResponseCache:
    """A least-recently-used cache of views. Those that are never served, such as empty ones, have a limit of their own, so that reads of
    random names evict no real response."""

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

    def pop(self, topic: Topic) -> TopicSubscription | None:
        table = self._responses if topic in self._responses else self._missing
        if topic not in table:
            return None
        found, size = table.pop(topic)
        self._bytes -= size
        return found

    def put(self, subscription: TopicSubscription) -> None:
        """Adds a view that is not in the cache yet, and evicts others if necessary."""
        size = OVERHEAD_BYTES + name_bytes(subscription.topic) + subscription.view.size
        if not len(subscription.view) or subscription.cached_at is None:
            if name_bytes(subscription.topic):  # a long name: the limit on empty responses does not count bytes
                return
            self._missing[subscription.topic] = (subscription, 0)
            if len(self._missing) > MAX_MISSING:
                self._missing.popitem(last=False)
        elif size <= self._max_bytes // 4:
            self._responses[subscription.topic] = (subscription, size)
            self._bytes += size
            while self._bytes > self._max_bytes:
                self.pop(next(iter(self._responses)))

    def deduplicate(self, subscription: TopicSubscription) -> None:
        """Lets a view share its content with the last response to another token, if that was the same."""
        topic, view = subscription.topic, subscription.view
        if subscription.visible_set:
            other = self._last.get((topic.kind, topic.name), view)
            can_share = other is not view and (other.is_full_view or not view.is_full_view)
            if can_share and (other.history, other.index, *other.entries()) == (view.history, view.index, *view.entries()):
                view.load_from(other)
            self._last[topic.kind, topic.name] = view
