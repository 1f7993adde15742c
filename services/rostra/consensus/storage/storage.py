"""The interface of the log store (Raft thesis, figure 3.1: log, term, vote, configurations), and a store in memory for ``-dev``.

A store performs the core's ``Write`` values. ``perform`` returns only when they are on disk. One thread calls it with all waiting writes,
so that one fsync serves them all. Reads come from another thread, and only request entries whose writes have completed. ``DiskStore``,
which wraps ``LmdbStore``, is the durable store; the same tests run with both.
"""

import math
import uuid
from collections.abc import Sequence
from typing import Protocol

from rostra.consensus.core.model import Entry, EntryKind, HardState, Recovered, SnapshotMeta, Write
from rostra.errors import RostraError


class StorageFull(RostraError):
    """The disk is full. Nothing was written and nothing is lost. The same writes may be tried again. Clients see the text, so it names
    no path."""


class StorageFailed(RostraError):
    """A write or an fsync failed. The content of the disk is now unknown, so the process must exit. Never try again."""


class StorageDamaged(RostraError):
    """The data on disk differs from what was written. The text says where. The store never tries to repair it."""


class Store(Protocol):
    """Stores the state of a ``Core``, and is its ``LogReader``."""

    blocks: bool
    """Whether ``perform`` waits for a disk, and so belongs in a thread."""

    @property
    def latest_snapshot(self) -> SnapshotMeta | None:
        """The latest snapshot that is recorded on disk, which a restart would find. Any thread may read it."""
        ...

    @property
    def room_bytes(self) -> float:
        """The free disk space before the last write; infinity if it is not known. Any thread may read it."""
        ...

    def recover(self) -> Recovered:
        """Returns the stored state. Called once, before all other methods."""
        ...

    def perform(self, writes: Sequence[Write]) -> None:
        """Writes everything to disk, in order, or nothing. Raises ``StorageFull`` or ``StorageFailed``.

        To free space, a store may record a snapshot and compact the log ahead of the other writes. Both affect only what is on disk
        already."""
        ...

    def entries(self, low: int, high: int) -> list[Entry]:
        """The entries ``low <= index < high``."""
        ...

    def term(self, index: int) -> int:
        """The term of one entry."""
        ...

    def close(self) -> None:
        """Closes the files."""
        ...


class MemoryStore:
    """Keeps everything in memory, for ``-dev`` and for tests. A test may restart a server on the same object."""

    blocks = False
    room_bytes = math.inf

    def __init__(self, store_id: str = "") -> None:
        self._store_id = store_id or str(uuid.uuid4())
        self._hard_state = HardState()
        self._base = (0, 0, 0)
        """Index, term and time of the entry after which the log starts."""
        self._entries: list[Entry] = []
        self.latest_snapshot: SnapshotMeta | None = None

    def recover(self) -> Recovered:
        index, term, time_ns = self._base
        return Recovered(
            store_id=self._store_id,
            hard_state=self._hard_state,
            base_index=index,
            base_term=term,
            base_time_ns=time_ns,
            last_index=index + len(self._entries),
            snapshot=self.latest_snapshot,
            configurations=tuple((e.index, e.data) for e in self._entries if e.kind == EntryKind.CONFIGURATION),
            lengths=[len(entry.data) for entry in self._entries],
        )

    def perform(self, writes: Sequence[Write]) -> None:
        for write in writes:
            self._perform(write)

    def _perform(self, write: Write) -> None:
        if write.hard_state is not None:
            self._hard_state = write.hard_state
        # A restore replaces the whole log with a snapshot.
        if write.restore:
            assert write.snapshot is not None
            self._base = (write.snapshot.index, write.snapshot.term, write.snapshot.time_ns)
            self._entries = []
        if write.entries:
            del self._entries[write.entries[0].index - self._base[0] - 1 :]
            assert self._base[0] + len(self._entries) + 1 == write.entries[0].index
            self._entries.extend(write.entries)
        if write.snapshot is not None:
            self.latest_snapshot = write.snapshot
        if write.compact_to > self._base[0]:
            count = write.compact_to - self._base[0]
            last = self._entries[count - 1]
            del self._entries[:count]
            self._base = (last.index, last.term, last.time_ns)

    def entries(self, low: int, high: int) -> list[Entry]:
        start = self._base[0] + 1
        assert start <= low
        return self._entries[low - start : high - start]

    def term(self, index: int) -> int:
        return self.entries(index, index + 1)[0].term

    def close(self) -> None:
        pass
