"""How many bytes the history of keys counts, by prefix and by the number of the change.

A full history has a quarter of a million changes. So no method takes a step in Python for each of them.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import deque
from itertools import accumulate
from operator import itemgetter

_size = itemgetter(0)


class HistorySizes:
    """``total`` is the sum of all bytes. The prefix None is for keys outside the enabled prefixes, which only a backup can bring."""

    def __init__(self) -> None:
        self.total = 0
        self._by_prefix: dict[bytes | None, dict[int, tuple[int, int]]] = {}
        """The bytes and the time of the changes with each number."""

    def newest(self) -> int:
        """The highest number; 0 if there is none."""
        return max((max(sizes) for sizes in self._by_prefix.values() if sizes), default=0)

    def of(self, number: int) -> int:
        """The bytes of the changes with this number."""
        return sum(sizes[number][0] for sizes in self._by_prefix.values() if number in sizes)

    def add(self, prefix: bytes | None, number: int, time_ns: int, size: int) -> None:
        """``size`` is negative for a change that is removed."""
        sizes = self._by_prefix.setdefault(prefix, {})
        self.total += size
        if left := sizes.pop(number, (0, 0))[0] + size:
            sizes[number] = left, time_ns

    def drop_prefix(self, prefix: bytes) -> None:
        self.total -= sum(map(_size, self._by_prefix.pop(prefix, {}).values()))

    def drop_oldest(self, size: int) -> tuple[int, int]:
        """Drops the lowest numbers, until at least ``size`` bytes are free: from 1 to ``total``. Returns the last number, and its time."""
        tables = list(self._by_prefix.values())
        orders = list(map(sorted, tables))
        sums = [[0, *accumulate(map(_size, map(sizes.__getitem__, order)))] for sizes, order in zip(tables, orders, strict=True)]

        def bytes_up_to(number: int) -> int:
            return sum(summed[bisect_right(order, number)] for order, summed in zip(orders, sums, strict=True))

        last = bisect_left(range(max(order[-1] for order in orders if order)), size, key=bytes_up_to)
        time_ns = next(sizes[last][1] for sizes in tables if last in sizes)
        self.total -= bytes_up_to(last)
        for sizes, order in zip(tables, orders, strict=True):
            deque(map(sizes.pop, order[: bisect_right(order, last)]), maxlen=0)
        return last, time_ns
