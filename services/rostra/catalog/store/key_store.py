"""The catalog's KV store: the keys, their locks, their tombstones, and a record of what the current command changed.

It does not list the topics that a changed key belongs to, because every prefix of the key is a topic. ``KeyChanges`` names only the keys,
and ``watched_keys`` finds the topics that are actually watched.
"""

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from itertools import chain, islice
from operator import attrgetter
from typing import Final

from msgspec import Struct

from rostra.catalog.store.deletions import Deletions
from rostra.catalog.store.key_locks import KeyLocks
from rostra.catalog.store.sorted_records import SortedRecords, end_of_prefix
from rostra.catalog.store.undo import Journal
from rostra.common.model.keys import KeyValue


class KeyChanges(Struct, frozen=True):
    """The effect of one log entry on keys."""

    keys: Sequence[bytes] = ()
    """The keys that were written or deleted individually."""
    removed: Sequence[tuple[bytes, SortedRecords[KeyValue]]] = ()
    """Each prefix that was deleted as a whole, with its records."""
    records: Mapping[bytes, tuple[KeyValue | None, KeyValue | None]] = {}
    """The record before and after the entry, for each of ``keys``."""

    def __bool__(self) -> bool:
        return bool(self.keys or self.removed)


NO_KEYS: Final = KeyChanges()


