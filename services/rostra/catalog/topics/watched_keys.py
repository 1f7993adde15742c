"""Finds the watched topics that a change of keys affects. Every prefix of a key is a possible topic, so only watched ones are indexed.

The cost depends on the length of the key and on the number of different lengths of watched prefixes, not on the number of watched topics.
"""

from collections import Counter
from collections.abc import Iterator
from typing import Final

from sortedcontainers import SortedDict

from rostra.catalog.store.key_store import KeyChanges
from rostra.catalog.store.sorted_records import SortedRecords, end_of_prefix
from rostra.common.model.keys import KeyValue, key_bytes, key_text
from rostra.common.model.topics import KEY_KINDS, Topic, TopicKind, prefix_and_separator

MAX_LISTED: Final = 1024
"""The maximum number of keys of a deleted prefix that are listed for one topic. Beyond it, the watchers get a snapshot."""


class WatchedKeys:
    """The watched topics of keys. Other kinds of topics are ignored."""

    def __init__(self) -> None:
        self._topics: SortedDict[str, set[Topic]] = SortedDict()
        """The topics by their key or prefix."""
        self._lengths: Counter[int] = Counter()
        """How many watched prefixes have each length."""

    def __len__(self) -> int:
        return sum(map(len, self._topics.values()))

    def add(self, topic: Topic) -> None:
        """Adds a topic that is now watched."""
        if topic.kind in KEY_KINDS and topic not in self._topics.get(name := prefix_and_separator(topic)[0], ()):
            self._topics.setdefault(name, set()).add(topic)
            if topic.kind is not TopicKind.KEY:
                self._lengths[len(name)] += 1

    def discard(self, topic: Topic) -> None:
        """Removes a topic that is no longer watched."""
        if topic.kind in KEY_KINDS and topic in self._topics.get(name := prefix_and_separator(topic)[0], ()):
            self._topics[name].remove(topic)
            if not self._topics[name]:
                del self._topics[name]
            if topic.kind is not TopicKind.KEY:
                self._lengths[len(name)] -= 1
                if not self._lengths[len(name)]:
                    del self._lengths[len(name)]

    def touched(self, changes: KeyChanges) -> dict[Topic, set[str] | None]:
        """Returns the watched topics that the changes affect, each with the affected keys, or with None if there are too many."""
        found: dict[Topic, set[str] | None] = {}
        if not self._topics:
            return found
        for key in changes.keys:
            for topic in self._containing(key):
                _add(found, topic, {key_text(key)})
        for prefix, removed in changes.removed:
            for topic in self.overlapping(prefix):
                _add(found, topic, _removed_from(topic, removed))
        return found

    def _containing(self, key: bytes) -> Iterator[Topic]:
        """Yields the watched topics that contain the key."""
        name = key_text(key)
        yield from self._topics.get(name, ())
        yield from self._parents(name)

    def _parents(self, name: str) -> Iterator[Topic]:
        """Yields the topics of the watched prefixes that are proper prefixes of the name."""
        for length in self._lengths:
            if length < len(name) and (topics := self._topics.get(name[:length])):
                yield from (topic for topic in topics if topic.kind is not TopicKind.KEY)

    def overlapping(self, prefix: bytes) -> Iterator[Topic]:
        """Yields the watched topics that can contain keys with the prefix."""
        name, end = key_text(prefix), end_of_prefix(prefix)
        yield from self._parents(name)
        for text in self._topics.irange(name, None if end is None else key_text(end), inclusive=(True, False)):
            yield from self._topics[text]


def _removed_from(topic: Topic, removed: SortedRecords[KeyValue]) -> set[str] | None:
    first = key_bytes(prefix_and_separator(topic)[0])
    last = first + b"\0" if topic.kind is TopicKind.KEY else end_of_prefix(first)
    keys: set[str] = set()
    for part in removed.parts(first, last):
        keys.update(key_text(record.key) for record in part)
        if len(keys) > MAX_LISTED:
            return None
    return keys


def _add(found: dict[Topic, set[str] | None], topic: Topic, keys: set[str] | None) -> None:
    known = found.get(topic, set())
    if keys is None or known is None:
        found[topic] = None
    elif keys:
        known.update(keys)
        found[topic] = known
