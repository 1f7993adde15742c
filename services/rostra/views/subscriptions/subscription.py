"""The state of one topic (a watchable part of the catalog) in a hub, and the *pins*: counts of its users, which protect it from being
*released* (unsubscribed).

The hub gets a topic over its Watch stream to a server, either by subscribing or by a *one-shot read*, to which the server responds once.
The topic's *view* is this process's copy of it. A subscribed topic is *live* once its view has caught up and receives every change. After a
one-shot read or a released subscription, the view remains as a *cached response*.

A *visible set* is a name for what an ACL token may read. *Sequence numbers* order the events on the hub's streams.
"""

from collections.abc import Iterator
from typing import Final

from rostra.common.model.consistency import Consistency
from rostra.common.model.log_position import LogPosition
from rostra.common.model.topics import NAMED, Entry, Topic
from rostra.errors import RostraError
from rostra.views.one_shot_view import OneShotView
from rostra.views.view import View

EVERYTHING: Final = "*"
"""The visible set of topics for tokens that may see everything. Without a visible set, a topic shows what the anonymous token may see."""


class TopicSubscription:
    """A topic that the hub tracks, whether or not there is a stream. For a single service, node or address, ``view`` is a ``OneShotView``,
    a cheaper form that caches nothing, until the name is read again or subscribed."""

    __slots__ = (
        "__weakref__",
        "cached_at",
        "changed_index",
        "confirmed_round",
        "consistency",
        "is_one_shot",
        "is_preloaded",
        "last_used",
        "live_seq",
        "loaded",
        "mark",
        "may_resume",
        "may_share",
        "merged_index",
        "number",
        "one_shot_count",
        "parts",
        "parts_size",
        "pins",
        "position",
        "refusal",
        "rejected_tokens",
        "reload_started_at",
        "response_consistency",
        "response_seq",
        "resumes_to",
        "sent_to_lagging_server",
        "subscribed_seq",
        "token",
        "topic",
        "unread_bytes",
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
        """Whether the view has a snapshot, and may be read."""
        self.last_used = now
        self.pins = 0
        """The number of users that protect the topic from being released."""
        self.is_preloaded = False
        """Whether one of the pins belongs to ``rostra.views.preloader``."""
        self.visible_set = ""
        """The visible set of the last snapshot."""
        self.is_one_shot = False
        """Whether the current request is a one-shot read."""
        self.one_shot_count = 0
        """The number of recent one-shot reads. After a few, the topic is subscribed."""
        self.response_seq = 0
        """The sequence number of the last one-shot request that got a response."""
        self.consistency = Consistency.STALE
        """The consistency that the pending one-shot read demands."""
        self.response_consistency = Consistency.STALE
        """The consistency that the last one-shot response proved."""
        self.mark = 0
        """Identifies the cached response in the messages of the stream."""
        self.confirmed_round = 0
        """The round in which a server confirmed the cached response; 0 if none did. A round is the period in which a server remembers its
        confirmations, normally one stream (``confirmations``)."""
        self.changed_index = 0
        """The log index of the last change that a server has reported without its content."""
        self.merged_index = 0
        """The log index of the last delta that combined several changes."""
        self.position: LogPosition | None = None
        """The log position of the last snapshot or delta."""
        self.cached_at: float | None = None
        """When the cached response was last known to be current. None if there is none, or the view is loaded again."""
        self.version: object = None
        """The version of the cached response, if it came from a catalog in this process."""
        self.unread_bytes = 0
        """The size in bytes of the changes since the last read."""
        self.unread_since = now
        """The time of that read."""
        self.may_share = True
        """Whether the next request allows the server to refer to an identical subscription instead of sending a snapshot."""
        self.refusal: RostraError | None = None
        """Why the topic was dropped, unless the cause was a change of permissions."""
        self.rejected_tokens: tuple[str, ...] = ()
        """The token secrets that the server has rejected for this topic since its last response."""
        self.reset_stream_state()

    def reset_stream_state(self) -> None:
        """Resets the attributes that are valid for only one stream."""
        self.number = 0
        """The topic's number on the stream; 0 if it is not on the stream."""
        self.subscribed_seq = 0
        """The sequence number of the request; 0 until it is sent."""
        self.token = ""
        """The token secret with which the topic was requested."""
        self.live_seq: int | None = None
        """The sequence number at which the topic became live; None until then."""
        self.parts: list[Entry] | None = None
        """The entries of an incomplete snapshot."""
        self.parts_size = 0
        """The size of those entries in bytes."""
        self.reload_started_at: float | None = None
        """When a live topic started to receive a new snapshot."""
        self.may_resume = False
        """Whether the request allows the server to resume from the view's index instead of sending a snapshot."""
        self.sent_to_lagging_server = False
        """Whether the one-shot read was sent to a server that may lag behind this process."""
        self.resumes_to: int | None = None
        """The log index that the deltas of a resumed topic must reach."""

    def ensure_full_view(self) -> View:
        """Returns the view, after converting it to a full view if it is only a one-shot response."""
        if isinstance(self.view, OneShotView):
            self.view = self.view.to_view()
        return self.view

    def drop(self) -> None:
        """Empties the view, because its readers may no longer see it."""
        self.invalidate()
        self.ensure_full_view().drop()

    def invalidate(self) -> None:
        """Makes the view unreadable until its next snapshot."""
        self.loaded, self.cached_at, self.response_seq = False, None, 0
        self.confirmed_round = self.changed_index = 0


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
