"""The scheduled backups of this server (docs/design/catalog.md#the-schedule).

The names of the files are the only state. Each has the cluster, the server and the time. So a restart finds out when the next backup is
due, and a server deletes only what it has written for this cluster.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import logging
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import IO, Final, TypeVar
from urllib.parse import quote

from rostra.catalog import metrics
from rostra.catalog.backup.backup import Backup
from rostra.catalog.backup.destinations import FolderDestination, NoRoom, append, check_room, destination_at, rewind
from rostra.catalog.backup.restore_upload import CHUNK_BYTES, MAX_FILE_BYTES
from rostra.catalog.backup.retention import for_room, newest_first, surplus
from rostra.catalog.backup.sealing import sealing
from rostra.catalog.serving.parts import CatalogParts
from rostra.common.backup.places import Stored
from rostra.common.backup.reader import SnapshotReader
from rostra.common.backup.schedule import BackupReport, file_name, prefix_and_time
from rostra.common.backup.seal import Opener, Sealer
from rostra.common.model.consistency import Consistency
from rostra.common.rpc.time_slices import TimeSlice
from rostra.errors import NoLeader

log = logging.getLogger("rostra.catalog")

T = TypeVar("T")

LOOK_S: Final = 1.0
FIRST_RETRY_S: Final = 5.0
LAST_RETRY_S: Final = 300.0
"""The pause after a failure doubles up to this, or up to the interval."""
DISCARD_S: Final = 2.0
"""A disk that hangs must not hold up the end of the process for longer."""
PIECE_BYTES: Final = 1 << 20


class BackupSchedule:
    """``report`` says how it goes. ``data_dir`` tells which disk has the log."""

    def __init__(
        self,
        parts: CatalogParts,
        to: str,
        interval_s: float,
        keep: int,
        clock: Callable[[], float] = time.time,
        *,
        keep_daily: int = 0,
        data_dir: Path | None = None,
    ) -> None:
        self.report = BackupReport(round(interval_s))
        self._parts = parts
        self._to = to
        self._destination = destination_at(to)
        self._keep = keep
        self._keep_daily = keep_daily
        self._data_dir = data_dir
        self._clock = clock
        self._prefix = ""
        """How the names of the files begin for which ``report`` holds."""

    async def run(self, is_ready: Callable[[], bool]) -> None:
        """Runs until cancelled. No failure ends it."""
        self._show(self.report)
        retry_s = FIRST_RETRY_S
        while True:
            if is_ready() and self.is_due():
                if await self.attempt():
                    retry_s = FIRST_RETRY_S
                else:
                    await asyncio.sleep(min(retry_s, self.report.interval_s))
                    retry_s = min(2 * retry_s, LAST_RETRY_S)
            await asyncio.sleep(LOOK_S)

    def is_due(self) -> bool:
        """Whether ``attempt`` has something to do."""
        return self.report.is_failing or self._prefix != self._own_prefix() or not self._is_recent(self.report.last_s)

    async def attempt(self) -> bool:
        """Makes a backup unless the destination has a recent one, and then cleans up. Returns whether there is a recent one now."""
        files: list[Stored] = []
        try:
            if self._prefix != (prefix := self._own_prefix()):
                self._prefix = prefix
                self._show(self.report._replace(last_s=None))
            with suppress(Exception):  # saving needs no list, and cleaning up reports the error
                files = await self._own_files()
                self._show(self.report._replace(last_s=next((each.time_s for each in files if each.time_s <= self._clock()), None)))
            if not self._is_recent(self.report.last_s):
                self._show(self.report._replace(last_s=await self._save()))
        except Exception as error:  # also those of botocore
            metrics.BACKUP_FAILURES.inc()
            level = logging.WARNING if isinstance(error, NoLeader) else logging.ERROR
            log.log(level, "scheduled backup failed, and is tried again", extra={"to": self._to, "error": str(error) or repr(error)})
            self._show(self.report._replace(is_failing=True))
        else:
            self._show(self.report._replace(is_failing=False))
        if not self.report.is_failing or surplus(files, self._keep, self._keep_daily):  # a lower keep must be able to free a full quota
            is_clean = await self._clean_up()
            self._show(self.report._replace(cannot_delete=not is_clean))
        return not self.report.is_failing

    def _is_recent(self, time_s: int | None) -> bool:
        return time_s is not None and 0 <= self._clock() - time_s < self.report.interval_s

    def _own_prefix(self) -> str:
        identity = self._parts.identity
        return f"{identity.datacenter}-{quote(self._parts.driver.cluster_id[:8], safe='')}-{quote(identity.name, safe='')[:140]}-"

    async def _own_files(self) -> list[Stored]:
        """With the times in their names, the newest first."""
        files = await _in_thread(self._destination.files, self._prefix)
        own = (each._replace(time_s=named[1]) for each in files if (named := prefix_and_time(each.name)) and named[0] == self._prefix)
        return newest_first(own, self._clock())

    async def _clean_up(self) -> bool:
        """Deletes the files that are too many, as far as it can. Returns whether all of them are gone."""
        problem = ""
        try:
            for each in surplus(await self._own_files(), self._keep, self._keep_daily):
                try:
                    await _in_thread(self._destination.delete, each.name)
                except Exception as error:
                    problem = problem or f"{each.name}: {error}"
                    if not self._is_recent(self.report.last_s):  # slow refusals must not hold up the next backup
                        break
        except Exception as error:
            problem = str(error) or repr(error)
        if problem:
            log.warning("old backups cannot be deleted", extra={"to": self._to, "error": problem})
        return not problem

    async def _save(self) -> int:
        """Returns the time of the new backup."""
        parts, destination = self._parts, self._destination
        await parts.reads.wait_until_fresh(Consistency.DEFAULT)  # an old state must not take the place of newer backups
        time_s, (recipient, heritage) = int(self._clock()), sealing(parts, may_seal=True)
        name, sealer = file_name(self._prefix, time_s, is_sealed=bool(recipient)), Sealer(recipient) if recipient else None
        backup = Backup(parts.driver.state, parts.driver.cluster_id, parts.identity.datacenter, in_consuls_format=True, heritage=heritage)
        draft = await _in_thread(destination.draft, self._prefix)
        try:
            size = await self._write(sealer.seal(backup.file()) if sealer else backup.file(), draft)
            await _verify(draft, sealer.reader() if sealer else None)
            await _in_thread(destination.publish, draft, name)
        finally:
            await asyncio.wait([_in_thread(destination.discard, draft)], timeout=DISCARD_S)
        log.info("backup saved and verified", extra={"to": self._to, "file": name, "index": backup.index, "bytes": size})
        return time_s

    async def _write(self, pieces: Iterator[bytes], draft: IO[bytes]) -> int:
        """Returns the size of the file."""
        held, size, time_slice = bytearray(), 0, TimeSlice()
        for piece in pieces:
            held += piece
            size += len(piece)
            if size > MAX_FILE_BYTES:
                raise OSError(f"the file has more than {MAX_FILE_BYTES} bytes, so no restore would take it")
            if len(held) >= PIECE_BYTES:
                await self._append(draft, bytes(held), size)
                held.clear()
            if time_slice.is_over():
                await time_slice.next()
        await self._append(draft, bytes(held), size, is_last=True)
        return size

    async def _append(self, draft: IO[bytes], data: bytes, size: int, *, is_last: bool = False) -> None:
        """``size`` is that of the draft with the data."""
        try:
            await _in_thread(check_room, draft, size, self._data_dir)
        except NoRoom:
            if not isinstance(self._destination, FolderDestination):
                raise
            files = await self._own_files()
            await self._make_room(draft, size if is_last or not files else max(size, files[0].size), files)
        await _in_thread(append, draft, data)

    async def _make_room(self, draft: IO[bytes], expected_size: int, files: list[Stored]) -> None:
        """Deletes the oldest files, but none if the backup would fail all the same. Then it raises ``NoRoom``."""
        try:
            await _in_thread(check_room, draft, expected_size, self._data_dir)
        except NoRoom as error:
            if not (oldest := for_room(files, error.missing_bytes)):
                raise
            for each in oldest:
                await _in_thread(self._destination.delete, each.name)
            log.warning("old backups deleted early, to make room", extra={"to": self._to, "files": len(oldest), "reason": str(error)})

    def _show(self, report: BackupReport) -> None:
        self.report = report
        metrics.BACKUP_INTERVAL.labels(self._destination.kind).set(report.interval_s)
        if report.last_s is None:
            metrics.BACKUP_TIME.clear()
        else:
            metrics.BACKUP_TIME.labels(self._destination.kind).set(report.last_s)


async def _verify(draft: IO[bytes], opener: Opener | None) -> None:
    """Reads the file as a restore does. Raises ``BadSnapshot``."""
    await _in_thread(rewind, draft)
    reader, time_slice = SnapshotReader(), TimeSlice()

    async def check(data: bytes) -> None:
        for start in range(0, len(data), CHUNK_BYTES):
            for _ in reader.feed(data[start : start + CHUNK_BYTES]):
                if time_slice.is_over():
                    await time_slice.next()

    while data := await _in_thread(draft.read, PIECE_BYTES):
        for plain in opener.feed(data) if opener else [data]:
            await check(plain)
    if opener:
        await check(opener.finish())
    reader.finish()


def _in_thread(work: Callable[..., T], *arguments: object) -> asyncio.Future[T]:
    """Unlike ``asyncio.to_thread``, it lets the process end while the work hangs."""
    result: concurrent.futures.Future[T] = concurrent.futures.Future()
    result.set_running_or_notify_cancel()

    def run() -> None:
        try:
            result.set_result(work(*arguments))
        except Exception as error:
            result.set_exception(error)

    threading.Thread(target=run, name="backup", daemon=True).start()
    return asyncio.wrap_future(result)
