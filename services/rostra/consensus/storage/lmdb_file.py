"""Opens the LMDB file of the Raft log, and manages its size on disk.

LMDB reuses the pages of removed entries, but never releases them to the file system. The only way to shrink the file is to replace it with
a compacted copy.

All file descriptors stay open. So writing the log never needs a new one, and continues when the process has run out of them.
"""

import contextlib
import os
import re
import time
import uuid
from pathlib import Path
from typing import Final

import lmdb

from rostra.common.files.durable import changing_directory
from rostra.common.system import sync_file

SPARE_BYTES: Final = 1024**2
"""The most that a transaction grows the file by, apart from the pages for new entries."""
OPEN_TRIES: Final = 5
OPEN_PAUSE_S: Final = 0.05
COPY_PREFIX: Final = "copy-"
"""The file name prefix of an unfinished copy and of its lock file."""


class LmdbFile:
    """The environment and its tables. Every method raises ``lmdb.Error`` or ``OSError`` if it fails."""

    def __init__(self, path: Path, map_size: int, *, read_only: bool = False) -> None:
        self._path = path
        self._map_size = map_size
        with contextlib.ExitStack() as opened:
            self.environment = opened.enter_context(_open_environment(path, map_size, read_only=read_only))
            self.meta, self.log, self.configurations = (
                self.environment.open_db(name, create=not read_only) for name in (b"meta", b"log", b"configurations")
            )
            self._descriptor = os.open(path, os.O_RDONLY if read_only else os.O_RDWR)
            opened.callback(os.close, self._descriptor)
            self.page_size: int = self.environment.stat()["psize"]
            self._opened = opened.pop_all()

    def close(self) -> None:
        """Closes the environment and the descriptors."""
        self._opened.close()

    @property
    def size(self) -> int:
        """The bytes up to the last page that LMDB has ever allocated."""
        return int(self.environment.info()["last_pgno"] + 1) * self.page_size

    @property
    def used_bytes(self) -> int:
        """The part of ``size`` that holds the tables."""
        with self.environment.begin() as transaction:
            tables = [transaction.stat(table) for table in (self.meta, self.log, self.configurations)]
        return int(sum(table["branch_pages"] + table["leaf_pages"] + table["overflow_pages"] for table in tables)) * self.page_size

    def extend(self, room: int) -> None:
        """Extends the file to the length that the next transaction may need.

        LMDB counts trailing pages that a transaction allocated and freed again, but never writes them. Without this, the startup check
        (``check``) would consider the file truncated.
        """
        needed = self.size + room + SPARE_BYTES
        if os.fstat(self._descriptor).st_size < needed:
            os.ftruncate(self._descriptor, needed + SPARE_BYTES)
            sync_file(self._descriptor)

    def shrink(self) -> LmdbFile | None:
        """Replaces this file with a copy without the unused pages, and returns the copy. The caller must use the copy from now on, and
        close this file. Returns None, and changes nothing, if there is no disk space or no file descriptor for the copy."""
        path = self._path.with_name(f"{COPY_PREFIX}{uuid.uuid4().hex}")  # lmdb refuses a name under which this process has a file open
        with contextlib.ExitStack() as change:
            try:
                change.enter_context(changing_directory(path.parent))
                with open(path, "xb", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
                    self.environment.copyfd(file.fileno(), compact=True)
                    sync_file(file.fileno())
                copy = LmdbFile(path, self._map_size)
            except OSError, lmdb.Error:
                path.unlink(missing_ok=True)
                _lock_of(path).unlink(missing_ok=True)
                return None
            # A crash between these two does no harm: the first process that opens a file reinitializes its lock file.
            path.replace(self._path)
            _lock_of(path).replace(_lock_of(self._path))
        copy._path = self._path
        return copy


def remove_copies(directory: Path) -> None:
    """Removes what a crash has left of a copy."""
    for path in directory.iterdir():
        if re.fullmatch(f"{COPY_PREFIX}[0-9a-f]{{32}}(-lock)?", path.name):
            path.unlink()


def _lock_of(path: Path) -> Path:
    return path.with_name(f"{path.name}-lock")


def _open_environment(path: Path, map_size: int, *, read_only: bool) -> lmdb.Environment:
    """Opens the file, with several attempts. Opening may fail while another process, such as the check of the log, opens or closes the same
    file (lmdb.h, "Caveats")."""
    for tries_left in reversed(range(OPEN_TRIES)):
        try:
            return lmdb.open(str(path), subdir=False, map_size=map_size, max_dbs=4, mode=0o600, max_readers=16, readonly=read_only)
        except lmdb.Error:
            if not tries_left:
                raise
            time.sleep(OPEN_PAUSE_S)
    raise AssertionError("unreachable")
