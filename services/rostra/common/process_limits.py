"""Changes the umask and the soft limit of open files for the agent. Scripts that the agent runs get the original values.

The umask becomes 077, so that only the owner can read the agent's files. A few files are made for other users on purpose.

The soft limit, usually 1024, protects programs that use select(2). rostra does not use it, so the agent raises the soft limit to the hard
limit, as Go programs do.
"""

import contextlib
import os
import resource
import subprocess
from collections.abc import Callable, Sequence
from typing import Any, Final

from rostra.common.system import highest_open_files

SPARE_FILES: Final = 64
"""The number of descriptors that other threads may open while a child process is being started."""

_umask = -1
_open_files: tuple[int, int] | None = None


def set_agent_limits() -> None:
    """Sets umask and limit for the agent. Further calls do nothing."""
    global _umask, _open_files
    if _umask >= 0:
        return
    _umask = os.umask(0o077)
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with contextlib.suppress(OSError, ValueError):  # the limit then stays as it is
        resource.setrlimit(resource.RLIMIT_NOFILE, (highest_open_files(soft, hard), hard))
        _open_files = soft, hard


def start_program(args: Sequence[str | bytes], **options: Any) -> subprocess.Popen[bytes]:
    """Calls ``subprocess.Popen`` with the umask and the open-file limit that the agent was started with.

    A child inherits the current limit, so the agent lowers its own limit during the start. This is harmless if the last ``SPARE_FILES``
    descriptors below the limit are free. Otherwise the agent sets the child's limit just after its start. ``preexec_fn`` is not used,
    because it would copy the whole agent each time.
    """
    if _open_files is None or _open_files[0] == _open_files[1]:
        return subprocess.Popen(args, umask=_umask, **options)  # noqa: S603 - the caller validates the command
    soft, hard = _open_files
    is_lowered = all(map(_is_free, range(soft - SPARE_FILES, soft)))
    try:
        if is_lowered:
            resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
        process = subprocess.Popen(args, umask=_umask, **options)  # noqa: S603 - the caller validates the command
    finally:
        if is_lowered:
            resource.setrlimit(resource.RLIMIT_NOFILE, (highest_open_files(soft, hard), hard))
    if not is_lowered:
        with contextlib.suppress(OSError, AttributeError):  # the child has exited or runs as another user; macOS has no prlimit
            resource.prlimit(process.pid, resource.RLIMIT_NOFILE, (soft, hard))
    return process


def _is_free(descriptor: int) -> bool:
    try:
        os.get_inheritable(descriptor)  # unlike fstat, this never waits for a disk
    except OSError:
        return True
    return False


def shared_opener(mode: int) -> Callable[[str, int], int]:
    """Returns an ``opener`` for ``open``. New files get this mode, restricted by the umask that the agent was started with."""

    def opener(path: str, flags: int) -> int:
        try:
            descriptor = os.open(path, flags | os.O_CREAT | os.O_EXCL, 0o600)
        except FileExistsError:
            return os.open(path, flags, 0o600)
        os.fchmod(descriptor, mode & ~max(_umask, 0))
        return descriptor

    return opener
