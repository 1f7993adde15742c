"""The state of one topic (a watchable part of the catalog) in a hub, and the pins that protect it from being released.

The hub gets a topic over its Watch stream to a server, either by subscribing or by a *one-shot read*, to which the server responds once.
The topic's *view* is this process's copy of it. A subscribed topic is *live* once its view has caught up and receives every change. After a
one-shot read or a released subscription, the view remains as a *cached response*.

A *visible set* is a name for what an ACL token may read. *Sequence numbers* order the events on the hub's streams.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from rostra.common.model.consistency import Consistency
from rostra.common.model.history import Place
from rostra.common.model.topics import NAMED, Entry, Topic
from rostra.errors import RostraError
from rostra.views.one_shot_view import OneShotView
from rostra.views.view import View

EVERYTHING: Final = "*"
"""The visible set of topics for tokens that may see everything. Without a visible set, a topic shows what the anonymous token may see."""


class TopicSubscription:
    """A topic that the hub tracks, whether or not there is a stream. ``view`` is only a ``OneShotView`` until the name is read again or
    subscribed."""

    __slots__ = (
        "__weakref__",
        "answered_as",
        "answered_at",
        "changed_index",
        "confirmed_in",
        "consistency",
        "is_early",
        "is_preloaded",
        "is_question",
        "kept_at",
        "last_used",
        "live_at",
        "loaded",
        "mark",
        "may_share",
        "merged_index",
        "number",
        "offered",
        "parts",
        "parts_size",
        "pins",
        "place",
        "questions",
        "refusal",
        "refused",
        "reloads_at",
        "resumes_to",
        "subscribed_at",
        "token",
        "topic",
        "unread",
        "unread_since",
        "version",
        "view",
        "visible_set",
    )

    def __init__(self, topic: Topic, now: float, response: OneShotView | None = None) -> None:
        self.topic = topic
        if response is not None:
            self.view: View = response
        else:
            self.view = OneShotView(topic) if topic.kind in NAMED else View(topic)
        self.loaded = False
        self.last_used = now
        self.pins = 0
        self.is_preloaded = False
        self.visible_set = ""
        self.is_question = False
        self.questions = self.answered_at = 0
        self.consistency = self.answered_as = Consistency.STALE
        self.mark = self.confirmed_in = self.changed_index = self.merged_index = 0
        self.place: Place | None = None
        self.kept_at: float | None = None
        self.version: object = None
        self.unread, self.unread_since = 0, now
        self.may_share = True
        self.refusal: RostraError | None = None
        self.refused: tuple[str, ...] = ()
        self.forget_stream()

    def forget_stream(self) -> None:
        """Resets the attributes that are valid for only one stream."""
        self.number = 0
        self.subscribed_at = 0
        self.token = ""
        self.live_at: int | None = None
        self.parts: list[Entry] | None = None
        self.parts_size = 0
        self.reloads_at: float | None = None
        self.offered = self.is_early = False
        self.resumes_to: int | None = None

    def make_view(self) -> View:
        """Returns the view, after converting it to a full view if it is only a one-shot response."""
        if isinstance(self.view, OneShotView):
            self.view = self.view.to_view()
        return self.view

    def drop(self) -> None:
        """Empties the view, because its readers may no longer see it."""
        self.outdate()
        self.make_view().drop()

    def outdate(self) -> None:
        """Makes the view unreadable until its next snapshot."""
        self.loaded, self.kept_at, self.answered_at = False, None, 0
        self.confirmed_in = self.changed_index = 0


class Pins:
    """A context manager that protects the subscriptions added to it from being released, until it exits."""

    def __init__(self) -> None:
        self._held: dict[TopicSubscription, None] = {}

    def __iter__(self) -> Iterator[TopicSubscription]:
        return iter(self._held)

    def __enter__(self) -> Pins:
        return self

    def __exit__(self, *_: object) -> None:
        for subscription in self._held:
            subscription.pins -= 1

    def add(self, subscription: TopicSubscription) -> TopicSubscription:
        """Pins a subscription. Adding it again has no effect."""
        if subscription not in self._held:
            self._held[subscription] = None
            subscription.pins += 1
        return subscription

    def remove(self, subscription: TopicSubscription) -> None:
        del self._held[subscription]
        subscription.pins -= 1
