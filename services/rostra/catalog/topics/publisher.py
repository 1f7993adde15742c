"""Publishes one topic of the catalog to all of its watchers, on any number of streams (docs/architecture.md, "A read").

A publisher holds the topic's entries and a ring buffer of the latest deltas. Each watcher has a *cursor*: the index up to which the topic
has been sent to it. It pulls the deltas after its cursor. A watcher that is far behind instead pulls one merged delta with the last value
of each changed entry. If that is too large, or the watcher is new, it pulls a snapshot. The ring is thus one bounded queue for all
watchers, and a slow watcher delays no other.

Watchers whose token may see only part of the topic pull through an ``Audience``.

Each entry is encoded once for all watchers, by the caller's function ``encode``. The list methods of gRPC reuse these bytes in a *listing*:
the topic's records in the order and form (``ListForm``) of one such method.
"""

import copy
from bisect import bisect_right
from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator, Sequence
from operator import attrgetter
from typing import Final

from msgspec import Struct

from rostra.catalog.topics.listing import ListForm, Listing
from rostra.common.model.topics import Entry, Topic, TopicKind
from rostra.views.view import name_bytes

MAX_RING_DELTAS: Final = 2048
"""Maximum number of deltas in the ring, and of entries whose last change is remembered."""
MAX_RING_BYTES: Final = 2 * 1024 * 1024
SERVICE_RING_BYTES: Final = 4096
"""The ring of a service is limited to this size or twice the size of its entries, whichever is larger. It is small because a merged delta
works equally well, and a preloading DNS server watches all services."""
MAX_DELTA_BYTES: Final = 1024 * 1024
"""Largest delta. A delta has to fit in one message, because a watcher resumes at its index. A larger change is sent as a snapshot, in
parts."""
MAX_PART_BYTES: Final = 256 * 1024
"""Largest part of a snapshot, well below the limit of a message. Only a part with a single entry can be larger."""
MAX_PART_ENTRIES: Final = 128
"""Maximum number of entries that are encoded in one step. This takes about a millisecond."""
ITEM_BYTES: Final = 200
"""Memory for an entry or a delta without its bytes. The value of an entry belongs to the state."""
TOPIC_BYTES: Final = 1024
"""Memory for a publisher without entries."""

_index: Final = attrgetter("index")

type Encode = Callable[[Entry], bytes]


class EncodedDelta(Struct, frozen=True):
    """The encoded changes of one log entry to the topic. ``hides`` is true if the topic has entries that the watchers may not see."""

    index: int
    entries: bytes
    hides: bool = False
    is_merged: bool = False
    """Whether it stands for several deltas."""


class EncodedPart(Struct, frozen=True):
    """A part of a snapshot, as bytes. ``index`` is that of the topic's last change when the snapshot was made."""

    index: int
    entries: bytes
    more: bool
    hides: bool = False


class _Observable:
    """The base class of feeds: it holds the callbacks of their watchers."""

    def __init__(self) -> None:
        self._listeners: dict[Callable[[], None], None] = {}  # a dict, because the order of a set would differ between runs
        self.revision = 0
        """Rises when the entries change without a new index. Every watcher then needs a snapshot."""

    @property
    def watched(self) -> bool:
        """Whether the topic has watchers."""
        return bool(self._listeners)

    def listen(self, listener: Callable[[], None]) -> Callable[[], None]:
        """Calls ``listener`` when there is more to pull. The listener must not pull during the call. Returns a function that removes it."""
        self._listeners[listener] = None
        return lambda: self._listeners.pop(listener, None)

    def _notify(self) -> None:
        for listener in tuple(self._listeners):
            listener()


