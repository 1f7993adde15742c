"""A file of fixed size for small writes that must be on disk soon.

A record is written in place and is durable with one sync, because the blocks of the file exist already. A transaction of LMDB needs two
syncs, one after the other: of its pages, and of its root.

Records lie one after the other from the start of the file. Each has the present *generation*, a random number. A new generation begins at
the start again, and so forgets all records.

The *seal* at the end of the file says where the newest record begins. It is written with each record, and the same sync serves both. Each
record is on disk before the next one is written, so a bad or missing record before that place is damage. The newest record may be half
there after a power cut, and was then not acknowledged. Damage to it looks the same, so it gives a warning.

Versions before 0.4 neither write nor read a seal. In their journals, only a bad record with a good one after it shows damage.
"""

from __future__ import annotations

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
"""Generation, length of the data, and CRC-32 of the data and these two."""
_SEAL: Final = struct.Struct(">QII")
"""Generation, position of its newest record, and CRC-32 of these two."""


class Journal:
    """Writes records, from the first ``begin`` on. Raises ``OSError`` if the disk fails."""

    def __init__(self, path: Path, size: int) -> None:
        """Makes the file, unless it has this size. Its records must be in the log already."""
        self._size = self._position = size - _SEAL.size
        self._generation = self.sealed_generation = 0
        """``sealed_generation`` is that of the seal on disk."""
        self._file = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
        is_new = os.fstat(self._file).st_size != size
        if is_new:
            os.ftruncate(self._file, 0)
            os.pwrite(self._file, bytes(size), 0)
        self._write(_seal(0, 0), self._size)
        sync_file(self._file)
        if is_new:
            sync_directory(path.parent)

    def begin(self, generation: int) -> None:
        """Forgets all records."""
        self._generation, self._position = generation, 0

    def has_room(self, length: int) -> bool:
        """Whether a record with so many bytes of data fits."""
        return self._position + _HEAD.size + length <= self._size

    def append(self, data: bytes) -> None:
        """Returns when the record is on disk."""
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
    """The data of every record, in order. Raises ``StorageDamaged`` if there may have been more. ``sealed_before``: the generation of the
    seal when this generation began; None if the journal has no seal."""
    try:
        content = path.read_bytes()
    except FileNotFoundError:
        raise StorageDamaged(f"{path} is missing: it has the newest writes of the log") from None
    if len(content) < size:
        raise StorageDamaged(f"{path} is cut short: {len(content)} bytes of {size}")
    newest = None if sealed_before is None else _newest(path, content[size - _SEAL.size : size], generation, sealed_before)
    position = 0
    while (data := _record(content, position, generation)) is not None:
        yield data
        position += _HEAD.size + len(data)
    if newest is not None and position < newest:
        raise StorageDamaged(f"{path}: the record at byte {position} is damaged, and others followed it")
    sign = generation.to_bytes(8, "big")
    later = position
    while (later := content.find(sign, later + 1)) >= 0:
        if _record(content, later, generation) is not None:
            raise StorageDamaged(f"{path}: the record at byte {position} is damaged, and others follow it")
    if position == newest or content.startswith(sign, position):
        log.warning(
            "the last write of the log is incomplete and is dropped. After a power cut this is normal, and it was not acknowledged. "
            "Otherwise the disk has damaged it",
            extra={"file": path, "position": position},
        )


def _seal(generation: int, position: int) -> bytes:
    return _SEAL.pack(generation, position, zlib.crc32(b"seal%016x%08x" % (generation, position)))


def _newest(path: Path, seal: bytes, generation: int, sealed_before: int) -> int | None:
    """The position of the newest record. None if this generation has no record that was acknowledged."""
    found, position, _ = _SEAL.unpack(seal)
    if seal != _seal(found, position):
        raise StorageDamaged(f"{path} is damaged at its end, which says how many writes it has")
    if found not in (generation, sealed_before):
        raise StorageDamaged(f"{path} does not belong to the log beside it: one of the two is older than the other")
    return position if found == generation else None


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
