"""Publishes the changes of watched topics, and wakes reads that wait for a topic to change.

A topic gets its publisher with the first subscription (``topic_parts``). The publisher lives for a while after the last watcher left, so
that a watcher that reconnects can resume from the publisher's ring of deltas. All publishers together have a limit in bytes.

A publisher that only the lists of gRPC use gets its changes at the next read, so that writes do not pay for encoding them.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Collection, Iterable, Sequence
from operator import attrgetter
from typing import Final, TypeAlias, overload

from msgspec import Struct

from rostra.catalog.core.state import ApplyResult, CatalogState
from rostra.catalog.store.key_store import KeyChanges
from rostra.catalog.store.topic_indexes import forgotten_name
from rostra.catalog.store.topic_types import normalized, topic_entry
from rostra.catalog.store.visibility import limited
from rostra.catalog.topics.kept_responses import KeptResponses
from rostra.catalog.topics.publisher import MAX_PART_ENTRIES, Audience, EncodedDelta, Feed, Publisher
from rostra.catalog.topics.topic_parts import SILENT_RENAMES, TopicParts
from rostra.catalog.topics.watched_keys import WatchedKeys
from rostra.common.access.caller import Caller
from rostra.common.loop.time_slices import TimeSlice
from rostra.common.model.topics import ACCESS_TOPIC, SHARED_INDEX, SOME_SESSIONS, Entry, Topic

AccessListener: TypeAlias = Callable[[int, Collection[str] | None], None]
"""Gets the log index of a change of access control, and the keys of ``ACCESS_TOPIC`` that changed; None: everything may have changed."""

KEEP_S: Final = 60.0
"""How long a topic without watchers keeps its publisher."""
MAX_BYTES: Final = 128 * 1024 * 1024
"""Memory for all publishers. Beyond it, those without watchers are dropped, then the largest rings. If the entries alone take more, no
further part of a topic is published. Whole topics are never refused: their entries only refer to the state, and grow with it."""
LISTED_BYTES: Final = 500
"""Estimated memory for an entry of a topic with a listing."""
SWEEP_FEEDS: Final = (200, 2000)
"""Least and most feeds that one sweep looks at. The most take about 5 ms."""
SWEEPS: Final = 20
"""Within these limits, this many sweeps cover all feeds. Otherwise the 5,000 of a preloading DNS would cost half a percent of a core."""

_size: Final = attrgetter("size")


class _Deferred(Struct):
    """The changes of a topic since its list was last read."""

    keys: dict[str, int] = {}
    """The entries that are not published yet, with the index of their last change."""
    published: int = 0
    """The number of entries that were published early, because they were too many for one step."""


class Publications:
    """The publishers of one state. ``reload`` switches to another state. ``size`` is about how many bytes of memory they take."""

    def __init__(self, state: CatalogState, max_bytes: int = MAX_BYTES) -> None:
        self._state = state
        self._max_bytes = self._trim_at = max_bytes
        self.size = 0
        self._has_room = True
        self._swept_at = 0.0
        self._trimmed_at = -math.inf
        """The time of the last sweep before memory had to be freed."""
        self._topics: dict[Topic, TopicParts] = {}
        self._sizes: dict[Topic, int] = {}
        """What each topic adds to ``size``."""
        self._unswept: list[Topic] = []
        self._feeds: dict[Topic, Feed] = {}
        """By topic with visible set."""
        self._idle_since: dict[Topic, float] = {}
        self._waiting: dict[Topic, set[asyncio.Future[None]]] = {}
        self._watched_keys = WatchedKeys()
        self._changed: dict[Topic, dict[str, int]] = {}
        """The keys that changed since the last ``flush``, each with the index of its last change."""
        self._repeated: dict[Topic, set[str]] = {}
        """Those of them that changed more than once."""
        self._renamed_index = state.applied_index
        """No node or service was renamed after this index."""
        self._deferred: dict[Topic, _Deferred] = {}
        """Topics that only lists have opened."""
        self._loading: dict[Topic, TopicParts] = {}
        """Topics with feeds that wait for their entries, in the order of their next slices."""
        self.kept = KeptResponses()
        self.on_access_change: AccessListener = lambda index, keys: None

    def __len__(self) -> int:
        return len(self._feeds)

    @overload
    def open(self, topic: Topic) -> Publisher: ...
    @overload
    def open(self, topic: Topic, caller: Caller | None) -> Feed: ...
    def open(self, topic: Topic, caller: Caller | None = None) -> Feed:
        """The feed of what the caller may see of that topic; without a caller, of everything. Listen to it before the next call. Raises
        ``Busy`` if there is no room for it. The feed of a large topic gets its entries in later turns of the event loop."""
        self._trim()
        topic = normalized(topic)
        self._publish_deferred(topic)
        self._deferred.pop(topic, None)
        seen = topic if caller is None else limited(topic, caller)
        parts = self._topics.get(topic) or TopicParts(topic, self._present_state)
        if topic.kind in SHARED_INDEX:
            parts.advance()
        feed = self._feeds.get(seen)
        self._idle_since.pop(seen, None)
        if feed is None:
            feed = parts.open_part(seen, caller, has_room=self._has_room) if caller is not None and seen.visible_set else parts.open_whole()
            self._topics[topic], self._feeds[seen] = parts, feed
            self._watched_keys.add(topic)
            self._measure(topic)
            self._load_later(parts)
        if isinstance(feed, Audience) and topic.kind in SILENT_RENAMES:
            feed.renamed_index = self._renamed_index
        return feed

    def open_for_list(self, topic: Topic) -> Publisher:
        """Opens a normalized topic without watching it. Call ``refresh`` before each later read."""
        is_only_listed = topic not in self._topics or topic in self._deferred
        publisher = self.open(topic)
        if is_only_listed:
            self._deferred[topic] = _Deferred()
        return publisher

    def whole(self, topic: Topic) -> Publisher | None:
        """Returns the publisher of all entries of a normalized topic, if it is open."""
        feed = self._feeds.get(topic)
        return None if feed is None else feed.origin

    def after(self, topic: Topic, caller: Caller, index: int) -> Sequence[EncodedDelta] | None:
        """As ``Publisher.after``, for an open topic of keys. If a view has followed only the caller's part, that may reach further back."""
        whole = self._feeds[topic].origin
        if (deltas := whole.after(index)) is not None:
            return deltas
        part = self._feeds.get(limited(topic, caller))
        if part is None or (deltas := part.after(index)) is None:
            return None
        return [*deltas, EncodedDelta(max(whole.index, part.origin.index), b"")]

    def refresh(self, topic: Topic) -> None:
        """Brings that publisher up to date, and restarts the time for which it stays open without watchers."""
        if (deferred := self._deferred.get(topic)) is not None:
            deferred.published = 0
            self._publish_deferred(topic)
        self._idle_since.pop(topic, None)

    def has_room_for_listing(self, entries: int) -> bool:
        """Whether a listing of so many entries is likely to fit. False for ``KEEP_S`` after memory had to be freed, or each read of a list
        that is too large would load it again."""
        return self._swept_at - self._trimmed_at >= KEEP_S and self.size + LISTED_BYTES * entries <= self._max_bytes * 3 // 4

    def _load_later(self, parts: TopicParts) -> None:
        if parts.is_loading:
            if not self._loading:
                asyncio.get_running_loop().call_soon(self._load_slice)
            self._loading[parts.topic] = parts

    def _load_slice(self) -> None:
        """The topics take turns. Between two callbacks, all changes have been published."""
        parts, time_slice = self._loading.pop(next(iter(self._loading))), TimeSlice()
        if self._loading:
            asyncio.get_running_loop().call_soon(self._load_slice)
        while parts.is_loading:
            parts.load_step()
            if time_slice.is_over():
                break
        self._load_later(parts)
        self.count(parts.topic)

    def count(self, topic: Topic) -> None:
        """Takes note that the publishers of a topic may have grown."""
        self._measure(Topic(topic.kind, topic.name) if topic.visible_set else topic)
        self._trim()

    def _measure(self, topic: Topic) -> None:
        self.size -= self._sizes.pop(topic, 0)
        if (parts := self._topics.get(topic)) is not None:
            size = self._sizes[topic] = parts.size
            self.size += size

    def _present_state(self) -> CatalogState:
        return self._state

    def publish(self, index: int, applied: ApplyResult) -> None:
        """Takes the changes of one log entry. The caller must call ``flush`` before its next await."""
        for topic, keys in applied.touched.items():
            if topic in self._topics or topic == ACCESS_TOPIC:
                self._note(topic, dict.fromkeys(keys, index))
            self.kept.changed(topic, index)
            self._wake(topic)
        if applied.keys:
            self._publish_keys(index, applied.keys)
        if renamed := self._state.store.renamed:  # a later entry of the batch could undo the rename, which a resumed view may have seen
            self._renamed_index = index
            for topic in {topic for topic, _ in renamed if topic in self._topics}:
                self._topics[topic].note_rename(index)
            self.flush()

    def _note(self, topic: Topic, keys: dict[str, int]) -> None:
        if topic.kind in SOME_SESSIONS:  # they publish nothing about hidden entries, so a snapshot could not repair a view
            self._publish_changed(topic, keys)
        elif (changed := self._changed.get(topic)) is None:
            self._changed[topic] = keys
        else:
            if repeated := changed.keys() & keys.keys():
                self._repeated.setdefault(topic, set()).update(repeated)
            changed.update(keys)

    def _publish_keys(self, index: int, changes: KeyChanges) -> None:
        """Publishes at once, so that who watches a key sees each of its values."""
        for topic, touched in self._watched_keys.touched(changes).items():
            if (parts := self._topics.get(topic)) is not None:
                parts.publish_keys(index, touched)
                self.count(topic)
            self._wake(topic)
        self._advance_keys(prefix for prefix, _ in changes.removed)

    def _advance_keys(self, prefixes: Iterable[bytes]) -> None:
        self._advance([topic for prefix in prefixes for topic in self._watched_keys.overlapping(prefix)])

    def _advance(self, topics: Sequence[Topic]) -> None:
        """Gives views the index that a plain read shows. It also rises if a parent is deleted, or if old removals are folded."""
        for topic in topics:
            self._publish_deferred(topic)
            if (parts := self._topics.get(topic)) is not None and not parts.is_loading:
                parts.advance()
                self.count(topic)

    def flush(self) -> None:
        """Publishes the changes of all entries since the last call, as one delta for each topic of the catalog."""
        changed, self._changed = self._changed, {}
        access = changed.pop(ACCESS_TOPIC, None)
        store = self._state.store
        for topic, keys in changed.items():
            if topic in self._deferred and not self._topics[topic].is_loading:
                self._defer(topic, keys)
            else:
                self._publish_changed(topic, keys)
        self._repeated.clear()
        while store.renamed:
            topic, key = store.renamed.pop()
            if (parts := self._topics.get(topic)) is not None:
                parts.judge_again(key)
                self._load_later(parts)
        if access is not None:
            self._publish(ACCESS_TOPIC, max(access.values()), ())
            self.on_access_change(max(access.values()), access.keys())
        if prefixes := store.keys.deletions.forgotten.take_raised():
            self._advance_keys(prefixes)
        if names := tuple(self._state.topics.forgotten.take_raised()):
            self._advance([topic for topic in self._topics if forgotten_name(topic).startswith(names)])

    def _defer(self, topic: Topic, keys: dict[str, int]) -> None:
        """Drops the publisher once following the changes costs more than encoding the whole list."""
        deferred = self._deferred[topic]
        deferred.keys.update(keys)
        if len(deferred.keys) > MAX_PART_ENTRIES:
            deferred.published += len(deferred.keys)
            if deferred.published > len(self._feeds[topic].origin) // 2:
                self._drop(topic)
            else:
                self._publish_deferred(topic)

    def _publish_deferred(self, topic: Topic) -> None:
        if (deferred := self._deferred.get(topic)) is not None and deferred.keys:
            keys, deferred.keys = deferred.keys, {}
            self._publish_changed(topic, keys)

    def _publish_changed(self, topic: Topic, keys: dict[str, int]) -> None:
        store = self._state.store
        self._publish(topic, max(keys.values()), [topic_entry(store, topic, key, index) for key, index in keys.items()])

    def _publish(self, topic: Topic, index: int, entries: Sequence[Entry]) -> None:
        if (parts := self._topics.get(topic)) is not None:
            parts.publish(index, entries, self._repeated.get(topic, ()))
            self.count(topic)

    def reload(self, state: CatalogState) -> None:
        """Replaces the state. Every watcher gets a new snapshot of its topics."""
        self._state = state
        self._changed, self._repeated = {}, {}
        self._renamed_index = state.applied_index
        for topic in tuple(self._deferred):
            self._drop(topic)
        self.kept.forget_all()
        for parts in self._topics.values():
            parts.reload()
            self._load_later(parts)
        self.on_access_change(state.topics.of(ACCESS_TOPIC), None)
        for topic in tuple(self._waiting):
            self._wake(topic)

    async def changed(self, topics: Sequence[Topic]) -> None:
        """Waits for the next change of one of the topics. The caller must have read them after its last await, or it can miss a change."""
        future = asyncio.get_running_loop().create_future()
        topics = [normalized(topic) for topic in topics]
        for topic in topics:
            self._waiting.setdefault(topic, set()).add(future)
            self._watched_keys.add(topic)
        try:
            await future
        finally:
            for topic in topics:
                waiting = self._waiting.get(topic)
                if waiting is not None:
                    waiting.discard(future)
                    if not waiting:
                        del self._waiting[topic]
                        self._unwatch(topic)

    def sweep(self, now: float) -> None:
        """Drops publishers that had no watcher for ``KEEP_S``, and counts the bytes again. Many feeds take several calls."""
        self._swept_at = now
        unswept = self._unswept or list(self._feeds)
        count = min(max(SWEEP_FEEDS[0], len(self._feeds) // SWEEPS), SWEEP_FEEDS[1])
        self._unswept = unswept[count:]
        for seen in unswept[:count]:
            if (feed := self._feeds.get(seen)) is None or feed.watched:
                self._idle_since.pop(seen, None)
            elif now - self._idle_since.setdefault(seen, now) >= KEEP_S:
                self._drop(seen)
            if feed is not None and feed.origin.listings:
                feed.origin.drop_idle_listings(now, KEEP_S)
            self._measure(Topic(seen.kind, seen.name))
        if not self._unswept:
            self._trim_at, self._has_room = self._max_bytes, True
            self._trim()

    def _trim(self) -> None:
        """If the publishers are too large, frees a quarter of the limit, so that this is not done after each change."""
        if self.size <= self._trim_at:
            return
        self._trimmed_at = self._swept_at
        for seen in [seen for seen, feed in self._feeds.items() if not feed.watched]:
            self._drop(seen)
        publishers = sorted((each for parts in self._topics.values() for each in parts.publishers), key=_size, reverse=True)
        self.size = sum(map(_size, publishers))
        for free in (Publisher.drop_bytes, Publisher.drop_past):
            for publisher in publishers:
                if self.size <= self._max_bytes * 3 // 4:
                    break
                self.size -= publisher.size
                free(publisher)
                self.size += publisher.size
        self._sizes = {topic: parts.size for topic, parts in self._topics.items()}
        self.size = sum(self._sizes.values())
        self._has_room = self.size <= self._max_bytes
        self._trim_at = max(self._max_bytes, self.size + self._max_bytes // 4)

    def _drop(self, seen: Topic) -> None:
        topic = Topic(seen.kind, seen.name)
        self._idle_since.pop(seen, None)
        if self._topics[topic].close(self._feeds.pop(seen)):
            del self._topics[topic]
            self._deferred.pop(topic, None)
            self._unwatch(topic)
        self._measure(topic)

    def _unwatch(self, topic: Topic) -> None:
        if topic not in self._topics and topic not in self._waiting:
            self._watched_keys.discard(topic)

    def _wake(self, topic: Topic) -> None:
        waiting = self._waiting.pop(topic, None)
        if waiting is not None:
            self._unwatch(topic)
            for future in waiting:
                if not future.done():
                    future.set_result(None)