class Publisher(_Observable):
    """Holds the entries and recent deltas of one topic for its watchers."""

    def __init__(
        self,
        topic: Topic,
        index: int,
        entries: Iterable[Entry],
        encode: Encode,
        *,
        ring_deltas: int = MAX_RING_DELTAS,
        ring_bytes: int = MAX_RING_BYTES,
    ) -> None:
        super().__init__()
        self.topic = topic
        self.hides = False
        """Whether the topic has further entries, which the watchers may not see."""
        self.is_loading = False
        """Whether the entries are still being loaded. Nothing may be pulled until then."""
        self._own_size = TOPIC_BYTES + name_bytes(topic)
        self._encode = encode
        self._ring_deltas = ring_deltas
        self._ring_bytes = ring_bytes
        self.index: int = index
        """The log index of the last published change, including deletions."""
        self._ring_size: int = 0
        self._entries = {entry.key: entry for entry in entries}
        self.drop_history()

    def __len__(self) -> int:
        return len(self._entries)

    def __contains__(self, key: str) -> bool:
        return key in self._entries

    @property
    def origin(self) -> Publisher:
        """Returns this publisher, so that it has the same interface as ``Audience``."""
        return self

    def can_continue(self, index: int) -> bool:
        """Returns True, because only an ``Audience`` restricts the indexes from which a view may resume."""
        return True

    @property
    def size(self) -> int:
        """Returns the approximate memory of the publisher in bytes."""
        items = len(self._entries) + len(self._ring) + len(self._latest)
        listed = sum([TOPIC_BYTES + listing.size for listing in self.listings.values()]) if self.listings else 0
        return self._own_size + ITEM_BYTES * items + self._ring_size + self._encoded_size + self._latest_size + listed

    def publish(self, index: int, entries: Iterable[Entry]) -> None:
        """Publishes the changes at ``index``, which must be higher than before. An entry without value is deleted, any other is inserted or
        replaced."""
        assert index > self.index, f"a change at {index} after {self.index}"
        encoded, replaced = [], []
        if self.listings:
            entries = list(entries)
            replaced = [self._entries[entry.key] for entry in entries if entry.key in self._entries]
        for entry in entries:
            data = self._encode(entry)
            encoded.append(data)
            self._store_entry(entry, data)
            self._record_latest(index, entry, len(data))
        for listing in self.listings.values():
            listing.change(replaced, zip(entries, encoded, strict=True))
        self.index = index
        delta = EncodedDelta(index, b"".join(encoded), self.hides)
        self._ring.append(delta)
        self._ring_size += len(delta.entries)
        if len(delta.entries) > MAX_DELTA_BYTES:
            self._drop_ring()
        ring_bytes = self._ring_bytes
        if self.topic.kind is TopicKind.SERVICE:
            ring_bytes = min(ring_bytes, max(SERVICE_RING_BYTES, 2 * self._encoded_size))
        while len(self._ring) > self._ring_deltas or self._ring_size > ring_bytes:
            dropped = self._ring.pop(0)
            self._ring_size -= len(dropped.entries)
            self._ring_floor = dropped.index
        self._notify()

    def reset(self, index: int, entries: Iterable[Entry]) -> None:
        """Replaces the whole topic. Every watcher will pull a snapshot."""
        self.adopt(index, {entry.key: entry for entry in entries})

    def adopt(self, index: int, entries: dict[str, Entry]) -> None:
        """Replaces the whole topic like ``reset``, but takes ownership of the dictionary. This completes the loading."""
        self.index, self._entries, self.is_loading = index, entries, False
        self.drop_history()
        self._notify()

    def unload(self) -> None:
        """Drops the entries, and marks the publisher as loading until ``adopt`` is called."""
        self._entries, self.is_loading = {}, True
        self.drop_history()
        self._notify()

    def after(self, index: int) -> Sequence[EncodedDelta] | None:
        """Returns the deltas after ``index`` in order; None if the ring does not reach back that far."""
        return None if index < self._ring_floor else self._ring[bisect_right(self._ring, index, key=_index) :]

    def catch_up(self, index: int) -> Sequence[EncodedDelta] | None:
        """Returns the deltas after ``index``, or None if the watcher needs a snapshot.

        If the deltas are large or no longer in the ring, tries to return one merged delta that omits overwritten values.
        """
        if self.is_loading:
            return None
        deltas = self.after(index)
        if deltas is not None and (len(deltas) < 2 or sum(len(delta.entries) for delta in deltas) <= MAX_PART_BYTES):
            return deltas
        if index < self._latest_floor:
            return deltas
        entries, size = [], 0
        for changed, entry, entry_size in reversed(self._latest.values()):
            if changed <= index:
                break
            size += entry_size
            if size > MAX_DELTA_BYTES:
                return deltas
            entries.append(entry)
        return (EncodedDelta(self.index, b"".join(map(self.encoded, reversed(entries))), self.hides, is_merged=True),)

    def snapshot(self) -> Snapshot:
        """Returns a snapshot of the current state, which can be sent in parts while the topic changes."""
        in_order = list(map(self._entries.__getitem__, sorted(self._entries)))
        return Snapshot(self.index, map(self.encoded, in_order), hides=self.hides)

    def encoded(self, entry: Entry) -> bytes:
        """Returns the encoded entry. The bytes are cached until the entry changes."""
        if self._entries.get(entry.key) is not entry:
            return self._encode(entry)
        data = self._encoded.get(entry.key)
        if data is None:
            data = self._encoded[entry.key] = self._encode(entry)
            self._encoded_size += len(data)
        return data

    def load_listing(self, form: ListForm) -> bool:
        """Adds some entries to the listing of that form, which the first call creates. Returns whether it is complete."""
        listing = self.listings.get(form)
        if listing is None:
            listing = self.listings[form] = Listing(form, self._entries)
        keys = reversed(listing.pending[-MAX_PART_ENTRIES:])
        listing.change((), [(self._entries[key], self._encoded.get(key, b"")) for key in keys if key in self._entries])
        del listing.pending[-MAX_PART_ENTRIES:]
        return not listing.pending

    def drop_idle_listings(self, now: float, keep_s: float) -> None:
        """Frees the listings that have not been read for ``keep_s``."""
        for form, listing in tuple(self.listings.items()):
            if listing.idle_since is None:
                listing.idle_since = now
            elif now - listing.idle_since >= keep_s:
                del self.listings[form]

    def copy(self) -> Publisher:
        """Returns a publisher with the same entries and the same recent deltas, but without watchers."""
        other = copy.copy(self)
        other._listeners, other.listings = {}, {}
        other._entries, other._encoded = self._entries.copy(), self._encoded.copy()
        other._ring, other._latest = self._ring.copy(), self._latest.copy()
        return other

    def drop_encoded(self) -> None:
        """Frees the ring, the encoded entries and the listings. Watchers that are a little behind still get a delta."""
        self.listings: dict[ListForm, Listing] = {}
        self._encoded: dict[str, bytes] = {}
        self._encoded_size = 0
        self._drop_ring()

    def drop_history(self) -> None:
        """Frees everything but the entries, including the record of their last changes. Watchers that are behind get a snapshot."""
        self.drop_encoded()
        self._latest: OrderedDict[str, tuple[int, Entry, int]] = OrderedDict()
        """The entries that changed after ``_latest_floor``, the oldest first: index, entry, and its size when it is encoded."""
        self._latest_floor = self.index
        self._latest_size = 0

    def _store_entry(self, entry: Entry, data: bytes) -> None:
        self._encoded_size -= len(self._encoded.pop(entry.key, b""))
        if entry.value is None:
            self._entries.pop(entry.key, None)
        else:
            self._entries[entry.key] = entry
            self._encoded[entry.key] = data
            self._encoded_size += len(data)

    def _record_latest(self, index: int, entry: Entry, size: int) -> None:
        if self._latest.pop(entry.key, None) is None:
            self._latest_size += len(entry.key)
        self._latest[entry.key] = (index, entry, size)
        if len(self._latest) > self._ring_deltas:
            key, (self._latest_floor, _, _) = self._latest.popitem(last=False)
            self._latest_size -= len(key)

    def _drop_ring(self) -> None:
        # The latest deltas, the oldest first. It has all deltas after the index ``_ring_floor``.
        self._ring: list[EncodedDelta] = []
        self._ring_floor = self.index
        self._ring_size = 0


