"""Stores snapshots of the state machine as files. Their data is opaque to consensus. A snapshot is either complete or absent.

The order is: write a partial file, sync it, rename it, sync the directory, record it as the latest one in the log store, remove older ones.
So after a crash at any point, the snapshot that the log store refers to exists.

File format: magic with format version, length and CRC-32 of the header, header (``SnapshotMeta``), data, length and CRC-32 of the data.

Receiving a snapshot may be interrupted and resumed, at the offset given by the size of the partial data. A crash may have corrupted that
data. The sender's length and checksum reveal this at the end, and the snapshot is then discarded and sent again from the start.
"""

import contextlib
import errno
import os
import re
import struct
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, Protocol

import msgspec

from rostra.common.files.durable import changing_directory, make_directory
from rostra.common.system import sync_data, sync_file
from rostra.consensus.core.model import SnapshotMeta
from rostra.consensus.storage.storage import StorageDamaged
from rostra.errors import Unavailable

MAGIC = b"ROSTRASNAP\x00\x01"
CHUNK_BYTES = 256 * 1024
MIN_FREE_BYTES = 4 * 1024**2
"""The disk space that a snapshot must leave free, because the log store needs some space to record it."""
SYNC_BYTES = 32 * 1024**2
"""A large snapshot is synced in steps of this size. One long sync at its end would look like a disk that hangs."""

_HEAD = struct.Struct(">II")
_TAIL = struct.Struct(">QI")
_DECODER = msgspec.msgpack.Decoder(SnapshotMeta)


class SnapshotWriter(Protocol):
    """Writes one snapshot."""

    @property
    def offset(self) -> int:
        """The number of data bytes written so far."""
        ...

    @property
    def checksum(self) -> int:
        """The CRC-32 of the data written so far."""
        ...

    def write(self, chunk: bytes) -> None:
        """Adds data."""
        ...

    def finish(self) -> None:
        """Makes the snapshot durable under its final name. Blocks for an fsync."""
        ...

    def pause(self) -> None:
        """Stops, and keeps the partial snapshot, so that ``create`` can resume it."""
        ...

    def discard(self) -> None:
        """Removes the partial snapshot."""
        ...


class SnapshotStore(Protocol):
    """Stores snapshots. Every method may block, so call it from a thread. Only one writer may be open at a time."""

    def create(self, meta: SnapshotMeta, *, resume: bool = False) -> SnapshotWriter:
        """Starts a snapshot. With ``resume``, continues a partial one with exactly this description, if there is one."""
        ...

    def read(self, meta: SnapshotMeta, offset: int = 0) -> Iterator[bytes]:
        """Yields the data from ``offset`` on, in chunks of at most ``CHUNK_BYTES``. Raises ``StorageDamaged`` at the end if it was
        corrupt."""
        ...

    def measure(self, meta: SnapshotMeta) -> tuple[int, int]:
        """The size of the data, and its CRC-32."""
        ...

    def discard_but(self, latest: SnapshotMeta, keeps_previous: bool = True) -> None:
        """Removes the snapshots and partial files that are older than ``latest``, except the snapshot before it if ``keeps_previous``.
        Newer ones stay."""
        ...


