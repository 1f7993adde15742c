"""Locks a directory for one process. The system releases the lock when the process exits, even if it is killed (flock(2))."""

import errno
import fcntl
import logging
import os
from pathlib import Path
from typing import Final

log = logging.getLogger("rostra.agent")

_WITHOUT_LOCKS: Final = frozenset({errno.ENOLCK, errno.ENOSYS, errno.EOPNOTSUPP, errno.EINVAL})
"""Errors of a file system without locks, for example NFS without its lock service."""


def lock_file(path: Path, *, is_shared: bool = False) -> int:
    """Locks the file, which is created if it does not exist, and returns the descriptor that holds the lock. Raises ``Taken`` if another
    process has the lock. With ``is_shared``, several processes can hold it. On a file system without locks, logs a warning and locks
    nothing."""
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        fcntl.flock(descriptor, (fcntl.LOCK_SH if is_shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)
    except BlockingIOError:
        owner = os.pread(descriptor, 32, 0).decode(errors="replace").strip()
        os.close(descriptor)
        raise Taken(owner) from None
    except OSError as error:
        if error.errno not in _WITHOUT_LOCKS:
            os.close(descriptor)
            raise
        log.warning("this file system has no locks: make sure that only one process uses the folder",
                    extra={"folder": path.parent, "reason": error.strerror})  # fmt: skip
    os.ftruncate(descriptor, 0)
    os.pwrite(descriptor, f"{os.getpid()}\n".encode(), 0)
    return descriptor


class Taken(Exception):
    """Another process has the lock. ``owner`` is its process ID, or empty."""

    def __init__(self, owner: str) -> None:
        super().__init__(f"another process{f' ({owner})' if owner else ''}")
