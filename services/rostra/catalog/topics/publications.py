"""Publishes the changes of watched topics, and wakes the blocking queries that wait for a topic to change.

A watcher pulls from a *feed*: the publisher of a whole topic, or the part of it that the watcher's token may see (its *visible set*).

A topic gets its publisher with the first subscription (``topic_parts``). The publisher lives for a while after the last watcher has left,
so that a watcher that reconnects can resume from the publisher's ring buffer of deltas. The total memory of all publishers is limited.

If only the list methods of gRPC use a publisher, its changes are deferred until the next read, so that writes do not pay for encoding them.
A *listing* is a publisher's cache of its records for those methods. A *sweep* is the periodic pass that drops idle feeds.
"""

import asyncio
import math
from collections.abc import Callable, Collection, Iterable, Sequence
from operator import attrgetter
from typing import Final, overload

from msgspec import Struct

from rostra.catalog.core.state import ApplyResult, CatalogState
from rostra.catalog.store.key_store import KeyChanges
from rostra.catalog.store.topic_indexes import forgotten_name
from rostra.catalog.store.topic_types import normalized, topic_entry
from rostra.catalog.store.visibility import limited, reads_whole_catalog
from rostra.catalog.topics.kept_responses import KeptResponses
from rostra.catalog.topics.publisher import MAX_PART_ENTRIES, Audience, EncodedDelta, Feed, Publisher
from rostra.catalog.topics.topic_parts import SILENT_RENAMES, TopicParts
from rostra.catalog.topics.watched_keys import WatchedKeys
from rostra.common.access.caller import Caller
from rostra.common.loop.time_slices import TimeSlice
from rostra.common.model.topics import ACCESS_TOPIC, SHARED_INDEX, SOME_SESSIONS, Entry, Topic

type AccessListener = Callable[[int, Collection[str] | None], None]
"""Called with the log index of a change of access control and the changed keys of ``ACCESS_TOPIC``, or None if anything may have
changed."""

IDLE_TIMEOUT_S: Final = 60.0
"""How long a topic without watchers keeps its publisher."""
MAX_BYTES: Final = 128 * 1024 * 1024
"""The memory limit for all publishers.

Above it, publishers without watchers are dropped first, and then the largest ring buffers. If the entries alone exceed it, new feeds for
restricted tokens are refused. Feeds of whole topics are never refused: their entries only refer to the state, and grow with it.
"""
LISTED_ENTRY_BYTES: Final = 500
"""Estimated memory for an entry of a topic with a listing."""
FEEDS_PER_SWEEP: Final = (200, 2000)
"""The minimum and maximum number of feeds that one sweep inspects. The maximum takes about 5 ms."""
SWEEPS_PER_CYCLE: Final = 20
"""Within those limits, this many sweeps cover all feeds. Sweeping all 5,000 feeds of a preloading DNS server each time would cost half a
percent of a core."""

_size: Final = attrgetter("size")


class _Deferred(Struct):
    """The changes of a topic since its list was last read."""

    keys: dict[str, int] = {}
    """The entries that are not published yet, with the index of their last change."""
    published: int = 0
    """The number of entries that were published early, because they were too many for one step."""


