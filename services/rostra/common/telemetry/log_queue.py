"""Buffers log lines for their outputs, so that an output that hangs blocks neither the event loop nor another output.

All outputs share ``MAX_BYTES``. Beyond that, the output that is furthest behind loses its oldest lines, and later gets a notice with their
number.
"""

import io
import logging
import os
import select
import stat
import threading
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Final, TextIO

from prometheus_client import Counter

MAX_BYTES: Final = 4 << 20
ENTRY_BYTES: Final = 100
"""Memory that an entry takes besides its text."""
BATCH_BYTES: Final = select.PIPE_BUF
"""A pipe does not mix a write of this size with those of other processes."""
FLUSH_S: Final = 2.0
"""The longest time that the outputs delay the exit."""
_HAS_NOWAIT: Final = hasattr(os, "pwritev") and hasattr(os, "RWF_NOWAIT")

DROPPED: Final = Counter("rostra_log_lines_dropped", "Log lines dropped because an output did not accept them", ["output"])


class LogQueue:
    """The lock and the memory limit that the backlogs of all outputs of a process share."""

    def __init__(self, max_bytes: int = MAX_BYTES) -> None:
        self.lock = threading.RLock()
        self.progress = threading.Condition(self.lock)
        """Notified when a writer thread has nothing left to write."""
        self.backlogs: list[Backlog] = []
        self.has_threads = False
        """Whether writer threads may be used. If False, the caller writes each line itself."""
        self._max_bytes = max_bytes

    def trim(self) -> None:
        while sum(each.size for each in self.backlogs) > self._max_bytes:
            longest = max(self.backlogs, key=lambda each: each.size)
            longest.count_lost(longest.pop()[1])

    def flush(self, within_s: float = FLUSH_S) -> bool:
        """Waits until all lines are written. Returns False on timeout."""
        with self.lock:
            return self.progress.wait_for(lambda: not any(each.is_writing for each in self.backlogs), within_s)


QUEUE: Final = LogQueue()


class Backlog:
    """The entries that one output has not written yet. An entry is a log level and one or more complete lines."""

    def __init__(self, name: str, queue: LogQueue = QUEUE) -> None:
        self.size = 0
        self.is_writing = False
        """Whether a thread is writing this output's lines, or has lines waiting."""
        self._name = name
        self._dropped = DROPPED.labels(name)
        self._queue = queue
        self._entries: deque[tuple[int, bytes]] = deque()
        self._lost = 0
        with queue.lock:
            queue.backlogs.append(self)

    def put(self, level: int, lines: bytes) -> None:
        with self._queue.lock:
            self._entries.append((level, lines))
            self.size += len(lines) + ENTRY_BYTES
            self._queue.trim()

    def pop(self) -> tuple[int, bytes]:
        level, lines = self._entries.popleft()
        self.size -= len(lines) + ENTRY_BYTES
        return level, lines

    def count_lost(self, lines: bytes) -> None:
        count = lines.count(b"\n")
        with self._queue.lock:
            self._lost += count
            self._dropped.inc(count)

    def take(self) -> tuple[list[bytes], int]:
        """Returns all entries, and the number of lines that were dropped before them."""
        with self._queue.lock:
            lost, self._lost = self._lost, 0
            return [self.pop()[1] for _ in range(len(self._entries))], lost

    def close(self) -> None:
        with self._queue.lock, suppress(ValueError):
            self._queue.backlogs.remove(self)


class Sink:
    """A destination for log lines."""

    def write(self, level: int, lines: bytes) -> None:
        """Writes all lines, however long that takes. Raises ``OSError``."""
        raise NotImplementedError

    def try_write(self, lines: bytes) -> int:
        """Writes as much as is possible without blocking, and returns the number of bytes written."""
        return 0

    def close(self) -> None:
        """Releases what the sink has opened."""


