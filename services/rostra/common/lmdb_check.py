"""Checks an LMDB file for corruption in a child process, before the agent uses the file.

LMDB maps its file into memory, so a corrupt page or a truncated file can kill the reading process with a signal. The agent must be able to
report why it does not start, so a child takes that risk, and the parent interprets how it exited.

Only an error that the child reports, or a signal that a bad page causes, counts as corruption. If anything else killed the check (an
operator, or the kernel for lack of memory), the agent logs a warning and continues.

``python -m rostra.common.lmdb_check FILE`` checks a file that has one table. The Raft log has its own checker module.
"""

import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Final, NamedTuple

import lmdb

EXIT_CORRUPT: Final = 3
SIGNALS_OF_CORRUPTION: Final = frozenset({signal.SIGBUS, signal.SIGSEGV, signal.SIGABRT, signal.SIGFPE, signal.SIGILL})
"""The signals that can kill a process that reads a bad page."""
CORRUPTION: Final = (lmdb.CorruptedError, lmdb.InvalidError, lmdb.PageNotFoundError, lmdb.VersionMismatchError, lmdb.NotFoundError)
"""LMDB's errors that mean a corrupt file. The others are problems of the machine: memory, locks, permissions."""


class LmdbCheckResult(NamedTuple):
    """The result of a check. Both texts are empty if the file is intact."""

    corruption: str = ""
    interruption: str = ""
    """The reason why the check could not finish."""


class Extent(NamedTuple):
    """The actual size of a file in bytes, and the size that its header declares."""

    size: int
    declared_size: int
    page_size: int

    def __str__(self) -> str:
        return f"truncated: {self.size} of {self.declared_size} bytes"


def start_check(module: str, path: Path) -> subprocess.Popen[str]:
    """Starts the checker module as a child process. The child reports corruption with one line on standard error and ``EXIT_CORRUPT``."""
    command = [sys.executable, "-P", "-m", module, str(path)]
    # The child gets its own session: otherwise Ctrl-C in a terminal would also kill the child.
    return subprocess.Popen(  # noqa: S603
        command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, start_new_session=True
    )


def wait_for_result(child: subprocess.Popen[str]) -> LmdbCheckResult:
    """Waits for the child to exit, and interprets its exit status."""
    _, errors = child.communicate()
    code = child.wait()
    reason = errors.strip().rpartition("\n")[2]
    if code == EXIT_CORRUPT:
        return LmdbCheckResult(corruption=reason)
    if -code in SIGNALS_OF_CORRUPTION:
        return LmdbCheckResult(corruption=f"it is corrupt: the integrity check was terminated by {signal.Signals(-code).name}")
    if code:
        return LmdbCheckResult(interruption=signal.Signals(-code).name if code < 0 else reason or f"exit code {code}")
    return LmdbCheckResult()


def check_table(path: Path) -> LmdbCheckResult:
    """Checks a file with one table in a child process. An empty file counts as corrupt, although LMDB would treat it as a new one."""
    if not path.stat().st_size:
        return LmdbCheckResult(corruption="it is empty")
    return wait_for_result(start_check("rostra.common.lmdb_check", path))


def extent_of(path: Path) -> Extent:
    """Returns the actual and the declared size of the file. Reads only the first two pages."""
    with lmdb.open(str(path), subdir=False, readonly=True, lock=False, max_dbs=4) as environment:
        pages, page_size = environment.info()["last_pgno"] + 1, environment.stat()["psize"]
    return Extent(os.stat(path).st_size, pages * page_size, page_size)


def _corruption_of_table(path: Path) -> str:
    """Reads the whole table, and returns a description of any corruption, or an empty string.

    The declared size includes pages at the end that a transaction allocated and freed without writing them. Whole pages may therefore be
    missing from an intact file, and only reading shows whether they were in use.
    """
    extent = extent_of(path)
    if extent.size < extent.declared_size and extent.size % extent.page_size:
        return f"it is {extent}"
    with lmdb.open(str(path), subdir=False, readonly=True, lock=False) as environment:
        with environment.begin() as transaction:
            count = sum(1 for _ in transaction.cursor())
        if count != environment.stat()["entries"]:
            return f"it contains {count} records, expected {environment.stat()['entries']}"
        with open(os.devnull, "wb") as nowhere:  # a copy also reads the list of free pages, which the next write needs
            environment.copyfd(nowhere.fileno(), compact=True)
    return ""


def main() -> None:
    """Runs the check in the child process."""
    try:
        corruption = _corruption_of_table(Path(sys.argv[1]))
    except (*CORRUPTION, lmdb.IncompatibleError) as error:  # IncompatibleError: the copy lacks pages
        corruption = str(error).removeprefix(f"{sys.argv[1]}: ")
    except (OSError, lmdb.Error) as error:  # a problem of the machine: opening the file reports it again
        sys.exit(str(error))
    if corruption:
        print(corruption, file=sys.stderr)
        sys.exit(EXIT_CORRUPT)


if __name__ == "__main__":
    main()