class FileSnapshots:
    """Snapshots in one directory."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        make_directory(directory)

    def path(self, meta: SnapshotMeta) -> Path:
        """The path of a finished snapshot."""
        return self._directory / f"{meta.index:020}-{meta.term:010}-{meta.snapshot_id}.snapshot"

    def create(self, meta: SnapshotMeta, *, resume: bool = False) -> SnapshotWriter:
        own = self.path(meta).with_suffix(".partial")
        for path in self._own_files(".partial"):
            if path != own and path.name.partition("-")[0] <= own.name:  # it covers no later index, so it only wastes space
                path.unlink(missing_ok=True)
        return _FileWriter(self.path(meta), meta, resume=resume)

    def read(self, meta: SnapshotMeta, offset: int = 0) -> Iterator[bytes]:
        with self._open(meta) as file:
            start, size, expected = _layout(file, meta)
            checksum, position = 0, 0
            file.seek(start)
            while position < size:
                chunk = file.read(min(CHUNK_BYTES, size - position))
                checksum, position = zlib.crc32(chunk, checksum), position + len(chunk)
                if position > offset:
                    yield chunk[max(0, len(chunk) - (position - offset)) :]
            if checksum != expected:
                raise StorageDamaged(f"checksum mismatch in {self.path(meta)}")

    def measure(self, meta: SnapshotMeta) -> tuple[int, int]:
        with self._open(meta) as file:
            return _layout(file, meta)[1:]

    def verify(self, meta: SnapshotMeta) -> None:
        """Reads the whole snapshot. Raises ``StorageDamaged`` if any byte has changed."""
        for _ in self.read(meta):
            pass

    def discard_but(self, latest: SnapshotMeta, keeps_previous: bool = True) -> None:
        # Newer files stay, finished or not: the log store may already refer to them, or do so soon.
        older = [path for path in self._own_files(".snapshot") if path.name < self.path(latest).name]
        partial = [path for path in self._own_files(".partial") if path.name < self.path(latest).name]
        for path in [*sorted(older)[: -1 if keeps_previous else None], *partial]:
            path.unlink(missing_ok=True)

    def _own_files(self, suffix: str) -> list[Path]:
        """The files with this suffix that are named as in ``path``."""
        return [path for path in self._directory.glob(f"*{suffix}") if re.match("[0-9]{20}-[0-9]{10,}-", path.name)]

    def _open(self, meta: SnapshotMeta) -> BinaryIO:
        try:
            return self.path(meta).open("rb")
        except FileNotFoundError:
            raise StorageDamaged(f"{self.path(meta)} is missing") from None
        except OSError as error:
            raise Unavailable(f"cannot open the snapshot: {error.strerror}") from error


class _FileWriter:
    def __init__(self, path: Path, meta: SnapshotMeta, *, resume: bool) -> None:
        self._path = path
        self._partial = path.with_suffix(".partial")
        header = msgspec.msgpack.encode(meta)
        head = MAGIC + _HEAD.pack(len(header), zlib.crc32(header)) + header
        self._offset, self._checksum = 0, 0
        if resume and self._partial.exists() and self._resume(head):
            return
        self._partial.unlink(missing_ok=True)
        self._file: BinaryIO = open(self._partial, "xb", opener=lambda name, flags: os.open(name, flags, 0o600))  # noqa: SIM115
        self._file.write(head)

    def _resume(self, head: bytes) -> bool:
        file = self._partial.open("r+b")
        if file.read(len(head)) != head:
            file.close()
            return False
        while chunk := file.read(CHUNK_BYTES):
            self._checksum, self._offset = zlib.crc32(chunk, self._checksum), self._offset + len(chunk)
        self._file = file
        return True

    @property
    def offset(self) -> int:
        return self._offset

    @property
    def checksum(self) -> int:
        return self._checksum

    def write(self, chunk: bytes) -> None:
        disk = os.fstatvfs(self._file.fileno())
        if disk.f_bavail * disk.f_frsize < len(chunk) + MIN_FREE_BYTES:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        self._file.write(chunk)
        if (self._offset + len(chunk)) // SYNC_BYTES > self._offset // SYNC_BYTES:
            sync_data(self._file.fileno())
        self._checksum, self._offset = zlib.crc32(chunk, self._checksum), self._offset + len(chunk)

    def finish(self) -> None:
        self._file.write(_TAIL.pack(self._offset, self._checksum))
        self._file.flush()
        sync_file(self._file.fileno())
        self._file.close()
        with changing_directory(self._path.parent):
            self._partial.replace(self._path)

    def pause(self) -> None:
        self._file.close()

    def discard(self) -> None:
        with contextlib.suppress(OSError):  # closing may fail on a full disk, and the buffered data is not needed
            self._file.close()
        self._partial.unlink(missing_ok=True)


def _layout(file: BinaryIO, meta: SnapshotMeta) -> tuple[int, int, int]:
    """Returns the offset, length and checksum of the data. Raises ``StorageDamaged`` if the header is not the one of ``meta``."""
    corrupt = StorageDamaged(f"{file.name} is corrupt or truncated")
    file_size = os.fstat(file.fileno()).st_size
    head = file.read(len(MAGIC) + _HEAD.size)
    if len(head) < len(MAGIC) + _HEAD.size or not head.startswith(MAGIC):
        raise corrupt
    length, checksum = _HEAD.unpack_from(head, len(MAGIC))
    header = file.read(length)
    if zlib.crc32(header) != checksum or _DECODER.decode(header) != meta:
        raise corrupt
    start = len(head) + length
    if file_size < start + _TAIL.size:
        raise corrupt
    file.seek(file_size - _TAIL.size)
    size, data_checksum = _TAIL.unpack(file.read(_TAIL.size))
    if start + size + _TAIL.size != file_size:
        raise corrupt
    return start, size, data_checksum


class MemorySnapshots:
    """Keeps the latest snapshots in memory, for ``-dev`` and tests."""

    def __init__(self) -> None:
        self._data: dict[str, bytearray] = {}
        self._partial: dict[str, bytearray] = {}

    def create(self, meta: SnapshotMeta, *, resume: bool = False) -> SnapshotWriter:
        if not resume:
            self._partial.pop(meta.snapshot_id, None)
        return _MemoryWriter(self, meta.snapshot_id)

    def read(self, meta: SnapshotMeta, offset: int = 0) -> Iterator[bytes]:
        data = self._find(meta)
        for start in range(offset, len(data), CHUNK_BYTES):
            yield bytes(data[start : start + CHUNK_BYTES])

    def measure(self, meta: SnapshotMeta) -> tuple[int, int]:
        data = self._find(meta)
        return len(data), zlib.crc32(data)

    def discard_but(self, latest: SnapshotMeta, keeps_previous: bool = True) -> None:
        self._find(latest)
        finished = list(self._data)
        for older in finished[: finished.index(latest.snapshot_id)]:
            del self._data[older]

    def _find(self, meta: SnapshotMeta) -> bytearray:
        try:
            return self._data[meta.snapshot_id]
        except KeyError:
            raise StorageDamaged(f"snapshot {meta.snapshot_id} is missing") from None


class _MemoryWriter:
    def __init__(self, snapshots: MemorySnapshots, snapshot_id: str) -> None:
        self._snapshots = snapshots
        self._id = snapshot_id
        self._data = snapshots._partial.setdefault(snapshot_id, bytearray())

    @property
    def offset(self) -> int:
        return len(self._data)

    @property
    def checksum(self) -> int:
        return zlib.crc32(self._data)

    def write(self, chunk: bytes) -> None:
        self._data += chunk

    def finish(self) -> None:
        self._snapshots._data[self._id] = self._snapshots._partial.pop(self._id)

    def pause(self) -> None:
        pass

    def discard(self) -> None:
        self._snapshots._partial.pop(self._id, None)