class Audience(_Observable):
    """The feed for the watchers whose tokens have the same *visible set* (the same read permissions), which ``topic`` identifies.

    They pull from the publisher ``origin``, which is shared with every other audience that sees the same entries of this topic.
    """

    def __init__(self, topic: Topic, origin: Publisher) -> None:
        super().__init__()
        self.topic = topic
        self.origin = origin
        self.since = origin.index
        """The deltas up to this index may have entries that this audience must not see, or lack a removal that a resumed view needs."""
        self.renamed_index = 0
        """Up to this index, a rename may have changed what the audience sees, without a delta."""
        self._stop_listening = origin.listen(self._notify)

    def can_continue(self, index: int) -> bool:
        """Whether the deltas after ``index`` are valid for a view that reached this index through another feed or server."""
        return index >= max(self.since, self.renamed_index)

    def catch_up(self, index: int) -> Sequence[EncodedDelta] | None:
        """Returns the deltas as ``Publisher.catch_up`` does, or None if a view cannot resume from ``index``."""
        return self.origin.catch_up(index) if self.can_continue(index) else None

    def after(self, index: int) -> Sequence[EncodedDelta] | None:
        return self.origin.after(index) if self.can_continue(index) else None

    def move(self, origin: Publisher) -> None:
        """Switches to another publisher, which must be a copy of the current one."""
        self._stop_listening()
        self.origin, self._stop_listening = origin, origin.listen(self._notify)

    def restart_with(self, origin: Publisher) -> None:
        """Switches to a publisher whose earlier deltas do not apply to this audience."""
        self.move(origin)
        self.since = origin.index
        self._notify()

    def close(self) -> None:
        self._stop_listening()
        del self._stop_listening  # breaks a reference cycle, so that the origin does not wait for the garbage collector


type Feed = Publisher | Audience
"""What a watcher pulls from."""


class Snapshot:
    """The state of a topic at one index, in parts. ``entries`` are the encoded entries in order of key."""

    def __init__(self, index: int, entries: Iterator[bytes], *, hides: bool = False) -> None:
        self.index = index
        self._hides = hides
        self._entries = entries
        self._next = next(entries, None)

    def next_part(self) -> EncodedPart:
        """Returns the next part, in order of key. An empty topic has one empty part."""
        batch: list[bytes] = []
        size = 0
        while self._next is not None and len(batch) < MAX_PART_ENTRIES and (not batch or size + len(self._next) <= MAX_PART_BYTES):
            batch.append(self._next)
            size += len(self._next)
            self._next = next(self._entries, None)
        return EncodedPart(self.index, b"".join(batch), more=self._next is not None, hides=self._hides)
