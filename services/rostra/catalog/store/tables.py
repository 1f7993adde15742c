"""A table of immutable records in order of key, which can be captured at the cost of a shallow copy.

Records never change, so a captured table stays valid while the live one changes. A snapshot is encoded from the capture in small steps,
while entries are applied.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Any, Generic, Protocol, TypeAlias, TypeVar

from sortedcontainers import SortedList


class Changing(Protocol):
    """A record with the log index of its last change."""

    @property
    def modify_index(self) -> int: ...


K = TypeVar("K")
R = TypeVar("R", bound=Changing)


class Table(Generic[K, R]):
    """Records by key. Only ``set`` changes the table."""

    __slots__ = ("_order", "_records")

    def __init__(self) -> None:
        self._records: dict[K, R] = {}
        self._order: SortedList[K] = SortedList()

    def __len__(self) -> int:
        return len(self._records)

    def __contains__(self, key: K) -> bool:
        return key in self._records

    def __iter__(self) -> Iterator[R]:
        """Records in order of key."""
        records = self._records
        return (records[key] for key in self._order)

    def items(self) -> Iterable[tuple[K, R]]:
        """Keys and records, in no particular order."""
        return self._records.items()

    def keys(self) -> list[K]:
        """A copy of the keys, in order."""
        return list(self._order)

    def values(self) -> list[R]:
        """A copy of the list of records, in no particular order."""
        return list(self._records.values())

    def get(self, key: K) -> R | None:
        """The record under that key, or None."""
        return self._records.get(key)

    def all_of(self, keys: Iterable[K]) -> list[R]:
        """The records under these keys, which must exist."""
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
        """Records with keys from ``first`` on and before ``last``, in order."""
        records = self._records
        return [records[key] for key in self._order.irange(first, last, inclusive=(True, False))]

    def behind(self, key: K, limit: int) -> list[tuple[K, R]]:
        """At most ``limit`` keys and records behind ``key``, in order."""
        records = self._records
        return [(each, records[each]) for each in islice(self._order.irange(key, inclusive=(False, True)), limit)]

    def changed_after(self, index: int) -> Iterator[tuple[K, R]]:
        """Keys and records with a higher modify index."""
        return ((key, record) for key, record in self._records.items() if record.modify_index > index)

    def capture(self) -> Iterator[tuple[K, R]]:
        """All keys and records at the time of the call, in order. The copy takes 2 ms for 100,000 records."""
        records = self._records.copy()
        return ((key, records.pop(key)) for key in self.keys())  # records that were replaced meanwhile are freed one by one

    def finder(self, *, is_frozen: bool) -> Callable[[K], R]:
        """A function that returns the record under a key, which must exist. ``is_frozen``: as the table is at this call."""
        return (self._records.copy() if is_frozen else self._records).__getitem__

    def frozen(self) -> FrozenTable[K, R]:
        """The same copy, for look-ups."""
        return FrozenTable(self._records.copy(), self.keys())


class FrozenTable(Generic[K, R]):
    """A table as it was at one time."""

    __slots__ = ("_order", "_records")

    def __init__(self, records: dict[K, R], order: list[Any]) -> None:
        self._records = records
        self._order = order

    def __getitem__(self, key: K) -> R:
        return self._records[key]

    def __iter__(self) -> Iterator[R]:
        """Records in order of key."""
        return map(self._records.__getitem__, self._order)

    def between(self, first: Any, last: Any) -> Iterator[R]:
        """As ``Table.between``."""
        return map(self._records.__getitem__, self._order[bisect_left(self._order, first) : bisect_left(self._order, last)])


Key: TypeAlias = tuple[str, str]
"""Folded node name, then folded service or check ID."""
