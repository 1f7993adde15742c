"""The temporary directory of a node that runs as ``rostra ROLE -dev`` processes.

It holds their sockets, the node ID and the registered services, so that any one process can restart. Its contents last only while at
least one of the processes runs.
"""

from __future__ import annotations

import fcntl
import logging
import os
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

from rostra.agent.config import Settings
from rostra.agent.config.layouts.dev_node import ACL_MARKER
from rostra.agent.folder import DataFolder
from rostra.common.locks import Taken, lock_file
from rostra.errors import RostraError

log = logging.getLogger("rostra.agent")

IN_USE: Final = "node.lock"
"""Each process holds a shared lock on this file."""


def open_dev_folder(settings: Settings, cleanup: ExitStack) -> DataFolder | None:
    """Joins the directory until ``cleanup`` closes. Returns None for a gossip process that cannot use it: gossip needs no other role,
    and several can run on one host."""
    path = Path(settings.roles.dev_dir)
    try:
        with ExitStack() as attempt:
            attempt.enter_context(_shared(path))
            folder = DataFolder(path, settings.roles.run)
            if settings.acl.enabled and not settings.acl.report_only:
                (path / ACL_MARKER).touch()
            cleanup.enter_context(attempt.pop_all())
    except (OSError, RostraError) as error:
        if settings.roles.run != ("gossip",):
            raise
        log.warning("other -dev processes will not find this one automatically", extra={"reason": error})
        return None
    return folder


@contextmanager
def _shared(path: Path) -> Iterator[None]:
    with _exclusive(path):
        _empty_if_unused(path)  # the last processes may have been killed
        in_use = lock_file(path / IN_USE, is_shared=True)
    try:
        yield
    finally:
        os.close(in_use)
        with suppress(OSError, RostraError), _exclusive(path):
            _empty_if_unused(path)
            path.rmdir()


def _empty_if_unused(path: Path) -> None:
    with suppress(Taken):
        os.close(lock_file(path / IN_USE))
        for entry in path.iterdir():
            if entry.is_dir() and not entry.is_symlink():
                shutil.rmtree(entry)
            else:
                entry.unlink()


@contextmanager
def _exclusive(path: Path) -> Iterator[None]:
    """Creates the directory if necessary, and keeps other processes from joining or leaving it."""
    while True:
        with suppress(FileExistsError):
            path.mkdir(mode=0o700)
        with ExitStack() as opened:
            try:
                found = path.lstat()
                if found.st_uid != os.geteuid() or found.st_mode & 0o077:
                    raise RostraError(f"{path} is not a private directory of this user: remove it, or set TMPDIR to another directory")
                descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
                opened.callback(os.close, descriptor)
                fcntl.flock(descriptor, fcntl.LOCK_EX)
                locked = os.fstat(descriptor)
                is_current = locked.st_uid == found.st_uid and os.path.samestat(locked, path.lstat())
            except FileNotFoundError:  # the last process has just removed it
                continue
            if is_current:
                yield
                return
