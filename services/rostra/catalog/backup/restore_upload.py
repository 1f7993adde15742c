"""Checks an uploaded backup file and proposes its parts to the log. The whole file is checked before the first part is proposed.

The parts are kept in an unnamed temporary file (``TMPDIR``), not in memory. Each part is proposed when the one before it is applied here. A
failure before the last part leaves the catalog unchanged: every server drops a restore that does not continue.
"""

from __future__ import annotations

import logging
import secrets
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import IO, Final

from rostra.catalog.core.frames import LENGTH
from rostra.catalog.metrics import STATE_MACHINE
from rostra.common.model.catalog import RestorePart
from rostra.common.rpc.time_slices import TimeSlice
from rostra.errors import BadRequest, Busy, Conflict, Unavailable, UnknownOutcome

log = logging.getLogger("rostra.catalog")

MAX_FILE_BYTES: Final = 1 << 30
"""Largest file. A catalog of a million instances takes a tenth of it."""
RESTORE_ID_BYTES: Final = 16
CHUNK_BYTES: Final = 64 * 1024


class RestoreUpload:
    """Runs one restore at a time. ``propose`` returns the log index at which a part was applied, or raises the error."""

    def __init__(self, propose: Callable[[RestorePart], Awaitable[int]], *, max_file_bytes: int = MAX_FILE_BYTES) -> None:
        self._propose = propose
        self._max_file_bytes = max_file_bytes
        self._busy = False

    def check_free(self) -> None:
        """Raises ``Busy`` during a restore."""
        if self._busy:
            raise Busy("another restore is under way", retry_after_s=1.0)

    async def restore(self, chunks: AsyncIterator[bytes]) -> int:
        """Restores a whole file, and returns the log index at which its content replaced the catalog. Raises ``BadSnapshot``, or any error
        that a write may raise."""
        self.check_free()
        self._busy = True
        try:
            with _scratch_file() as spool:
                source, has_coordinates = await self._read(chunks, spool)
                log.info("restoring a backup", extra={"snapshot": source})
                started = time.perf_counter()
                index = await self._propose_all(spool, has_coordinates)
            took_s = time.perf_counter() - started
            STATE_MACHINE.observe("raft.restoreUserSnapshot", took_s)
            log.info("backup restored", extra={"snapshot": source, "index": index, "seconds": round(took_s, 3)})
            return index
        finally:
            self._busy = False

    async def _read(self, chunks: AsyncIterator[bytes], spool: IO[bytes]) -> tuple[str, bool]:
        """Writes the parts of the file to ``spool``. Returns the ID of the backup, and whether it has coordinates."""
        from rostra.catalog.backup.backup import BackupReader, PartMaker  # only a restore pays for it

        reader, maker, size = BackupReader(), PartMaker(secrets.token_bytes(RESTORE_ID_BYTES)), 0
        time_slice = TimeSlice()
        async for chunk in chunks:
            size += len(chunk)
            if size > self._max_file_bytes:
                raise BadRequest(f"the snapshot is larger than {self._max_file_bytes} bytes", field="body")
            for start in range(0, len(chunk), CHUNK_BYTES):
                for frames in reader.frames(chunk[start : start + CHUNK_BYTES]):
                    for part in maker.add(frames):
                        _write(spool, part)
                    if time_slice.is_over():
                        await time_slice.next()
        reader.finish()
        _write(spool, maker.finish())
        assert reader.meta is not None, "a complete file has its header"
        return reader.meta.id, reader.has_coordinates

    async def _propose_all(self, spool: IO[bytes], has_coordinates: bool) -> int:
        index, last = 0, False
        for part in _parts(spool, has_coordinates):
            last = part.last
            try:
                index = await self._propose(part)
            except Conflict as error:
                raise Conflict(f"nothing was restored: {error}") from None
            except UnknownOutcome:
                if last:
                    raise
                raise Unavailable("nothing was restored: the leader was lost during the restore") from None
        assert last, "the last part is marked as such"
        return index


def _scratch_file() -> IO[bytes]:
    try:
        return tempfile.TemporaryFile(prefix="rostra-restore-")
    except OSError as error:
        raise Unavailable(f"no room to keep the snapshot while it is restored: {error}") from None


def _write(spool: IO[bytes], part: RestorePart) -> None:
    """Writes one part. Its number is not written: ``_parts`` counts them again."""
    try:
        spool.write(part.restore_id + bytes([part.last]) + LENGTH.pack(len(part.frames)) + part.frames)
    except OSError as error:
        raise Unavailable(f"no room to keep the snapshot while it is restored: {error}") from None


def _parts(spool: IO[bytes], has_coordinates: bool) -> Iterator[RestorePart]:
    spool.seek(0)
    number = 0
    while head := spool.read(RESTORE_ID_BYTES + 1 + LENGTH.size):
        (length,) = LENGTH.unpack_from(head, RESTORE_ID_BYTES + 1)
        yield RestorePart(head[:RESTORE_ID_BYTES], number, spool.read(length), bool(head[RESTORE_ID_BYTES]), has_coordinates)
        number += 1
