"""Saves, verifies and deletes this server's scheduled backups (docs/design/catalog.md#the-schedule).

The file names are the only persistent state. Each contains the cluster, the server and the time. A restarted server can therefore determine
when the next backup is due, and deletes only files that it wrote for this cluster. A name does not show which encryption key or cluster
secrets a file has. A server that encrypts ("seals") its backups, or belongs to a secure cluster, therefore saves once after it starts, and
again whenever these change. A backup is written to a temporary file, the *draft*, verified, and then published under its name.

Between backups, the server polls the destination. It checks that its newest file is still there, and whether this cluster has started empty
next to the backups of a *lost cluster*: an earlier cluster of this datacenter whose data was not restored here. In that case it writes a
*note* file there, and reports a problem in ``rostra status`` until one of those backups is restored (see ``lost_cluster``). Clusters whose
backups were restored here are *ancestors*, and do not count as lost.
"""

import asyncio
import logging
import math
import time
from collections.abc import Callable, Iterator
from contextlib import closing, nullcontext, suppress
from pathlib import Path
from typing import IO, Final, NamedTuple
from urllib.parse import quote

from rostra.catalog import metrics
from rostra.catalog.backup.backup import Backup
from rostra.catalog.backup.destinations import DirectoryDestination, NoRoom, append, check_room, destination_at, is_gone, rewind
from rostra.catalog.backup.lost_cluster import NOTE, NOTE_SUFFIX, Ancestry, lost_backup
from rostra.catalog.backup.recovery_mark import recovery_mark
from rostra.catalog.backup.restore_upload import CHUNK_BYTES, MAX_FILE_BYTES
from rostra.catalog.backup.retention import files_to_delete, first_per_interval, newest_first, oldest_to_free
from rostra.catalog.backup.sealing import choose_sealing
from rostra.catalog.serving.parts import CatalogParts
from rostra.common.backup.destinations import StoredFile
from rostra.common.backup.reader import SnapshotReader
from rostra.common.backup.schedule import OUTDATED, SEALED_ENDING, BackupReport, file_name, prefix_and_time
from rostra.common.backup.sources import MAX_CLOCK_AHEAD_S
from rostra.common.files.disk_threads import on_disk
from rostra.common.first_use import load
from rostra.common.loop.time_slices import TimeSlice
from rostra.common.model.consistency import Consistency
from rostra.common.model.troubles import LOST_CLUSTER
from rostra.common.telemetry import troubles
from rostra.errors import NoLeader, NotReady
lazy from rostra.common.backup.seal import decryptor, new_key, private_keys, seal

log = logging.getLogger("rostra.catalog")


TICK_INTERVAL_S: Final = 1.0
FIRST_RETRY_S: Final = 5.0
MAX_RETRY_S: Final = 300.0
"""The delay after a failure doubles up to this, or up to the backup interval if that is shorter."""
MIN_PAUSE_S: Final = 5.0
PAUSE_FACTOR: Final = 10
"""After a backup, further changes wait for this multiple of its duration, and at least ``MIN_PAUSE_S``, before they trigger another."""
DISCARD_TIMEOUT_S: Final = 2.0
"""Maximum time to wait for the draft's removal, so that a hung disk cannot delay the process's exit."""
FIRST_LISTING_TIMEOUT_S: Final = 10.0
"""Maximum time for which a hung destination can delay the admission of gateway replicas after a start. They are not admitted while
``may_await_restore`` is true."""
POLL_TIMEOUT_S: Final = 30.0
"""A destination that takes longer to respond to a poll counts as failing."""
WRITE_BYTES: Final = 1 << 20


class _Content(NamedTuple):
    """The properties that must be current in the newest backup, however recent it is.

    ``mark`` is a digest of the members and secrets, and ``sealed_to`` is the encryption key. Both are empty for an unencrypted backup of a
    cluster that is not secure.
    """

    mark: str = ""
    sealed_to: str = ""


