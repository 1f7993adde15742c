"""The state of one topic in a hub."""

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
"""The visible set of topics for tokens that may see everything. Without one, a topic shows what the anonymous token may see."""


class TopicSubscription:
    """A topic that the hub keeps up to date, whether or not there is a stream. ``visible_set`` is that of its last snapshot. ``loaded``:
    the view has a snapshot, and may be read. ``view`` is only an ``OneShotView`` until the name comes again or is subscribed.

    ``number`` is its number on the stream (0: not on the stream), and ``token`` the secret that it was subscribed with. ``subscribed_at``
    and ``live_at`` are positions; ``live_at`` is None until the topic is live. ``parts`` are the entries of an incomplete snapshot.
    ``offered``: the server may resume the topic instead of sending a snapshot.
    ``resumes_to`` is the index that the deltas of a resumed topic have to reach.

    ``is_question``: the request on the stream asks only once; its ``subscribed_at`` is 0 until it is sent. ``questions`` counts them, and
    ``answered_at`` is the position at which the last answered one was sent. ``kept_at`` is the time of a kept view, until the view is
    ``loaded`` again; else None. ``version`` is that of a kept view in a catalog of this process. ``is_early``: the question was sent to a
    server that may lag behind this process. ``consistency`` is what the open question demands, and ``answered_as`` what its response
    proved.

    ``mark`` names a kept view on the stream, and ``confirmed_in`` is the round in which a server confirmed it (``confirmations``).
    ``changed_index`` is that of the last change that a server has reported without its content, and ``merged_index`` that
    of the last delta that stood for several. ``place`` is the log entry of the last snapshot or delta.

    ``parts_size`` is the weight of ``parts``. ``reloads_at`` is the time at which a live topic began to get a new snapshot. ``unread`` is
    the weight of the changes since the read at ``unread_since``. ``may_share``: the next request allows the server to refer to another
    subscription. ``refusal`` is why the topic was given up, unless its permissions changed. ``refused`` are the secrets that the server has
    not accepted for the topic since its last response. ``is_preloaded``: one of the ``pins`` is that of ``rostra.views.preloader``.
    """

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
        """Resets all that belongs to the stream."""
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
        """Returns the view. Makes it of the first response, if there is only that."""
        if isinstance(self.view, OneShotView):
            self.view = self.view.to_view()
        return self.view

    def drop(self) -> None:
        """Empties the view, because its readers may no longer see it."""
        self.outdate()
        self.make_view().drop()

    def outdate(self) -> None:
        """Lets nobody read the view until its next snapshot."""
        self.loaded, self.kept_at, self.answered_at = False, None, 0
        self.confirmed_in = self.changed_index = 0


class Pins:
    """A context that keeps its subscriptions from being released."""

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
