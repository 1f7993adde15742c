"""The file in which a catalog remembers whether its cluster has granted a lock, so that it still knows after the log is lost."""

import logging
from pathlib import Path
from typing import Final

import msgspec

from rostra.common.files.durable import replace_file

log = logging.getLogger("rostra.catalog")

FILE: Final = "lock-history.json"


class LockHistory(msgspec.Struct, frozen=True):
    """Whether the cluster with the short ID ``cluster`` may have granted a lock."""

    cluster: str
    has_locks: bool


def load_history(directory: Path) -> LockHistory | None:
    """Returns the stored history, or None if the file is missing or unreadable."""
    try:
        return msgspec.json.decode((directory / FILE).read_bytes(), type=LockHistory)
    except FileNotFoundError:
        return None
    except (OSError, ValueError, msgspec.DecodeError) as error:
        log.warning("failed to read the lock history", extra={"file": directory / FILE, "reason": error})
        return None


def store_history(directory: Path, history: LockHistory) -> None:
    """Writes the file durably. A failure is only logged, because a full disk on one server must not stop its clients from locking."""
    try:
        replace_file(directory / FILE, msgspec.json.encode(history) + b"\n")
    except OSError as error:
        log.warning("failed to store the lock history", extra={"file": directory / FILE, "reason": error})
