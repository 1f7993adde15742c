"""A sorted map of immutable records with byte keys, designed for a million keys: it needs little memory, and a copy is almost free.

The records are stored in immutable chunks: a write replaces one chunk in the list of chunks. A copy of part of that list is therefore a
consistent snapshot of those records. Lists, snapshots and backups read such a copy while the table changes. A range is removed chunk by
chunk, not record by record.

Each chunk stores its highest modify index, so the last change under a prefix is found without reading every record.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator, Sequence
from itertools import repeat
from operator import attrgetter, lt
from typing import Any, Final, Protocol, cast

from msgspec import Struct, defstruct
from msgspec.structs import astuple

MAX_CHUNK: Final = 64
"""The maximum number of records in a chunk. A write copies one chunk."""
SMALL_CHUNK: Final = 8
"""A chunk that shrinks below this size joins the next one, if both together are at most half full."""


class Indexed(Protocol):
    """A record with its key and the log index of its last change."""

    @property
    def key(self) -> bytes: ...
    @property
    def modify_index(self) -> int: ...


_FIELDS: Final = tuple(f"record_{position}" for position in range(MAX_CHUNK))
_Packed: Final = defstruct("_Packed", [(name, Any, None) for name in _FIELDS], frozen=True, gc=False)
"""A tuple that the garbage collector does not see. It would visit every record of each new tuple: 40 ms after many writes to a million
keys."""


class _Chunk(Struct, frozen=True, gc=False):
    """One or more records in order. ``first`` is their lowest key, and ``newest`` their highest modify index."""

    first: bytes
    newest: int
    count: int
    packed: Struct

    def count_before(self, key: bytes, start: int = 0) -> int:
        """Returns how many records have a lower key. Reads only the records that it compares, because each one is a CPU cache miss."""
        packed = self.packed
        return bisect_left(_FIELDS, key, start, self.count, key=lambda name: getattr(packed, name).key)


_first = attrgetter("first")
_newest = attrgetter("newest")
_count = attrgetter("count")
_key = attrgetter("key")
_modify_index = attrgetter("modify_index")


def end_of_prefix(prefix: bytes) -> bytes | None:
    """Returns the first key after all keys that start with ``prefix``, or None if there is no such key."""
    stripped = prefix.rstrip(b"\xff")
    return stripped[:-1] + bytes([stripped[-1] + 1]) if stripped else None


class SortedRecords[R: Indexed]:
    """Records by key. A range includes ``first`` and excludes ``last``; a ``last`` of None means the end of the table."""

    __slots__ = ("_chunks", "_length")

    def __init__(self) -> None:
        self._chunks: list[_Chunk] = []
        self._length = 0

    def __len__(self) -> int:
        return self._length

    def __contains__(self, key: bytes) -> bool:
        return self.get(key) is not None

    def __iter__(self) -> Iterator[R]:
        for part in self.parts():
            yield from part

    def get(self, key: bytes) -> R | None:
        """Returns the record under that key, or None."""
        if not self._chunks:
            return None
        chunk = self._chunks[self._chunk_position(key)]
        at = chunk.count_before(key)
        record: R | None = getattr(chunk.packed, _FIELDS[at]) if at < chunk.count else None
        return record if record is not None and record.key == key else None

    def first(self, first: bytes, last: bytes | None = None) -> R | None:
        """Returns the first record of a range, or None."""
        for position in range(self._chunk_position(first), len(self._chunks)):
            records = self._records(position)
            at = bisect_left(records, first, key=_key)
            if at < len(records):
                return records[at] if last is None or records[at].key < last else None
        return None

    def parts(self, first: bytes = b"", last: bytes | None = None) -> Iterator[tuple[R, ...]]:
        """Yields the records of a range, in parts of at most ``MAX_CHUNK``. The table must not change meanwhile: use a copy if it may."""
        for position in range(self._chunk_position(first), len(self._chunks)):
            if last is not None and self._chunks[position].first >= last:
                return
            if part := self._part(position, first, last):
                yield part

    def newest(self, first: bytes = b"", last: bytes | None = None) -> int:
        """Returns the highest modify index in a range, or 0 if it is empty."""
        if not self._chunks:
            return 0
        low, high = self._span(first, last)
        ends = self._part(low, first, last) + (self._part(high, first, last) if high > low else ())
        return max([0, *map(_modify_index, ends), *map(_newest, self._chunks[low + 1 : high])])

    def changed_after(self, index: int) -> Iterator[R]:
        """Yields the records whose modify index is higher than ``index``."""
        for position, chunk in enumerate(self._chunks):
            if chunk.newest > index:
                yield from (record for record in self._records(position) if record.modify_index > index)

    def copy(self, first: bytes = b"", last: bytes | None = None) -> SortedRecords[R]:
        """Returns a snapshot of a range. It may include a few more records at both ends."""
        copied: SortedRecords[R] = SortedRecords()
        if self._chunks:
            low, high = self._span(first, last)
            copied._set_chunks(self._chunks[low : high + 1])
        return copied

    def set(self, key: bytes, record: R | None) -> None:
        """Stores the record under its key. None removes the key."""
        if not self._chunks:
            if record is not None:
                self._set_chunks([_chunk((record,))])
            return
        position = self._chunk_position(key)
        records = self._records(position)
        at = bisect_left(records, key, key=_key)
        old = records[at] if at < len(records) and records[at].key == key else None
        if record is not None:
            self._length += old is None
            self._put(position, (*records[:at], record, *records[at + (old is not None) :]), old, record)
        elif old is not None:
            self._length -= 1
            self._put(position, records[:at] + records[at + 1 :], old, None)

    def extend(self, records: Sequence[R]) -> None:
        """Stores several records. Takes a quarter of the time of ``set`` if they are in order and come after all others."""
        last = self._records(-1) if self._chunks else ()
        joined = (*last, *records)
        keys = [record.key for record in joined]
        if not all(map(lt, keys, keys[1:], strict=False)):
            for record in records:
                self.set(record.key, record)
            return
        self._chunks[-1:] = [_chunk(joined[start : start + MAX_CHUNK]) for start in range(0, len(joined), MAX_CHUNK)]
        self._length += len(records)

    def remove(self, first: bytes, last: bytes | None) -> SortedRecords[R]:
        """Removes the records of a range, and returns them."""
        removed: SortedRecords[R] = SortedRecords()
        if not self._chunks:
            return removed
        low, high = self._span(first, last)
        kept, removed_chunks = [], self._chunks[low + 1 : high]
        for position in sorted({low, high}):
            records, part = self._records(position), self._part(position, first, last)
            if part:
                removed_chunks.insert(0 if position == low else len(removed_chunks), _chunk(part))
            if len(part) < len(records):
                start = bisect_left(records, first, key=_key)
                kept.append(_chunk(records[:start] + records[start + len(part) :]))
        removed._set_chunks(removed_chunks)
        self._chunks[low : high + 1] = kept
        self._length -= len(removed)
        return removed

    def retain(self, choose: Callable[[Sequence[R]], Sequence[R]], first: bytes, chunks: int) -> bytes | None:
        """Filters ``chunks`` chunks, starting at ``first``: only the records that ``choose`` returns for each chunk are kept.

        Returns the key at which to continue, or None at the end of the table.
        """
        low = self._chunk_position(first)
        before, after = self._chunks[:low], self._chunks[low + chunks :]
        chosen = (choose(self._records(position)) for position in range(low, len(self._chunks) - len(after)))
        self._set_chunks([*before, *(_chunk(tuple(kept)) for kept in chosen if kept), *after])
        return after[0].first if after else None

    def insert_range(self, removed: SortedRecords[R]) -> None:
        """Inserts the records that ``remove`` returned. This table must have no records in their range."""
        if not self._chunks:
            self._set_chunks(removed._chunks.copy())
        elif removed._chunks:
            position = self._chunk_position(removed._chunks[0].first)
            records = self._records(position)
            at = bisect_left(records, removed._chunks[0].first, key=_key)
            before, after = ([_chunk(part)] if part else [] for part in (records[:at], records[at:]))
            self._chunks[position : position + 1] = [*before, *removed._chunks, *after]
            self._length += len(removed)

    def drain(self) -> Iterator[tuple[R, ...]]:
        """Removes and yields all records, chunk by chunk. A copy thus holds old records no longer than needed, and they are freed
        gradually."""
        self._chunks.reverse()
        while self._chunks:
            records = self._records(-1)
            self._length -= len(records)
            del self._chunks[-1]
            yield records

    def _set_chunks(self, chunks: list[_Chunk]) -> None:
        self._chunks, self._length = chunks, sum(map(_count, chunks))

    def _records(self, position: int) -> tuple[R, ...]:
        chunk = self._chunks[position]
        return cast("tuple[R, ...]", astuple(chunk.packed)[: chunk.count])

    def _part(self, position: int, first: bytes, last: bytes | None) -> tuple[R, ...]:
        """Returns the records of a chunk that are in the range."""
        chunk = self._chunks[position]
        start = 0 if first <= chunk.first else chunk.count_before(first)
        end = chunk.count if last is None or getattr(chunk.packed, _FIELDS[chunk.count - 1]).key < last else chunk.count_before(last, start)
        return self._records(position) if end - start == chunk.count else tuple(map(getattr, repeat(chunk.packed), _FIELDS[start:end]))

    def _chunk_position(self, key: bytes) -> int:
        """Returns the position of the only chunk that may hold the key."""
        return max(bisect_right(self._chunks, key, key=_first) - 1, 0)

    def _span(self, first: bytes, last: bytes | None) -> tuple[int, int]:
        """Returns the positions of the first and last chunk that may hold keys of the range."""
        low = self._chunk_position(first)
        return low, len(self._chunks) - 1 if last is None else max(low, self._chunk_position(last))

    def _put(self, position: int, records: tuple[R, ...], old: R | None, new: R | None) -> None:
        """Replaces a chunk by ``records``, in which ``new`` has replaced ``old``. Splits or merges chunks as needed."""
        chunks = self._chunks
        if len(records) > MAX_CHUNK:
            # New keys often sort after all others, so the last chunk is split at its end and stays full.
            middle = len(records) // 2 if position + 1 < len(chunks) else MAX_CHUNK
            chunks[position : position + 1] = [_chunk(records[:middle]), _chunk(records[middle:])]
        elif not records:
            del chunks[position]
        elif len(records) < SMALL_CHUNK and position + 1 < len(chunks) and len(records) + chunks[position + 1].count <= MAX_CHUNK // 2:
            chunks[position : position + 2] = [_chunk(records + self._records(position + 1))]
        elif new is not None and new.modify_index >= chunks[position].newest:
            chunks[position] = _chunk(records, new.modify_index)
        else:
            is_newest_unchanged = old is None or old.modify_index < chunks[position].newest
            chunks[position] = _chunk(records, chunks[position].newest if is_newest_unchanged else 0)


def _chunk[R: Indexed](records: tuple[R, ...], newest: int = 0) -> _Chunk:
    """Builds a chunk. ``newest`` is the highest modify index, or 0 if it must be calculated."""
    return _Chunk(records[0].key, newest or max(map(_modify_index, records)), len(records), _Packed(*records))
