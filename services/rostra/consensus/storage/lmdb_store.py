"""Stores the Raft log in LMDB, a copy-on-write B+tree whose transactions are atomic, and durable once committed.

There are three tables:

- ``log``: index to entry.
- ``configurations``: index to data, so that a start does not need to read the whole log for them.
- ``meta``: format version, store ID, hard state, base (the entry after which the log starts), latest snapshot, and the journal *mark*. The
  mark says that newer writes are in the journal file of ``DiskStore``, and must be replayed.

Every value has a CRC-32 of key and value. LMDB does not check its pages, and the checksum also detects an entry under a wrong key.

What happens on a fault:

- *Full disk*: the free space is checked before a transaction begins, so that a full disk aborts it cleanly. After ``StorageFull`` the same
  writes may be tried again.
- *Failed write or fsync*: the kernel may have dropped the dirty pages, and would report success the next time (fsyncgate, 2018). The store
  raises ``StorageFailed`` and does not use the environment again. The process exits.
- *Power cut*: LMDB writes changed pages to new locations, and the root last. So a start finds either the old tree or the new one.
"""

import contextlib
import math
import os
import struct
import threading
import uuid
import zlib
from collections.abc import Generator, Sequence
from pathlib import Path
from typing import Any

import lmdb
import msgspec

from rostra.common.files.durable import make_directory, sync_directory
from rostra.common.files.locks import Taken, lock_file
from rostra.common.lmdb_check import CORRUPTION
from rostra.consensus.core.model import Entry, EntryKind, HardState, Recovered, SnapshotMeta, Write
from rostra.consensus.storage.lmdb_file import SPARE_BYTES, LmdbFile, remove_copies
from rostra.consensus.storage.storage import StorageDamaged, StorageFailed, StorageFull
from rostra.errors import Conflict, RostraError, Unsupported

FORMAT_VERSION = 1
JOURNAL_VERSION = 2
"""The format while newer writes are in a journal."""
LOG_FILE = "log.mdb"
MAP_SIZE = 64 * 1024**3
"""The address space for the file, not its size: the log is compacted long before it is that large."""
RESERVE_BYTES = 16 * 1024**2
"""Free disk space that is required in addition to the size of a transaction, for the pages of the tree and for completing a snapshot."""
DELETIONS_PER_TRANSACTION = 4096
DELETED_BYTES_PER_TRANSACTION = 16 * 1024**2
"""Compacted entries are deleted gradually, since their space is not needed immediately. Each transaction deletes up to these limits, plus
twice as much as it adds."""
DELETIONS_PER_STEP = 32

_META_KEYS = frozenset({b"format_version", b"store_id", b"base", b"hard_state", b"snapshot", b"journal"})
_KEY = struct.Struct(">Q")
_ENTRY = struct.Struct(">QBq")
_CHECKSUM = struct.Struct(">I")
_BASE = struct.Struct(">QQq")
_STATE_DECODER = msgspec.msgpack.Decoder(HardState)
_SNAPSHOT_DECODER = msgspec.msgpack.Decoder(SnapshotMeta)
_ENCODE = msgspec.msgpack.Encoder().encode


class JournalMark(msgspec.Struct, frozen=True, array_like=True):
    """Records that the directory has a journal of ``size`` bytes, whose records of this ``generation`` are newer than the tables.

    A generation is a random number that changes whenever the journal starts over. ``sealed_before`` is the generation in the journal's
    trailer (its seal) when this one started; it reveals a journal that does not belong to this log.
    """

    generation: int
    size: int
    sealed_before: int | None = None


_MARK_DECODER = msgspec.msgpack.Decoder(JournalMark)


