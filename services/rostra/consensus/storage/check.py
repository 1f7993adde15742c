"""Checks a log store before it is used: ``python -m rostra.consensus.storage.check DIRECTORY``.

The check runs in a child process, because LMDB trusts its pages, so a corrupt file can crash the process that reads it
(``rostra.common.lmdb_check``).

The child first checks the length of the file and the data that a start reads, and reports that the log can be opened. Then it reads the
snapshot that the log refers to, and every page and value of the log. For a small log, the server waits for all of this. For a large one
(measured: 1 s for 100,000 entries) the server starts meanwhile, and exits if the check finds corruption. The server also checks everything
that it reads itself, as always. If the child is killed, the server only logs a warning: the check runs again at the next start.
"""

import asyncio
import logging
import os
import struct
import subprocess
import sys
from pathlib import Path
from typing import Final

import lmdb
import msgspec

from rostra.common.lmdb_check import CORRUPTION, EXIT_CORRUPT, extent_of, start_check, wait_for_result
from rostra.consensus.core.configuration import decode_configuration
from rostra.consensus.storage.disk_store import JOURNAL_FILE
from rostra.consensus.storage.lmdb_store import LOG_FILE, LmdbStore
from rostra.consensus.storage.snapshots import FileSnapshots
from rostra.consensus.storage.storage import StorageDamaged
from rostra.errors import RostraError

log = logging.getLogger("rostra.consensus")

MAX_CHECK_BEFORE_START_BYTES: Final = 16 * 1024 * 1024
"""A log file up to this size is read completely before the server starts."""
OPENED: Final = "opened"
"""The line that the child prints once it knows that the log can be opened."""
SNAPSHOTS: Final = "snapshots"
"""The directory of the snapshots, beside the log."""
PROMISE: Final = "bootstrap-promise"
NEW_FILE_BYTES: Final = 2 * 64 * 1024
"""The most that LMDB writes when it creates a file: two pages."""


class StoreCheck:
    """One check of one store. Call ``before_start``, then ``wait_for_result`` while the server runs, and ``stop`` when the server stops."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._child: subprocess.Popen[str] | None = None
        self._is_stopped = False

    def before_start(self) -> None:
        """Returns if the store can be opened, or if there is none yet. Otherwise raises ``StorageDamaged`` with the reason."""
        path = self._directory / LOG_FILE
        _check_promise(self._directory)
        if _is_zeroed_new_file(self._directory):
            path.unlink()
        if not path.exists() or not path.stat().st_size:
            if later := _files_created_after_log(self._directory):
                state = "empty" if path.exists() else "missing"
                raise corruption_error(self._directory, f"{path} is {state}, but {later[0]} shows that this server had a Raft log")
            return
        self._child = start_check("rostra.consensus.storage.check", self._directory)
        assert self._child.stdout is not None
        opened = self._child.stdout.readline().strip() == OPENED
        if not opened or path.stat().st_size <= MAX_CHECK_BEFORE_START_BYTES:
            self._conclude()

    async def wait_for_result(self) -> None:
        """Waits for the rest of the check. Raises ``StorageDamaged`` if it finds corruption. Returns normally if it finds none, or was
        interrupted."""
        await asyncio.to_thread(self._conclude)

    def stop(self) -> None:
        """Kills the check if it is still running."""
        if self._child is not None:
            self._is_stopped = True
            self._child.kill()

    def _conclude(self) -> None:
        """Waits for the child to exit. Raises ``StorageDamaged`` if it found corruption."""
        if self._child is None or self._child.returncode is not None:
            return
        found = wait_for_result(self._child)
        if found.corruption:
            raise corruption_error(self._directory, found.corruption)
        if found.interruption and not self._is_stopped:
            log.warning("the check of the log was ended before its end", extra={"folder": self._directory, "reason": found.interruption})


def corruption_error(directory: Path, reason: str) -> StorageDamaged:
    """Returns the error with which the server exits. It has the reason, the name of the file, and how to recover."""
    named = reason if f"{directory}{os.sep}" in reason else f"{directory / LOG_FILE}: {reason}"
    return StorageDamaged(
        f"{named}. Move the directory {directory} away. If other servers have the Raft log, start this one without -bootstrap: it joins "
        "as a new server. If it was the only one, start it and restore a backup (docs/guides/operate/recovery.md)"
    )


def check_here(directory: Path) -> int:
    """Reads every page and every value in this process. Returns the number of entries."""
    path = directory / LOG_FILE
    if _is_unused(directory):
        print(OPENED, flush=True)
        return 0
    _check_length(path)
    store = LmdbStore(directory, read_only=True)
    try:
        found = store.recover()
        if found.snapshot is not None and found.snapshot.index < found.base_index:
            raise StorageDamaged(
                f"{path}: the log starts after index {found.base_index}, but its snapshot covers only up to index {found.snapshot.index}"
            )
        print(OPENED, flush=True)
        if found.snapshot is not None:
            FileSnapshots(directory / SNAPSHOTS).verify(found.snapshot)
        return store.verify()
    finally:
        store.close()


def _files_created_after_log(directory: Path) -> list[Path]:
    """Returns the existing paths among those that a first start creates only after the log is on disk. They prove that there was a log."""
    return [path for path in (directory / JOURNAL_FILE, directory / SNAPSHOTS) if path.exists()]


def _check_promise(directory: Path) -> None:
    """Raises ``StorageDamaged`` if the bootstrap promise file is corrupt. That file keeps a server without a log from starting two
    clusters."""
    path = directory / PROMISE
    try:
        decode_configuration(path.read_bytes())
    except FileNotFoundError:
        return
    except msgspec.MsgspecError, ValueError:
        raise StorageDamaged(
            f"{path} is corrupt. If this server has been a member of its cluster, delete the file: nothing is lost. If the cluster has "
            f"never had a leader, move the directory {directory} away on each server, and restart all servers"
        ) from None


def _is_zeroed_new_file(directory: Path) -> bool:
    """Whether a power cut during the first start has left a new log file that contains only zeros."""
    path = directory / LOG_FILE
    return (
        not _files_created_after_log(directory) and path.exists() and path.stat().st_size <= NEW_FILE_BYTES and not any(path.read_bytes())
    )


def _is_unused(directory: Path) -> bool:
    """Whether a first start was interrupted after it created the file and before it wrote to it."""
    path = directory / LOG_FILE
    if _files_created_after_log(directory):
        return False
    with lmdb.open(str(path), subdir=False, readonly=True, lock=False, max_dbs=4) as environment:
        try:
            meta = environment.open_db(b"meta", create=False)
        except lmdb.NotFoundError:
            return True
        with environment.begin(db=meta) as transaction:
            return transaction.get(b"format_version") is None


def _check_length(path: Path) -> None:
    """Raises ``StorageDamaged`` for a truncated file. Called before any page beyond the first two is read."""
    extent = extent_of(path)
    if extent.size < extent.declared_size:
        raise StorageDamaged(f"{path} is {extent}")


def main() -> None:
    """Runs the check in the child process."""
    try:
        check_here(Path(sys.argv[1]))
    except (StorageDamaged, ValueError, struct.error, *CORRUPTION) as error:
        print(error, file=sys.stderr)
        sys.exit(EXIT_CORRUPT)
    except (RostraError, OSError, lmdb.Error) as error:  # a problem of the machine or a newer format: opening the log reports it again
        sys.exit(str(error))


if __name__ == "__main__":
    main()
