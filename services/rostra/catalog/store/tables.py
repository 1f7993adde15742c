"""The basic table of the catalog's store: immutable records in order of key. A snapshot of a table costs only a shallow copy.

Records never change, so a captured copy stays valid while the live table changes. A snapshot can therefore be encoded from the copy in
small steps while further log entries are applied.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Any, Protocol

from sortedcontainers import SortedList

from rostra.catalog.store.untracked import untracked


class VersionedRecord(Protocol):
    """A record with the log index of its last change."""

    @property
    def modify_index(self) -> int: ...


class Table[K, R: VersionedRecord]:
    """Records by key. Only ``set`` changes the table."""

    __slots__ = ("_order", "_records")

    def __init__(self) -> None:
        self._records: dict[K, R] = untracked({})
        self._order: SortedList[K] = SortedList()

    def __len__(self) -> int:
        return len(self._records)

    def __contains__(self, key: K) -> bool:
        return key in self._records

    def __iter__(self) -> Iterator[R]:
        """Yields the records in order of key."""
        records = self._records
        return (records[key] for key in self._order)

    def items(self) -> Iterable[tuple[K, R]]:
        """Returns the keys and records, in no particular order."""
        return self._records.items()

    def keys(self) -> list[K]:
        """Returns a copy of the keys, in order."""
        return list(self._order)

    def values(self) -> list[R]:
        """Returns a copy of the list of records, in no particular order."""
        return list(self._records.values())

    def get(self, key: K) -> R | None:
        """Returns the record under that key, or None."""
        return self._records.get(key)

    def all_of(self, keys: Iterable[K]) -> list[R]:
        """Returns the records under these keys, which must exist."""
        return list(map(self._records.__getitem__, keys))

    def set(self, key: K, record: R | None) -> None:
        """Stores the record under the key. None removes the key."""
        if record is None:
            if self._records.pop(key, None) is not None:
                self._order.remove(key)
        else:
            if key not in self._records:
                self._order.add(key)
            self._records[key] = record

    def between(self, first: K, last: K) -> list[R]:
        """Returns the records with keys from ``first`` (inclusive) to ``last`` (exclusive), in order."""
        records = self._records
        return [records[key] for key in self._order.irange(first, last, inclusive=(True, False))]

    def after(self, key: K, limit: int) -> list[tuple[K, R]]:
        """Returns at most ``limit`` keys that sort after ``key``, in order and with their records."""
        records = self._records
        return [(each, records[each]) for each in islice(self._order.irange(key, inclusive=(False, True)), limit)]

    def changed_after(self, index: int) -> Iterator[tuple[K, R]]:
        """Returns the keys and records whose modify index is higher than ``index``."""
        return ((key, record) for key, record in self._records.items() if record.modify_index > index)

    def capture(self) -> Iterator[tuple[K, R]]:
        """Returns all keys and records at the time of the call, in order. The copy takes 2 ms for 100,000 records."""
        records = self._records.copy()
        return ((key, records.pop(key)) for key in self.keys())  # records that were replaced meanwhile are freed one by one

    def finder(self, *, is_frozen: bool) -> Callable[[K], R]:
        """Returns a lookup function for keys that exist. With ``is_frozen``, it reads a copy that later changes do not affect."""
        return (self._records.copy() if is_frozen else self._records).__getitem__

    def frozen(self) -> FrozenTable[K, R]:
        """Returns a read-only copy that supports lookups and ranges."""
        return FrozenTable(self._records.copy(), self.keys())


class FrozenTable[K, R: VersionedRecord]:
    """A read-only copy of a ``Table``."""

    __slots__ = ("_order", "_records")

    def __init__(self, records: dict[K, R], order: list[Any]) -> None:
        self._records = records
        self._order = order

    def __getitem__(self, key: K) -> R:
        return self._records[key]

    def __iter__(self) -> Iterator[R]:
        """Yields the records in order of key."""
        return map(self._records.__getitem__, self._order)

    def between(self, first: Any, last: Any) -> Iterator[R]:
        """Returns the records with keys from ``first`` (inclusive) to ``last`` (exclusive), in order."""
        return map(self._records.__getitem__, self._order[bisect_left(self._order, first) : bisect_left(self._order, last)])


type Key = tuple[str, str]
"""The table key of a service or check: the node name and the service or check ID, both in lower case."""
