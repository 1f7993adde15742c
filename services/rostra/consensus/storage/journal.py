"""The write-ahead journal of the Raft log store: a file of fixed size that makes small writes durable with a single sync.

One sync is enough because records overwrite blocks that already exist. An LMDB transaction needs two syncs in sequence: one for its pages,
and one for its root.

Records are stored one after the other from the start of the file. Each carries the current *generation*, a random number. A new generation
starts at the beginning of the file again, which invalidates all earlier records.

The *seal* is a trailer at the end of the file that holds the offset of the newest record. It is written with each record, and the same sync
covers both. Each record is on disk before the next one is written, so a bad or missing record before that offset means corruption. The
newest record may be incomplete after a power cut, in which case it was never acknowledged. Corruption of that record looks the same, so it
causes a warning.

Old journals have no seal. In them, corruption shows only as a bad record that is followed by a good one.
"""

import logging
import os
import struct
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from rostra.common.files.durable import sync_directory
from rostra.common.system import sync_data, sync_file
from rostra.consensus.storage.storage import StorageDamaged

log = logging.getLogger("rostra.consensus")

_HEAD = struct.Struct(">QII")
"""Generation, length of the data, and CRC-32 of the data, generation and length."""
_SEAL: Final = struct.Struct(">QII")
"""Generation, position of its newest record, and CRC-32 of these two."""


class Journal:
    """Appends records to the journal. ``start_generation`` must be called first. Raises ``OSError`` if the disk fails."""

    def __init__(self, path: Path, size: int) -> None:
        """Opens the file, and recreates it unless it has this size. Its existing records must already be in the log store."""
        self._size = self._position = size - _SEAL.size
        self._generation = self.sealed_generation = 0
        """``sealed_generation`` is the generation in the seal on disk."""
        self._file = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
        is_new = os.fstat(self._file).st_size != size
        if is_new:
            os.ftruncate(self._file, 0)
            os.pwrite(self._file, bytes(size), 0)
        self._write(_seal(0, 0), self._size)
        sync_file(self._file)
        if is_new:
            sync_directory(path.parent)

    def start_generation(self, generation: int) -> None:
        """Starts a new generation, which invalidates all records."""
        self._generation, self._position = generation, 0

    def has_room(self, length: int) -> bool:
        """Whether a record with so many bytes of data fits."""
        return self._position + _HEAD.size + length <= self._size

    def append(self, data: bytes) -> None:
        """Appends a record, and returns when it is on disk."""
        record = _HEAD.pack(self._generation, len(data), _checksum(self._generation, data)) + data
        self._write(record, self._position)
        self._write(_seal(self._generation, self._position), self._size)
        sync_data(self._file)
        self._position, self.sealed_generation = self._position + len(record), self._generation

    def _write(self, data: bytes, position: int) -> None:
        written = os.pwrite(self._file, data, position)
        if written != len(data):
            raise OSError(f"only {written} of {len(data)} bytes were written")

    def close(self) -> None:
        """Closes the file."""
        os.close(self._file)


def read_records(path: Path, size: int, generation: int, sealed_before: int | None) -> Iterator[bytes]:
    """Yields the data of every record of this generation, in order. Raises ``StorageDamaged`` if records may have been lost.

    ``sealed_before`` is the generation that the seal had when this generation started, or None if the journal has no seal.
    """
    try:
        content = path.read_bytes()
    except FileNotFoundError:
        raise StorageDamaged(f"{path} is missing: it contains the latest writes to the Raft log") from None
    if len(content) < size:
        raise StorageDamaged(f"{path} is truncated: {len(content)} of {size} bytes")
    newest = None if sealed_before is None else _newest(path, content[size - _SEAL.size : size], generation, sealed_before)
    position = 0
    while (data := _record(content, position, generation)) is not None:
        yield data
        position += _HEAD.size + len(data)
    if newest is not None and position < newest:
        raise StorageDamaged(f"{path}: the record at byte {position} is corrupt, and later records were written")
    marker = generation.to_bytes(8, "big")
    later = position
    while (later := content.find(marker, later + 1)) >= 0:
        if _record(content, later, generation) is not None:
            raise StorageDamaged(f"{path}: the record at byte {position} is corrupt, and is followed by valid records")
    if position == newest or content.startswith(marker, position):
        log.warning(
            "the last write of the log is incomplete and is dropped. After a power cut this is normal, and it was not acknowledged. "
            "Otherwise the disk has damaged it",
            extra={"file": path, "position": position},
        )


def _seal(generation: int, position: int) -> bytes:
    return _SEAL.pack(generation, position, zlib.crc32(b"seal%016x%08x" % (generation, position)))


def _newest(path: Path, seal: bytes, generation: int, sealed_before: int) -> int | None:
    """Returns the offset of the newest record, or None if this generation has no acknowledged record."""
    found, position, _ = _SEAL.unpack(seal)
    if seal != _seal(found, position):
        raise StorageDamaged(f"{path}: the trailer, which records the position of the last write, is corrupt")
    if found not in (generation, sealed_before):
        raise StorageDamaged(f"{path} does not match the Raft log in the same directory: one of the two is older than the other")
    return position if found == generation else None


def _record(content: bytes, position: int, generation: int) -> bytes | None:
    """Returns the data of the record at this offset, or None unless it is intact and of this generation."""
    if position + _HEAD.size > len(content):
        return None
    found, length, checksum = _HEAD.unpack_from(content, position)
    start = position + _HEAD.size
    if found != generation or start + length > len(content):
        return None
    data = content[start : start + length]
    return data if checksum == _checksum(generation, data) else None


def _checksum(generation: int, data: bytes) -> int:
    return zlib.crc32(data, zlib.crc32(b"%016x%08x" % (generation, len(data))))
