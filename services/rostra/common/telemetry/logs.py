"""Configures the agent log: formats, outputs and file rotation. Each line has a constant event name and fields, as text or as a JSON
object.

Text: ``2026-01-02T03:04:05.678Z [INFO]  raft: election won: term=2 tally=1``. The leading ``rostra.`` of a logger's name is omitted.

A line is formatted where it is logged, and reaches each output through ``log_queue``. A *tap* is an output for ``rostra monitor``.
Credentials in URLs are removed from every line, and the token of the failed request from every traceback.
"""

import contextlib
import json
import logging
import os
import re
import sys
import time
from collections.abc import Callable, Generator, Iterable
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import lru_cache
from io import FileIO
from pathlib import Path
from typing import Any, Final, TextIO, cast

import msgspec

from rostra.common.process_limits import shared_opener
from rostra.common.rpc.caller import TOKEN
from rostra.common.telemetry.log_queue import QUEUE, Backlog, QueuedText, Sink, StreamSink, Writer, encoded, plain_notice
from rostra.common.tracing.steps import STEP
from rostra.common.tracing.traces import log_fields
from rostra.hidden import HIDDEN, without_credentials

TRACE: Final = 5

LEVELS: Final = {
    "trace": TRACE,
    "debug": logging.DEBUG,
    "info": logging.INFO,
    "warn": logging.WARNING,
    "error": logging.ERROR,
}
_NAMES: Final = {number: f"[{name.upper()}]" for name, number in LEVELS.items()}
_STANDARD: Final = frozenset(vars(logging.makeLogRecord({}))) | {"message", "asctime", "taskName"}
_NEEDS_QUOTES: Final = re.compile(r'[ "=\\]')
_ESCAPES_IN_VALUE: Final = str.maketrans({"\\": r"\\", '"': r"\""})
_ESCAPES_IN_MESSAGE: Final = _ESCAPES_IN_VALUE | str.maketrans({"=": r"\="})

is_synchronous = False
"""Whether lines are written without threads. ``rostra.testing`` sets it, because its users read an agent's log right after an action."""

logging.addLevelName(TRACE, "TRACE")


@lru_cache(maxsize=1)
def _second(unix_time_s: int) -> str:
    return f"{datetime.fromtimestamp(unix_time_s, UTC):%Y-%m-%dT%H:%M:%S}"


def _timestamp(unix_time_s: float) -> str:
    second = int(unix_time_s)
    return f"{_second(second)}.{int((unix_time_s - second) * 1000):03d}Z"


def _fields(record: logging.LogRecord) -> dict[str, Any]:
    """Returns the fields of a record, plus the ID of the request that the current task is handling."""
    fields = {name: value for name, value in vars(record).items() if name not in _STANDARD}
    if isinstance(error := fields.get("error"), BaseException) and not str(error):
        fields["error"] = type(error).__name__  # such as MemoryError, which has no text
    trace = STEP.get().trace
    return fields | log_fields(trace) if trace and "x_request_id" not in fields else fields


def _quoted(value: object) -> str:
    """Formats the value of a field as logfmt does. ``true``, ``false`` and ``none`` are spelled as in ``rostra info``."""
    text = str(value).lower() if value is None or isinstance(value, bool) else without_credentials(str(value))
    if text and text.isprintable() and not _NEEDS_QUOTES.search(text):
        return text
    return f'"{text.translate(_ESCAPES_IN_VALUE)}"'


def _text_message(record: logging.LogRecord) -> str:
    """Returns the message, with its arguments escaped so that a name in it cannot pass for a field.

    The message ``%s`` stays as it is: its argument is a whole sentence, which may advise a flag or a setting.
    """
    if not record.args or not isinstance(record.args, tuple) or record.msg == "%s":
        return record.getMessage()
    return str(record.msg) % tuple(each.translate(_ESCAPES_IN_MESSAGE) if isinstance(each, str) else each for each in record.args)


def text_line(unix_time_s: float, level: int, logger: str, message: str, fields: Iterable[tuple[str, object]]) -> str:
    """Formats one line of the text format."""
    field_text = " ".join([f"{name}={_quoted(value)}" for name, value in fields])
    start = f"{_timestamp(unix_time_s)} {_NAMES.get(level, '[INFO]'):7} {logger.removeprefix('rostra.')}: {message}"
    line = f"{start}: {field_text}" if field_text else start
    if line.isprintable():
        return line
    # Field values may come from other applications, and must not add lines to the log.
    return "".join(each if each.isprintable() else each.encode("unicode_escape").decode() for each in line)


class FormattedLines(logging.LogRecord):
    """Several lines that ``text_line`` has already formatted, for handlers with a ``TextFormatter``."""

    def __init__(self, level: int, lines: Iterable[str]) -> None:
        super().__init__("rostra", level, "", 0, "\n".join(lines), None, None)


