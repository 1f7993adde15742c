"""Stores the earlier versions of the keys under the prefixes for which history is enabled.

This is part of the replicated state machine, so every version of rostra must apply an entry in the same way (see ``core.state``).

A change is stored with the record *before* it. Enabling history therefore copies nothing, the value that a key had at that time is not
lost, and only replaced values take memory. Changes are recorded after their command has succeeded, so nothing here is ever rolled back.

Each change has a *number*: its log index plus a base, which orders it after the changes that came from a backup. Its storage key is the
escaped key followed by that number. ``made`` is its stamp: the log index, time and author. For each prefix, ``keep`` is the number of
versions to retain per key, and ``complete_from`` the log index from which its history is complete.
"""

from collections.abc import Iterable, Iterator
from heapq import merge
from itertools import chain, repeat
from operator import attrgetter
from typing import Any, Final

from msgspec.structs import replace

from rostra.catalog.store.history_sizes import HistorySizes
from rostra.catalog.store.key_store import KeyChanges, KeyStore
from rostra.catalog.store.moment import Moment
from rostra.catalog.store.sorted_records import SortedRecords, end_of_prefix
from rostra.catalog.store.tables import Table
from rostra.common.model.key_history import (
    NUMBER_BYTES,
    HistoryChange,
    HistoryPrefix,
    PastChange,
    VersionStamp,
    escaped,
    key_at,
    number_at,
    sort_key_of,
)
from rostra.common.model.keys import KeyValue
from rostra.errors import Conflict
from rostra.v1.keys_pb2 import HISTORY_VERB_DISABLE, HISTORY_VERB_ENABLE

MAX_BYTES: Final = 64 * 1024 * 1024
CHANGE_OVERHEAD_BYTES: Final = 256
"""The size that is counted for each change in addition to its key and the replaced value."""
MAX_PREFIXES: Final = 256
CHUNKS_PER_SWEEP: Final = 64
"""Dropped changes are freed gradually (*swept*): each write scans this many chunks of the table. Freeing all of them in one step would take
0.1 s."""
BULK_REMOVAL_THRESHOLD: Final = 1000
"""If more keys are deleted together, their records are kept as one table, without a change for each. Creating a change for each of 100,000
keys would take 0.2 s."""

type Tree = tuple[bytes, SortedRecords[KeyValue]]
"""A prefix, and keys that start with it."""