class Publications:
    """All publishers of one catalog state. ``reload`` switches to another state. ``size`` is their approximate memory in bytes."""

    def __init__(self, state: CatalogState, max_bytes: int = MAX_BYTES) -> None:
        self._state = state
        self._max_bytes = self._trim_at = max_bytes
        """Memory is freed when ``size`` exceeds ``_trim_at``, which is raised above the limit while too little can be freed."""
        self.size = 0
        self._has_room = True
        """Whether there is memory for new feeds of restricted tokens."""
        self._swept_at = 0.0
        self._trimmed_at = -math.inf
        """The time of the last sweep before memory had to be freed."""
        self._topics: dict[Topic, TopicParts] = {}
        self._sizes: dict[Topic, int] = {}
        """The contribution of each topic to ``size``."""
        self._unswept: list[Topic] = []
        """The feeds that the current cycle of sweeps has yet to inspect."""
        self._feeds: dict[Topic, Feed] = {}
        """The feeds, by their topic tagged with its visible set."""
        self._idle_since: dict[Topic, float] = {}
        self._waiting: dict[Topic, set[asyncio.Future[None]]] = {}
        """The blocking queries that wait for each topic."""
        self._watched_keys = WatchedKeys()
        self._changed: dict[Topic, dict[str, int]] = {}
        """The keys that changed since the last ``flush``, each with the index of its last change."""
        self._repeated: dict[Topic, set[str]] = {}
        """The keys in ``_changed`` that changed more than once."""
        self._renamed_index = state.applied_index
        """No node or service was renamed after this index."""
        self._deferred: dict[Topic, _Deferred] = {}
        """The unpublished changes of the topics that only list methods have opened."""
        self._loading: dict[Topic, TopicParts] = {}
        """Topics with feeds that are still loading their entries, in the order in which they get their next time slice."""
        self.kept_responses = KeptResponses()
        """The responses that clients cache without a subscription. They are notified when the topic changes."""
        self.on_access_change: AccessListener = lambda index, keys: None

    def __len__(self) -> int:
        return len(self._feeds)

    @overload
    def open(self, topic: Topic) -> Publisher: ...
    @overload
    def open(self, topic: Topic, caller: Caller | None) -> Feed: ...
    def open(self, topic: Topic, caller: Caller | None = None) -> Feed:
        """Returns the feed of what the caller may see of a topic. Without a caller, returns the feed of the whole topic.

        Add a listener before the next call, which may drop feeds without watchers. Raises ``Busy`` if there is no memory for the feed. The
        feed of a large topic loads its entries in later iterations of the event loop.
        """
        self._trim()
        topic = normalized(topic)
        self._publish_deferred(topic)
        self._deferred.pop(topic, None)
        feed_topic = topic if caller is None else limited(topic, caller)
        parts = self._topics.get(topic) or TopicParts(topic, self._current_state)
        # These topics share the index of a larger one, which may have risen without a change to them.
        if topic.kind in SHARED_INDEX:
            parts.advance()
        feed = self._feeds.get(feed_topic)
        self._idle_since.pop(feed_topic, None)
        if feed is None:
            feed = (
                parts.open_part(feed_topic, caller, has_room=self._has_room or reads_whole_catalog(feed_topic))
                if caller is not None and feed_topic.visible_set
                else parts.open_whole()
            )
            self._topics[topic], self._feeds[feed_topic] = parts, feed
            self._watched_keys.add(topic)
            self._measure(topic)
            self._load_later(parts)
        # In these topics, a rename can change what a restricted token sees without a delta, so older views must not resume.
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
        """Returns the deltas of an open topic of keys after ``index``, or None if they are no longer available.

        Falls back to the feed for the caller's visible set, whose deltas may reach further back than those of the whole topic.
        """
        whole = self._feeds[topic].origin
        if (deltas := whole.after(index)) is not None:
            return deltas
        part = self._feeds.get(limited(topic, caller))
        if part is None or (deltas := part.after(index)) is None:
            return None
        return [*deltas, EncodedDelta(max(whole.index, part.origin.index), b"")]

    def refresh(self, topic: Topic) -> None:
        """Brings the topic's publisher up to date, and restarts its idle timeout."""
        if (deferred := self._deferred.get(topic)) is not None:
            deferred.published = 0
            self._publish_deferred(topic)
        self._idle_since.pop(topic, None)

    def has_room_for_listing(self, entries: int) -> bool:
        """Whether a listing with this many entries is likely to fit into memory.

        Returns False for ``IDLE_TIMEOUT_S`` after memory had to be freed. Otherwise, each read of a list that is too large would load it
        again.
        """
        return self._swept_at - self._trimmed_at >= IDLE_TIMEOUT_S and self.size + LISTED_ENTRY_BYTES * entries <= self._max_bytes * 3 // 4

    def _load_later(self, parts: TopicParts) -> None:
        if parts.is_loading:
            if not self._loading:
                asyncio.get_running_loop().call_soon(self._load_slice)
            self._loading[parts.topic] = parts

    def _load_slice(self) -> None:
        """Loads the next topic for one time slice, in rotation. This runs as its own callback, so all changes have been published before
        it."""
        parts, time_slice = self._loading.pop(next(iter(self._loading))), TimeSlice()
        if self._loading:
            asyncio.get_running_loop().call_soon(self._load_slice)
        while parts.is_loading:
            parts.load_step()
            if time_slice.is_over():
                break
        self._load_later(parts)
        self.update_size(parts.topic)

    def update_size(self, topic: Topic) -> None:
        """Measures the publishers of a topic again because they may have grown, and frees memory if necessary."""
        self._measure(Topic(topic.kind, topic.name) if topic.visible_set else topic)
        self._trim()

    def _measure(self, topic: Topic) -> None:
        self.size -= self._sizes.pop(topic, 0)
        if (parts := self._topics.get(topic)) is not None:
            size = self._sizes[topic] = parts.size
            self.size += size

    def _current_state(self) -> CatalogState:
        return self._state

    def publish(self, index: int, applied: ApplyResult) -> None:
        """Collects the changes of one log entry. The caller must call ``flush`` before its next await."""
        for topic, keys in applied.touched.items():
            if topic in self._topics or topic == ACCESS_TOPIC:
                self._collect_change(topic, dict.fromkeys(keys, index))
            self.kept_responses.changed(topic, index)
            self._wake(topic)
        if applied.keys:
            self._publish_keys(index, applied.keys)
        # flush now: a later log entry could undo the rename, but a view may have seen it elsewhere
        if renamed := self._state.store.renamed:
            self._renamed_index = index
            for topic in {topic for topic, _ in renamed if topic in self._topics}:
                self._topics[topic].note_rename(index)
            self.flush()

    def _collect_change(self, topic: Topic, keys: dict[str, int]) -> None:
        # The topics of one session or of one node's sessions are not batched. They publish nothing about hidden entries, so a snapshot
        # could not repair a view.
        if topic.kind in SOME_SESSIONS:
            self._publish_changed(topic, keys)
        elif (changed := self._changed.get(topic)) is None:
            self._changed[topic] = keys
        else:
            if repeated := changed.keys() & keys.keys():
                self._repeated.setdefault(topic, set()).update(repeated)
            changed.update(keys)

    def _publish_keys(self, index: int, changes: KeyChanges) -> None:
        """Publishes immediately instead of at ``flush``, so that the watchers of a key see each of its values."""
        for topic, touched in self._watched_keys.touched(changes).items():
            if (parts := self._topics.get(topic)) is not None:
                parts.publish_keys(index, touched)
                self.update_size(topic)
            self._wake(topic)
        self._advance_keys(prefix for prefix, _ in changes.removed)

    def _advance_keys(self, prefixes: Iterable[bytes]) -> None:
        self._advance([topic for prefix in prefixes for topic in self._watched_keys.overlapping(prefix)])

    def _advance(self, topics: Sequence[Topic]) -> None:
        """Raises the index of these topics to the one that a non-blocking read reports.

        That index also rises without a change of entries: when an enclosing prefix is deleted, or when old tombstones are merged.
        """
        for topic in topics:
            self._publish_deferred(topic)
            if (parts := self._topics.get(topic)) is not None and not parts.is_loading:
                parts.advance()
                self.update_size(topic)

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
                parts.recheck_visibility(key)
                self._load_later(parts)
        if access is not None:
            self._publish(ACCESS_TOPIC, max(access.values()), ())
            self.on_access_change(max(access.values()), access.keys())
        # Merging old tombstones may have raised the index of these prefixes, and of the topic names below, without a real change.
        if prefixes := store.keys.deletions.forgotten.take_raised():
            self._advance_keys(prefixes)
        if names := tuple(self._state.topics.forgotten.take_raised()):
            self._advance([topic for topic in self._topics if forgotten_name(topic).startswith(names)])

    def _defer(self, topic: Topic, keys: dict[str, int]) -> None:
        """Defers the changes of a topic that only lists use. Drops the publisher once following them costs more than encoding the whole
        list."""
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
            self.update_size(topic)

    def reload(self, state: CatalogState) -> None:
        """Replaces the state. Every watcher gets a new snapshot of its topics."""
        self._state = state
        self._changed, self._repeated = {}, {}
        self._renamed_index = state.applied_index
        for topic in tuple(self._deferred):
            self._drop(topic)
        self.kept_responses.forget_all()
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
        """Drops publishers that had no watcher for ``IDLE_TIMEOUT_S``, and counts the bytes again. Many feeds take several calls."""
        self._swept_at = now
        unswept = self._unswept or list(self._feeds)
        count = min(max(FEEDS_PER_SWEEP[0], len(self._feeds) // SWEEPS_PER_CYCLE), FEEDS_PER_SWEEP[1])
        self._unswept = unswept[count:]
        for feed_topic in unswept[:count]:
            if (feed := self._feeds.get(feed_topic)) is None or feed.watched:
                self._idle_since.pop(feed_topic, None)
            elif now - self._idle_since.setdefault(feed_topic, now) >= IDLE_TIMEOUT_S:
                self._drop(feed_topic)
            if feed is not None and feed.origin.listings:
                feed.origin.drop_idle_listings(now, IDLE_TIMEOUT_S)
            self._measure(Topic(feed_topic.kind, feed_topic.name))
        if not self._unswept:
            self._trim_at, self._has_room = self._max_bytes, True
            self._trim()

    def _trim(self) -> None:
        """Frees memory if the publishers exceed the limit. It goes down to three quarters of the limit, so that this does not run after
        each change."""
        if self.size <= self._trim_at:
            return
        self._trimmed_at = self._swept_at
        for feed_topic in [feed_topic for feed_topic, feed in self._feeds.items() if not feed.watched]:
            self._drop(feed_topic)
        publishers = sorted((each for parts in self._topics.values() for each in parts.publishers), key=_size, reverse=True)
        self.size = sum(map(_size, publishers))
        for free in (Publisher.drop_encoded, Publisher.drop_history):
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

    def _drop(self, feed_topic: Topic) -> None:
        topic = Topic(feed_topic.kind, feed_topic.name)
        self._idle_since.pop(feed_topic, None)
        if self._topics[topic].close(self._feeds.pop(feed_topic)):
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
