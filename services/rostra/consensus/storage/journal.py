"""A file of fixed size for small writes that must be on disk soon.

A record is written in place and is durable with one sync, because the blocks of the file exist already. A transaction of LMDB needs two
syncs, one after the other: of its pages, and of its root.

Records lie one after the other from the start of the file. Each has the present *generation*, a random number. A new generation begins at
the start again, and so forgets all records.

After a crash, the last record may be half there. It was not acknowledged, because each record is on disk before the next one is written.
So a bad record with a good one after it is damage.
"""

from __future__ import annotations

import os
import struct
import zlib
from collections.abc import Iterator
from pathlib import Path

from rostra.common.durable import sync_folder
from rostra.consensus.storage.storage import StorageDamaged

_HEAD = struct.Struct(">QII")
"""Generation, length of the data, and CRC-32 of the data and these two."""


class Journal:
    """Writes records, from the first ``begin`` on. Raises ``OSError`` if the disk fails."""

    def __init__(self, path: Path, size: int) -> None:
        """Makes the file, unless it has this size."""
        self._size = self._position = size
        self._generation = 0
        self._file = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
        if os.fstat(self._file).st_size != size:
            os.ftruncate(self._file, 0)
            os.pwrite(self._file, bytes(size), 0)
            os.fsync(self._file)
            sync_folder(path.parent)

    def begin(self, generation: int) -> None:
        """Forgets all records."""
        self._generation, self._position = generation, 0

    def has_room(self, length: int) -> bool:
        """Whether a record with so many bytes of data fits."""
        return self._position + _HEAD.size + length <= self._size

    def append(self, data: bytes) -> None:
        """Returns when the record is on disk."""
        record = _HEAD.pack(self._generation, len(data), _checksum(self._generation, data)) + data
        written = os.pwrite(self._file, record, self._position)
        if written != len(record):
            raise OSError(f"only {written} of {len(record)} bytes were written")
        os.fdatasync(self._file)
        self._position += written

    def close(self) -> None:
        """Closes the file."""
        os.close(self._file)


def read_records(path: Path, size: int, generation: int) -> Iterator[bytes]:
    """The data of every record, in order. Raises ``StorageDamaged`` if there may have been more."""
    try:
        content = path.read_bytes()
    except FileNotFoundError:
        raise StorageDamaged(f"{path} is missing: it has the newest writes of the log") from None
    if len(content) < size:
        raise StorageDamaged(f"{path} is cut short: {len(content)} bytes of {size}")
    position = 0
    while (data := _record(content, position, generation)) is not None:
        yield data
        position += _HEAD.size + len(data)
    sign = generation.to_bytes(8, "big")
    later = position
    while (later := content.find(sign, later + 1)) >= 0:
        if _record(content, later, generation) is not None:
            raise StorageDamaged(f"{path}: the record at byte {position} is damaged, and others follow it")


def _record(content: bytes, position: int, generation: int) -> bytes | None:
    """The data of the record at this place, if it is whole and of this generation."""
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