class BackupSchedule:
    """The backup schedule of this server.

    ``report`` has its status; ``report.mark`` is ``OUTDATED`` while the newest backup lacks a change. ``to`` is the destination. ``keep``
    and ``keep_daily`` are the numbers of recent and of daily backups to retain. ``data_dir`` locates the Raft log's disk.
    """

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
        """The file name prefix (datacenter, cluster and server) to which ``report`` applies."""
        self._last_periodic_s: int | None = None
        """When the last periodic backup was made. Backups triggered by a change do not delay the next periodic one."""
        self._saved: _Content | None = None
        """The content of the newest file; None if it is unknown or outdated."""
        self._outdated_at: float | None = None
        """When this server noticed the oldest change that is in no backup, by ``time.monotonic``."""
        self._pause_ends_at = 0.0
        """Until this time, a change triggers no further backup."""
        self._store = parts.driver.state.store
        """The store as last seen. A restore replaces the catalog's store object, which is how it is detected."""
        self._distrusts_files = False
        """Whether there was a restore, or a file went missing, since the first listing. If so, a recent file name no longer proves that the
        file is current, as it otherwise does for an unencrypted backup of a cluster that is not secure."""
        self._newest: StoredFile | None = None
        """The newest file of this server. Reset to None when it goes missing."""
        self._replaced_s: int | None = None
        """When a missing file last caused a backup."""
        self._moved: StoredFile | None = None
        """The last missing file that was assumed to have been moved away, and so was not replaced. It still counts as saved."""
        self._is_listed = False
        """Whether the last listing of the destination succeeded."""
        self._first_unlisted_s: float = math.inf
        """The time of the first backup that was saved before any listing had succeeded."""
        self._is_destination_checked = False
        """Whether the destination has been checked for a lost cluster. From then on, only the note file indicates one."""
        self._next_poll_at = 0.0
        self._has_lost_cluster = False
        self._undecided_until = math.inf
        """Until this time, the first listing may still reveal a lost cluster."""

    def may_await_restore(self) -> bool:
        """Whether the destination has the backups of a lost cluster, or has not been checked yet."""
        return self._has_lost_cluster or asyncio.get_running_loop().time() < self._undecided_until

    async def run(self, is_ready: Callable[[], bool]) -> None:
        """Runs the schedule until cancelled. Failures are retried."""
        self._set_report(self.report)
        metrics.BACKUP_LAG.labels(self._destination.kind).set_function(self._lag_s)
        retry_s = FIRST_RETRY_S
        while True:
            if is_ready() and self.is_due() and not self._is_pausing():
                if await self.attempt():
                    retry_s = FIRST_RETRY_S
                else:
                    await asyncio.sleep(min(retry_s, self.report.interval_s))
                    retry_s = min(2 * retry_s, MAX_RETRY_S)
            elif is_ready() and self._prefix == self._own_prefix() and asyncio.get_running_loop().time() >= self._next_poll_at:
                await self.poll()
            await asyncio.sleep(TICK_INTERVAL_S)

    def is_due(self) -> bool:
        """Whether ``attempt`` has work to do. Also detects any change that the newest backup lacks."""
        self._note_change()
        return self.report.is_failing or self._prefix != self._own_prefix() or self._needs_backup()

    async def poll(self) -> None:
        """Checks the destination between two backups. If the newest file is gone, or may be gone, another backup becomes due."""
        scan = asyncio.create_task(self._scan_destination(), name="catalog: backup destination")
        try:
            if not (await asyncio.wait([scan], timeout=POLL_TIMEOUT_S))[0]:
                log.error(
                    "scheduled backup failed, and is tried again", extra={"to": self._to, "error": "the destination is not responding"}
                )
                self._set_report(self.report._replace(is_failing=True))
            with suppress(Exception):  # the backup that is now due reports the error
                await scan
        finally:
            scan.cancel()
        self._note_change()

    async def attempt(self) -> bool:
        """Saves a backup unless the destination has a recent one with the current content, then deletes old ones. Returns True on
        success."""
        files: list[StoredFile] = []
        try:
            if self._prefix != (prefix := self._own_prefix()):
                self._prefix, self._last_periodic_s, self._saved = prefix, None, None
                self._store, self._distrusts_files = self._parts.driver.state.store, False
                self._newest, self._first_unlisted_s, self._is_destination_checked = None, math.inf, False
                self._replaced_s = None
                self._set_report(self.report._replace(last_s=None, mark=OUTDATED, sealed_to=""))
            stored: list[StoredFile] = []
            self._undecided_until = min(self._undecided_until, asyncio.get_running_loop().time() + FIRST_LISTING_TIMEOUT_S)
            with suppress(Exception):  # saving works without a listing, and the cleanup reports the error
                stored = await self._scan_destination()
                self._recover_state_from(files := self._filter_own(stored))
            self._undecided_until = -math.inf
            self._note_change()
            if self._needs_backup():
                if not self._is_destination_checked:
                    self._first_unlisted_s = min(self._first_unlisted_s, int(self._clock()))
                await self._save(stored if self._saved is None else files)
        except Exception as error:  # includes botocore's errors
            metrics.BACKUP_FAILURES.inc()
            is_new = self._saved is None and not len(self._parts.driver.state.store.nodes)  # the first election is still in progress
            level = (logging.INFO if is_new else logging.WARNING) if isinstance(error, NoLeader) else logging.ERROR
            log.log(level, "scheduled backup failed, and is tried again", extra={"to": self._to, "error": str(error) or repr(error)})
            self._set_report(self.report._replace(is_failing=True))
        else:
            self._set_report(self.report._replace(is_failing=False))
        if not self.report.is_failing or self._files_to_delete(files):  # lowering keep must be able to free a full quota
            is_clean = await self._clean_up()
            self._set_report(self.report._replace(cannot_delete=not is_clean))
        return not self.report.is_failing

    async def _scan_destination(self) -> list[StoredFile]:
        """Lists the destination, and checks it for a missing newest file and a lost cluster. Returns the same as ``_cluster_files``."""
        self._next_poll_at = asyncio.get_running_loop().time() + self._destination.poll_interval_s
        was_listed, self._is_listed = self._is_listed, False
        try:
            listed = await on_disk(self._destination.files, f"{self._parts.identity.datacenter}-")
        except Exception as error:
            if isinstance(error, FileNotFoundError) and self._newest is not None:
                self._replace_unless_moved(self._newest, [], str(error))
            elif is_gone(error):
                self._note_newest_missing(str(error))
                self._set_report(self.report._replace(last_s=None))
            elif was_listed:  # only once, because a server may lack permission to list
                self._saved = None
            raise
        self._is_listed = True
        stored = self._filter_cluster(listed)
        if self._newest is not None and self._newest != self._moved and self._newest not in (own := self._filter_own(stored)):
            self._replace_unless_moved(self._newest, own, "the file is missing, or its size has changed")
            if not stored:  # the destination has changed, such as by a late mount
                self._first_unlisted_s, self._is_destination_checked = math.inf, False
        await self._check_for_lost_cluster(listed, stored)
        return stored

    def _replace_unless_moved(self, newest: StoredFile, own: list[StoredFile], reason: str) -> None:
        """Makes a backup due because the newest file is missing or has changed.

        A missing file triggers a backup only once per interval, because an external job may be moving every file elsewhere.
        """
        if newest == self._moved:
            return
        if all(each.name != newest.name for each in own):
            if self._is_recent(self._replaced_s):
                log.warning("the newest backup is gone again: assuming that a job moves them", extra={"to": self._to, "file": newest.name})
                self._moved = newest
                return
            self._replaced_s = int(self._clock())
        self._note_newest_missing(reason)
        self._set_report(self.report._replace(last_s=own[0].time_s if own else None))

    def _note_newest_missing(self, reason: str) -> None:
        if self._newest is not None:
            log.error("the newest backup is gone: saving another", extra={"to": self._to, "file": self._newest.name, "reason": reason})
            self._newest, self._saved, self._distrusts_files = None, None, True

    async def _check_for_lost_cluster(self, listed: list[StoredFile], stored: list[StoredFile]) -> None:
        """Writes or deletes the note file about a lost cluster, and reports or clears the problem that ``rostra status`` shows.

        ``listed`` has the files of the whole datacenter, and ``stored`` those of this cluster.
        """
        driver, note = self._parts.driver, self._cluster_prefix() + NOTE_SUFFIX
        if self._prefix != self._own_prefix():
            return  # the log was replaced during the listing
        state = driver.state
        in_secrets = secrets.ancestors if (secrets := state.store.access.cluster_secrets) else ()
        ancestry = Ancestry((*state.ancestors, *(in_secrets if state.changes.restore else ())), in_secrets)
        lost = lost_backup(listed, self._parts.identity.datacenter, driver.cluster_id, ancestry, self._clock() + MAX_CLOCK_AHEAD_S)
        has_note = any(each.name == note for each in listed)
        # This cluster is new at the destination if no file there predates the backups that this process saved before it could check.
        is_new_here = not self._is_destination_checked and not any(each.time_s < self._first_unlisted_s for each in stored)
        self._has_lost_cluster = lost is not None and (has_note or is_new_here)
        if lost is not None and self._has_lost_cluster:
            troubles.report(LOST_CLUSTER, f"Its latest backup is {lost.name}. The marker file is {note}. Both are in {self._to}.")
            self._next_poll_at = min(self._next_poll_at, asyncio.get_running_loop().time() + DirectoryDestination.poll_interval_s)
            if not has_note:
                self._first_unlisted_s = min(self._first_unlisted_s, int(self._clock()))
                try:
                    await on_disk(self._destination.put, note, NOTE)
                except Exception as error:
                    log.debug("failed to write the lost-cluster marker file", extra={"to": self._to, "error": str(error)})
                    return
        else:
            troubles.clear(LOST_CLUSTER)
            if has_note and lost is None:
                with suppress(Exception):  # a restored cluster ignores a leftover note
                    await on_disk(self._destination.delete, note)
        self._is_destination_checked = True

    def _content(self) -> _Content:
        return _Content(recovery_mark(self._parts), choose_sealing(self._parts, may_seal=True).recipient.lower())

    def _note_change(self) -> None:
        """Marks the newest backup as outdated if its content is no longer current.

        A change that has been undone still counts, because another server may have saved it.
        """
        if self._store is not (store := self._parts.driver.state.store):
            self._store, self._distrusts_files, self._saved = store, True, None
        if self._saved != self._content():
            self._saved = None
            self._set_report(self.report._replace(mark=OUTDATED))
            if self._outdated_at is None:
                self._outdated_at = time.monotonic()

    def _note_saved(self, content: _Content) -> None:
        self._saved, self._outdated_at = content, None
        self._set_report(self.report._replace(mark=content.mark, sealed_to=content.sealed_to))

    def _lag_s(self) -> float:
        return 0.0 if self._outdated_at is None else time.monotonic() - self._outdated_at

    def _needs_backup(self) -> bool:
        return self._saved is None or not self._is_recent(self._last_periodic_s)

    def _is_pausing(self) -> bool:
        return self._is_recent(self._last_periodic_s) and time.monotonic() < self._pause_ends_at

    def _is_recent(self, time_s: int | None) -> bool:
        return time_s is not None and 0 <= self._clock() - time_s < self.report.interval_s

    def _recover_state_from(self, files: list[StoredFile]) -> None:
        """Derives the schedule's state from the names of this server's files."""
        past = [each for each in files if each.time_s <= self._clock()]
        self._last_periodic_s = first_per_interval(past, self.report.interval_s)[0].time_s if past else None
        self._set_report(self.report._replace(last_s=past[0].time_s if past else None))
        if self._newest is None and past and not self._distrusts_files:
            self._newest = files[0]
        if past and not self._distrusts_files and self._content() == _Content() and not files[0].name.endswith(SEALED_ENDING):
            self._note_saved(_Content())

    def _cluster_prefix(self) -> str:
        return f"{self._parts.identity.datacenter}-{quote(self._parts.driver.cluster_id[:8], safe='')}-"

    def _own_prefix(self) -> str:
        return f"{self._cluster_prefix()}{quote(self._parts.identity.name, safe='')[:140]}-"

    async def _cluster_files(self) -> list[StoredFile]:
        """Returns the scheduled backups of all servers of this cluster, newest first, dated by their names."""
        listed = await on_disk(self._destination.files, self._cluster_prefix())
        self._is_listed = True
        return self._filter_cluster(listed)

    def _filter_cluster(self, listed: list[StoredFile]) -> list[StoredFile]:
        prefix = self._cluster_prefix()
        files = (each for each in listed if each.name.startswith(prefix))
        dated = (each._replace(time_s=named[1]) for each in files if (named := prefix_and_time(each.name)))
        return newest_first(dated, self._clock() + MAX_CLOCK_AHEAD_S)

    def _filter_own(self, files: list[StoredFile]) -> list[StoredFile]:
        return [each for each in files if (named := prefix_and_time(each.name)) and named[0] == self._prefix]

    async def _own_files(self) -> list[StoredFile]:
        return self._filter_own(await self._cluster_files())

    def _files_to_delete(self, files: list[StoredFile]) -> list[StoredFile]:
        return files_to_delete(files, self._keep, self._keep_daily, self.report.interval_s)

    async def _clean_up(self) -> bool:
        """Deletes as many as it can of the files that the retention policy does not keep. Returns whether all of them are gone."""
        problem = ""
        try:
            for each in self._files_to_delete(await self._own_files()):
                try:
                    await on_disk(self._destination.delete, each.name)
                except Exception as error:
                    problem = problem or f"{each.name}: {error}"
                    if not self._is_recent(self.report.last_s):  # slow failures must not delay the next backup
                        break
        except Exception as error:
            problem = str(error) or repr(error)
        if problem:
            log.warning("old backups cannot be deleted", extra={"to": self._to, "error": problem})
        return not problem

    async def _save(self, earlier: list[StoredFile]) -> None:
        """Writes, verifies and publishes one backup.

        A restore picks the file with the latest time in its name. The new name therefore gets a later time than all of ``earlier``, even
        within the same second or if another server's clock is ahead.
        """
        parts, destination = self._parts, self._destination
        await parts.reads.wait_until_fresh(Consistency.DEFAULT)  # a stale state must not supersede newer backups
        if self._prefix != self._own_prefix():
            raise NotReady("this server has just received the Raft log of another cluster")
        started_at, now_s, content = time.monotonic(), int(self._clock()), self._content()
        time_s = max([now_s, *(each.time_s + 1 for each in earlier if each.time_s < now_s + MAX_CLOCK_AHEAD_S)])
        self._note_change()
        recipient, cluster_secrets = choose_sealing(parts, may_seal=True)
        name = file_name(self._prefix, time_s, is_sealed=bool(recipient))
        backup = Backup(
            parts.driver.state,
            parts.driver.cluster_id,
            parts.identity.datacenter,
            in_consuls_format=True,
            cluster_secrets=cluster_secrets,
            saved_at=now_s,
        )
        pieces, one_time_key = backup.file(), ""
        if recipient:  # the server lacks the private key, so it can verify the file only with a second one, which it never stores
            await load("the encryption of backups", "rostra.common.backup.seal")
            one_time_key, one_time_recipient = new_key()
            pieces = seal(pieces, recipient, one_time_recipient)
        draft = await on_disk(destination.draft, self._prefix)
        try:
            with closing(pieces):
                size = await self._write(pieces, draft)
            await _verify(draft, one_time_key)
            await on_disk(destination.publish, draft, name)
        finally:
            await asyncio.wait([on_disk(destination.discard, draft)], timeout=DISCARD_TIMEOUT_S)
        log.info("backup saved and verified", extra={"to": self._to, "file": name, "index": backup.index, "bytes": size})
        self._newest = StoredFile(name, size, time_s)
        self._pause_ends_at = time.monotonic() + max(MIN_PAUSE_S, PAUSE_FACTOR * (time.monotonic() - started_at))
        if not self._is_recent(self._last_periodic_s):
            self._last_periodic_s = now_s
        self._set_report(self.report._replace(last_s=now_s))
        self._note_saved(content)
        self._note_change()  # detects a change made during the save

    async def _write(self, pieces: Iterator[bytes], draft: IO[bytes]) -> int:
        """Writes the pieces to the draft, and returns the size of the file."""
        buffer, size, time_slice = bytearray(), 0, TimeSlice()
        for piece in pieces:
            buffer += piece
            size += len(piece)
            if size > MAX_FILE_BYTES:
                raise OSError(f"the backup exceeds the limit of {MAX_FILE_BYTES} bytes, so it could not be restored")
            if len(buffer) >= WRITE_BYTES:
                await self._append(draft, bytes(buffer), size)
                buffer.clear()
            if time_slice.is_over():
                await time_slice.next()
        await self._append(draft, bytes(buffer), size, is_last=True)
        return size

    async def _append(self, draft: IO[bytes], data: bytes, size: int, *, is_last: bool = False) -> None:
        """Appends data to the draft, making room first if necessary. ``size`` is the draft's size including the data."""
        try:
            await on_disk(check_room, draft, size, self._data_dir)
        except NoRoom:
            if not isinstance(self._destination, DirectoryDestination):
                raise
            files = await self._own_files()
            await self._make_room(draft, size if is_last or not files else max(size, files[0].size), files)
        await on_disk(append, draft, data)

    async def _make_room(self, draft: IO[bytes], expected_size: int, files: list[StoredFile]) -> None:
        """Deletes the oldest files to make room. If that would not be enough, deletes none and raises ``NoRoom``."""
        try:
            await on_disk(check_room, draft, expected_size, self._data_dir)
        except NoRoom as error:
            if not (oldest := oldest_to_free(files, error.missing_bytes)):
                raise
            for each in oldest:
                await on_disk(self._destination.delete, each.name)
            log.warning("old backups deleted early to free disk space", extra={"to": self._to, "files": len(oldest), "reason": str(error)})

    def _set_report(self, report: BackupReport) -> None:
        self.report = report
        metrics.BACKUP_INTERVAL.labels(self._destination.kind).set(report.interval_s)
        if report.last_s is None:
            metrics.BACKUP_TIME.clear()
        else:
            metrics.BACKUP_TIME.labels(self._destination.kind).set(report.last_s)


async def _verify(draft: IO[bytes], key: str) -> None:
    """Verifies the draft by reading it as a restore would. ``key`` is empty unless it is encrypted. Raises ``BadSnapshot``."""
    await on_disk(rewind, draft)
    reader, time_slice = SnapshotReader(), TimeSlice()

    async def check(data: bytes) -> None:
        for _ in reader.feed(data):
            if time_slice.is_over():
                await time_slice.next()

    with closing(decryptor(private_keys(key))) if key else nullcontext() as pipe:
        while data := await on_disk(draft.read, WRITE_BYTES):
            for start in range(0, len(data), CHUNK_BYTES):
                chunk = data[start : start + CHUNK_BYTES]
                await check(pipe.feed(chunk) if pipe else chunk)
        if pipe:
            await check(pipe.finish())
    reader.finish()
