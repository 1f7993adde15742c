"""Checks a log store before it is used: ``python -m rostra.consensus.storage.check FOLDER``.

The check runs in a child process. LMDB maps its file into memory, so a damaged page or a truncated file can end the process that reads it
with a signal. The server must report why it does not start, so the parent explains how the child ended.

Only an error that the child reports, or a signal that a bad page causes, counts as damage. If anything else ended the check (a person, or
the kernel because of too little memory), the server logs a warning and continues.

The child first checks the length of the file and the data that a start reads, and reports that the log can be opened. Then it reads the
snapshot that the log names, and every page and value of the log. For a small log, the server waits for all of this. For a large one
(measured: 1 s for 100,000 entries) the server starts meanwhile, and ends if the check finds damage. The server also checks everything that
it reads itself, as always.
"""

from __future__ import annotations

import asyncio
import logging
import os
import signal
import struct
import subprocess
import sys
from pathlib import Path
from typing import Final

import lmdb

from rostra.consensus.storage.disk_store import JOURNAL_FILE
from rostra.consensus.storage.lmdb_store import DAMAGE, LOG_FILE, LmdbStore
from rostra.consensus.storage.snapshots import FileSnapshots
from rostra.consensus.storage.storage import StorageDamaged
from rostra.errors import RostraError

log = logging.getLogger("rostra.consensus")

WALKED_FIRST_BYTES: Final = 16 * 1024 * 1024
"""A log file up to this size is read completely before the server starts."""
OPENED: Final = "opened"
SNAPSHOTS: Final = "snapshots"
"""The folder of the snapshots, beside the log."""
EXIT_DAMAGED: Final = 3
SIGNALS_OF_DAMAGE: Final = frozenset({signal.SIGBUS, signal.SIGSEGV, signal.SIGABRT, signal.SIGFPE, signal.SIGILL})
"""The signals that can end a process that reads a bad page."""


class StoreCheck:
    """One check of one store. Call ``before_start``, then ``verdict`` while the server runs, and ``stop`` at its end."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._child: subprocess.Popen[str] | None = None
        self._is_stopped = False

    def before_start(self) -> None:
        """Returns if the store can be opened, or if there is none yet. Otherwise raises ``StorageDamaged`` with the reason."""
        path = self._folder / LOG_FILE
        if not path.exists() or not path.stat().st_size:
            if later := _made_after_the_log(self._folder):
                state = "empty" if path.exists() else "missing"
                raise refusal(self._folder, f"{path} is {state}, but {later[0]} shows that this server had a log")
            return
        command = [sys.executable, "-P", "-m", "rostra.consensus.storage.check", str(self._folder)]
        # The child gets its own session: otherwise Ctrl-C in a terminal would also end the child.
        self._child = subprocess.Popen(  # noqa: S603
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, start_new_session=True
        )
        assert self._child.stdout is not None
        opened = self._child.stdout.readline().strip() == OPENED
        if not opened or path.stat().st_size <= WALKED_FIRST_BYTES:
            self._conclude()

    async def verdict(self) -> None:
        """Returns when the rest of the check has found no damage, or when the check was ended. Otherwise raises ``StorageDamaged``."""
        await asyncio.to_thread(self._conclude)

    def stop(self) -> None:
        """Ends the check if it still runs."""
        if self._child is not None:
            self._is_stopped = True
            self._child.kill()

    def _conclude(self) -> None:
        if self._child is None or self._child.returncode is not None:
            return
        _, errors = self._child.communicate()
        code = self._child.wait()
        reason = errors.strip().rpartition("\n")[2]
        if code == EXIT_DAMAGED:
            raise refusal(self._folder, reason)
        if -code in SIGNALS_OF_DAMAGE:
            raise refusal(self._folder, f"it is damaged: the process that checked it was ended by {signal.Signals(-code).name}")
        if code and not self._is_stopped:
            reason = signal.Signals(-code).name if code < 0 else reason
            log.warning("the check of the log was ended before its end", extra={"folder": self._folder, "reason": reason})


def refusal(folder: Path, reason: str) -> StorageDamaged:
    """The error with which a server ends: the reason with the name of the file, and the way out."""
    named = reason if f"{folder}{os.sep}" in reason else f"{folder / LOG_FILE}: {reason}"
    return StorageDamaged(
        f"{named}. Move the folder {folder} away. If other servers have the log, start this one without -bootstrap: it joins as a new "
        "server. If it was the only one, start it and restore a backup (docs/guides/operate/recovery.md)"
    )


def check_here(folder: Path) -> int:
    """Reads every page and every value in this process. Returns the number of entries."""
    path = folder / LOG_FILE
    if _is_unused(folder):
        print(OPENED, flush=True)
        return 0
    _check_length(path)
    store = LmdbStore(folder, read_only=True)
    try:
        found = store.recover()
        if found.snapshot is not None and found.snapshot.index < found.base_index:
            raise StorageDamaged(f"{path}: the log begins after {found.base_index}, behind its snapshot at {found.snapshot.index}")
        print(OPENED, flush=True)
        if found.snapshot is not None:
            FileSnapshots(folder / SNAPSHOTS).verify(found.snapshot)
        return store.verify()
    finally:
        store.close()


def _made_after_the_log(folder: Path) -> list[Path]:
    """What exists of the things that a first start creates only when the log is on disk."""
    return [path for path in (folder / JOURNAL_FILE, folder / SNAPSHOTS) if path.exists()]


def _is_unused(folder: Path) -> bool:
    """Whether a first start ended after it created the file and before it wrote to it."""
    path = folder / LOG_FILE
    if _made_after_the_log(folder):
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
    with lmdb.open(str(path), subdir=False, readonly=True, lock=False, max_dbs=4) as environment:
        pages, page_size = environment.info()["last_pgno"] + 1, environment.stat()["psize"]
    if os.stat(path).st_size < pages * page_size:
        raise StorageDamaged(f"{path} is cut short: {os.stat(path).st_size} bytes of {pages * page_size}")


def main() -> None:
    """Runs the check in the child process."""
    try:
        check_here(Path(sys.argv[1]))
    except (StorageDamaged, ValueError, struct.error, *DAMAGE) as error:
        print(error, file=sys.stderr)
        sys.exit(EXIT_DAMAGED)
    except (RostraError, OSError, lmdb.Error) as error:  # a problem of the machine or a newer format: opening the log reports it again
        sys.exit(str(error))


if __name__ == "__main__":
    main()