def _traceback(formatter: logging.Formatter, record: logging.LogRecord) -> str:
    """Returns the traceback with secrets hidden, because the text of an unexpected exception may quote any argument. The request's token is
    known here, because a record is formatted in the task that logged it."""
    assert record.exc_info
    text, secret = without_credentials(formatter.formatException(record.exc_info)), TOKEN.get()
    return text.replace(secret, HIDDEN) if secret else text


class TextFormatter(logging.Formatter):
    """Formats a record as one line for people, followed by the traceback if there is one."""

    def format(self, record: logging.LogRecord) -> str:
        if isinstance(record, FormattedLines):
            return str(record.msg)
        line = text_line(record.created, record.levelno, record.name, _text_message(record), _fields(record).items())
        return f"{line}\n{_traceback(self, record)}" if record.exc_info else line


class JsonFormatter(logging.Formatter):
    """Formats a record as one JSON object, with Consul's ``@`` keys and the fields."""

    def format(self, record: logging.LogRecord) -> str:
        level = _NAMES.get(record.levelno, "[INFO]").strip("[]").lower()
        entry = {
            "@level": level,
            "@message": record.getMessage(),
            "@module": record.name.removeprefix("rostra."),
            "@timestamp": _timestamp(record.created),
        }
        if record.exc_info:
            entry["@exception"] = _traceback(self, record)
        for name, value in _fields(record).items():
            entry[name] = without_credentials(str(value)) if isinstance(value, str | Exception) else value
        try:
            return msgspec.json.encode(entry, enc_hook=str).decode()
        except UnicodeEncodeError, OverflowError:  # an unpaired surrogate, or a number of more than 64 bits
            return json.dumps(entry, default=str)


class Tap(logging.Handler):
    """Keeps the newest lines for one reader and counts the dropped ones. ``notify`` is called for each line and must not block."""

    def __init__(self, level: int, *, as_json: bool, notify: Callable[[], None]) -> None:
        super().__init__(level)
        self.setFormatter(JsonFormatter() if as_json else TextFormatter())
        self._backlog = Backlog("monitor")
        self._notify = notify

    def emit(self, record: logging.LogRecord) -> None:
        self._backlog.put(record.levelno, encoded(self.format(record)))
        self._notify()

    def take(self) -> tuple[list[str], int]:
        """Returns the lines since the last call, and the number of lines dropped before them."""
        lines, lost = self._backlog.take()
        return [line[:-1].decode() for line in lines], lost

    def close(self) -> None:
        self._backlog.close()
        super().close()


class Output(logging.Handler):
    """Passes formatted lines through the queue to ``sink``."""

    def __init__(self, name: str, sink: Sink) -> None:
        super().__init__()
        self.name = name
        self.writer = Writer(name, sink, self._notice)

    def emit(self, record: logging.LogRecord) -> None:
        try:
            self.writer.put(record.levelno, encoded(self.format(record)))
        except Exception:
            self.handleError(record)

    def close(self) -> None:
        self.writer.close()
        super().close()

    def _notice(self, lost: int) -> bytes:
        event = {"name": "rostra.agent", "levelno": logging.WARNING, "msg": "log lines were dropped, because the output did not take them"}
        return encoded(self.format(logging.makeLogRecord({**event, "output": self.name, "lines": lost})))


@contextmanager
def non_blocking_log() -> Generator[None]:
    """Writes the log from background threads within the block, and flushes it at the end. This includes standard error, which Python and
    libraries use."""
    errors = Writer("stderr", StreamSink(sys.stderr), plain_notice)
    QUEUE.has_threads = not is_synchronous
    try:
        with contextlib.redirect_stderr(cast("TextIO", QueuedText(errors))):
            yield
    finally:
        QUEUE.flush()
        QUEUE.has_threads = False
        errors.close()


def show(text: str) -> None:
    """Writes text that is not a log line to standard output."""
    for handler in logging.getLogger("rostra").handlers:
        if isinstance(handler, Output) and handler.name == "stdout":
            handler.writer.put(logging.INFO, encoded(text))


@contextmanager
def tapped(level: str, *, as_json: bool, notify: Callable[[], None]) -> Generator[Tap]:
    """Taps all lines that this process logs at ``level`` (a key of LEVELS) or above."""
    root = logging.getLogger("rostra")
    tap = Tap(LEVELS[level], as_json=as_json, notify=notify)
    before = root.level
    root.addHandler(tap)
    root.setLevel(min(before, tap.level))
    try:
        yield tap
    finally:
        root.removeHandler(tap)
        tap.close()
        root.setLevel(min((handler.level for handler in root.handlers), default=before))


def log_unconditionally(logger: str, message: str, **fields: object) -> None:
    """Writes a line regardless of the log level, for output that an operator requested."""
    record = logging.getLogger(logger).makeRecord(logger, logging.INFO, "", 0, message, (), None, extra=fields)
    for handler in logging.getLogger("rostra").handlers:
        if not isinstance(handler, Tap) or record.levelno >= handler.level:
            handler.handle(record)


