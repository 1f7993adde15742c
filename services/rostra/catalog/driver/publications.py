"""Publishes the changes of watched topics, and wakes reads that wait for a topic to change.

A topic gets its publisher with the first subscription. The publisher lives for a while after the last watcher left, so that a watcher that
reconnects can resume from the publisher's ring of deltas. Callers who may see the same part of a topic share a publisher for this part.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import partial
from typing import Final, TypeAlias

from rostra.catalog.core.state import ApplyResult, CatalogState
from rostra.catalog.driver.watched_keys import KEY_KINDS, WatchedKeys
from rostra.catalog.store.key_store import KeyChanges
from rostra.catalog.store.topic_types import key_entries, normalized, topic_entries, topic_entry
from rostra.catalog.store.visibility import limited, shows
from rostra.common.access.caller import Caller
from rostra.common.model.proto_topics import entry_to_proto
from rostra.common.model.topics import ACCESS_TOPIC, Entry, Topic
from rostra.common.views.publisher import Encode, Publisher, Snapshot
from rostra.v1 import catalog_stream_pb2

Shown: TypeAlias = Callable[[Entry], bool]
AccessListener: TypeAlias = Callable[[int, Collection[str] | None], None]
"""Gets the log index of a change of access control, and the keys of ``ACCESS_TOPIC`` that changed; None: everything may have changed."""

KEEP_S: Final = 60.0
"""How long a topic without watchers keeps its publisher."""


def encode_entry(entry: Entry) -> bytes:
    """Encodes an entry as the field ``entries`` of ``TopicSnapshot`` and ``TopicDelta``, which has the same number in both. So encoded
    entries can be concatenated, and either message can merge them."""
    return catalog_stream_pb2.TopicDelta(entries=[entry_to_proto(entry)]).SerializeToString()


def _visible(publisher: Publisher, shown: Shown, entries: Iterable[Entry]) -> list[Entry]:
    """The entries that belong to the publisher's part of the topic. One that was in it before counts as removed."""
    visible = []
    is_keys = publisher.topic.kind in KEY_KINDS
    for entry in entries:
        if (entry.value is not None or is_keys) and shown(entry):
            publisher.hidden.discard(entry.key)
            visible.append(entry)
            continue
        if entry.key in publisher:
            visible.append(Entry(entry.key, entry.index, None))
        if entry.value is None:
            publisher.hidden.discard(entry.key)
        elif not is_keys:  # there may be millions of hidden keys
            publisher.hidden.add(entry.key)
    return visible


