"""Converts a store's records to frames and back, for snapshots, backups and restores.

A frame is one record as a length-prefixed protobuf message (``rostra.common.backup.frames``). Records are ordered by type, as in
``record_types.RECORDS``, then by key, so a reader always finds a node before its services and checks.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

from msgspec import Struct

from rostra.catalog.store.record_types import RECORD_OF_FRAME, RECORDS, RecordType
from rostra.catalog.store.store import Store
from rostra.common.backup.frames import from_frame, to_frame
from rostra.common.backup.records import Record as BackupRecord
from rostra.errors import Conflict
from rostra.v1 import command_pb2

PIECE_SIZE: Final = 16 * 1024
FRAMES_PER_PIECE: Final = 64
"""A piece is complete when it reaches either limit. Encoding it takes about a millisecond."""


class RecordCapture:
    """The records of a store at the time of the constructor call. The store may change while they are encoded."""

    def __init__(self, store: Store) -> None:
        self._nodes = dict(store.nodes.items())
        self._tables = [(row, row.table(store).capture()) for row in RECORDS]

    def records(self) -> Iterator[BackupRecord]:
        """Yields every record, in order."""
        for row, table in self._tables:
            for key, record in table:
                yield row.to_record(key, record, self._nodes)

    def frames(self) -> Iterator[command_pb2.StateFrame]:
        """Returns the frame of every record, in order."""
        return map(to_frame, self.records())


def pieces(frames: Iterable[bytes]) -> Iterator[bytes]:
    """Concatenates encoded frames into small pieces."""
    buffer: list[bytes] = []
    size = 0
    for frame in frames:
        buffer.append(frame)
        size += len(frame)
        if size >= PIECE_SIZE or len(buffer) >= FRAMES_PER_PIECE:
            yield b"".join(buffer)
            buffer, size = [], 0
    if buffer:
        yield b"".join(buffer)


def needs_level_2(frame: command_pb2.StateFrame) -> bool:
    """Whether a server that supports only command level 1, the oldest format, would reject or ignore part of the frame."""
    kind = frame.WhichOneof("content")
    return frame.node.HasField("coordinate") if kind == "node" else kind not in ("service", "check", "autopilot")


class Record(Struct, frozen=True):
    """A record with its type and key."""

    row: RecordType[Any, Any]
    key: Any
    value: Any

    def put(self, store: Store) -> None:
        """Stores the record. The caller commits the store."""
        self.row.put(store, self.key, self.value)


def record_of(frame: command_pb2.StateFrame, is_known: Callable[[RecordType[Any, Any], Any], bool]) -> Record:
    """Decodes the record in a frame. Raises ``Conflict`` if the frame has no record, or if the record depends on one that is unknown, such
    as its node."""
    content = frame.WhichOneof("content") or ""
    row = RECORD_OF_FRAME.get(content)
    if row is None:
        raise Conflict(f"the catalog's snapshot has an unexpected frame: {content or 'of an unknown kind'}")
    key, value = row.from_record(from_frame(frame, content))
    if (base := row.depends_on(key, value)) is not None:
        require(is_known(RECORD_OF_FRAME[base[0]], base[1]), f"a {row.frame} whose {base[0]} is missing")
    return Record(row, key, value)


def is_in(store: Store) -> Callable[[RecordType[Any, Any], Any], bool]:
    """Returns a function that says whether the store has a record of a type and key, for ``record_of``."""
    return lambda row, key: row.table(store).get(key) is not None


def require(holds: bool, problem: str) -> None:
    """Raises ``Conflict`` with ``problem`` unless ``holds``."""
    if not holds:
        raise Conflict(f"the catalog's snapshot has {problem}")