def configure(
    level: str, *, as_json: bool = False, file: str = "", rotate_bytes: int = 0, rotate_duration_s: float = 0.0, rotate_max_files: int = 0
) -> None:
    """Sends the log to standard output and, if set, to ``file``. ``level`` is a key of LEVELS."""
    root = logging.getLogger("rostra")
    for handler in list(root.handlers):
        if not isinstance(handler, Tap):
            root.removeHandler(handler)
            handler.close()
    handlers = [Output("stdout", StreamSink(sys.stdout))]
    if file:
        path = Path(file, "rostra.log") if file.endswith("/") or Path(file).is_dir() else Path(file)
        handlers.append(Output("file", _FileSink(RotatingFile(path, rotate_bytes, rotate_duration_s, rotate_max_files))))
    for handler in handlers:
        handler.setFormatter(JsonFormatter() if as_json else TextFormatter())
        root.addHandler(handler)
    set_level(level)
    root.propagate = False
    # The formats use none of these, and collecting them takes a third of a line's time (Python's logging HOWTO, "Optimization").
    logging._srcfile = None
    logging.logThreads = logging.logProcesses = logging.logMultiprocessing = False


class _FileSink(Sink):
    def __init__(self, file: RotatingFile) -> None:
        self._file = file

    def write(self, level: int, lines: bytes) -> None:
        self._file.rotate_if_due(len(lines))
        while lines:
            lines = lines[self._file.write(lines) :]

    def close(self) -> None:
        self._file.close()


class RotatingFile:
    """A log file that is rotated at ``max_bytes`` (0: no limit) or after ``max_age_s``. The old file gets the time added to its name.

    ``max_files`` old files are kept: 0 keeps all, -1 none, as in Consul's ``log_rotate_max_files``. If another program such as logrotate
    moves or removes the file, the next line starts a new one. New files get ``mode``, which by default lets their group read them.
    """

    def __init__(self, path: Path, max_bytes: int, max_age_s: float, max_files: int, *, mode: int = 0o640) -> None:
        self._mode = mode
        self._path = path.absolute()
        self._file = self._open()
        self._max_bytes = max_bytes
        self._max_age_s = max_age_s
        self._max_files = max_files
        self._opened_at = time.time()

    def close(self) -> None:
        self._file.close()

    def rotate_if_due(self, size: int) -> None:
        """Rotates the file if it is too old, or if ``size`` more bytes would reach the limit. Opens a new file if the old one was moved."""
        if self._was_moved():
            with contextlib.suppress(OSError):  # no permission to create a file: continue in the old one
                self._reopen()
        written = os.fstat(self._descriptor).st_size
        is_old = self._max_age_s > 0 and time.time() - self._opened_at >= self._max_age_s
        if not written:  # on a full disk, empty files would displace the old ones; a pipe or a device must not be renamed
            self._opened_at = time.time()
        elif is_old or 0 < self._max_bytes <= written + size:
            self._rotate()

    def write(self, data: bytes) -> int:
        """Writes to the file without buffering. Returns how many bytes were written. Raises ``OSError``."""
        return os.write(self._descriptor, data)

    def _rotate(self) -> None:
        times_ns = self._rotation_times_ns()
        times_ns.append(max(time.time_ns(), max(times_ns, default=0) + 1))  # the clock may have been set back
        try:
            self._path.rename(self._rotated_path(times_ns[-1]))
            self._reopen()
        except OSError:
            return  # continue in the same file: a file that is too long is better than lost lines
        if self._max_files:
            for time_ns in times_ns[: -self._max_files] if self._max_files > 0 else times_ns:
                with contextlib.suppress(OSError):  # the next rotation tries again
                    self._rotated_path(time_ns).unlink()

    def _rotated_path(self, time_ns: int) -> Path:
        return self._path.with_name(f"{self._path.stem}-{time_ns:019}{self._path.suffix}")

    def _rotation_times_ns(self) -> list[int]:
        """Returns the times in the names of this log's rotated files, oldest first. Other logs may share the directory and the stem."""
        pattern = re.compile(f"{re.escape(self._path.stem)}-([0-9]{{19}}){re.escape(self._path.suffix)}")
        try:
            return sorted(int(found[1]) for name in os.listdir(self._path.parent) if (found := pattern.fullmatch(name)))
        except OSError:
            return []

    def _was_moved(self) -> bool:
        try:
            return not os.path.samestat(os.stat(self._path), os.fstat(self._descriptor))
        except FileNotFoundError:
            return True

    def _reopen(self) -> None:
        before, self._file = self._file, self._open()
        before.close()
        self._opened_at = time.time()

    @property
    def _descriptor(self) -> int:
        return self._file.fileno()

    def _open(self) -> FileIO:
        return FileIO(str(self._path), "ab", opener=shared_opener(self._mode))


def set_level(level: str) -> None:
    """Sets the level of all outputs. An open monitor keeps its own level."""
    root = logging.getLogger("rostra")
    for handler in root.handlers:
        if not isinstance(handler, Tap):
            handler.setLevel(LEVELS[level])
    root.setLevel(min(handler.level for handler in root.handlers))