class KeyHistory:
    """The enabled ``prefixes``, which do not overlap, and the changes of their keys."""

    def __init__(self) -> None:
        self.prefixes: Table[bytes, HistoryPrefix] = Table()
        self.names: tuple[bytes, ...] = ()
        """The keys of ``prefixes``, for ``startswith``."""
        self._changes: SortedRecords[PastChange] = SortedRecords()
        self._bulk_removals: list[tuple[SortedRecords[KeyValue], int, VersionStamp]] = []
        """Bulk deletions that are not expanded into ``_changes``: the deleted records, the change number and its stamp. Servers may differ
        in which of the two holds a change."""
        self._dropped_through = b""
        """Changes up to this number count as dropped. From the storage key ``_unswept`` on, they may still be in memory."""
        self._unswept: bytes | None = None
        self._sizes = HistorySizes()

    @property
    def size(self) -> int:
        """Returns the counted size of all changes in bytes."""
        return self._sizes.total

    def covering(self, key: bytes) -> HistoryPrefix | None:
        """Returns the enabled prefix that the key starts with, or None."""
        name = self._prefix_of(key)
        return None if name is None else self.prefixes.get(name)

    def set_prefix(self, name: bytes, prefix: HistoryPrefix | None) -> None:
        # A backup may contain changes before the record of their prefix. Their sizes now move to that prefix.
        earlier = [] if name in self.prefixes else list(self.between(name, end_of_prefix(name)))
        self._subtract_sizes(earlier)
        self.prefixes.set(name, prefix)
        self.names = tuple(self.prefixes.keys())
        for change in earlier:
            self._count(change, _size(change))

    def __len__(self) -> int:
        return len(self._changes) + sum(len(deleted) for deleted, _, _ in self._bulk_removals)

    def put(self, change: PastChange) -> None:
        """Adds or replaces a change."""
        old = self._changes.get(change.key)
        self._changes.set(change.key, change)
        self._count(change, _size(change) - (0 if old is None else _size(old)))

    def between(self, first: bytes, end: bytes | None) -> Iterator[PastChange]:
        """Returns the changes of a range of keys as of this call, in order."""
        bounds = escaped(first), end and escaped(end)
        parts, dropped = self._changes.copy(*bounds).parts(*bounds), self._dropped_through
        found: list[Iterable[PastChange]] = [(change for part in parts for change in part if change.key[-NUMBER_BYTES:] > dropped)]
        for deleted, number, made in self._bulk_removals:
            found.append(map(_removal, chain.from_iterable(deleted.copy(first, end).parts(first, end)), repeat(number), repeat(made)))
        return iter(merge(*found, key=attrgetter("key")))

    def capture(self) -> Iterator[tuple[bytes, PastChange]]:
        """Returns all changes with their storage keys. With ``get`` and ``changed_after``, this lets snapshots and restores treat the
        history like any other table."""
        return ((change.key, change) for change in self.between(b"", None))

    def get(self, storage_key: bytes) -> Any:
        """Returns None, because a restore neither compares a change with the current one nor raises its modify index."""
        return None

    def changed_after(self, index: int) -> Iterator[tuple[bytes, PastChange]]:
        return iter(())

    def apply(self, command: HistoryChange, moment: Moment) -> None:
        """Enables or disables the history of a prefix, or drops the earlier versions of a key. Raises ``Conflict`` before it changes
        anything."""
        name, known = command.key, self.prefixes.get(command.key)
        if command.verb == HISTORY_VERB_ENABLE:
            prefix = known or self._new_prefix(name, moment)
            self.set_prefix(name, replace(prefix, keep=max(command.keep, 1), modify_index=moment.index))
        elif command.verb != HISTORY_VERB_DISABLE:
            self._trim(name, 1)
        elif known is None:
            raise Conflict("history is not enabled for this exact prefix")
        elif len(self.names) == 1:  # this was the last prefix, so the change numbers restart
            self.set_prefix(name, None)
            self._changes, self._bulk_removals, self._sizes, self._dropped_through = SortedRecords(), [], HistorySizes(), b""
        else:
            self._disable(name)

    def may_record(self, changes: KeyChanges) -> bool:
        """Whether the changes may create a version. False means that they certainly do not."""
        for key in changes.keys:
            if key.startswith(self.names):
                return True
        return bool(changes.removed)

    def note(self, changes: KeyChanges, keys: KeyStore, made: VersionStamp) -> None:
        """Records the changes of a log entry, which have already been applied to ``keys``."""
        for key, (before, _) in changes.records.items():
            if (prefix := self.covering(key)) is None:
                continue
            # A transaction may have removed the key with a prefix, before or after it wrote it.
            removed = (records.get(key) for _, records in changes.removed)
            before, now = next((each for each in removed if each and each.modify_index < made.index), before), keys.get(key)
            if (before and (before.value, before.flags)) != (now and (now.value, now.flags)):
                storage_key = sort_key_of(key, prefix.base + made.index)
                self.put(PastChange(storage_key, before, made, made.index))
                if now is not None:
                    self._trim(key, prefix.keep)
        if changes.removed:
            self._note_removals(list(self._removed_together(changes)), made)
        if self.size > MAX_BYTES:
            self._drop_oldest()
        self._sweep(CHUNKS_PER_SWEEP)

    def rebase_after_restore(self, moment: Moment) -> None:
        """Marks the history as complete only from this restore on. Earlier changes stay, but they do not show what a key was at an index of
        this log."""
        base = self._sizes.newest()
        for prefix in self.prefixes.values():
            self.set_prefix(prefix.prefix, replace(prefix, complete_from=moment.index, complete_from_ns=moment.date_ns, base=base))

    def _new_prefix(self, name: bytes, moment: Moment) -> HistoryPrefix:
        if any(name.startswith(other) or other.startswith(name) for other in self.names):
            raise Conflict("the prefix overlaps another prefix that has history enabled; disable history for that prefix first")
        if len(self.names) >= MAX_PREFIXES:
            raise Conflict(f"history can be enabled for at most {MAX_PREFIXES} prefixes")
        return HistoryPrefix(name, 0, moment.index, moment.date_ns, self._base(), moment.index)

    def _base(self) -> int:
        return next((prefix.base for prefix in self.prefixes), 0)

    def _prefix_of(self, key: bytes) -> bytes | None:
        return next(filter(key.startswith, self.names), None)

    def _disable(self, name: bytes) -> None:
        end = end_of_prefix(name)
        if self._prefix_of(name) != name:  # only a backup can contain a prefix within another one
            self._subtract_sizes(self.between(name, end))
        self.set_prefix(name, None)
        self._sizes.drop_prefix(name)
        self._changes.remove(escaped(name), end_of_prefix(escaped(name)))
        for deleted, _, _ in self._bulk_removals:
            deleted.remove(name, end)
        self._bulk_removals = [removal for removal in self._bulk_removals if removal[0]]

    def _removed_together(self, changes: KeyChanges) -> Iterator[Tree]:
        """Yields the keys with a history that were deleted by prefix and not also changed individually."""
        for removed, records in changes.removed:
            for name in self.names:
                if (removed.startswith(name) or name.startswith(removed)) and self._prefix_of(name) == name:
                    first, end = max(removed, name), end_of_prefix(max(removed, name))
                    deleted = records.copy(first, end).remove(first, end)
                    for key in changes.records:
                        if key.startswith(first):
                            deleted.set(key, None)
                    if deleted:
                        yield first, deleted

    def _note_removals(self, trees: list[Tree], made: VersionStamp) -> None:
        number, count = self._base() + made.index, sum(len(deleted) for _, deleted in trees)
        if count <= BULK_REMOVAL_THRESHOLD:
            for record in chain.from_iterable(deleted for _, deleted in trees):
                self.put(_removal(record, number, made))
            return
        tables: list[SortedRecords[KeyValue]] = []
        for prefix, deleted in trees:
            size = len(deleted) * CHANGE_OVERHEAD_BYTES
            if count * CHANGE_OVERHEAD_BYTES <= MAX_BYTES:  # a larger deletion is dropped immediately, whatever the sizes of its keys
                size += sum([len(each.key) + len(each.value) for part in deleted.parts() for each in part])
            self._sizes.add(self._prefix_of(prefix), number, made.time_ns, size)
            if tables and tables[-1].first(prefix, end_of_prefix(prefix)) is None:
                tables[-1].insert_range(deleted)  # merged, because each later write scans each table
            else:
                tables.append(deleted)
        self._bulk_removals += [(table, number, made) for table in tables]

    def _trim(self, key: bytes, keep: int) -> None:
        """Drops all versions of the key but the newest ``keep``."""
        for deleted, number, made in self._bulk_removals:
            # Expands this key's deletion into a change, and one other key's too, so that the table shrinks faster than keys are added.
            for record in filter(None, (deleted.get(key), deleted.first(b""))):
                change = _removal(record, number, made)
                self._changes.set(change.key, change)
                deleted.set(record.key, None)
        self._bulk_removals = [removal for removal in self._bulk_removals if removal[0]]
        start = sort_key_of(key, 0)
        changes = self._not_dropped(chain.from_iterable(self._changes.parts(start, escaped(key + b"\0"))))
        if len(changes) > keep or (len(changes) == keep and changes[0].before is not None):
            first = changes[-keep]
            self._subtract_sizes(changes[:-keep])
            self._changes.remove(start, first.key)
            self.put(replace(first, before=None, is_first=True))

    def _drop_oldest(self) -> None:
        """Drops the oldest changes. Frees an eighth of the limit at a time, because it scans every change. The newest log entry stays if it
        fits."""
        newest = self._sizes.of(self._sizes.newest())
        target_size = 0 if newest > MAX_BYTES else max(newest, MAX_BYTES - MAX_BYTES // 8)
        last, time_ns = self._sizes.drop_oldest(self.size - target_size)
        self._bulk_removals = [removal for removal in self._bulk_removals if removal[1] > last]
        self._sweep(len(self._changes))  # finishes the previous sweep
        self._dropped_through, self._unswept = last.to_bytes(NUMBER_BYTES), b""
        for prefix in self.prefixes.values():
            if (index := last - prefix.base) > prefix.complete_from:
                self.set_prefix(prefix.prefix, replace(prefix, complete_from=index, complete_from_ns=time_ns))

    def _sweep(self, chunks: int) -> None:
        if self._unswept is not None:
            self._unswept = self._changes.retain(self._not_dropped, self._unswept, chunks)

    def _not_dropped(self, changes: Iterable[PastChange]) -> list[PastChange]:
        return [change for change in changes if change.key[-NUMBER_BYTES:] > self._dropped_through]

    def _subtract_sizes(self, removed: Iterable[PastChange]) -> None:
        for change in removed:
            self._count(change, -_size(change))

    def _count(self, change: PastChange, size: int) -> None:
        self._sizes.add(self._prefix_of(key_at(change.key)), number_at(change.key), change.made.time_ns, size)


def _removal(record: KeyValue, number: int, made: VersionStamp) -> PastChange:
    return PastChange(sort_key_of(record.key, number), record, made, made.index)


def _size(change: PastChange) -> int:
    return CHANGE_OVERHEAD_BYTES + len(key_at(change.key)) + (0 if change.before is None else len(change.before.value))
