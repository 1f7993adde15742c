"""The core's view of the log. The newest entries are in memory, older ones are read from the store, and the oldest are compacted.

These indexes move through the log::

    base_index   < first_index ... deliverable ... stable_index ... written_index ... last_index
    (compacted)                                    (on disk)        (handed off)      (in memory)

Entries count as stable when the write that holds them has completed, and nothing was truncated from the log after that write was made. So
an entry that was truncated and then replaced is never confused with the old entry on disk.

The size of every entry is in memory. So each limit in bytes is turned into an index before anything is read.
"""

from array import array
from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Sequence
from itertools import accumulate
from typing import Protocol

from rostra.consensus.core.model import Entry, Recovered

ENTRY_OVERHEAD = 32
"""Bytes counted for an entry in addition to its data: the size of index, term, kind and time on the wire and on disk."""


class LogReader(Protocol):
    """Reads stable entries that are no longer in memory."""

    def entries(self, low: int, high: int) -> list[Entry]:
        """Returns the entries ``low <= index < high``, all of which are stable and not compacted."""
        ...

    def term(self, index: int) -> int:
        """Returns the term of one such entry."""
        ...


class Log:
    """Consecutive entries. The core decides which entries may be truncated; this class keeps the indexes consistent. The *base* is the last
    compacted entry."""

    def __init__(self, reader: LogReader, recovered: Recovered, *, cached_bytes: int) -> None:
        self._reader = reader
        self._cached_bytes = cached_bytes
        self.base_index = recovered.base_index
        self.base_term = recovered.base_term
        self.base_time_ns = recovered.base_time_ns
        self.last_index = max(recovered.last_index, recovered.base_index)
        self._cache_start = self.last_index + 1
        self._cache: list[Entry] = []
        self._ends = array("Q", accumulate((length + ENTRY_OVERHEAD for length in recovered.lengths), initial=0))
        """The running total of the sizes, at the base and after each entry."""
        self.last_term = recovered.base_term
        self.last_time_ns = recovered.base_time_ns
        if self.last_index > self.base_index:
            (last,) = reader.entries(self.last_index, self.last_index + 1)
            self.last_term, self.last_time_ns = last.term, last.time_ns
        self.stable_index = self.last_index
        self._written_index = self.last_index
        self._truncations = 0
        self._writes: deque[tuple[int, int, int]] = deque()
        """The disk writes in progress: the number of each, the count of truncations when it was made, and its last index."""

    @property
    def first_index(self) -> int:
        """The oldest entry that can still be read."""
        return self.base_index + 1

    @property
    def unstable_bytes(self) -> int:
        """The size of the entries that are not on disk yet."""
        return self.bytes_after(self.stable_index)

    def bytes_after(self, index: int) -> int:
        """Returns the size of the entries after an entry in the log, or after the base."""
        return self._ends[-1] - self._ends[index - self.base_index]

    def index_before(self, size: int, end: int) -> int:
        """Returns the lowest index, from the base on, after which the entries up to ``end`` have at most ``size`` bytes."""
        return self.base_index + bisect_left(self._ends, self._ends[end - self.base_index] - size)

    def term(self, index: int) -> int | None:
        """Returns the term at ``index``; None if the entry is compacted or beyond the end. The base counts as present."""
        if index >= self._cache_start:
            return self._cache[index - self._cache_start].term if index <= self.last_index else None
        if index == self.last_index:
            return self.last_term
        if index == self.base_index:
            return self.base_term
        return self._reader.term(index) if index > self.base_index else None

    def time_ns(self, index: int) -> int:
        """Returns the timestamp of an entry in the log, or of the base."""
        if index == self.base_index:
            return self.base_time_ns
        return self.slice(index, index + 1)[0].time_ns

    def last_index_of_term_up_to(self, term: int, at_most: int) -> int:
        """Returns the greatest index up to ``at_most`` whose term is ``term`` or older. Terms never decrease along the log."""
        low, high = self.base_index, min(at_most, self.last_index)
        while low < high:
            middle = (low + high + 1) // 2
            found = self.term(middle)
            assert found is not None
            if found <= term:
                low = middle
            else:
                high = middle - 1
        return low

    def first_index_of_term(self, index: int) -> int:
        """Returns the first index that has the same term as ``index``, which is present."""
        term = self.term(index)
        assert term is not None
        return self.last_index_of_term_up_to(term - 1, index) + 1 if index > self.base_index else index

    def slice(self, low: int, high: int, *, max_bytes: int = 1 << 62, max_count: int = 1 << 30) -> list[Entry]:
        """Returns the entries ``low <= index < high``: at least one, then as many as fit into the limits."""
        assert self.base_index < low < high <= self.last_index + 1, (self.base_index, low, high, self.last_index)
        beyond = self.base_index + bisect_right(self._ends, self._ends[low - 1 - self.base_index] + max_bytes)
        high = min(high, low + max_count, max(beyond, low + 1))
        if low >= self._cache_start:
            return self._cache[low - self._cache_start : high - self._cache_start]
        return self._reader.entries(low, min(high, self._cache_start))

    def cached(self, low: int, high: int) -> list[Entry] | None:
        """Returns the entries ``low <= index < high``, or None unless all are in memory."""
        return self.slice(low, high) if low >= max(self._cache_start, self.first_index) else None

    def append(self, entries: Sequence[Entry]) -> None:
        """Adds entries after the last one."""
        assert entries[0].index == self.last_index + 1
        self._cache.extend(entries)
        self._ends.extend(accumulate([len(entry.data) + ENTRY_OVERHEAD for entry in entries], initial=self._ends.pop()))
        last = entries[-1]
        self.last_index, self.last_term, self.last_time_ns = last.index, last.term, last.time_ns

    def find_conflict(self, entries: Sequence[Entry]) -> int:
        """Returns the index of the first of ``entries`` that the log does not have with the same term; one past the last if it has all of
        them."""
        for entry in entries:
            if self.term(entry.index) != entry.term:
                return entry.index
        return entries[-1].index + 1 if entries else 0

    def truncate(self, from_index: int) -> None:
        """Removes the entries from ``from_index`` on. The caller must append others in their place immediately."""
        assert self.base_index < from_index <= self.last_index
        term = self.term(from_index - 1)
        assert term is not None
        if from_index >= self._cache_start:
            del self._cache[from_index - self._cache_start :]
        else:
            self._cache.clear()
            self._cache_start = from_index
        del self._ends[from_index - self.base_index :]
        self.last_time_ns = self.time_ns(from_index - 1)
        self.last_index, self.last_term = from_index - 1, term
        self.stable_index = min(self.stable_index, self.last_index)
        # The next write replaces every entry that is not known to be on disk, whatever the writes in progress still do.
        self._written_index = self.stable_index
        self._truncations += 1

    def take_unwritten(self, number: int) -> Sequence[Entry]:
        """Returns the entries that are in no write yet, and assigns them to write ``number``. That write replaces everything from the first
        one's index on."""
        if self._written_index == self.last_index:
            return ()
        entries = self._cache[self._written_index + 1 - self._cache_start :]
        self._written_index = self.last_index
        self._writes.append((number, self._truncations, self.last_index))
        return entries

    def completed(self, number: int) -> bool:
        """Records that every write up to ``number`` is on disk. Returns True if the stable index moved."""
        before = self.stable_index
        while self._writes and self._writes[0][0] <= number:
            _, cuts, last_index = self._writes.popleft()
            if cuts == self._truncations:
                self.stable_index = max(self.stable_index, last_index)
        self._trim()
        return self.stable_index > before

    def compact(self, to_index: int) -> None:
        """Removes the entries up to ``to_index``. They are stable, applied and covered by a snapshot, and never read again."""
        assert to_index <= self.stable_index
        if to_index <= self.base_index:
            return
        term, time_ns = self.term(to_index), self.time_ns(to_index)
        assert term is not None
        if to_index >= self._cache_start:
            self._drop_cached(to_index + 1 - self._cache_start)
        del self._ends[: to_index - self.base_index]
        self.base_index, self.base_term, self.base_time_ns = to_index, term, time_ns

    def restore(self, index: int, term: int, time_ns: int) -> None:
        """Replaces the whole log by a snapshot that ends at ``index``."""
        self.base_index = self.last_index = self._written_index = index
        self.stable_index = index
        self.base_term = self.last_term = term
        self.base_time_ns = self.last_time_ns = time_ns
        self._cache.clear()
        self._cache_start, self._ends = index + 1, array("Q", [0])
        self._truncations += 1

    def _trim(self) -> None:
        """Removes stable entries from memory when the cache is a quarter over its limit, so that the list is rarely moved."""
        if self.bytes_after(self._cache_start - 1) > self._cached_bytes * 5 // 4:
            self._drop_cached(min(self.index_before(self._cached_bytes, self.last_index), self.stable_index) + 1 - self._cache_start)

    def _drop_cached(self, count: int) -> None:
        del self._cache[:count]
        self._cache_start += count


def size_of(entries: Sequence[Entry]) -> int:
    """Returns the size that entries count as in windows and caches."""
    return sum([len(entry.data) for entry in entries]) + ENTRY_OVERHEAD * len(entries)
