"""Orders the requests that a hub sends on its Watch stream to a server.

Subscriptions for service discovery go first, then one-shot reads (reads of one service or node without a subscription), and then
subscriptions of keys and sessions.
"""

from collections import OrderedDict, deque
from collections.abc import Callable
from typing import Final

from rostra.common.model.log_position import FollowedLog
from rostra.common.model.topics import KEYS_AND_SESSIONS
from rostra.common.role_clients.messages import Subscribe, Unsubscribe
from rostra.views.subscriptions.subscription import TopicSubscription

MAX_KEYS_IN_FLIGHT: Final = 128
"""Maximum number of key and session subscriptions without a first response. Read barriers and discovery wait behind no more than these."""


class Outbox:
    """The unsent requests of a hub. ``subscribe`` is called when it is a topic's turn: it gives the topic its number on the stream, and
    returns its request."""

    def __init__(self, history: FollowedLog, subscribe: Callable[[TopicSubscription], Subscribe]) -> None:
        self._history = history
        self._subscribe = subscribe
        self._ready: deque[Subscribe | Unsubscribe] = deque()
        self._one_shot_reads: OrderedDict[TopicSubscription, None] = OrderedDict()
        self._postponed: OrderedDict[TopicSubscription, None] = OrderedDict()
        self._keys: OrderedDict[TopicSubscription, None] = OrderedDict()
        self._keys_in_flight: set[TopicSubscription] = set()
        """Subscriptions of keys and sessions that were sent, until the first response."""
        self.keys_completed = 0
        """How many of these got their response while others were queued. An increase shows that the queue makes progress."""

    def __bool__(self) -> bool:
        return bool(self._ready or self._one_shot_reads) or self._postponed_is_due() or self._key_is_due()

    def add(self, subscription: TopicSubscription) -> None:
        if subscription.is_one_shot:
            self._one_shot_reads[subscription] = None
        elif subscription.topic.kind in KEYS_AND_SESSIONS:
            self._keys[subscription] = None
        else:
            self._ready.append(self._subscribe(subscription))

    def postpone(self, subscription: TopicSubscription) -> None:
        """Adds a one-shot read that is sent only when the server has reached the log index that this process has already seen."""
        self._postponed[subscription] = None

    def take(self) -> Subscribe | Unsubscribe | None:
        """Returns the next request to send, or None."""
        if self._ready:
            return self._ready.popleft()
        if self._postponed_is_due():
            return self._subscribe(self._postponed.popitem(last=False)[0])
        if self._one_shot_reads:
            return self._subscribe(self._one_shot_reads.popitem(last=False)[0])
        if self._key_is_due():
            subscription, _ = self._keys.popitem(last=False)
            self._keys_in_flight.add(subscription)
            return self._subscribe(subscription)
        return None

    def on_response(self, subscription: TopicSubscription) -> None:
        """Frees the subscription's slot among those in flight."""
        self.keys_completed += bool(self._keys) and subscription in self._keys_in_flight
        self._keys_in_flight.discard(subscription)

    def withdraw(self, subscription: TopicSubscription) -> None:
        """Drops the unsent request of a topic, and unsubscribes if the topic is already on the stream."""
        self._one_shot_reads.pop(subscription, None)
        self._postponed.pop(subscription, None)
        self._keys.pop(subscription, None)
        self._keys_in_flight.discard(subscription)
        if subscription.number:
            self._ready.append(Unsubscribe(subscription.number))

    def clear(self) -> None:
        for each in (self._ready, self._one_shot_reads, self._postponed, self._keys, self._keys_in_flight):
            each.clear()

    def _postponed_is_due(self) -> bool:
        return bool(self._postponed) and not self._history.unconfirmed_index

    def _key_is_due(self) -> bool:
        return bool(self._keys) and len(self._keys_in_flight) < MAX_KEYS_IN_FLIGHT