class KeyStore:
    """Keys in order. The ``Journal`` records how to undo ``replace`` and ``remove_prefix``, in case the command fails."""

    def __init__(self, journal: Journal) -> None:
        self.locks = KeyLocks(journal)
        self.deletions = Deletions()
        self.restored_at = 0
        """The log index of the restore that imported keys with Consul's older indexes, or 0 if there was none."""
        self.lowest_lock_index = 0
        """The minimum lock index of a new lock holder. It is higher than all lock indexes that a restore or recovery has
        discarded."""
        self.was_locked = False
        """Whether any key has ever been locked, even if it has been deleted since. It is also true if that is unknown."""
        self._journal = journal
        self._records: SortedRecords[KeyValue] = SortedRecords()
        self._changed: dict[bytes, tuple[KeyValue | None, KeyValue | None]] = {}
        """The keys that the current command changed one by one, with the record before the first change and after the last."""
        self._removed: list[tuple[bytes, SortedRecords[KeyValue]]] = []
        """The prefixes that the current command deleted as a whole, with their records."""
        self._loaded: list[KeyValue] = []
        """The records that ``load`` has queued."""

    def __len__(self) -> int:
        return len(self._records)

    def __contains__(self, key: bytes) -> bool:
        return key in self._records

    def get(self, key: bytes) -> KeyValue | None:
        """Returns the record of the key, or None."""
        return self._records.get(key)

    def get_each(self, keys: Sequence[bytes]) -> list[KeyValue | None]:
        """Returns the record of each key, or None for a missing one. ``keys`` must not be empty.

        Uses one range scan instead of a search for each key if few other keys lie between them.
        """
        limit = 4 * len(keys)
        between = list(islice(chain.from_iterable(self._records.parts(min(keys), max(keys) + b"\0")), limit))
        if len(between) == limit:
            return list(map(self._records.get, keys))
        return list(map({record.key: record for record in between}.get, keys))

    def below(self, prefix: bytes) -> SortedRecords[KeyValue]:
        """Returns a copy of the keys with the prefix. It may include a few other keys before and after them."""
        return self._records.copy(prefix, end_of_prefix(prefix))

    def first_below(self, prefix: bytes, count: int) -> list[KeyValue]:
        """Returns the first ``count`` keys with the prefix."""
        return list(islice(chain.from_iterable(self._records.parts(prefix, end_of_prefix(prefix))), count))

    def capture(self) -> Iterator[tuple[bytes, KeyValue]]:
        """Returns all keys and records at the time of the call, in order."""
        return ((record.key, record) for part in self._records.copy().drain() for record in part)

    def detach(self) -> SortedRecords[KeyValue]:
        """Takes all records out of a store that is no longer used, so that they can be freed in parts."""
        records, self._records = self._records, SortedRecords()
        return records

    def changed_after(self, index: int) -> Iterator[tuple[bytes, KeyValue]]:
        """Returns the keys that were written after that log index."""
        return ((record.key, record) for record in self._records.changed_after(index))

    def index_of(self, key: bytes) -> int:
        """Returns the log index of the last write or deletion of the key, or 0 if there was none."""
        record = self._records.get(key)
        return self.deletions.of(key) if record is None else max(record.modify_index, self.restored_at)

    def index_below(self, prefix: bytes) -> int:
        """Returns the log index of the last write or deletion of any key with the prefix, or 0 if there was none."""
        return max(self._records.newest(prefix, end_of_prefix(prefix)), self.deletions.below(prefix))

    def replace(self, old: KeyValue | None, new: KeyValue | None) -> None:
        """Replaces the current record of a key. None stands for no record."""
        either = old or new
        assert either is not None, "a change has a record before or after it"
        key = either.key
        self._journal.undo_with(partial(self.replace, new, old))
        known = self._changed.get(key)
        self._changed[key] = (old if known is None else known[0], new)
        holder = "" if new is None else new.session
        if holder != ("" if old is None else old.session):
            self.locks.set_holder(key, holder)
            if holder and not self.was_locked:
                self._journal.undo_with(partial(setattr, self, "was_locked", False))
                self.was_locked = True
        self._records.set(key, new)

    def remove_prefix(self, prefix: bytes) -> None:
        """Removes all keys with the prefix. The time it takes depends on the number of chunks, not on that of the keys."""
        end = end_of_prefix(prefix)
        removed = self._records.remove(prefix, end)
        if removed:
            locked = self.locks.between(prefix, end)
            for key in locked:
                self.locks.set_holder(key, "")
            self._removed.append((prefix, removed))
            self._journal.undo_with(partial(self._undo_remove_prefix, removed, locked))

    def load(self, record: KeyValue) -> None:
        """Queues a record while the store is being loaded. It becomes visible after ``forget_changes``, and cannot be undone."""
        if record.session or record.key in self.locks:
            self.locks.set_holder(record.key, record.session)
        self._loaded.append(record)

    def load_all(self, records: Sequence[KeyValue]) -> None:
        """Has the effect of ``load`` for each record, but is faster if no lock is involved. ``records`` must not be empty."""
        keys = [record.key for record in records]
        if any(map(attrgetter("session"), records)) or self.locks.between(min(keys), max(keys) + b"\0"):
            for record in records:
                self.load(record)
        else:
            self._loaded += records

    def commit(self, index: int) -> KeyChanges:
        """Remembers the deletions of the command at ``index``, and returns its changes."""
        if not self._changed and not self._removed:
            return NO_KEYS
        keys, deleted = [], []
        for key, (before, now) in self._changed.items():
            if now is not before:
                keys.append(key)
                if now is None:
                    deleted.append(key)
        if deleted or self._removed:
            self.deletions.note(index, deleted, [prefix for prefix, _ in self._removed], self._has_keys)
        changes = KeyChanges(keys, self._removed, self._changed)
        self.forget_changes()
        return changes

    def forget_changes(self) -> None:
        """Discards the recorded changes of the current command, and stores the records that ``load`` has queued."""
        if self._loaded:
            self.was_locked = self.was_locked or any(map(attrgetter("lock_index"), self._loaded))
            self._records.extend(self._loaded)
            self._loaded = []
        if self._changed or self._removed:
            self._changed, self._removed = {}, []

    def _has_keys(self, prefix: bytes) -> bool:
        return self._records.first(prefix, end_of_prefix(prefix)) is not None

    def _undo_remove_prefix(self, removed: SortedRecords[KeyValue], locked: Sequence[bytes]) -> None:
        self._records.insert_range(removed)
        for key in locked:
            record = self._records.get(key)
            assert record is not None, "a locked key exists"
            self.locks.set_holder(key, record.session)
