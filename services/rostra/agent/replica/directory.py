"""The private temporary directory for the key, certificate and token of a replica (DNS or gateway without a node)."""

import contextlib
import fcntl
import os
import shutil
from collections.abc import Generator
from pathlib import Path

from rostra.common.files.durable import make_directory
from rostra.config.replica import DIRECTORY_PREFIX
from rostra.errors import RostraError


@contextlib.contextmanager
def temporary_directory(path: Path) -> Generator[None]:
    """Creates the directory, and removes it on exit. Also removes the directories that killed replicas have left beside it."""
    try:
        make_directory(path.parent)
        path.mkdir(mode=0o700)
    except OSError as error:
        advice = "specify a writable directory with -data-dir or TMPDIR"
        raise RostraError(f"cannot store the replica's certificate in {path.parent}: {error.strerror}: {advice}") from None
    with _locked(path):
        _remove_abandoned(path.parent)
        try:
            yield
        finally:
            shutil.rmtree(path, ignore_errors=True)


def _remove_abandoned(parent: Path) -> None:
    """Removes this user's directories that no process has locked. An empty one stays, because its process may be about to lock it."""
    for directory in parent.glob(DIRECTORY_PREFIX + "[0-9a-f]" * 8):
        with contextlib.suppress(OSError):
            if directory.lstat().st_uid == os.geteuid() and any(directory.iterdir()):
                with _locked(directory):
                    shutil.rmtree(directory)


@contextlib.contextmanager
def _locked(directory: Path) -> Generator[None]:
    """Holds the lock of the directory itself. Raises ``OSError`` if it is taken."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        yield
    finally:
        os.close(descriptor)