class LmdbStore:
    """One log in one directory, which it creates with mode 0700. A second process is refused, unless it only reads.

    ``has_journal`` means that the caller replays the journal, so that a log whose newest writes are in a journal may be opened.
    """

    blocks = True
    """``perform`` waits for the disk, so it must run in a thread."""

    def __init__(
        self,
        directory: Path,
        *,
        map_size: int = MAP_SIZE,
        reserve_bytes: int = RESERVE_BYTES,
        read_only: bool = False,
        has_journal: bool = False,
    ) -> None:
        self._directory = directory
        self._path = directory / LOG_FILE
        self._formats = {FORMAT_VERSION, JOURNAL_VERSION} if read_only or has_journal else {FORMAT_VERSION}
        self._reserve_bytes = reserve_bytes
        self._failed = False
        self._lock = -1 if read_only else _lock_directory(directory)
        try:
            self._file = LmdbFile(self._path, map_size, read_only=read_only)
            if not read_only:
                self._file.environment.reader_check()
                remove_copies(directory)
        except (lmdb.Error, OSError) as error:
            self._unlock()
            kind = StorageDamaged if isinstance(error, CORRUPTION) else StorageFailed
            raise kind(f"{self._path}: cannot open the Raft log: {error}") from error
        self._file_in_use = threading.Lock()
        """Held by the thread that reads entries, so that ``shrink`` does not close the file under it."""
        self.latest_snapshot: SnapshotMeta | None = None
        self.room_bytes = math.inf
        """The free disk space at the last ``require_room``."""
        self._deleted_to = 0
        """Compacted entries up to this index are deleted from the file. Those up to ``_base_index`` are still to be deleted."""
        self._base_index = 0
        try:
            self._store_id = self._open_or_create(read_only)
        except RostraError:
            self.close()
            raise

    def _open_or_create(self, read_only: bool) -> str:
        with self._file.environment.begin(db=self._file.meta, write=not read_only) as transaction:
            version = transaction.get(b"format_version")
            if version is None:
                if read_only:
                    raise StorageDamaged(f"{self._path}: the log has no format version")
                store_id = str(uuid.uuid4())
                self._put(transaction, b"store_id", store_id.encode())
                self._put(transaction, b"base", _BASE.pack(0, 0, 0))
                transaction.put(b"format_version", str(FORMAT_VERSION).encode())
            elif not bytes(version).isdigit():
                raise StorageDamaged(f"{self._path}: the format version of the log is not a number")
            elif int(version) not in self._formats:
                raise Unsupported(
                    f"{self._directory} contains a Raft log in format {int(version)}; "
                    f"this version of rostra reads format {max(self._formats)}"
                )
            else:
                self._check_names(transaction, int(version))
                store_id = self._get(transaction, b"store_id").decode()
        if not read_only:
            sync_directory(self._directory)
        return store_id

    def _check_names(self, transaction: lmdb.Transaction, version: int) -> None:
        """Raises ``StorageDamaged`` for an unknown key in ``meta``. Some values are optional, so one with a corrupt key would otherwise
        count as never written."""
        names = {bytes(name) for name in transaction.cursor().iternext(values=False)}
        if unknown := names - _META_KEYS:
            raise StorageDamaged(f"{self._path}: corrupt metadata key: {min(unknown)[:40]!r}")
        if version == JOURNAL_VERSION and b"journal" not in names:
            raise StorageDamaged(f"{self._path}: the log format requires a journal, but none is recorded")

    # -- reading -----------------------------------------------------------------------------------------------------

    def recover(self) -> Recovered:
        # With buffers, the length of a value is known without reading it.
        with self._file.environment.begin(db=self._file.meta, buffers=True) as transaction:
            base_index, base_term, base_time_ns = _BASE.unpack(self._get(transaction, b"base"))
            state = bytes(transaction.get(b"hard_state", b""))
            snapshot = bytes(transaction.get(b"snapshot", b""))
            with transaction.cursor(db=self._file.log) as cursor:
                last_index = _KEY.unpack(cursor.key())[0] if cursor.last() else base_index
                self._deleted_to = _KEY.unpack(cursor.key())[0] - 1 if cursor.first() else base_index
                values = cursor.iternext(keys=False) if cursor.set_range(_KEY.pack(base_index + 1)) else ()
                lengths = [max(0, len(value) - _ENTRY.size - _CHECKSUM.size) for value in values]
            configurations = [
                (_KEY.unpack(key)[0], _checked(bytes(key), bytes(value), "configuration"))
                for key, value in transaction.cursor(db=self._file.configurations)
            ]
        if len(lengths) < last_index - base_index:
            raise StorageDamaged(f"{self._path}: an entry between {base_index} and {last_index} is missing from the log")
        self._base_index = base_index
        self.latest_snapshot = _SNAPSHOT_DECODER.decode(_checked(b"snapshot", snapshot, "snapshot")) if snapshot else None
        return Recovered(
            store_id=self._store_id,
            hard_state=_STATE_DECODER.decode(_checked(b"hard_state", state, "hard state")) if state else HardState(),
            base_index=base_index,
            base_term=base_term,
            base_time_ns=base_time_ns,
            last_index=max(last_index, base_index),
            snapshot=self.latest_snapshot,
            configurations=tuple((index, data) for index, data in configurations if index > base_index),
            lengths=lengths,
        )

    def entries(self, low: int, high: int) -> list[Entry]:
        entries = []
        with self._file_in_use, self._file.environment.begin(db=self._file.log) as transaction, transaction.cursor() as cursor:
            cursor.set_key(_KEY.pack(low))
            for index, (key, value) in zip(range(low, high), cursor, strict=False):
                entries.append(_decode_entry(index, key, value))
        if len(entries) != high - low:
            raise StorageDamaged(f"{self._path}: entry {low + len(entries)} is missing from the log")
        return entries

    def term(self, index: int) -> int:
        return self.entries(index, index + 1)[0].term

    def verify(self) -> int:
        """Reads every entry and returns their number. Reads one consistent state, even if a server writes at the same time."""
        with self._file.environment.begin(db=self._file.log) as transaction, transaction.cursor() as cursor:
            base_index: int = _BASE.unpack(self._get(transaction, b"base"))[0]
            if not cursor.set_range(_KEY.pack(base_index + 1)):
                return 0
            index = base_index
            for index, (key, value) in enumerate(cursor, base_index + 1):
                _decode_entry(index, key, value)
            return index - base_index

    # -- writing -----------------------------------------------------------------------------------------------------

    def perform(self, writes: Sequence[Write]) -> None:
        self.perform_and_mark(writes, None)

    def perform_and_mark(self, writes: Sequence[Write], journal: JournalMark | None, *, may_use_reserve: bool = False) -> None:
        """Performs the writes, and stores the mark ``journal`` in the same transaction. None removes the mark."""
        assert not self._failed, "a failed store is not written again"
        room = room_for(writes)
        if not may_use_reserve:
            self.require_room(room)
        with self._writing():
            self._file.extend(room)
            with self._file.environment.begin(write=True) as transaction:
                for write in writes:
                    self._perform(transaction, write)
                count = sum([len(write.entries) for write in writes])
                self._delete_compacted(transaction, DELETIONS_PER_TRANSACTION + 2 * count, DELETED_BYTES_PER_TRANSACTION + room)
                self._mark(transaction, journal)
            if snapshots := [write.snapshot for write in writes if write.snapshot is not None]:
                self.latest_snapshot = snapshots[-1]
                self._file.environment.reader_check()  # clears killed readers, which would keep LMDB from reusing any page

    @contextlib.contextmanager
    def _writing(self) -> Generator[None]:
        before = self._base_index, self._deleted_to
        try:
            yield
        except lmdb.MapFullError as error:
            self._base_index, self._deleted_to = before
            raise StorageFull("the Raft log has reached its maximum size") from error
        except (lmdb.Error, OSError) as error:
            self._failed = True
            raise StorageFailed(f"{self._directory}: failed to write the Raft log: {error}") from error

    def require_room(self, needed_bytes: int, *, may_use_reserve: bool = False) -> None:
        """Raises ``StorageFull`` unless the disk has ``needed_bytes`` free, plus the reserve."""
        self.room_bytes = self.free_bytes()
        if self.room_bytes < needed_bytes + (SPARE_BYTES if may_use_reserve else self._reserve_bytes):
            raise StorageFull("the disk is full")

    def free_bytes(self) -> int:
        """The free disk space that this user may use."""
        status = os.statvfs(self._directory)
        return status.f_bavail * status.f_frsize

    def shrink(self) -> None:
        """Releases the pages of compacted entries to the file system, if there are many and there is space for a copy of the remaining
        pages."""
        with self._writing():
            while self._deleted_to < self._base_index and self.free_bytes() >= SPARE_BYTES:
                self._file.extend(0)
                with self._file.environment.begin(write=True) as transaction:
                    self._delete_compacted(transaction, DELETIONS_PER_TRANSACTION, DELETED_BYTES_PER_TRANSACTION)
            former, used = self._file, self._file.used_bytes
            if former.size - used < max(used // 4, 4 * SPARE_BYTES) or self.free_bytes() < used + SPARE_BYTES:
                return
            if (smaller := former.shrink()) is not None:
                with self._file_in_use:
                    self._file = smaller
                former.close()

    @property
    def journal(self) -> JournalMark | None:
        """The mark of the journal that must be replayed at startup, or None."""
        with self._file.environment.begin(db=self._file.meta) as transaction:
            mark = transaction.get(b"journal")
        return None if mark is None else _MARK_DECODER.decode(_checked(b"journal", bytes(mark), "journal"))

    def _mark(self, transaction: lmdb.Transaction, journal: JournalMark | None) -> None:
        if journal is None:
            if transaction.delete(b"journal", db=self._file.meta):
                transaction.put(b"format_version", str(FORMAT_VERSION).encode(), db=self._file.meta)
            return
        self._put(transaction, b"journal", _ENCODE(journal))
        transaction.put(b"format_version", str(JOURNAL_VERSION).encode(), db=self._file.meta)

    def _perform(self, transaction: lmdb.Transaction, write: Write) -> None:
        if write.hard_state is not None:
            self._put(transaction, b"hard_state", _ENCODE(write.hard_state))
        # A restore replaces the whole log with a snapshot.
        if write.restore:
            assert write.snapshot is not None
            transaction.drop(self._file.log, delete=False)
            transaction.drop(self._file.configurations, delete=False)
            self._set_base(transaction, write.snapshot.index, write.snapshot.term, write.snapshot.time_ns)
            self._deleted_to = self._base_index
        if write.entries:
            self._replace_from(transaction, write.entries)
        if write.snapshot is not None:
            self._put(transaction, b"snapshot", _ENCODE(write.snapshot))
        if write.compact_to > self._base_index:
            key = _KEY.pack(write.compact_to)
            value = transaction.get(key, db=self._file.log)
            last = _decode_entry(write.compact_to, key, None if value is None else bytes(value))
            self._set_base(transaction, last.index, last.term, last.time_ns)

    def _replace_from(self, transaction: lmdb.Transaction, entries: Sequence[Entry]) -> None:
        first = entries[0].index
        for table in (self._file.log, self._file.configurations):
            with transaction.cursor(db=table) as cursor:
                if cursor.set_range(_KEY.pack(first)):
                    while cursor.delete():
                        pass
        with transaction.cursor(db=self._file.log) as cursor:
            cursor.putmulti([_encode_entry(entry) for entry in entries], append=True)
        for entry in entries:
            if entry.kind == EntryKind.CONFIGURATION:
                self._put(transaction, _KEY.pack(entry.index), entry.data, self._file.configurations)

    def _set_base(self, transaction: lmdb.Transaction, index: int, term: int, time_ns: int) -> None:
        self._put(transaction, b"base", _BASE.pack(index, term, time_ns))
        self._base_index = index

    def _delete_compacted(self, transaction: lmdb.Transaction, count: int, size: int) -> None:
        """Removes up to ``count`` of the compacted entries, and about ``size`` bytes at most. LMDB reuses their pages, so the file stops
        growing. Bytes are measured in overflow pages, which only large entries have. For small entries, ``count`` is limit enough."""
        file, end = self._file, min(self._base_index, self._deleted_to + count)
        min_pages = transaction.stat(file.log)["overflow_pages"] - size // file.page_size
        while self._deleted_to < end and transaction.stat(file.log)["overflow_pages"] >= min_pages:
            self._deleted_to = min(end, self._deleted_to + DELETIONS_PER_STEP)
            for table in (file.log, file.configurations):
                with transaction.cursor(db=table) as cursor:
                    while cursor.first() and _KEY.unpack(cursor.key())[0] <= self._deleted_to:
                        cursor.delete()

    def replace_configurations(self, data: bytes, snapshot: SnapshotMeta | None, state: HardState) -> None:
        """Replaces every configuration in the log by this one, and stores ``snapshot`` and ``state``. Only for manual recovery, before the
        server uses the store."""
        with self._file.environment.begin(write=True) as transaction:
            self._put(transaction, b"hard_state", _ENCODE(state))
            for key in [bytes(key) for key, _ in transaction.cursor(db=self._file.configurations)]:
                entry = _decode_entry(_KEY.unpack(key)[0], key, transaction.get(key, db=self._file.log))
                transaction.put(*_encode_entry(msgspec.structs.replace(entry, data=data)), db=self._file.log)
                self._put(transaction, key, data, self._file.configurations)
            if snapshot is not None:
                self._put(transaction, b"snapshot", _ENCODE(snapshot))

    def close(self) -> None:
        self._file.close()
        self._unlock()

    def _unlock(self) -> None:
        if self._lock >= 0:
            os.close(self._lock)

    # -- values with their checksums ---------------------------------------------------------------------------------

    def _put(self, transaction: lmdb.Transaction, key: bytes, value: bytes, table: Any = None) -> None:
        transaction.put(key, value + _CHECKSUM.pack(zlib.crc32(value, zlib.crc32(key))), db=table or self._file.meta)

    def _get(self, transaction: lmdb.Transaction, key: bytes) -> bytes:
        value = transaction.get(key, db=self._file.meta)
        if value is None:
            raise StorageDamaged(f"{self._path}: {key.decode()} is missing")
        return _checked(key, bytes(value), key.decode())


def room_for(writes: Sequence[Write]) -> int:
    """Returns the disk space that these writes may need."""
    return sum([len(entry.data) + 64 for write in writes for entry in write.entries]) * 2


def _encode_entry(entry: Entry) -> tuple[bytes, bytes]:
    key, head, data = _KEY.pack(entry.index), _ENTRY.pack(entry.term, entry.kind, entry.time_ns), entry.data
    return key, head + _CHECKSUM.pack(zlib.crc32(data, zlib.crc32(key + head))) + data


def _decode_entry(index: int, key: bytes, value: bytes | None) -> Entry:
    if value is None or len(value) < _ENTRY.size + _CHECKSUM.size or _KEY.unpack(key)[0] != index:
        raise StorageDamaged(f"entry {index} is missing from the log, or truncated")
    head, data = value[: _ENTRY.size], value[_ENTRY.size + _CHECKSUM.size :]
    if _CHECKSUM.unpack_from(value, _ENTRY.size)[0] != zlib.crc32(data, zlib.crc32(key + head)):
        raise StorageDamaged(f"checksum mismatch in entry {index}")
    term, kind, time_ns = _ENTRY.unpack(head)
    return Entry(index, term, kind, time_ns, data)


def _checked(key: bytes, value: bytes, what: str) -> bytes:
    body, checksum = value[: -_CHECKSUM.size], value[-_CHECKSUM.size :]
    if len(value) < _CHECKSUM.size or _CHECKSUM.unpack(checksum)[0] != zlib.crc32(body, zlib.crc32(key)):
        raise StorageDamaged(f"checksum mismatch in the {what}")
    return body


def _lock_directory(directory: Path) -> int:
    make_directory(directory)
    try:
        return lock_file(directory / "lock")
    except Taken as owner:
        raise Conflict(f"{directory} is in use by {owner}") from None
