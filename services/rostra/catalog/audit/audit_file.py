"""Writes the audit log to its file.

Lines wait in a queue and a thread writes them, so a slow disk does not delay clients. While the file cannot be written, the lines stay in
the queue. If the queue is full, further lines are dropped; the loss is counted and logged.
"""

import asyncio
import logging
from collections import deque
from pathlib import Path
from typing import Final

from msgspec import Struct

from rostra.catalog import metrics
from rostra.common.files.disk_threads import DiskThreads, on_disk
from rostra.common.telemetry.logs import RotatingFile
from rostra.errors import Unavailable

log = logging.getLogger("rostra.audit")

MAX_QUEUE_BYTES: Final = 16 * 1024 * 1024
MAX_BATCH_BYTES: Final = 64 * 1024
"""Maximum size of one write to the file, unless a single line is longer."""
RETRY_INTERVAL_S: Final = 1.0
STOP_TIMEOUT_S: Final = 2.0
"""How long a stopping catalog waits for the last lines to be written."""


class AuditSettings(Struct, frozen=True):
    """The path of the audit log, and when it is rotated. A size or duration of 0 means no limit.

    ``rotate_max_files`` is the number of old files to keep: 0 keeps all, and -1 keeps none.
    """

    path: Path
    rotate_bytes: int = 0
    rotate_duration_s: float = 0.0
    rotate_max_files: int = 0
    mode: int = 0o600


class AuditFile:
    """The queue and the file. Call ``open`` first, then ``append`` from the event loop while ``run`` is running."""

    def __init__(self, settings: AuditSettings) -> None:
        self._settings = settings
        self._file: RotatingFile | None = None
        self._lines: deque[bytes] = deque()
        self._has_lines = asyncio.Event()
        self._lost = 0
        """The number of dropped lines that have not been logged yet."""
        # Only the event loop changes _queued_bytes, and only the thread changes _written_bytes, so they need no lock.
        self._queued_bytes = 0
        self._written_bytes = 0
        self._batch = b""
        self._is_partly_written = False
        """Whether a part of the batch is written, so that the rest must go to the same file."""
        self._failed = False
        """Whether the last write failed, so that a lasting error is logged only once."""

    def append(self, line: bytes) -> None:
        """Adds a line to the queue, or counts it as lost if the queue is full."""
        if self._queued_bytes - self._written_bytes + len(line) > MAX_QUEUE_BYTES:
            if not self._lost:
                log.error("audit log queue is full, dropping lines", extra={"path": self._settings.path})
            self._lost += 1
            metrics.AUDIT_LOST.inc()
            return
        self._lines.append(line)
        self._queued_bytes += len(line)
        self._has_lines.set()

    async def open(self) -> None:
        """Opens the file. Raises ``Unavailable`` if that fails: an agent that must record all writes does not start without it."""
        try:
            await on_disk(self._open)
        except OSError as error:
            raise Unavailable(f"cannot open the audit log {self._settings.path}: {(error.strerror or str(error)).lower()}") from None

    async def run(self) -> None:
        """Writes lines until cancelled, then flushes the queue and closes the file."""
        loop, thread = asyncio.get_running_loop(), DiskThreads(1, "audit log")
        try:
            while True:
                await self._has_lines.wait()
                self._has_lines.clear()
                if not await loop.run_in_executor(thread, self._write):
                    await asyncio.sleep(RETRY_INTERVAL_S)
                    self._has_lines.set()
                elif self._lost:
                    log.error("audit log lines were dropped", extra={"path": self._settings.path, "lines": self._lost})
                    self._lost = 0
        finally:
            await asyncio.wait([loop.run_in_executor(thread, self._finish)], timeout=STOP_TIMEOUT_S)
            thread.shutdown(wait=False)

    def _open(self) -> None:
        settings = self._settings
        settings.path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._file = RotatingFile(
            settings.path, settings.rotate_bytes, settings.rotate_duration_s, settings.rotate_max_files, mode=settings.mode
        )

    def _write(self) -> bool:
        """Writes all lines of the queue, in the thread. Returns whether that succeeded."""
        assert self._file is not None, "open comes before run"
        try:
            while self._batch or self._lines:
                if not self._batch:
                    self._batch, self._is_partly_written = self._next_batch(), False
                if not self._is_partly_written:
                    self._file.rotate_if_due(len(self._batch))
                written = self._file.write(self._batch)
                self._is_partly_written = True
                self._batch = self._batch[written:]
                self._written_bytes += written
        except OSError as error:
            if not self._failed:
                log.error("failed to write the audit log", extra={"path": self._settings.path, "reason": error.strerror})
            self._failed = True
            return False
        self._failed = False
        return True

    def _finish(self) -> None:
        assert self._file is not None, "open comes before run"
        self._write()
        self._file.close()

    def _next_batch(self) -> bytes:
        lines, size = [self._lines.popleft()], 0
        while self._lines and size + len(self._lines[0]) <= MAX_BATCH_BYTES:
            lines.append(self._lines.popleft())
            size += len(lines[-1])
        metrics.AUDITED.inc(len(lines))
        return b"".join(lines)
