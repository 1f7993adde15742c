"""Decides which cached responses may still be served during an outage (docs/design/views.md#answers-in-an-outage). Does no I/O.

The hub caches the last response about each service or node that it is not subscribed to, and requests a confirmation of each from its
server. After confirming a response, the server sends one notice when the response changes, or when it stops tracking it. A confirmation is
valid until the next stream opens, and so throughout an outage. The request for a confirmation is the message ``Keep``, and the server's
notice is a ``KeptNotice``. A *history* is the name of the log that a response comes from.
"""

import itertools
from collections import OrderedDict
from collections.abc import Iterable
from typing import Final
from weakref import WeakValueDictionary

from rostra.common.role_clients.messages import Keep, KeptNotice
from rostra.views.subscriptions.subscription import TopicSubscription

MAX_IN_FLIGHT: Final = 128
"""Maximum number of confirmation requests without a response. Reads wait behind no more than these."""


class Confirmations:
    """The confirmations of a hub's cached responses.

    A *round* is the period in which a server remembers what it has confirmed. A new one starts with each stream, and when the server drops
    all its confirmations. A *mark* is the number that identifies a cached response in the messages of the stream.
    """

    def __init__(self) -> None:
        self.heard_at = 0.0
        """When a server that does not lag behind this process last sent something."""
        self._round = 1
        self._is_open = False
        self._marks = itertools.count(1)
        self._by_mark: WeakValueDictionary[int, TopicSubscription] = WeakValueDictionary()
        self._due: OrderedDict[int, None] = OrderedDict()
        """The marks whose confirmation must still be requested. The newest is sent first."""
        self._in_flight: set[int] = set()

    def start_round(self, cached: Iterable[TopicSubscription]) -> None:
        """Invalidates all confirmations, and requests new ones. The last responses in ``cached`` are confirmed first."""
        self._due.clear()
        last_round = self._round
        self._is_open, self._round = True, last_round + 1
        for each in cached:
            if each.confirmed_round == last_round and each.cached_at is not None:
                each.cached_at = max(each.cached_at, self.heard_at)
            self.request(each)

    def close(self) -> None:
        """Drops the pending requests, because the stream has closed."""
        self._is_open = False
        self._due.clear()
        self._in_flight.clear()

    def mark_of(self, subscription: TopicSubscription) -> int:
        """Returns the mark of a response, and assigns one if necessary."""
        if not subscription.mark:
            subscription.mark = next(self._marks)
            self._by_mark[subscription.mark] = subscription
        return subscription.mark

    def confirm(self, subscription: TopicSubscription) -> None:
        """Records that the view is up to date, and that the server will report its next change."""
        subscription.confirmed_round = self._round

    def on_released(self, subscription: TopicSubscription) -> None:
        """Requests a confirmation for a view that becomes a cached response, because its subscription was released."""
        if subscription.confirmed_round == self._round:
            subscription.cached_at = self.heard_at
        self.request(subscription)

    def request(self, subscription: TopicSubscription) -> None:
        """Queues a confirmation request for a cached response. An empty response is never served, and needs no confirmation."""
        if self._is_open and subscription.cached_at is not None and len(subscription.view):
            self._due[self.mark_of(subscription)] = None

    @property
    def has_requests(self) -> bool:
        return bool(self._due) and len(self._in_flight) < MAX_IN_FLIGHT

    def take(self, history: str) -> list[Keep]:
        """Returns the requests to send now. Skips responses from a log other than ``history``, whose indexes mean nothing to this
        server."""
        requests = []
        while self.has_requests:
            cached = self._by_mark.get(self._due.popitem()[0])
            if cached is not None and cached.cached_at is not None and cached.view.history == history:
                self._in_flight.add(cached.mark)
                requests.append(Keep(cached.mark, cached.topic, cached.view.index))
        return requests

    def on_notice(self, notice: KeptNotice) -> TopicSubscription | None:
        """Applies a notice from the server. Returns the cached response if the server has refused to confirm it because its topic has a
        higher index, otherwise None."""
        was_requested = notice.mark in self._in_flight
        self._in_flight.discard(notice.mark)
        if (cached := self._by_mark.get(notice.mark)) is None:
            return None
        if notice.changed_index:
            cached.changed_index = max(cached.changed_index, notice.changed_index)
        else:
            cached.confirmed_round = self._round if notice.is_confirmed else 0
        return cached if was_requested and notice.changed_index else None

    def valid_at(self, cached: TopicSubscription) -> float | None:
        """Returns the last time at which a cached response was known to be correct, or None if it must not be served."""
        if cached.cached_at is None or cached.view.index < cached.changed_index or cached.confirmed_round != self._round:
            return None
        return max(cached.cached_at, self.heard_at)
