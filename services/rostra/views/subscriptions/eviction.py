"""Keeps a hub's copies of catalog data within their limits in number and bytes (docs/design/views.md#limits-in-bytes).

A *topic* is a subscribed part of the catalog, and a *view* is its copy. Topics are *released* (unsubscribed) when they have been idle for a
while, or, least recently used first, when there are too many. A *pinned* topic is in use: it is never released as idle, and does not count
towards the limit in number. If the topics in use need too much memory, the largest is *refused*, and its reads fail with ``Busy``.

The views of keys and sessions have one limit in bytes, and all others have another. So the keys that applications watch never evict service
discovery data.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final

from rostra.common.model.topics import ENTRY_BYTES, KEYS_AND_SESSIONS, NAMED, Entry, Topic, TopicKind, weight
from rostra.errors import VIEW_LIMIT, Busy, NoRoomForView
from rostra.views import metrics
from rostra.views.limits import REFUSED_S
from rostra.views.subscriptions.subscription import TopicSubscription
from rostra.views.view import name_bytes, size_of

UNREAD_S: Final = 2.0
UNREAD_BYTES: Final = 32 * 1024
"""A topic that has not been read for ``UNREAD_S`` is released once its changes since the last read exceed both this size and the size of a
new snapshot."""

_DISCOVERY: Final = frozenset({TopicKind.NODES, TopicKind.SERVICES, TopicKind.CHECKS, *NAMED})
"""The kinds of topics for service discovery. They have a limit in number of their own."""


class Evictor:
    """Chooses the topics to remove. The callback ``release`` removes an idle topic from ``topics``, and ``refuse`` removes one that is in
    use."""

    def __init__(
        self,
        topics: Mapping[Topic, TopicSubscription],
        release: Callable[[TopicSubscription], None],
        refuse: Callable[[TopicSubscription, Busy], None],
        *,
        max_topics: int,
        view_bytes: int,
    ) -> None:
        self._topics = topics
        self._release = release
        self._refuse = refuse
        self._max_topics = self._trim_at = max_topics
        """``_trim_at`` is the number of topics at which the limit is enforced next."""
        self._peak_pinned = self._previous_peak_pinned = 0
        """The peak number of pinned key and session topics since the last sweep, and in the period before it. That many may stay while
        idle, because thousands of watchers that got their responses together are about to send their next request."""
        self.view_bytes = view_bytes
        self._headroom_bytes = {True: view_bytes, False: view_bytes}
        """By how many bytes the views may grow before they are measured again. The key is True for keys and sessions, and False for all
        others."""
        self._refused: dict[int, tuple[float, str, type[Busy]]] = {}
        """The recent refusals, each with its expiry time, message and error type. Keyed by the hash of the topic, because its name may be
        what was too large."""

    def size(self, *, of_keys: bool) -> int:
        return _size(self._topics_in_group(of_keys=of_keys))

    def record_refusal(self, topic: Topic, error: Busy, now: float) -> None:
        """Makes ``admit`` repeat the error for ``REFUSED_S``."""
        self._refused[hash(topic)] = (now + REFUSED_S, str(error), type(error))
        if isinstance(error, NoRoomForView):
            metrics.TOO_LARGE.inc()

    def admit(self, topic: Topic, now: float) -> None:
        """Raises ``Busy`` if there was no room for the topic lately."""
        if self._refused and now < (refused := self._refused.get(hash(topic), (now, "", Busy)))[0]:
            raise refused[2](refused[1], retry_after_s=refused[0] - now)

    def make_room(self) -> None:
        """Releases topics if there are too many. Call it before a topic is added."""
        if len(self._topics) >= self._trim_at:
            self._trim()

    def sweep(self, now: float, idle_s: float) -> None:
        """Releases the topics that are idle, and measures the others again."""
        for subscription in [each for each in self._topics.values() if not each.pins and now - each.last_used >= idle_s]:
            self._release(subscription)
        self._refused = {key: refused for key, refused in self._refused.items() if now < refused[0]}
        self._peak_pinned, self._previous_peak_pinned = 0, self._peak_pinned
        self._trim()
        for of_keys in self._headroom_bytes:
            self._enforce_byte_limit(of_keys=of_keys)

    def on_unread_change(self, unread: Sequence[TopicSubscription], changed: Iterable[Entry]) -> None:
        """Adds a change to the unread bytes of each topic. Releases a topic once these exceed both ``UNREAD_BYTES`` and the size of a new
        snapshot."""
        size = ENTRY_BYTES + sum(map(weight, changed))
        for each in unread:
            each.unread_bytes = size + (each.unread_bytes if each.unread_since == each.last_used else 0)
            each.unread_since = each.last_used
            if each.unread_bytes > max(UNREAD_BYTES, each.view.size):
                self._release(each)

    def on_snapshot_part(self, subscription: TopicSubscription, size: int, *, is_last: bool) -> None:
        """Records that a part of a snapshot has arrived, which may release or refuse any topic. A snapshot evicts idle views only with its
        last part, when it is known to fit."""
        self.on_growth(subscription, (subscription.parts_size if is_last else size) + name_bytes(subscription.topic), is_complete=is_last)

    def on_growth(self, subscription: TopicSubscription, size: int, *, is_complete: bool = True) -> None:
        """Records that a view has grown by ``size`` bytes. This may release or refuse any topic."""
        of_keys = subscription.topic.kind in KEYS_AND_SESSIONS
        self._headroom_bytes[of_keys] -= size
        if self._headroom_bytes[of_keys] < 0:
            self._enforce_byte_limit(of_keys=of_keys, completed=subscription if is_complete else None)

    def _enforce_byte_limit(self, *, of_keys: bool, completed: TopicSubscription | None = None) -> None:
        """Measures the views, and removes some if they exceed the limit.

        First refuses the largest views that would not fit even if all idle ones were released. Then, if the total is still too large,
        releases idle ones down to 7/8 of the limit. Snapshots in progress do not count for the second step, except that of ``completed``.
        """
        limit = self.view_bytes
        while (size := _size(needed := [each for each in self._topics_in_group(of_keys=of_keys) if self._needs_room(each)])) > limit:
            for each in sorted(needed, key=lambda each: -_size((each,))):
                size -= _size((each,))
                self._refuse_largest(each)
                if size <= limit:
                    break
        while (
            size := _size(group := self._topics_in_group(of_keys=of_keys)) - sum(each.parts_size for each in group if each is not completed)
        ) > limit:
            for each in sorted((each for each in group if not self._needs_room(each)), key=lambda each: each.last_used):
                size -= _size((each,))
                self._release(each)
                if size <= limit * 7 // 8:
                    break
        self._headroom_bytes[of_keys] = max(limit - _size(group), limit // 64)

    def _needs_room(self, subscription: TopicSubscription) -> bool:
        """Whether the topic is in use, is being received, or is too large on its own. The pin of the DNS preloader does not count as use,
        so a preloaded view makes room for one that is read."""
        is_in_use = subscription.pins > subscription.is_preloaded
        return is_in_use or subscription.parts_size > 0 or subscription.view.size > self.view_bytes

    def _refuse_largest(self, subscription: TopicSubscription) -> None:
        what = "keys and sessions" if subscription.topic.kind in KEYS_AND_SESSIONS else "parts of the catalog"
        text = f"the watched {what} need more than {self.view_bytes} bytes at this agent ({VIEW_LIMIT}); this is the largest"
        self._refuse(subscription, NoRoomForView(text, retry_after_s=REFUSED_S))

    def _topics_in_group(self, *, of_keys: bool) -> list[TopicSubscription]:
        return [each for each in self._topics.values() if (each.topic.kind in KEYS_AND_SESSIONS) is of_keys]

    def _trim(self) -> None:
        """Enforces the limit in number. Releases several topics at a time, so that the search for the least recently used costs little for
        each."""
        step = max(1, self._max_topics // 32)
        unpinned = sorted((each for each in self._topics.values() if not each.pins), key=lambda each: each.last_used)
        self._peak_pinned = max(self._peak_pinned, sum(each.topic.kind not in _DISCOVERY for each in self._topics.values() if each.pins))
        returning = max(self._peak_pinned, self._previous_peak_pinned) + 2 * step
        for is_discovery, limit in ((True, self._max_topics), (False, max(self._max_topics, returning))):
            group = [each for each in unpinned if (each.topic.kind in _DISCOVERY) is is_discovery]
            for subscription in group[: max(0, len(group) - limit + step)][: 8 * step]:
                self._release(subscription)
        self._trim_at = max(self._max_topics, len(self._topics) + step)


def _size(subscriptions: Sequence[TopicSubscription]) -> int:
    return size_of(each.view for each in subscriptions) + sum(each.parts_size + name_bytes(each.topic) for each in subscriptions)