class Writer(Backlog):
    """A backlog that a thread writes to ``sink``. ``notice`` makes the line that reports a number of dropped lines."""

    def __init__(self, name: str, sink: Sink, notice: Callable[[int], bytes], queue: LogQueue = QUEUE) -> None:
        super().__init__(name, queue)
        self._sink = sink
        self._notice = notice
        self._has_entries = threading.Condition(queue.lock)
        self._has_thread = False
        self._rest = b""
        """The remainder of an entry that was partly written. It is never dropped."""

    def put(self, level: int, lines: bytes) -> None:
        if not self._queue.has_threads and not self.is_writing:
            self._write(level, lines, self._lost)
            return
        with self._queue.lock:
            written = 0 if self.is_writing or self._lost else self._sink.try_write(lines)
            if written == len(lines):
                return
            if written:
                self._rest = lines[written:]
            else:
                super().put(level, lines)
            self.is_writing = True
            self._has_entries.notify()
            if not self._has_thread:
                with suppress(RuntimeError):  # the process cannot start another thread; the next line tries again
                    threading.Thread(target=self._run, name=f"log to {self._name}", daemon=True).start()
                    self._has_thread = True

    def close(self) -> None:
        super().close()
        if not self.is_writing:
            self._sink.close()

    def _run(self) -> None:
        while True:
            self._write(*self._next_batch())

    def _next_batch(self) -> tuple[int, bytes, int]:
        """Waits for entries. Returns their level, their lines, and the number of lines that were dropped before them."""
        entries = self._entries
        with self._queue.lock:
            while not entries and not self._rest:
                self.is_writing = False
                self._queue.progress.notify_all()
                self._has_entries.wait()
            if self._rest:
                rest, self._rest = self._rest, b""
                return logging.INFO, rest, 0
            level, lines = self.pop()
            while entries and entries[0][0] == level and len(lines) + len(entries[0][1]) <= BATCH_BYTES:
                lines += self.pop()[1]
            return level, lines, self._lost

    def _write(self, level: int, lines: bytes, lost: int) -> None:
        try:
            if lost:
                self._sink.write(logging.WARNING, self._notice(lost))
                with self._queue.lock:
                    self._lost -= lost
            self._sink.write(level, lines)
        except OSError, ValueError:  # ValueError: the stream is closed
            self.count_lost(lines)


class StreamSink(Sink):
    """Standard output or error. It bypasses Python's buffer, whose lock a hanging thread would still hold at exit."""

    def __init__(self, stream: TextIO | None) -> None:
        self._stream = stream
        self._descriptor: int | None = None
        self._can_try_write = False
        if stream is not None:
            with suppress(OSError):
                self._descriptor = stream.fileno()
                mode = os.fstat(self._descriptor).st_mode
                # A write to a file on a frozen disk blocks in spite of RWF_NOWAIT.
                self._can_try_write = _HAS_NOWAIT and (stat.S_ISFIFO(mode) or stat.S_ISSOCK(mode))

    def try_write(self, lines: bytes) -> int:
        """Writes to a pipe or a socket that has room. This needs no thread, and a process that is killed loses no line."""
        if self._can_try_write and self._descriptor is not None:
            try:
                return os.pwritev(self._descriptor, [lines], -1, os.RWF_NOWAIT)
            except (OSError, NotImplementedError) as error:
                self._can_try_write = isinstance(error, BlockingIOError)  # older kernels refuse the flag
        return 0

    def write(self, level: int, lines: bytes) -> None:
        if self._descriptor is None:
            if self._stream is not None:
                self._stream.write(lines.decode(errors="replace"))
            return
        while lines:
            try:
                lines = lines[os.write(self._descriptor, lines) :]
            except BlockingIOError:  # another process has made the pipe non-blocking
                select.select([], [self._descriptor], [])


class QueuedText(io.TextIOBase):
    """A text stream that puts each complete line into ``backlog``."""

    def __init__(self, backlog: Backlog) -> None:
        self._backlog = backlog
        self._partial_line = ""

    def write(self, text: str) -> int:
        lines, end, self._partial_line = (self._partial_line + text).rpartition("\n")
        if end:
            self._backlog.put(logging.ERROR, encoded(lines))
        return len(text)


def encoded(line: str) -> bytes:
    return f"{line}\n".encode(errors="backslashreplace")


def plain_notice(lost: int) -> bytes:
    return encoded(f"rostra: {lost} lines were dropped, because this output did not accept them")
