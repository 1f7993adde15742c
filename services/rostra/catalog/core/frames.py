"""Records as length-prefixed ``StateFrame`` messages: the content of snapshots, of backups, and of the parts of a restore.

Records are ordered by type, as in ``record_types.RECORDS``, then by key. So a reader always finds a node before its services and checks.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

from google.protobuf.message import DecodeError
from msgspec import Struct

from rostra.catalog.store.record_types import RECORD_OF_FRAME, RECORDS, RecordType
from rostra.catalog.store.store import Store
from rostra.common.model.catalog import Node
from rostra.errors import Conflict
from rostra.v1 import command_pb2

PIECE_SIZE: Final = 16 * 1024
FRAMES_PER_PIECE: Final = 64
"""A piece ends at the first of both limits. It is about a millisecond's work."""
MAX_FRAME_SIZE: Final = 4 * 1024 * 1024
"""A record comes from one command of at most 1 MiB, and a check also has the tags of its service."""
CONTENT: Final = (*RECORD_OF_FRAME, "autopilot")
"""The frames of a backup: the records in their order, then the autopilot configuration if it was ever written."""

LENGTH: Final = struct.Struct(">I")


class RecordCapture:
    """The records of a store at the time of the constructor call. The store may change while they are encoded."""

    def __init__(self, store: Store) -> None:
        self._nodes = dict(store.nodes.items())
        self._tables = [(row, row.table(store).capture()) for row in RECORDS]

    def frames(self) -> Iterator[command_pb2.StateFrame]:
        """Every record, in order."""
        for row, records in self._tables:
            for key, record in records:
                yield row.to_frame(key, record, self._nodes)


def encode_frame(frame: command_pb2.StateFrame) -> bytes:
    """Encodes a frame with its length before it."""
    data = frame.SerializeToString(deterministic=True)
    return LENGTH.pack(len(data)) + data


def pieces(frames: Iterable[bytes]) -> Iterator[bytes]:
    """Joins encoded frames to small pieces."""
    held: list[bytes] = []
    size = 0
    for frame in frames:
        held.append(frame)
        size += len(frame)
        if size >= PIECE_SIZE or len(held) >= FRAMES_PER_PIECE:
            yield b"".join(held)
            held, size = [], 0
    if held:
        yield b"".join(held)


class FrameReader:
    """Splits a stream of bytes into frames. Raises ``Conflict`` for an invalid frame."""

    def __init__(self) -> None:
        self._buffer = bytearray()

    @property
    def is_empty(self) -> bool:
        """Whether no part of a frame is left."""
        return not self._buffer

    def feed(self, data: bytes) -> None:
        self._buffer += data

    def take(self, limit: int) -> list[bytes]:
        """The next complete frames, at most ``limit``, each without its length."""
        frames: list[bytes] = []
        offset = 0
        while len(frames) < limit and len(self._buffer) - offset >= LENGTH.size:
            (length,) = LENGTH.unpack_from(self._buffer, offset)
            if length > MAX_FRAME_SIZE:
                raise Conflict(f"the catalog's snapshot has a frame of {length} bytes")
            end = offset + LENGTH.size + length
            if end > len(self._buffer):
                break
            frames.append(bytes(self._buffer[offset + LENGTH.size : end]))
            offset = end
        del self._buffer[:offset]
        return frames


def decode_frame(data: bytes) -> command_pb2.StateFrame:
    """Decodes a frame. Raises ``Conflict`` for invalid bytes."""
    try:
        return command_pb2.StateFrame.FromString(data)
    except DecodeError:
        raise Conflict("the catalog's snapshot has a frame that is none") from None


class Record(Struct, frozen=True):
    """A record with its type and key."""

    row: RecordType[Any, Any]
    key: Any
    value: Any

    @property
    def needs_level_2(self) -> bool:
        """Whether a server that understands only level 1 would refuse or ignore a part of it."""
        return self.value.coordinate is not None if isinstance(self.value, Node) else self.row.frame not in ("service", "check")

    def put(self, store: Store) -> None:
        """Stores the record. The caller commits the store."""
        self.row.put(store, self.key, self.value)


def record_of(frame: command_pb2.StateFrame, is_known: Callable[[RecordType[Any, Any], Any], bool]) -> Record:
    """The record in a frame. Raises ``Conflict`` for a frame without a record, and for a record whose node is not known."""
    content = frame.WhichOneof("content") or ""
    row = RECORD_OF_FRAME.get(content)
    if row is None:
        raise Conflict(f"the catalog's snapshot has a frame out of place: {content or 'of an unknown kind'}")
    key, value = row.from_frame(frame)
    if (base := row.depends_on(key, value)) is not None:
        require(is_known(RECORD_OF_FRAME[base[0]], base[1]), f"a {row.frame} without its {base[0]}")
    return Record(row, key, value)


def is_in(store: Store) -> Callable[[RecordType[Any, Any], Any], bool]:
    """Returns a function that says whether the store has a record of a type and key, for ``record_of``."""
    return lambda row, key: key in row.table(store)


def require(holds: bool, problem: str) -> None:
    """Raises ``Conflict`` with ``problem`` unless ``holds``."""
    if not holds:
        raise Conflict(f"the catalog's snapshot has {problem}")
