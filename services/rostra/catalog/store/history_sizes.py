"""Accounts for the size of the key history, so that ``key_history`` can drop the oldest changes when it exceeds its limit.

Sizes are kept by enabled prefix and by change number (the log index of the change plus a fixed base). A full history has a quarter of a
million changes, so no method loops over them in Python.
"""

from bisect import bisect_left, bisect_right
from collections import deque
from itertools import accumulate
from operator import itemgetter

_size = itemgetter(0)


class HistorySizes:
    """The sizes of the changes in bytes, with their sum in ``total``.

    The prefix None stands for keys outside the enabled prefixes, which can only come from a backup.
    """

    def __init__(self) -> None:
        self.total = 0
        self._by_prefix: dict[bytes | None, dict[int, tuple[int, int]]] = {}
        """For each prefix and change number: the size in bytes, and the time of the change."""

    def newest(self) -> int:
        """Returns the highest change number, or 0 if there is none."""
        return max((max(sizes) for sizes in self._by_prefix.values() if sizes), default=0)

    def of(self, number: int) -> int:
        """Returns the total size of the changes with this number."""
        return sum(sizes[number][0] for sizes in self._by_prefix.values() if number in sizes)

    def add(self, prefix: bytes | None, number: int, time_ns: int, size: int) -> None:
        """Counts ``size`` bytes for a change. The size is negative for a change that is removed."""
        sizes = self._by_prefix.setdefault(prefix, {})
        self.total += size
        if left := sizes.pop(number, (0, 0))[0] + size:
            sizes[number] = left, time_ns

    def drop_prefix(self, prefix: bytes) -> None:
        self.total -= sum(map(_size, self._by_prefix.pop(prefix, {}).values()))

    def drop_oldest(self, size: int) -> tuple[int, int]:
        """Drops the lowest change numbers until at least ``size`` bytes are freed. Returns the last dropped number and its time.

        ``size`` must be between 1 and ``total``.
        """
        tables = list(self._by_prefix.values())
        sorted_numbers = list(map(sorted, tables))
        running_totals = [
            [0, *accumulate(map(_size, map(sizes.__getitem__, order)))] for sizes, order in zip(tables, sorted_numbers, strict=True)
        ]

        def bytes_up_to(number: int) -> int:
            return sum(summed[bisect_right(order, number)] for order, summed in zip(sorted_numbers, running_totals, strict=True))

        last = bisect_left(range(max(order[-1] for order in sorted_numbers if order)), size, key=bytes_up_to)
        time_ns = next(sizes[last][1] for sizes in tables if last in sizes)
        self.total -= bytes_up_to(last)
        for sizes, order in zip(tables, sorted_numbers, strict=True):
            # An empty deque consumes the iterator without a Python loop.
            deque(map(sizes.pop, order[: bisect_right(order, last)]), maxlen=0)
        return last, time_ns
