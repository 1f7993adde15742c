"""Writes files that survive a power failure. The content of a file and its name in the directory must each be synced (fsync(2))."""

import contextlib
import errno
import os
from collections.abc import Generator
from pathlib import Path

from rostra.common.system import sync_file


def make_directory(path: Path) -> None:
    """Creates the directory and its missing parents, for this user only. Their names are on disk when this function returns."""
    missing = [each for each in (path, *path.parents) if not each.exists()]
    path.mkdir(mode=0o700, parents=True, exist_ok=True)
    for each in reversed(missing):
        with contextlib.suppress(PermissionError):  # the parent may be writable but not readable
            sync_directory(each.parent)


@contextlib.contextmanager
def changing_directory(path: Path) -> Generator[None]:
    """Syncs the directory after the block, so that the names which the block creates, renames or removes are durable, if the file system
    supports that. The directory is opened first, so that a process without a free descriptor changes nothing."""
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        yield
        try:
            sync_file(descriptor)
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise
    finally:
        os.close(descriptor)


def sync_directory(path: Path) -> None:
    """Makes the earlier changes of names in the directory durable."""
    with changing_directory(path):
        pass


def replace_file(path: Path, content: bytes) -> None:
    """Replaces the content of a file atomically: after a crash, the file has the old content or the new one. Only its owner can read it."""
    scratch = path.with_name(f"{path.name}.new")
    with open(scratch, "wb", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
        file.write(content)
        file.flush()
        sync_file(file.fileno())
    with changing_directory(path.parent):
        os.replace(scratch, path)
