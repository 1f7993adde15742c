"""The history of keys. It is part of the state machine, so the rule at the top of ``core.state`` holds here too.

A change is stored with the record *before* it. So enabling copies nothing, the value that a key had then is not lost, and only replaced
values take memory. Changes are noted after their command has succeeded, so nothing here is ever undone.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain
from operator import attrgetter
from typing import Final

from msgspec.structs import replace

from rostra.catalog.store.key_store import KeyChanges, KeyStore
from rostra.catalog.store.moment import Moment
from rostra.catalog.store.sorted_records import MAX_CHUNK, SortedRecords, end_of_prefix
from rostra.catalog.store.tables import Table
from rostra.common.model.key_history import NUMBER_BYTES, HistoryChange, HistoryPrefix, PastChange, Stamp, escaped, number_at, place_of
from rostra.common.model.keys import KeyValue
from rostra.errors import Conflict
from rostra.v1.keys_pb2 import HISTORY_VERB_DISABLE, HISTORY_VERB_ENABLE

MAX_BYTES: Final = 64 * 1024 * 1024
OVERHEAD: Final = 256
"""What a change counts besides its key and the replaced value."""
MAX_PREFIXES: Final = 256


class KeyHistory:
    """The enabled ``prefixes``, of which none begins with another, and the changes of their keys. ``size`` is what these count in bytes."""

    def __init__(self) -> None:
        self.prefixes: Table[bytes, HistoryPrefix] = Table()
        self.names: tuple[bytes, ...] = ()
        """The keys of ``prefixes``, for ``startswith``."""
        self.changes: SortedRecords[PastChange] = SortedRecords()
        self.size = 0
        self._sizes: dict[int, tuple[int, int]] = {}
        """The bytes and the time of the changes with each number."""

    def covering(self, key: bytes) -> HistoryPrefix | None:
        """The enabled prefix that the key begins with."""
        return next((self.prefixes.get(name) for name in self.names if key.startswith(name)), None)

    def set_prefix(self, name: bytes, prefix: HistoryPrefix | None) -> None:
        self.prefixes.set(name, prefix)
        self.names = tuple(self.prefixes.keys())

    def get(self, place: bytes) -> PastChange | None:
        return self.changes.get(place)

    def __contains__(self, place: bytes) -> bool:
        return place in self.changes

    def put(self, place: bytes, change: PastChange) -> None:
        """Adds or replaces a change."""
        old = self.changes.get(place)
        self.changes.set(place, change)
        self._count(change, _size(change) - (0 if old is None else _size(old)))

    def capture(self) -> Iterator[tuple[bytes, PastChange]]:
        """All changes at the time of the call, in order."""
        return ((change.key, change) for part in self.changes.copy().drain() for change in part)

    def changed_after(self, index: int) -> Iterator[tuple[bytes, PastChange]]:
        """Nothing: no client compares the modify index of a change, so a restore need not raise it."""
        return iter(())

    def apply(self, command: HistoryChange, moment: Moment) -> None:
        """Raises ``Conflict`` before the first change."""
        name, known = command.key, self.prefixes.get(command.key)
        if command.verb == HISTORY_VERB_ENABLE:
            prefix = known or self._new_prefix(name, moment)
            self.set_prefix(name, replace(prefix, keep=max(command.keep, 1), modify_index=moment.index))
        elif command.verb != HISTORY_VERB_DISABLE:
            self._trim(name, 1)
        elif known is None:
            raise Conflict("history is not enabled for exactly this prefix")
        else:
            self.set_prefix(name, None)
            self._forget(self.changes.remove(escaped(name), end_of_prefix(escaped(name))))

    def concerns(self, changes: KeyChanges) -> bool:
        """False if the changes surely make no version."""
        for key in changes.keys:
            if key.startswith(self.names):
                return True
        return bool(changes.removed)

    def note(self, changes: KeyChanges, keys: KeyStore, made: Stamp) -> None:
        """Notes the changes of a log entry. ``keys`` has them already."""
        for key, (before, _) in changes.records.items():
            if (prefix := self.covering(key)) is None:
                continue
            # A transaction may have removed the key with a prefix, before or after it wrote it.
            removed = (records.get(key) for _, records in changes.removed)
            before, now = next((each for each in removed if each and each.modify_index < made.index), before), keys.get(key)
            if (before and (before.value, before.flags)) != (now and (now.value, now.flags)):
                place = place_of(key, prefix.base + made.index)
                self.put(place, PastChange(place, before, made, made.index))
                if now is not None:
                    self._trim(key, prefix.keep)
        for name, records in changes.removed:
            for prefix in self.prefixes:
                if name.startswith(prefix.prefix) or prefix.prefix.startswith(name):
                    gone = chain.from_iterable(records.parts(prefix.prefix, end_of_prefix(prefix.prefix)))
                    self._note_removal([each for each in gone if each.key not in changes.records], prefix.base + made.index, made)
        if self.size > MAX_BYTES:
            self._drop_oldest()

    def begin_anew(self, moment: Moment) -> None:
        """After a restore. The changes stay, but they do not tell what a key was at an index of this log."""
        base = max(self._sizes, default=0)
        for prefix in self.prefixes.values():
            self.set_prefix(prefix.prefix, replace(prefix, complete_from=moment.index, complete_from_ns=moment.date_ns, base=base))

    def _new_prefix(self, name: bytes, moment: Moment) -> HistoryPrefix:
        if any(name.startswith(other) or other.startswith(name) for other in self.names):
            raise Conflict("the prefix overlaps one whose history is enabled; disable that one first")
        if len(self.names) >= MAX_PREFIXES:
            raise Conflict(f"at most {MAX_PREFIXES} prefixes can have a history")
        base = next((prefix.base for prefix in self.prefixes), 0)
        return HistoryPrefix(name, 0, moment.index, moment.date_ns, base, moment.index)

    def _note_removal(self, gone: list[KeyValue], number: int, made: Stamp) -> None:
        """``gone`` is in order. This is ``put`` for each, in a tenth of the time."""
        tail, index = place_of(b"", number), made.index
        added = [PastChange(each.key.replace(b"\0", b"\0\1") + tail, each, made, index) for each in gone]
        if len(added) <= MAX_CHUNK:
            for change in added:
                self.put(change.key, change)
        else:
            self._count(added[0], sum([OVERHEAD + len(each.key) for each in added]) + sum([len(each.value) for each in gone]))
            between = chain.from_iterable(self.changes.remove(added[0].key, added[-1].key).parts())
            self.changes.put_back(SortedRecords.of(sorted([*between, *added], key=attrgetter("key"))))

    def _trim(self, key: bytes, keep: int) -> None:
        """Drops all versions of the key but the newest ``keep``."""
        start = place_of(key, 0)
        changes = [*chain.from_iterable(self.changes.parts(start, end_of_prefix(start[:-NUMBER_BYTES])))]
        if len(changes) > keep or (len(changes) == keep and changes[0].before is not None):
            first = changes[-keep]
            self._forget(self.changes.remove(start, first.key))
            self.put(first.key, replace(first, before=None, is_first=True))

    def _drop_oldest(self) -> None:
        """Frees an eighth of the limit, because it looks at every change. The newest log entry stays if it fits."""
        numbers, last, time_ns = sorted(self._sizes), 0, 0
        for number in numbers:
            if self.size <= (MAX_BYTES if number == numbers[-1] else MAX_BYTES - MAX_BYTES // 8):
                break
            last, (size, time_ns) = number, self._sizes.pop(number)
            self.size -= size
        tail = last.to_bytes(NUMBER_BYTES)
        self.changes.retain(lambda part: [change for change in part if change.key[-NUMBER_BYTES:] > tail])
        for prefix in self.prefixes.values():
            if (index := last - prefix.base) > prefix.complete_from:
                self.set_prefix(prefix.prefix, replace(prefix, complete_from=index, complete_from_ns=time_ns))

    def _forget(self, removed: Iterable[PastChange]) -> None:
        for change in removed:
            self._count(change, -_size(change))

    def _count(self, change: PastChange, size: int) -> None:
        self.size += size
        number = number_at(change.key)
        if left := self._sizes.pop(number, (0, 0))[0] + size:
            self._sizes[number] = left, change.made.time_ns


def _size(change: PastChange) -> int:
    return OVERHEAD + len(change.key) + (0 if change.before is None else len(change.before.value))
