"""In-memory files: for memory that processes share (hints), and for secrets that a library can read only from a path."""

import contextlib
import os
from collections.abc import Generator
from typing import IO, Final
lazy import tempfile

from rostra.common.system import DESCRIPTORS

IN_MEMORY: Final = "/dev/shm"  # noqa: S108 - the file has no name there, and only its owner may read it


@contextlib.contextmanager
def memory_file(content: bytes) -> Generator[str]:
    """Yields a path at which this process can read ``content``. The file is in no directory, so nothing is left after a crash. Read it
    only once: on macOS, all readers share one file offset."""
    with _unnamed_file() as file:
        file.write(content)
        file.flush()
        file.seek(0)
        yield f"{DESCRIPTORS}/{file.fileno()}"


def open_in_memory() -> IO[bytes]:
    """Opens a file that has no name and is on no disk. Raises ``OSError``.

    Falls back to ``/dev/shm``: a Python that was built for a glibc before 2.27, like conda-forge's, has no ``memfd_create``, and a system
    call filter may refuse it.
    """
    with contextlib.suppress(AttributeError, OSError):
        return open(os.memfd_create("rostra"), "wb")
    return tempfile.TemporaryFile(dir=IN_MEMORY)


def _unnamed_file() -> IO[bytes]:
    """Opens a file without a name. The temporary directory is the last resort, because it may be on a disk."""
    with contextlib.suppress(OSError):
        return open_in_memory()
    return tempfile.TemporaryFile()
