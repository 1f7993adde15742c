"""Publishes one topic of the catalog to all of its watchers, on any number of streams (docs/architecture.md, "A read").

A publisher has the topic's entries, and a ring of the last deltas. Each watcher has a *cursor*: the index up to which it has been sent the
topic. It pulls the deltas after its cursor. A watcher that is new, or too slow for the ring, pulls a snapshot. The ring is thus one bounded
queue for all watchers, and a slow watcher delays no other.

Each entry is encoded once for all watchers, by the caller's function ``encode``.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

from msgspec import Struct
from sortedcontainers import SortedDict

from rostra.common.model.topics import Entry, Topic

MAX_RING_DELTAS: Final = 2048
"""Maximum number of deltas in the ring. A watcher that returns after its next delta was dropped needs a snapshot."""
MAX_RING_BYTES: Final = 2 * 1024 * 1024
MAX_DELTA_BYTES: Final = 1024 * 1024
"""Largest delta. A delta has to fit in one message, because a watcher resumes at its index. A larger change is sent as a snapshot, in
parts."""
MAX_PART_BYTES: Final = 256 * 1024
"""Largest part of a snapshot, well below the limit of a message. Only a part with a single entry can be larger."""
MAX_PART_ENTRIES: Final = 128
"""Maximum number of entries that are encoded at once. This takes about a millisecond."""

Encode = Callable[[Entry], bytes]


class EncodedDelta(Struct, frozen=True):
    """The changes of one log entry to the topic, as bytes. ``hides``: the watchers may not see some entries of the topic."""

    index: int
    entries: bytes
    hides: bool = False


class EncodedPart(Struct, frozen=True):
    """A part of a snapshot, as bytes. ``index`` is that of the topic's last change when the snapshot was made."""

    index: int
    entries: bytes
    more: bool
    hides: bool = False


class Publisher:
    """Publishes one topic. ``index`` is the log index of the last published change, deletions included."""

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
        self.topic = topic
        self.hidden: set[str] = set()
        """Keys of the entries that the watchers may not see. The caller keeps them."""
        self._encode = encode
        self._ring_deltas = ring_deltas
        self._ring_bytes = ring_bytes
        self._listeners: set[Callable[[], None]] = set()
        self.index = 0
        self._ring: deque[EncodedDelta] = deque()
        self._ring_floor = 0
        self._ring_size = 0
        self._load(index, entries)

    def __len__(self) -> int:
        return len(self._entries)

    def __contains__(self, key: str) -> bool:
        return key in self._entries

    @property
    def watched(self) -> bool:
        """Whether the topic has watchers."""
        return bool(self._listeners)

    def publish(self, index: int, entries: Iterable[Entry]) -> None:
        """Publishes the changes at ``index``, which must be higher than before. An entry without value is deleted, any other is inserted or
        replaced."""
        assert index > self.index, f"a change at {index} after {self.index}"
        encoded = []
        for entry in entries:
            data = self._encode(entry)
            encoded.append(data)
            self._keep(entry, data)
        self.index = index
        delta = EncodedDelta(index, b"".join(encoded), bool(self.hidden))
        self._ring.append(delta)
        self._ring_size += len(delta.entries)
        if len(delta.entries) > MAX_DELTA_BYTES:
            self._drop_ring()
        while len(self._ring) > self._ring_deltas or self._ring_size > self._ring_bytes:
            dropped = self._ring.popleft()
            self._ring_size -= len(dropped.entries)
            self._ring_floor = dropped.index
        self._tell()

    def reset(self, index: int, entries: Iterable[Entry]) -> None:
        """Replaces the whole topic. Every watcher will pull a snapshot."""
        self._load(index, entries)
        self._tell()

    def after(self, index: int) -> Sequence[EncodedDelta] | None:
        """Returns the deltas after ``index`` in order; None if the ring does not reach back that far."""
        if index < self._ring_floor:
            return None
        if index >= self.index:
            return ()
        count = 0
        for delta in reversed(self._ring):
            if delta.index <= index:
                break
            count += 1
        return [self._ring[place] for place in range(len(self._ring) - count, len(self._ring))]

    def snapshot(self) -> Snapshot:
        """Returns a snapshot of the current state, which can be sent in parts while the topic changes."""
        return Snapshot(self.index, map(self.encoded, list(self._entries.values())), hides=bool(self.hidden))

    def listen(self, listener: Callable[[], None]) -> Callable[[], None]:
        """Calls ``listener`` when there is more to pull. The listener must not pull during the call. Returns a function that removes it."""
        self._listeners.add(listener)
        return lambda: self._listeners.discard(listener)

    def encoded(self, entry: Entry) -> bytes:
        """Returns the encoded entry. The bytes are cached until the entry changes."""
        if self._entries.get(entry.key) is not entry:
            return self._encode(entry)
        data = self._encoded.get(entry.key)
        if data is None:
            data = self._encoded[entry.key] = self._encode(entry)
        return data

    def _keep(self, entry: Entry, data: bytes) -> None:
        if entry.value is None:
            self._entries.pop(entry.key, None)
            self._encoded.pop(entry.key, None)
        else:
            self._entries[entry.key] = entry
            self._encoded[entry.key] = data

    def _load(self, index: int, entries: Iterable[Entry]) -> None:
        self.index = index
        self._entries: SortedDict[str, Entry] = SortedDict((entry.key, entry) for entry in entries)
        self._encoded: dict[str, bytes] = {}
        self._drop_ring()

    def _drop_ring(self) -> None:
        self._ring.clear()
        self._ring_floor = self.index
        self._ring_size = 0

    def _tell(self) -> None:
        for listener in tuple(self._listeners):
            listener()


class Snapshot:
    """The state of a topic at one index, in parts. ``entries`` are the encoded entries in order of key."""

    def __init__(self, index: int, entries: Iterator[bytes], *, hides: bool = False) -> None:
        self.index = index
        self._hides = hides
        self._entries = entries
        self._next = next(entries, None)

    def next_part(self) -> EncodedPart:
        """Returns the next part, in order of key. An empty topic has one empty part."""
        held: list[bytes] = []
        size = 0
        while self._next is not None and len(held) < MAX_PART_ENTRIES and (not held or size + len(self._next) <= MAX_PART_BYTES):
            held.append(self._next)
            size += len(self._next)
            self._next = next(self._entries, None)
        return EncodedPart(self.index, b"".join(held), more=self._next is not None, hides=self._hides)