class Publications:
    """The publishers of one state. ``reload`` switches to another state."""

    def __init__(self, state: CatalogState) -> None:
        self._state = state
        self._publishers: dict[Topic, Publisher] = {}
        self._limited: dict[Topic, dict[Topic, Shown]] = {}
        """For each topic: the parts of it that have a publisher, with a function that tells whether an entry belongs to the part."""
        self._idle_since: dict[Topic, float] = {}
        self._waiting: dict[Topic, set[asyncio.Future[None]]] = {}
        self._watched_keys = WatchedKeys()
        self._changed: dict[Topic, dict[str, int]] = {}
        self.on_access_change: AccessListener = lambda index, keys: None

    def __len__(self) -> int:
        return len(self._publishers)

    def open(self, topic: Topic, caller: Caller | None = None) -> Publisher:
        """The publisher of what the caller may see of that topic; without a caller, of everything. Creates it if there is none."""
        topic = normalized(topic)
        seen = topic if caller is None else limited(topic, caller)
        publisher = self._publishers.get(seen)
        if publisher is None:
            shown = None
            if caller is not None and seen.visible_set:
                shown = self._limited.setdefault(topic, {})[seen] = partial(self._shows, topic, caller)
            publisher = self._publishers[seen] = self._new_publisher(topic, seen, shown)
            self._watched_keys.add(topic)
        return publisher

    def publish(self, index: int, applied: ApplyResult) -> None:
        """Takes the changes of one log entry. The caller must call ``flush`` before its next await."""
        for topic, keys in applied.touched.items():
            if topic in self._publishers or topic in self._limited or topic == ACCESS_TOPIC:
                self._changed.setdefault(topic, {}).update(dict.fromkeys(keys, index))
            self._wake(topic)
        if applied.keys:
            self._publish_keys(index, applied.keys)

    def _publish_keys(self, index: int, changes: KeyChanges) -> None:
        """Publishes at once, so that who watches a key sees each of its values."""
        for topic, touched in self._watched_keys.touched(changes).items():
            if touched is None:
                for publisher, _ in self._of(topic):
                    publisher.reset(index, ())
            else:
                self._publish(topic, index, [topic_entry(self._state.store, topic, key, index) for key in sorted(touched)])
            self._wake(topic)

    def flush(self) -> None:
        """Publishes the changes of all entries since the last call, as one delta for each topic of the catalog."""
        changed, self._changed = self._changed, {}
        access = changed.pop(ACCESS_TOPIC, None)
        store = self._state.store
        for topic, keys in changed.items():
            self._publish(topic, max(keys.values()), [topic_entry(store, topic, key, index) for key, index in keys.items()])
        if access is not None:
            self._publish(ACCESS_TOPIC, max(access.values()), ())
            self.on_access_change(max(access.values()), access.keys())

    def _publish(self, topic: Topic, index: int, entries: Sequence[Entry]) -> None:
        for publisher, shown in self._of(topic):
            publisher.publish(index, entries if shown is None else _visible(publisher, shown, entries))

    def _of(self, topic: Topic) -> Iterator[tuple[Publisher, Shown | None]]:
        """The publishers of the whole topic and of its parts."""
        if topic in self._publishers:
            yield self._publishers[topic], None
        for seen, shown in self._limited.get(topic, {}).items():
            yield self._publishers[seen], shown

    def _shows(self, topic: Topic, caller: Caller, entry: Entry) -> bool:
        return shows(topic, entry, caller, self._state.store)

    def reload(self, state: CatalogState) -> None:
        """Replaces the state. Every watcher gets a new snapshot of its topics."""
        self._state = state
        self._changed = {}
        for topic in {Topic(each.kind, each.name) for each in self._publishers}:
            entries = () if topic.kind in KEY_KINDS else topic_entries(state.store, state.topics, topic)
            for publisher, shown in self._of(topic):
                publisher.hidden.clear()
                publisher.reset(state.topics.of(topic), entries if shown is None else _visible(publisher, shown, entries))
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
        """Drops publishers that had no watcher for ``KEEP_S``."""
        for topic, publisher in tuple(self._publishers.items()):
            if publisher.watched:
                self._idle_since.pop(topic, None)
            elif now - self._idle_since.setdefault(topic, now) >= KEEP_S:
                del self._publishers[topic], self._idle_since[topic]
                whole = Topic(topic.kind, topic.name)
                if topic.visible_set:
                    del self._limited[whole][topic]
                    if not self._limited[whole]:
                        del self._limited[whole]
                self._unwatch(whole)

    def _new_publisher(self, topic: Topic, seen: Topic, shown: Shown | None) -> Publisher:
        index = self._state.topics.of(topic)
        if topic.kind in KEY_KINDS:
            return KeyPublisher(seen, index, lambda: filter(shown, key_entries(self._state.store, self._state.topics, topic)), encode_entry)
        entries = topic_entries(self._state.store, self._state.topics, topic)
        if shown is None:
            return Publisher(seen, index, entries, encode_entry)
        publisher = Publisher(seen, index, (), encode_entry)
        publisher.reset(index, _visible(publisher, shown, entries))
        return publisher

    def _unwatch(self, topic: Topic) -> None:
        if topic not in self._publishers and topic not in self._limited and topic not in self._waiting:
            self._watched_keys.discard(topic)

    def _wake(self, topic: Topic) -> None:
        waiting = self._waiting.pop(topic, None)
        if waiting is not None:
            self._unwatch(topic)
            for future in waiting:
                if not future.done():
                    future.set_result(None)


class KeyPublisher(Publisher):
    """Publishes a topic of keys without a copy of them: a snapshot is read from the state, while the state changes. ``read`` returns the
    present entries in order; they must not follow later changes."""

    def __init__(self, topic: Topic, index: int, read: Callable[[], Iterator[Entry]], encode: Encode) -> None:
        super().__init__(topic, index, (), encode)
        self._read = read

    def snapshot(self) -> Snapshot:
        """Returns a snapshot of the current state, which can be sent in parts while the topic changes."""
        return Snapshot(self.index, map(self._encode, self._read()))

    def _keep(self, entry: Entry, data: bytes) -> None:
        """Keeps nothing: the state has the entries."""
