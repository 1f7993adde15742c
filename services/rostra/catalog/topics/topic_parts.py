"""Manages the publishers of one topic: one for the whole topic, and one for each *part* of it that restricted tokens may see.

Tokens with the same read permissions have the same *visible set*, and their watchers form one ``Audience``. Audiences that may see the same
entries of this topic share a part (docs/design/access-control.md). When a change adds an entry that only some of them may see, the part is
split before the change is published. Their watchers do not notice the split.

A *feed* is an audience or the publisher of the whole topic. The feeds of a large topic are loaded in steps, one feed after the other. Each
has an empty publisher until its entries are loaded.

A removal is sent only for an entry that was shown to the visible set, because the removal of a hidden entry would reveal its name. A view
from another server may hold an entry that this server has never shown, and then gets a snapshot instead of resuming.
"""

import enum
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Sequence
from functools import partial
from typing import Final

from msgspec import Struct, field

from rostra.catalog.core.state import CatalogState
from rostra.catalog.store.topic_types import changed_key_entries, key_entries, topic_entries, topic_entry
from rostra.catalog.store.topic_walks import in_key_order, is_large, walk
from rostra.catalog.store.visibility import entry_as_seen, rules_below, sees_key, shows
from rostra.catalog.topics.publisher import Audience, Encode, Feed, Publisher, Snapshot
from rostra.common.access.caller import Caller
from rostra.common.model import check_credentials
from rostra.common.model.proto_topics import entry_to_proto
from rostra.common.model.topics import KEY_KINDS, SOME_SESSIONS, Entry, Topic, TopicKind
from rostra.errors import Busy
from rostra.v1 import catalog_stream_pb2

NO_ROOM: Final = "the server has reached its memory limit for ACL-filtered results: too many tokens see different parts of the catalog"
SILENT_RENAMES: Final = SOME_SESSIONS | {TopicKind.SESSIONS, TopicKind.CHECKS}
"""The kinds of topics in which renaming a node or service changes the visibility of entries without raising the topic's index."""


def encode_entry(entry: Entry) -> bytes:
    """Encodes an entry as the field ``entries`` of ``TopicSnapshot`` and ``TopicDelta``, which has the same number in both. So encoded
    entries can be concatenated, and either message can merge them."""
    return catalog_stream_pb2.TopicDelta(entries=[entry_to_proto(entry)]).SerializeToString()


class KeyPublisher(Publisher):
    """Publishes a topic of keys without holding a copy of them. Snapshots are read from the state.

    ``read`` returns the current entries in order. Its iterator must be unaffected by later changes of the state.
    """

    def __init__(self, topic: Topic, index: int, read: Callable[[], Iterator[Entry]], encode: Encode) -> None:
        super().__init__(topic, index, (), encode)
        self._read = read

    def snapshot(self) -> Snapshot:
        """Returns a snapshot of the current state, which can be sent in parts while the topic changes."""
        return Snapshot(self.index, map(self._encode, self._read()))

    def _store_entry(self, entry: Entry, data: bytes) -> None:
        """Stores nothing, because the state has the entries."""


class _Sight(enum.IntEnum):
    """How an audience sees an entry."""

    HIDDEN = enum.auto()
    MASKED = enum.auto()
    WHOLE = enum.auto()


class _Part(Struct, eq=False):
    """The entries of a topic that one or more audiences may see."""

    publisher: Publisher
    hidden: set[str] = field(default_factory=set)
    """The keys of the entries that the audiences may not see."""
    masked: set[str] = field(default_factory=set)
    """The keys of the entries that they see without the credentials of checks."""
    rules: Hashable = None
    """For a topic of keys, identifies the permissions. It replaces ``hidden``, which could have millions of keys."""
    members: dict[Audience, Caller] = field(default_factory=dict)
    """The audiences, each with one caller that represents its permissions."""

    def note(self, entry: Entry, seen: Entry | None) -> None:
        """Records how the audiences see the entry's current value."""
        self.hidden.discard(entry.key)
        self.masked.discard(entry.key)
        if entry.value is not None and seen is not entry:
            (self.hidden if seen is None else self.masked).add(entry.key)

    def sight_of(self, key: str) -> _Sight:
        return _Sight.HIDDEN if key in self.hidden else _Sight.MASKED if key in self.masked else _Sight.WHOLE


