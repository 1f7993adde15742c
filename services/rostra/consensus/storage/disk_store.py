"""The durable Raft log store. Small writes go to a journal file, which needs only one sync, and are later flushed to LMDB in one
transaction.

Each flush starts a new *generation* of the journal. LMDB has the log as it was at the start of the current generation, and that
generation's number. Newer writes are in the journal and in memory. They are flushed at startup, and also at a clean stop, so that older
versions can open the directory.

The *mark* is LMDB's record of the journal's generation and size. The *reserve* is free disk space that ordinary writes must leave. A
*restore* is a write that replaces the whole log with a snapshot.
"""

import contextlib
import random
from collections.abc import Generator, Sequence
from itertools import takewhile
from pathlib import Path
from typing import Final

import msgspec

from rostra.consensus.core.model import Entry, HardState, Recovered, SnapshotMeta, Write
from rostra.consensus.storage.journal import Journal, read_records
from rostra.consensus.storage.lmdb_store import JournalMark, LmdbStore, room_for
from rostra.consensus.storage.storage import StorageDamaged, StorageFailed, StorageFull

JOURNAL_FILE: Final = "journal"
JOURNAL_BYTES: Final = 1 << 20
"""Size of the journal. While a full journal is flushed to LMDB, the next write waits."""

_ENCODE = msgspec.msgpack.Encoder().encode
_DECODE = msgspec.msgpack.Decoder(list[Write]).decode


class DiskStore:
    """One log in one directory, which it creates with mode 0700. A second process is refused."""

    blocks = True
    """``perform`` waits for the disk, so it must run in a thread."""

    def __init__(self, directory: Path, *, journal_bytes: int = JOURNAL_BYTES) -> None:
        self._path = directory / JOURNAL_FILE
        self._journal_bytes = journal_bytes
        self._failed = False
        self._pending: list[Write] = []
        """The writes that are in the journal, but not yet in LMDB."""
        self._pending_room = 0
        """The disk space that flushing them may need."""
        self._recent: tuple[int, list[Entry]] = 0, []
        """The entries that LMDB does not have yet, from this index on. Another thread reads them."""
        self._lmdb = LmdbStore(directory, has_journal=True)
        try:
            self._replay()
            self._journal = Journal(self._path, journal_bytes)
        except BaseException as error:
            self._lmdb.close()
            if isinstance(error, OSError):
                raise StorageFailed(f"{self._path}: {error}") from error
            raise

    def _replay(self) -> None:
        """Flushes to LMDB the writes that a crash left in the journal. They are already acknowledged, so they may use the disk reserve, and
        a server can start on a full disk."""
        self._lmdb.recover()
        mark = self._lmdb.journal
        if mark is None:
            return
        try:
            writes = [
                write for record in read_records(self._path, mark.size, mark.generation, mark.sealed_before) for write in _DECODE(record)
            ]
        except msgspec.MsgspecError as error:
            raise StorageDamaged(f"{self._path} was not written by this version of rostra: {error}") from error
        self._lmdb.perform_and_mark(writes, None, may_use_reserve=True)

    @property
    def latest_snapshot(self) -> SnapshotMeta | None:
        return self._lmdb.latest_snapshot

    @property
    def room_bytes(self) -> float:
        return self._lmdb.room_bytes

    def recover(self) -> Recovered:
        return self._lmdb.recover()

    def entries(self, low: int, high: int) -> list[Entry]:
        start, recent = self._recent
        if not recent or high <= start:
            return self._lmdb.entries(low, high)
        before = self._lmdb.entries(low, start) if low < start else []
        return before + recent[max(low - start, 0) : high - start]

    def term(self, index: int) -> int:
        return self.entries(index, index + 1)[0].term

    def perform(self, writes: Sequence[Write]) -> None:
        assert not self._failed, "a failed store is not written again"
        if any(write.shrink for write in writes):
            self._make_room(writes)
        room = room_for(writes)
        restores = any(write.restore for write in writes)  # may use the reserve: only this write frees the old snapshot and log
        self._lmdb.require_room(self._pending_room + room, may_use_reserve=restores)
        data = _ENCODE(writes)
        if not self._journal.has_room(len(data)) or any(write.snapshot is not None or write.compact_to for write in writes):
            self._flush(writes, may_use_reserve=restores)
            return
        try:
            self._journal.append(data)
        except OSError as error:
            self._failed = True
            raise StorageFailed(f"{self._path}: failed to write the Raft log: {error}") from error
        self._pending += writes
        self._pending_room += room
        for write in writes:
            if write.entries:
                self._remember(write.entries)

    def _make_room(self, writes: Sequence[Write]) -> None:
        """Frees disk space: performs the compactions in ``writes`` before their entries, which are waiting for space, and shrinks the file.
        A compaction that follows a restore is not moved ahead of it."""
        self._lmdb.require_room(self._pending_room, may_use_reserve=True)
        earlier = takewhile(lambda write: not write.restore, writes)
        compactions = [Write(0, snapshot=write.snapshot, compact_to=write.compact_to) for write in earlier if write.snapshot is not None]
        self._flush(compactions, may_use_reserve=True)
        with self._noting_failure():
            self._lmdb.shrink()

    def _remember(self, entries: Sequence[Entry]) -> None:
        """Keeps journaled entries in memory for readers. They replace all entries from the index of the first one on."""
        first, (start, recent) = entries[0].index, self._recent
        if recent and first >= start:
            recent[first - start :] = entries
        else:
            self._recent = first, list(entries)

    def _flush(self, writes: Sequence[Write], *, may_use_reserve: bool = False) -> None:
        """Writes the journaled writes and ``writes`` to LMDB, and starts a new journal generation. After ``StorageFull``, nothing has
        changed."""
        mark = JournalMark(random.getrandbits(64), self._journal_bytes, self._journal.sealed_generation)
        with self._noting_failure():
            self._lmdb.perform_and_mark([*self._pending, *writes], mark, may_use_reserve=may_use_reserve)
        self._journal.start_generation(mark.generation)
        self._pending, self._pending_room, self._recent = [], 0, (0, [])

    @contextlib.contextmanager
    def _noting_failure(self) -> Generator[None]:
        try:
            yield
        except StorageFailed:
            self._failed = True
            raise

    def replace_configurations(self, data: bytes, snapshot: SnapshotMeta | None, state: HardState) -> None:
        """Replaces every Raft configuration in the log with ``data``, and stores ``snapshot`` and ``state``. Only for manual recovery,
        before the server uses the store."""
        self._lmdb.replace_configurations(data, snapshot, state)

    def close(self) -> None:
        if not self._failed:
            with contextlib.suppress(StorageFull, StorageFailed):  # the writes are safe in the journal
                self._lmdb.perform(self._pending)
        self._journal.close()
        self._lmdb.close()
