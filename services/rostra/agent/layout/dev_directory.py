"""The temporary data directory that the ``rostra ROLE -dev`` processes of one node share.

It holds their sockets, the node ID and the registered services, so that any one process can restart. Its contents are deleted once none of
the processes is running.
"""

import fcntl
import logging
import os
import shutil
from collections.abc import Generator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from rostra.agent.directory import DataDirectory
from rostra.config import Settings
from rostra.config.layouts.dev_node import ACL_MARKER
from rostra.errors import RostraError

log = logging.getLogger("rostra.agent")


def open_dev_directory(settings: Settings, cleanup: ExitStack) -> DataDirectory | None:
    """Opens the shared directory, and holds it until ``cleanup`` closes.

    Returns None for a gossip process that cannot use it. That is no error: gossip needs no other role, and several can run on one host.
    """
    path = Path(settings.roles.dev_dir)
    try:
        with ExitStack() as attempt:
            attempt.enter_context(_in_use(path))
            directory = DataDirectory(path, settings.roles.run)
            if settings.acl.enabled and not settings.acl.report_only:
                with suppress(FileExistsError):
                    os.mkfifo(path / ACL_MARKER, 0o600)  # cleaners that ignore the lock delete only regular files
            cleanup.enter_context(attempt.pop_all())
    except (OSError, RostraError) as error:
        if settings.roles.run != ("gossip",):
            raise
        log.warning("other -dev processes will not find this one automatically", extra={"reason": error})
        return None
    return directory


@contextmanager
def _in_use(path: Path) -> Generator[None]:
    """Holds a shared lock on the directory itself, which also keeps systemd-tmpfiles from cleaning it."""
    with _locked_descriptor(path) as descriptor:
        try:
            yield
        finally:
            fcntl.flock(descriptor, fcntl.LOCK_UN)
            with suppress(OSError):
                if _empty_if_unused(path, descriptor):
                    path.rmdir()


@contextmanager
def _locked_descriptor(path: Path) -> Generator[int]:
    """Creates the directory if necessary, and yields the descriptor that holds the lock."""
    while True:
        with suppress(FileExistsError):
            path.mkdir(mode=0o700)
        with ExitStack() as opened:
            try:
                _require_private(path, path.lstat())
                descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
                opened.callback(os.close, descriptor)
                _require_private(path, os.fstat(descriptor))
                _empty_if_unused(path, descriptor)  # the last processes may have been killed
                fcntl.flock(descriptor, fcntl.LOCK_SH)
                is_current = os.path.samestat(os.fstat(descriptor), path.lstat())
            except FileNotFoundError:  # the last process has just removed it
                continue
            if is_current:
                yield descriptor
                return


def _require_private(path: Path, found: os.stat_result) -> None:
    if found.st_uid != os.geteuid() or found.st_mode & 0o077:
        raise RostraError(f"{path} must be owned by this user and inaccessible to others: remove it, or set TMPDIR to another directory")


def _empty_if_unused(path: Path, descriptor: int) -> bool:
    """Empties the directory if no other process uses it, and returns whether it did. If so, the descriptor holds an exclusive lock."""
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        if not os.path.samestat(os.fstat(descriptor), path.lstat()):
            return False
    except BlockingIOError:
        return False
    for entry in path.iterdir():
        if entry.is_dir() and not entry.is_symlink():
            shutil.rmtree(entry)
        else:
            entry.unlink()
    return True
