"""Upper bounds for the log indexes of old deletions that are no longer remembered individually.

Each entry states that names with a prefix were last deleted at or before an index. When the table is full, the adjacent entries that are
most alike are merged into their common prefix. Deletions under one prefix therefore do not raise the index of an unrelated prefix, and no
index ever decreases.

An index can advance without a change, such as under a merged prefix. This causes one spurious wakeup.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from msgspec import Struct
from sortedcontainers import SortedList

from rostra.catalog.store.sorted_records import SortedRecords, end_of_prefix

MAX_PREFIXES: Final = 8192
MERGE_RUN_LENGTH: Final = 128
"""The number of adjacent entries that are merged in one step. A prefix with fewer entries is never merged."""
MAX_RAISED: Final = 64
"""The maximum number of prefixes that ``take_raised`` returns. Beyond it, the empty prefix stands for all."""
NAME_TERMINATOR: Final = b"\0"
"""Appended to a complete name, so that it is not mistaken for a prefix of longer names."""


class Deletion(Struct, frozen=True, gc=False):
    """The last removal of a name, or of names with a prefix."""

    key: bytes
    modify_index: int


class ForgottenDeletions:
    """A bounded table from prefixes to deletion indexes. ``base`` is the index that applies to every name, such as that of a restore."""

    def __init__(self) -> None:
        self.base = 0
        self.is_inherited = False
        """Whether ``base`` was taken from the snapshot of an older version, which has only one bound (the *floor*) for all forgotten
        deletions. Other servers may then have a different base."""
        self._entries: SortedRecords[Deletion] = SortedRecords()
        self._prefixes: SortedList[bytes] = SortedList()
        """The prefixes of the entries, for access by position."""
        self._lengths: Counter[int] = Counter()
        """How many prefixes have each length."""
        self._raised: list[bytes] = []

    def __len__(self) -> int:
        return len(self._entries)

    def of(self, name: bytes) -> int:
        """Returns the last index at which the name may have been removed."""
        return self._newest_covering_prefix(name + NAME_TERMINATOR)

    def below(self, prefix: bytes) -> int:
        """Returns the last index at which a name with the prefix may have been removed."""
        return max(self._entries.newest(prefix, end_of_prefix(prefix)), self._newest_covering_prefix(prefix))

    def add(self, prefix: bytes, index: int) -> None:
        """Adds a removal. Call ``compact`` after the last one of a log entry, so that their order does not matter."""
        known = self._entries.get(prefix)
        if index <= (self.base if known is None else known.modify_index):
            return
        if known is None:
            self._prefixes.add(prefix)
            self._lengths[len(prefix)] += 1
        self._entries.set(prefix, Deletion(prefix, index))

    def compact(self, is_in_use: Callable[[bytes], bool] = lambda prefix: False) -> None:
        """Merges entries until the table is within its limit.

        Each step merges one run of adjacent entries. A merge raises the index of the common prefix, so it avoids prefixes that still have
        keys (``is_in_use``), if a quarter of the run can be freed without them.
        """
        while len(self) > MAX_PREFIXES:
            run = self._most_similar_run()
            groups = [[run[0]]]
            for prefix in run[1:]:
                if is_in_use(_common_prefix(groups[-1][0], prefix)):
                    groups.append([])
                groups[-1].append(prefix)
            for group in groups if len(groups) <= len(run) * 3 // 4 else [run]:
                self._merge(group)
            self._raised.append(_common_prefix(run[0], run[-1]))
            if len(self._raised) > MAX_RAISED:
                self._raised = [b""]

    def reset(self, base: int) -> None:
        """Replaces all entries by one index, which is not below theirs."""
        self.base = base
        self.is_inherited = False
        self._entries = SortedRecords()
        self._prefixes.clear()
        self._lengths.clear()
        self._raised = [b""]

    def take_raised(self) -> list[bytes]:
        """Returns the prefixes under which a merge or reset may have raised an index without a real change, since the last call."""
        raised, self._raised = self._raised, []
        return raised

    def capture(self) -> tuple[int, Iterable[Deletion]]:
        """Returns the base and a copy of the entries, for a snapshot. An inherited table is not saved, because loading derives it from the
        floor again."""
        return (0, ()) if self.is_inherited else (self.base, self._entries.copy())

    def _most_similar_run(self) -> Sequence[bytes]:
        """Returns the run of adjacent entries with the longest common prefix."""
        prefixes, size = self._prefixes, min(MERGE_RUN_LENGTH, MAX_PREFIXES // 2)
        starts = range(0, len(prefixes) - size + 1, size // 2)
        start = max(starts, key=lambda start: len(_common_prefix(prefixes[start], prefixes[start + size - 1])))
        return list(prefixes.islice(start, start + size))

    def _merge(self, group: Sequence[bytes]) -> None:
        if len(group) == 1:
            return
        newest = 0
        for entry in filter(None, map(self._entries.get, group)):
            newest = max(newest, entry.modify_index)
            self._entries.set(entry.key, None)
            self._prefixes.remove(entry.key)
            self._lengths[len(entry.key)] -= 1
            if not self._lengths[len(entry.key)]:
                del self._lengths[len(entry.key)]
        self.add(_common_prefix(group[0], group[-1]), newest)

    def _newest_covering_prefix(self, name: bytes) -> int:
        newest = self.base
        for length in self._lengths:
            if length <= len(name) and (entry := self._entries.get(name[:length])) is not None:
                newest = max(newest, entry.modify_index)
        return newest


def _common_prefix(first: bytes, second: bytes) -> bytes:
    """Returns the longest common prefix. Avoids a Python loop over the bytes, because keys can be long."""
    length = min(len(first), len(second))
    difference = int.from_bytes(first[:length]) ^ int.from_bytes(second[:length])
    return first[: length - (difference.bit_length() + 7) // 8]