class TopicParts:
    """The publishers of one topic. ``state`` returns the current catalog state.

    While ``is_loading`` is true, the owner must call ``load_step`` repeatedly. All changes of the state must have been published before
    each call of ``load_step``, ``open_whole`` or ``open_part``.
    """

    __slots__ = ("_changed_while_loading", "_parts", "_state", "_steps", "_unloaded", "_whole", "topic")

    def __init__(self, topic: Topic, state: Callable[[], CatalogState]) -> None:
        self.topic = topic
        self._state = state
        self._whole: Publisher | None = None
        self._parts: list[_Part] = []
        self._unloaded: dict[Feed, Caller | None] = {}
        """The feeds that wait for their entries, with a caller for each audience."""
        self._steps: Iterator[None] | None = None
        """The generator that loads the first feed of ``_unloaded``."""
        self._changed_while_loading: dict[str, Entry] = {}
        """The entries that changed since ``_steps`` started."""

    @property
    def is_loading(self) -> bool:
        return bool(self._unloaded)

    @property
    def publishers(self) -> list[Publisher]:
        return [*(() if self._whole is None else (self._whole,)), *(part.publisher for part in self._parts)]

    @property
    def size(self) -> int:
        """Returns the approximate memory of the publishers in bytes."""
        whole = 0 if self._whole is None else self._whole.size
        return whole + sum(part.publisher.size for part in self._parts) if self._parts else whole

    def open_whole(self) -> Publisher:
        """Creates the publisher of all entries."""
        if is_large(self._state().store, self.topic):
            self._whole = self._empty_publisher()
            self._unloaded[self._whole] = None
        else:
            self._whole = self._key_publisher(None) if self.topic.kind in KEY_KINDS else self._publisher(self._entries())
        return self._whole

    def open_part(self, feed_topic: Topic, caller: Caller, *, has_room: bool) -> Audience:
        """Creates the audience for a caller's visible set. Raises ``Busy`` if it needs another copy of the entries and ``has_room`` is
        false."""
        if is_large(self._state().store, self.topic):
            if not has_room:
                raise Busy(NO_ROOM, retry_after_s=1.0)
            audience = Audience(feed_topic, self._empty_publisher())
            self._unloaded[audience] = caller
            return audience
        if self.topic.kind in KEY_KINDS:
            rules = rules_below(self.topic, caller)
            part = next((part for part in self._parts if part.rules == rules), None) or _Part(self._key_publisher(caller), rules=rules)
        else:
            shown = [(entry, self._as_seen(entry, caller)) for entry in self._entries()]
            hidden = {entry.key for entry, seen in shown if seen is None}
            masked = {entry.key for entry, seen in shown if seen is not None and seen is not entry}
            found = self._part_with(hidden, masked)
            if found is None and not has_room:
                raise Busy(NO_ROOM, retry_after_s=1.0)
            part = found or _Part(self._publisher(seen for _, seen in shown if seen is not None), hidden, masked)
            self._update_hides(part)
        if not part.members:
            self._parts.append(part)
        audience = Audience(feed_topic, part.publisher)
        part.members[audience] = caller
        return audience

    def close(self, feed: Publisher | Audience) -> bool:
        """Removes a feed that ``open_whole`` or ``open_part`` returned. Returns whether it was the last one."""
        if feed is next(iter(self._unloaded), None):
            self._stop_steps()
        if isinstance(feed, Publisher):
            self._whole = None
        else:
            feed.close()
            if feed not in self._unloaded:
                part = next(part for part in self._parts if feed in part.members)
                del part.members[feed]
                if not part.members:
                    self._parts.remove(part)
        self._unloaded.pop(feed, None)
        return self._whole is None and not self._parts and not self._unloaded

    def load_step(self) -> None:
        """Does a few microseconds of the loading."""
        if self._steps is None:
            self._steps = self._load(*next(iter(self._unloaded.items())))
        next(self._steps, None)

    def _load(self, feed: Feed, caller: Caller | None) -> Iterator[None]:
        state, entries, hidden, masked = self._state(), dict[str, Entry](), set[str](), set[str]()

        def add(entry: Entry) -> None:
            seen = entry if caller is None else self._as_seen(entry, caller)
            if seen is None:
                hidden.add(entry.key)
                return
            entries[entry.key] = seen
            if seen is not entry:
                masked.add(entry.key)

        for entry in in_key_order(walk(state.store, state.topics, self.topic)):  # sorted now, so that each later snapshot sorts quickly
            if entry is not None:
                add(entry)
            yield
        for key, entry in self._changed_while_loading.items():
            entries.pop(key, None)
            hidden.discard(key)
            masked.discard(key)
            if entry.value is not None:
                add(entry)
        del self._unloaded[feed]
        self._stop_steps()
        self._install(feed, caller, entries, hidden, masked)

    def _install(self, feed: Feed, caller: Caller | None, entries: dict[str, Entry], hidden: set[str], masked: set[str]) -> None:
        index = self._state().topics.of(self.topic)
        if isinstance(feed, Publisher):
            feed.adopt(index, entries)
            return
        assert caller is not None
        part = self._part_with(hidden, masked)
        if part is None:
            part = _Part(feed.origin, hidden, masked)
            self._parts.append(part)
            self._update_hides(part)
            part.publisher.adopt(index, entries)
        part.members[feed] = caller
        feed.restart_with(part.publisher)

    def _stop_steps(self) -> None:
        self._steps, self._changed_while_loading = None, {}

    def publish(self, index: int, entries: Sequence[Entry], repeated: Collection[str] = ()) -> None:
        """Publishes the changed entries of a topic other than a topic of keys.

        ``repeated`` holds the keys that changed more than once. Such an entry may have been visible only between its changes, and a view
        may have received it from another server. Sending a removal could reveal a hidden name. A part that omits the entry therefore
        refuses to resume views from before this delta.
        """
        if self._steps is not None:
            self._changed_while_loading.update((entry.key, entry) for entry in entries)
        if self._whole is not None and not self._whole.is_loading:
            self._whole.publish(index, entries)
        for part, shown in self._split_by_visibility(entries):
            visible, is_incomplete = [], False
            for entry, seen in zip(entries, shown, strict=True):
                if seen is not None:
                    visible.append(seen)
                elif entry.key in part.publisher:
                    visible.append(Entry(entry.key, entry.index, None))
                elif entry.key in repeated:
                    is_incomplete = True
                part.note(entry, seen)
            self._update_hides(part)
            if is_incomplete:
                for audience in part.members:
                    audience.since = index
            # The topics of one session or of one node's sessions get no empty delta, which would reveal a hidden session.
            if visible or self.topic.kind not in SOME_SESSIONS:
                part.publisher.publish(index, visible)

    def publish_keys(self, index: int, keys: Collection[str] | None) -> None:
        """Publishes the changed keys of a topic of keys. If ``keys`` is None, too many changed, and every watcher gets a snapshot."""
        callers: list[Caller | None] = [*(() if self._whole is None else (None,)), *(_representative_caller(part) for part in self._parts)]
        for publisher, caller in zip(self.publishers, callers, strict=True):
            if keys is None:
                publisher.reset(index, ())
            else:
                publisher.publish(index, changed_key_entries(self._state().store, self.topic, keys, index, _sees(caller)))

    def advance(self) -> None:
        """Publishes an empty delta if the topic's index rose without a change of its entries.

        For example, the topic of one session has the index of all sessions. This keeps the index the same on every server, with or without
        a view.
        """
        index = self._state().topics.of(self.topic)
        for publisher in self.publishers:
            if publisher.index < index:
                publisher.publish(index, ())

    def reload(self) -> None:
        """Reads the topic again, because the state was replaced. Every watcher gets a snapshot, unless it is certain to be current."""
        index = self._state().topics.of(self.topic)
        if self.topic.kind in KEY_KINDS:
            self.publish_keys(index, None)
            return
        if self.topic.kind in SILENT_RENAMES:
            self._force_snapshots()
        if self._unloaded or is_large(self._state().store, self.topic):
            self._unload()
            return
        entries = self._entries()
        if self._whole is not None:
            self._whole.reset(index, entries)
        for part, shown in self._split_by_visibility(entries):
            part.hidden, part.masked = set(), set()
            for entry, seen in zip(entries, shown, strict=True):
                part.note(entry, seen)
            self._update_hides(part)
            part.publisher.reset(index, (seen for seen in shown if seen is not None))

    def note_rename(self, index: int) -> None:
        """Prevents restricted views from resuming at an index before this rename. Call it before the changes up to ``index`` are
        published."""
        for audience in self._audiences():
            audience.renamed_index = index

    def recheck_visibility(self, key: str) -> None:
        """Re-evaluates who may see an entry after its node or service was renamed.

        A rename does not raise the topic's index, so no delta is possible. If the entry's visibility changes, the watchers of all parts
        get a snapshot.
        """
        state = self._state()
        entry = topic_entry(state.store, self.topic, key, state.topics.of(self.topic))
        if self._whole is not None:
            self._whole.listings.clear()  # listings cache what each visible set has selected
        if self._steps is not None:
            self._changed_while_loading[key] = entry
        members = [(part, caller) for part in self._parts for caller in part.members.values()]
        if entry.value is None or all(_sight(entry, self._as_seen(entry, caller)) is part.sight_of(key) for part, caller in members):
            return
        self._force_snapshots()
        self.reload()

    def _force_snapshots(self) -> None:
        """Gives every watcher with partial permissions a snapshot, even if its view has the index of the topic."""
        for audience in self._audiences():
            audience.revision += 1

    def _audiences(self) -> list[Audience]:
        loading = [feed for feed in self._unloaded if isinstance(feed, Audience)]
        return [*loading, *(audience for part in self._parts for audience in part.members)]

    def _unload(self) -> None:
        self._stop_steps()
        if self._whole is not None:
            self._unloaded[self._whole] = None
            self._whole.unload()
        parts, self._parts = self._parts, []
        for part in parts:
            for audience, caller in part.members.items():
                self._unloaded[audience] = caller
                audience.restart_with(self._empty_publisher())

    def _split_by_visibility(self, entries: Sequence[Entry]) -> Iterator[tuple[_Part, Sequence[Entry | None]]]:
        """Yields each part, and the entries as it shows them. First splits any part whose audiences differ in what they may see."""
        topic, store = self.topic, self._state().store
        has_secrets = self._parts and any(check_credentials.masked(entry.value) is not entry.value for entry in entries)
        for part in tuple(self._parts):
            groups: dict[tuple[_Sight, ...], tuple[list[Entry | None], dict[Audience, Caller]]] = {}
            for audience, caller in part.members.items():
                shown = [entry if entry.value is not None and shows(topic, entry, caller, store) else None for entry in entries]
                if has_secrets:
                    shown = [None if entry is None else entry_as_seen(entry, caller, store) for entry in shown]
                groups.setdefault(tuple(map(_sight, entries, shown, strict=True)), (shown, {}))[1][audience] = caller
            remaining_shown, part.members = groups.popitem()[1]
            for shown, members in groups.values():
                other = _Part(part.publisher.copy(), part.hidden.copy(), part.masked.copy(), members=members)
                self._parts.append(other)
                for audience in members:
                    audience.move(other.publisher)
                yield other, shown
            yield part, remaining_shown

    def _as_seen(self, entry: Entry, caller: Caller) -> Entry | None:
        """Returns the entry itself, a copy with masked credentials, or None if the caller may not see it."""
        store = self._state().store
        return entry_as_seen(entry, caller, store) if shows(self.topic, entry, caller, store) else None

    def _part_with(self, hidden: set[str], masked: set[str]) -> _Part | None:
        return next((part for part in self._parts if part.hidden == hidden and part.masked == masked), None)

    def _update_hides(self, part: _Part) -> None:
        """Sets whether the part reports hidden entries.

        The topic of one session or of one node's sessions never does, because that would reveal that the session exists, or that the node
        has any.
        """
        part.publisher.hides = bool(part.hidden) and self.topic.kind not in SOME_SESSIONS

    def _entries(self) -> list[Entry]:
        state = self._state()
        return topic_entries(state.store, state.topics, self.topic)

    def _publisher(self, entries: Iterable[Entry]) -> Publisher:
        return Publisher(self.topic, self._state().topics.of(self.topic), entries, encode_entry)

    def _empty_publisher(self) -> Publisher:
        publisher = self._publisher(())
        publisher.unload()
        return publisher

    def _key_publisher(self, caller: Caller | None) -> Publisher:
        topic, state = self.topic, self._state
        return KeyPublisher(topic, state().topics.of(topic), lambda: key_entries(state().store, topic, _sees(caller)), encode_entry)


def _sight(entry: Entry, seen: Entry | None) -> _Sight:
    return _Sight.WHOLE if seen is entry else _Sight.HIDDEN if seen is None else _Sight.MASKED


def _representative_caller(part: _Part) -> Caller:
    return next(iter(part.members.values()))


def _sees(caller: Caller | None) -> Callable[[bytes], bool]:
    return (lambda key: True) if caller is None else partial(sees_key, caller)
