"""Decides which kept responses still count (docs/design/views.md#answers-in-an-outage).

A server that has confirmed a response tells once when it changes, or when it has to forget the response. A confirmation counts until the
next stream opens, and so through an outage. Pure.
"""

from __future__ import annotations

import itertools
from collections import OrderedDict
from collections.abc import Iterable
from typing import Final
from weakref import WeakValueDictionary

from rostra.common.role_clients.messages import Keep, KeptNotice
from rostra.views.subscriptions.subscription import TopicSubscription

RECENT_S: Final = 5.0
"""An older server tells no changes. A response then counts if it was confirmed at most this long before the server was last heard."""
MAX_IN_FLIGHT: Final = 128
"""Most confirmations that the server has not answered yet. Reads wait behind no more than these."""


class Confirmations:
    """A *round* is the time in which a server remembers what it has confirmed."""

    def __init__(self) -> None:
        self.is_told = False
        """Whether the last server tells changes."""
        self.heard_at = 0.0
        """When a server that does not lag behind this process last sent something."""
        self._round = 1
        self._is_open = False
        self._marks = itertools.count(1)
        self._by_mark: WeakValueDictionary[int, TopicSubscription] = WeakValueDictionary()
        self._due: OrderedDict[int, None] = OrderedDict()
        self._in_flight: set[int] = set()

    def begin_round(self, kept: Iterable[TopicSubscription], *, is_told: bool) -> None:
        """Lets no response count until the server has confirmed it. The last ones in ``kept`` are confirmed first."""
        self._due.clear()
        was_told, last_round = self.is_told, self._round
        self.is_told, self._is_open, self._round = is_told, True, last_round + 1
        for each in kept:
            if was_told and each.confirmed_in == last_round and each.kept_at is not None:
                each.kept_at = max(each.kept_at, self.heard_at)
            self.request(each)

    def close(self) -> None:
        """Takes the end of the stream."""
        self._is_open = False
        self._due.clear()
        self._in_flight.clear()

    def mark_of(self, subscription: TopicSubscription) -> int:
        """Returns the number by which the server names the response; 0 if the server tells no changes."""
        if self.is_told and not subscription.mark:
            subscription.mark = next(self._marks)
            self._by_mark[subscription.mark] = subscription
        return subscription.mark if self.is_told else 0

    def confirm(self, subscription: TopicSubscription) -> None:
        """Takes note that the view is up to date, and that the server will report its next change."""
        subscription.confirmed_in = self._round

    def released(self, subscription: TopicSubscription) -> None:
        """Takes a view whose subscription has ended."""
        if subscription.confirmed_in == self._round:
            subscription.kept_at = self.heard_at
        self.request(subscription)

    def request(self, subscription: TopicSubscription) -> None:
        """Has the server confirm a kept response. An empty one never serves, and needs no confirmation."""
        if self._is_open and self.is_told and subscription.kept_at is not None and len(subscription.view):
            self._due[self.mark_of(subscription)] = None

    @property
    def has_requests(self) -> bool:
        return bool(self._due) and len(self._in_flight) < MAX_IN_FLIGHT

    def take(self, history: str) -> list[Keep]:
        """Returns the requests to send now. The index of a view of another ``history`` says nothing to this server."""
        requests = []
        while self.has_requests:
            kept = self._by_mark.get(self._due.popitem()[0])
            if kept is not None and kept.kept_at is not None and kept.view.history == history:
                self._in_flight.add(kept.mark)
                requests.append(Keep(kept.mark, kept.topic, kept.view.index))
        return requests

    def told(self, notice: KeptNotice) -> TopicSubscription | None:
        """Returns the kept response if the server has refused to confirm it, because its topic has a higher index."""
        was_requested = notice.mark in self._in_flight
        self._in_flight.discard(notice.mark)
        if (kept := self._by_mark.get(notice.mark)) is None:
            return None
        if notice.changed_index:
            kept.changed_index = max(kept.changed_index, notice.changed_index)
        else:
            kept.confirmed_in = self._round if notice.is_confirmed else 0
        return kept if was_requested and notice.changed_index else None

    def valid_at(self, kept: TopicSubscription) -> float | None:
        """Returns the last time at which a kept response was known to be right; None if it must not serve."""
        if kept.kept_at is None or kept.view.index < kept.changed_index:
            return None
        if self.is_told:
            return max(kept.kept_at, self.heard_at) if kept.confirmed_in == self._round else None
        return kept.kept_at if kept.kept_at >= self.heard_at - RECENT_S else None
