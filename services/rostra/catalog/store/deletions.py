"""Tombstones of deleted keys. With them, a missing key or an emptied prefix reports the index of its last change on every server.

A deletion covers one key, or all keys with a prefix. Only a limited number is remembered. Every forgotten deletion happened at or before
the index ``floor``, and the table ``forgotten`` has a tighter bound for each prefix. A restore in a stored log depends on the
remembered deletions and the floor, so their calculation must not change.
"""

from collections import Counter, OrderedDict
from collections.abc import Callable, Iterable
from typing import Final

from rostra.catalog.store.forgotten import NAME_TERMINATOR, Deletion, ForgottenDeletions
from rostra.catalog.store.sorted_records import SortedRecords, end_of_prefix

MAX_DELETIONS: Final = 16_384
"""The maximum number of remembered deletions."""

type DeletionTarget = tuple[bool, bytes]
"""Whether a prefix was removed, and the prefix or key."""


class Deletions:
    """The last ``limit`` deletions. They are the same on every catalog."""

    def __init__(self, *, limit: int = MAX_DELETIONS) -> None:
        self.floor = 0
        self.forgotten = ForgottenDeletions()
        self._limit = limit
        self._keys: SortedRecords[Deletion] = SortedRecords()
        self._prefixes: SortedRecords[Deletion] = SortedRecords()
        self._lengths: Counter[int] = Counter()
        """How many remembered prefixes have each length."""
        self._indexes: OrderedDict[DeletionTarget, int] = OrderedDict()
        """The log index of each remembered deletion, the oldest first."""

    def __len__(self) -> int:
        return len(self._indexes)

    def of(self, key: bytes) -> int:
        """Returns the last index at which the key may have been deleted, or 0 if it never was."""
        deletion = self._keys.get(key)
        return max(0 if deletion is None else deletion.modify_index, self._newest_covering_prefix(key), self.forgotten.of(key))

    def below(self, prefix: bytes) -> int:
        """Returns the last index at which a key with the prefix may have been deleted, or 0 if none was."""
        end = end_of_prefix(prefix)
        return max(
            self._keys.newest(prefix, end),
            self._prefixes.newest(prefix, end),
            self._newest_covering_prefix(prefix),
            self.forgotten.below(prefix),
        )

    def note(
        self, index: int, keys: Iterable[bytes], prefixes: Iterable[bytes] = (), has_keys: Callable[[bytes], bool] = lambda prefix: False
    ) -> None:
        """Records that these keys and prefixes were deleted at ``index``, which must not be lower than that of earlier deletions.

        ``has_keys`` returns whether any key with a given prefix exists.
        """
        for prefix in prefixes:
            self._forget_below(prefix)
            self.add(index, prefix, is_prefix=True)
        for key in keys:
            if (False, key) in self._indexes:
                self._drop((False, key))
            self.add(index, key, is_prefix=False)
        while len(self) > self._limit or (self._indexes and next(iter(self._indexes.values())) <= self.floor):
            target, self.floor = next(iter(self._indexes.items()))
            self._drop(target)
            is_prefix, key = target
            self.forgotten.add(key if is_prefix else key + NAME_TERMINATOR, self.floor)
        self.forgotten.compact(has_keys)

    def add(self, index: int, key: bytes, *, is_prefix: bool) -> None:
        """Adds a deletion that is newer than all others. Also loads the deletions from ``capture``, which must be added in their order."""
        # All keys were deleted, so this index bounds every earlier deletion.
        if is_prefix and not key:
            self.floor = index
            self.forgotten.reset(index)
            return
        (self._prefixes if is_prefix else self._keys).set(key, Deletion(key, index))
        self._indexes[is_prefix, key] = index
        if is_prefix:
            self._lengths[len(key)] += 1

    def capture(self) -> list[tuple[int, DeletionTarget]]:
        """Returns the index and target of each deletion, in a fixed order. The floor is represented as a deletion of the empty prefix."""
        deletions = sorted((index, target) for target, index in self._indexes.items())
        return [(self.floor, (True, b"")), *deletions] if self.floor else deletions

    def _newest_covering_prefix(self, key: bytes) -> int:
        newest = 0
        for length in self._lengths:
            if length <= len(key) and (deletion := self._prefixes.get(key[:length])) is not None:
                newest = max(newest, deletion.modify_index)
        return newest

    def _forget_below(self, prefix: bytes) -> None:
        end = end_of_prefix(prefix)
        for deletion in self._keys.remove(prefix, end):
            del self._indexes[False, deletion.key]
        for deletion in self._prefixes.remove(prefix, end):
            del self._indexes[True, deletion.key]
            self._forget_length(deletion.key)

    def _drop(self, target: DeletionTarget) -> None:
        is_prefix, key = target
        del self._indexes[target]
        (self._prefixes if is_prefix else self._keys).set(key, None)
        if is_prefix:
            self._forget_length(key)

    def _forget_length(self, prefix: bytes) -> None:
        self._lengths[len(prefix)] -= 1
        if not self._lengths[len(prefix)]:
            del self._lengths[len(prefix)]
