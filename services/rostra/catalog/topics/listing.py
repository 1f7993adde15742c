"""Caches the records of a topic for the list methods of gRPC, in list order and already encoded. Pure.

A *fragment* is the protobuf encoding of one record; a response is a concatenation of fragments. A *selection* is the result of one filter
on one block. The *publisher* holds the topic's entries for its watchers, and passes each change on to its listings.

Records are kept in small copy-on-write blocks. A reader therefore captures the list by copying only the references to the blocks, and a
change leaves the cached selections of the other blocks valid.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Sequence
from itertools import compress, count
from operator import is_, not_
from typing import Any, Final

from google.protobuf.message import Message
from msgspec import Struct

from rostra.common.model.topics import Entry
from rostra.common.rpc.fragments import fragment_in_entry, fragment_of

BLOCK_RECORDS: Final = 64
"""Maximum number of records in a block. Encoding them takes about a millisecond."""
MAX_SELECTIONS: Final = 8
"""Maximum number of cached selections of a block."""
RECORD_BYTES: Final = 64
"""Memory for a record in a block, without its encoded bytes."""
SELECTION_BYTES: Final = 500
"""Memory for a cached selection without its records."""
SELECTED_BYTES: Final = 16
"""Memory for each record of a cached selection."""

type ListKey = tuple[str, ...]
type Select = Callable[[list[Any]], list[Any]]
"""Returns the records that a request selects, in the same order. A record with masked credentials is a copy."""


class ListForm(Struct, frozen=True):
    """How the entries of a topic appear in a list."""

    records: Callable[[Any], Sequence[Any]]
    """Returns the records in the value of an entry."""
    key: Callable[[Any], ListKey]
    """Returns the key by which a record is sorted and paginated."""
    message: Callable[[Any], Message]
    """Converts a record to its protobuf message."""
    is_as_published: bool
    """Whether the message is the unchanged value of the entry, so that its fragment can be taken from the publisher's encoded entry."""

    def encode(self, records: list[Any]) -> Selected:
        """Encodes records that have no cached fragments."""
        return Selected.of(records, list(map(fragment_of, map(self.message, records))))


class Selected(Struct, frozen=True):
    """Consecutive records of a response, their fragments, and the total size of the fragments."""

    records: list[Any]
    fragments: list[bytes]
    size: int

    @classmethod
    def of(cls, records: list[Any], fragments: list[bytes]) -> Selected:
        return cls(records, fragments, sum(map(len, fragments)))


class Block(Struct, eq=False):
    """Consecutive records. They never change once a reader has captured the block."""

    records: list[Any]
    fragments: list[bytes]
    """Empty for a record that has not been encoded yet."""
    captures: int
    """How often the listing had been captured when this block was created."""
    selections: dict[bytes, Selected] = {}
    is_replaced: bool = False
    """Whether a copy has taken its place in the listing, so that its memory no longer counts."""


class Listing:
    """The records of one topic in one ``ListForm``. It is complete when the publisher has added the entries of all ``pending`` keys."""

    def __init__(self, form: ListForm, keys: Iterable[str]) -> None:
        self.pending = list(keys)[::-1]
        """The keys that remain to be loaded, in reverse order."""
        self.size = 0
        """Approximate memory usage in bytes."""
        self.idle_since: float | None = None
        """The time of the first periodic cleanup after the last read. Idle listings are eventually dropped."""
        self._form = form
        self._captures = 0
        self._blocks = [Block([], [], 0)]
        self._bounds: list[ListKey] = [()]
        """The lowest key that belongs in each block."""

    def capture(self, after: ListKey) -> list[Block]:
        """Returns the current blocks, starting with the one in which ``after`` belongs."""
        self._captures += 1
        self.idle_since = None
        return self._blocks[bisect_right(self._bounds, after) - 1 :]

    def select(self, block: Block, select: Select, name: bytes | None) -> Selected:
        """Returns the selected records of a captured block. The result is cached under ``name``, unless that is None."""
        if name is not None and (cached := block.selections.get(name)) is not None:
            return cached
        records, growth = select(block.records), 0
        fragments = block.fragments
        if len(records) < len(fragments) or not all(fragments) or not all(map(is_, records, block.records, strict=True)):
            position_of = dict(zip(map(id, block.records), count()))
            positions = list(map(position_of.get, map(id, records)))
            fragments = [b"" if position is None else fragments[position] for position in positions]
            for number in compress(count(), map(not_, fragments)):
                fragments[number] = fragment_of(self._form.message(records[number]))
                if (position := positions[number]) is not None:  # a masked copy is not shared
                    block.fragments[position] = fragments[number]
                    growth += len(fragments[number])
        selected = Selected.of(records, fragments)
        if name is not None:
            if len(block.selections) >= MAX_SELECTIONS:
                growth -= _size_of(block.selections.pop(next(iter(block.selections))))
            block.selections[name] = selected
            growth += _size_of(selected)
        if not block.is_replaced:
            self.size += growth
        return selected

    def change(self, old: Iterable[Entry], new: Iterable[tuple[Entry, bytes]]) -> None:
        """Replaces entries. Each new entry comes with the publisher's bytes, which are empty if it has none."""
        form = self._form
        removed = {form.key(record): record for entry in old for record in form.records(entry.value)}
        for entry, data in new:
            for record in () if entry.value is None else form.records(entry.value):
                key = form.key(record)
                if removed.pop(key, None) is not record or self.pending:
                    self._set(key, record, fragment_in_entry(data) if data and form.is_as_published else b"")
        for key in removed:
            self._set(key, None, b"")

    def _set(self, key: ListKey, record: Any, fragment: bytes) -> None:
        """Inserts or replaces a record. None removes it."""
        number, key_of = bisect_right(self._bounds, key) - 1, self._form.key
        block = self._writable(number)
        records, fragments = block.records, block.fragments
        position = len(records)
        if records and key <= key_of(records[-1]):
            position = bisect_left(records, key, key=key_of)
            if key_of(records[position]) == key:
                del records[position]
                self.size -= RECORD_BYTES + len(fragments.pop(position))
        if record is not None:
            records.insert(position, record)
            fragments.insert(position, fragment)
            self.size += RECORD_BYTES + len(fragment)
        if len(records) > BLOCK_RECORDS:
            cut = BLOCK_RECORDS if self.pending and position == BLOCK_RECORDS else len(records) // 2  # loading in order leaves full blocks
            self._blocks.insert(number + 1, Block(records[cut:], fragments[cut:], self._captures))
            self._bounds.insert(number + 1, key_of(records[cut]))
            del records[cut:], fragments[cut:]
        elif record is None and number and len(records) + len(self._blocks[number - 1].records) <= BLOCK_RECORDS:
            previous = self._writable(number - 1)
            previous.records += records
            previous.fragments += fragments
            del self._blocks[number], self._bounds[number]

    def _writable(self, number: int) -> Block:
        """Returns the block, after replacing it with a copy if a reader may hold it."""
        block = self._blocks[number]
        if block.captures != self._captures:
            block.is_replaced = True
            self.size -= sum(map(_size_of, block.selections.values()))
            block = self._blocks[number] = Block(block.records.copy(), block.fragments.copy(), self._captures)
        return block


def _size_of(selected: Selected) -> int:
    return SELECTION_BYTES + SELECTED_BYTES * len(selected.records)
