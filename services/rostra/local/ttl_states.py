"""Stores the last heartbeat of each TTL check, so that it stays valid after a restart until it expires.

Each check has one small file, which each heartbeat writes without fsync. The file survives a crash of the process. After a power cut, a
check may be critical until its next heartbeat. A heartbeat also counts if its file cannot be written.

Creating and renaming a file costs more than all the rest of a heartbeat. So a state that fits is written over the former one, padded with
spaces. A crash of the process cannot tear a single write within one page.

A restart does not extend the expiry time in the file, so repeated restarts cannot keep a dead instance passing.
"""

import hashlib
import logging
import os
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from rostra.common.files.write_behind import Schedule, write_now
from rostra.common.model.catalog import HealthStatus

log = logging.getLogger("rostra.local")

SUFFIX: Final = ".json"
FILE_PATTERN: Final = "[0-9a-f]" * 32 + SUFFIX
SPARE_BYTES: Final = 64
"""Room in a new file for a longer state."""
PAGE_BYTES: Final = 4096


class TtlState(msgspec.Struct, frozen=True, omit_defaults=True):
    """Content of a file. ``expires`` is wall-clock time, because the next process must understand it."""

    check_id: str
    status: str
    output: str
    expires: float
    boot: str = ""


class TtlStates:
    """The files in ``directory``. If ``directory`` is None, nothing is stored. A state that was stored with another ``boot``, the ID of the
    machine's current boot, has expired. ``schedule`` runs each file operation, immediately by default; it may also run it later in the
    background."""

    def __init__(self, directory: Path | None, boot: str = "", schedule: Schedule = write_now) -> None:
        self._schedule = schedule
        self._directory = directory
        self._boot = boot
        self._has_failed = False
        self._files: dict[str, tuple[str, int]] = {}
        """Path and size of each file that may be overwritten, by check ID."""

    def load(self, now: float) -> list[tuple[str, HealthStatus, str, float]]:
        """Returns check ID, status, output and remaining seconds of each state that has not expired at ``now`` (wall clock). Removes
        expired files. Also removes unreadable files, with a warning."""
        found = []
        for path in sorted(self._directory.glob(FILE_PATTERN)) if self._directory is not None and self._directory.is_dir() else ():
            try:
                state = msgspec.json.decode(path.read_bytes(), type=TtlState)
                status = HealthStatus(state.status)
            except (OSError, ValueError, msgspec.DecodeError) as error:
                advice = "no action is needed: the check gets a new status with its next heartbeat or run"
                log.warning("failed to restore the stored status of a check", extra={"file": path, "reason": error, "advice": advice})
                path.unlink(missing_ok=True)
                continue
            if state.expires <= now or state.boot != self._boot:
                path.unlink(missing_ok=True)
            else:
                found.append((state.check_id, status, state.output, state.expires - now))
        return found

    def save(self, check_id: str, status: HealthStatus, output: str, expires: float) -> None:
        """Replaces the stored state. Logs the first of several consecutive failures."""
        if self._directory is None:
            return
        data = msgspec.json.encode(TtlState(check_id, status.value, output, expires, self._boot))
        self._schedule((self, check_id), partial(self._store, self._directory, check_id, data))

    def _store(self, directory: Path, check_id: str, data: bytes | None) -> None:
        """Writes the file, or removes it if ``data`` is None."""
        try:
            if data is None:
                self._files.pop(check_id, None)
                self._path(directory, check_id).unlink(missing_ok=True)
            elif not self._overwrite(check_id, data):
                self._replace(directory, check_id, data + b" " * SPARE_BYTES)
            self._has_failed = False
        except OSError as error:
            if not self._has_failed:
                log.warning("failed to store check states; a restart will lose them", extra={"reason": error})
            self._has_failed = True
            self._files.pop(check_id, None)
            with suppress(OSError):  # otherwise a restart would bring back the previous status
                self._path(directory, check_id).unlink()

    def _overwrite(self, check_id: str, data: bytes) -> bool:
        """Returns False if the state needs a new file."""
        path, size = self._files.get(check_id, ("", 0))
        if len(data) > size:
            return False
        try:
            descriptor = os.open(path, os.O_WRONLY)
        except FileNotFoundError:
            return False
        try:
            return os.write(descriptor, data.ljust(size)) == size
        finally:
            os.close(descriptor)

    def _replace(self, directory: Path, check_id: str, data: bytes) -> None:
        self._files.pop(check_id, None)
        path = self._path(directory, check_id)
        scratch = path.with_suffix(".new")
        try:
            descriptor = os.open(scratch, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
        except FileNotFoundError:
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            descriptor = os.open(scratch, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
        with open(descriptor, "wb") as file:
            file.write(data)
        os.replace(scratch, path)
        if len(data) <= PAGE_BYTES:
            self._files[check_id] = (str(path), len(data))

    def forget(self, check_id: str) -> None:
        """Removes the state of a check that was removed."""
        if self._directory is not None:
            self._schedule((self, check_id), partial(self._store, self._directory, check_id, None))

    def _path(self, directory: Path, check_id: str) -> Path:
        return directory / (hashlib.sha256(check_id.encode()).hexdigest()[:32] + SUFFIX)
