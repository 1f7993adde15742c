"""The output of all commands: tables, text, JSON, prompts and progress bars. No other CLI module writes to the standard streams.

In a pipe, tables match Consul's byte for byte. On a terminal, they also have colour. Names and values come from the network, so their
control characters are escaped on a terminal. A pipe receives them unchanged.

Long lines are not wrapped here, so that they can be copied in one piece. Importing rich takes as long as the rest of a command, so it is
used only for progress bars.
"""

import json
import os
import sys
from collections.abc import Generator, Iterable, Mapping, Sequence
from contextlib import contextmanager, suppress
lazy from typing import IO, Any, Self

lazy from rich.console import Console
lazy from rich.progress import BarColumn, DownloadColumn, TextColumn, TransferSpeedColumn
lazy from rich.progress import Progress as Bar

from rostra.errors import BadRequest

GAP = "  "
COLOURS = {"green": "32", "red": "31", "yellow": "33", "dim": "2", "bold": "1"}

MIN_ITEMS_FOR_PROGRESS = 4
"""``with_progress`` shows a progress bar for at least this many items."""

type Row = Sequence[str]


def table(rows: Sequence[Row]) -> str:
    """Formats a table whose first row is the header. Columns are as wide as their widest cell and two spaces apart; the last is not
    padded."""
    widths = [max(len(row[column]) for row in rows) for column in range(len(rows[0]) - 1)]
    return "".join(GAP.join([*(cell.ljust(width) for cell, width in zip(row, widths, strict=False)), row[-1]]) + "\n" for row in rows)


def print_table(rows: Sequence[Row], colours: Mapping[str, str] | None = None) -> None:
    """Prints a table. On a terminal, the header is bold, and the first cell of a row that is a key of ``colours`` gets that colour."""
    if sys.stdout.isatty():
        rows = [[printable(cell) for cell in row] for row in rows]
    text = table(rows)
    sys.stdout.write(_coloured(text, rows, colours or {}) if _is_colourful() else text)


def _is_colourful() -> bool:
    """Whether there is a terminal that shows colours, and its user wants them (https://no-color.org)."""
    return sys.stdout.isatty() and os.environ.get("TERM", "dumb") != "dumb" and not os.environ.get("NO_COLOR")


def printable(cell: str) -> str:
    """Returns the text with all control characters escaped."""
    return "".join(character if character.isprintable() else repr(character)[1:-1] for character in cell)


def _coloured(text: str, rows: Sequence[Row], colours: Mapping[str, str]) -> str:
    header, *lines = text.splitlines()
    painted = [_paint(header, "bold")]
    widths = [max(len(row[column]) for row in rows) for column in range(len(rows[0]))]
    for line, row in zip(lines, rows[1:], strict=True):
        start = 0
        for column, cell in enumerate(row):
            if cell in colours:
                line = line[:start] + _paint(cell, colours[cell]) + line[start + len(cell) :]
                break
            start += widths[column] + len(GAP)
        painted.append(line)
    return "\n".join(painted) + "\n"


def _paint(text: str, colour: str) -> str:
    return f"\x1b[{COLOURS[colour]}m{text}\x1b[0m"


def _escape_controls(text: str) -> str:
    if text.replace("\n", "").replace("\t", "").isprintable():
        return text
    return "".join(character if character in "\n\t" else printable(character) for character in text)


def visible(name: str) -> str:
    """Returns a name that is safe to print: on a terminal, its control characters are escaped."""
    return printable(name) if sys.stdout.isatty() else name


def print_text(text: str) -> None:
    """Prints text that may contain untrusted parts. On a terminal, control characters other than tabs and newlines are escaped."""
    sys.stdout.write(_escape_controls(text) if sys.stdout.isatty() else text)


def print_line(text: str = "") -> None:
    """Prints text like ``print_text``, followed by a newline."""
    print_text(f"{text}\n")


def print_bytes(data: bytes) -> None:
    """Prints stored data or a log, and flushes. On a terminal, control characters and invalid UTF-8 are escaped."""
    sys.stdout.flush()
    sys.stdout.buffer.write(_escape_controls(data.decode(errors="backslashreplace")).encode() if sys.stdout.isatty() else data)
    sys.stdout.buffer.flush()


def can_prompt() -> bool:
    """Whether the session is interactive, so that a user can respond to prompts."""
    return sys.stdin.isatty() and sys.stderr.isatty()


def confirm(prompt: str) -> bool:
    """Prompts the user, and returns True only for "y" or "yes"."""
    print(f"{_escape_controls(prompt)} [y/N] ", end="", file=sys.stderr, flush=True)
    return sys.stdin.readline().strip().lower() in ("y", "yes")


def print_json(value: object, *, in_one_line: bool = False) -> None:
    """Prints JSON, indented by four spaces like Consul's ``?pretty``. On a terminal, control characters are escaped."""
    text = json.dumps(value, indent=None if in_one_line else 4, ensure_ascii=False)
    if sys.stdout.isatty():
        text = "".join(character if character.isprintable() or character == "\n" else json.dumps(character)[1:-1] for character in text)
    sys.stdout.write(text + "\n")


def with_progress[Item](items: Sequence[Item], what: str) -> Iterable[Item]:
    """Yields the items. If there are many and standard error is a terminal, shows a progress bar there."""
    if len(items) < MIN_ITEMS_FOR_PROGRESS or not sys.stderr.isatty() or os.environ.get("TERM", "dumb") == "dumb":
        yield from items
        return
    with Bar(console=Console(stderr=True), transient=True, redirect_stdout=False) as bar:
        yield from bar.track(items, description=what)


def print_error(message: str) -> None:
    """Prints a message on standard error, and ignores a failure to write it.

    Control characters are escaped on a terminal, because parts of the message may come from the agent.
    """
    with suppress(OSError):
        print(_escape_controls(message) if sys.stderr.isatty() else message, file=sys.stderr)


def print_hint(message: str) -> None:
    """Prints advice on standard error if that is a terminal. Use it after messages that scripts may compare whole."""
    if sys.stderr.isatty():
        print_error(message)


def discard_pending_output() -> None:
    """Discards buffered output that cannot be written, so that the interpreter's final flush reports no error."""
    for stream in (sys.stdout, sys.stderr):
        try:
            stream.flush()
        except OSError:
            with open(os.devnull, "wb") as null:
                os.dup2(null.fileno(), stream.fileno())


def reason_of(error: OSError) -> str:
    """Returns the description of an OS error in lower case, as in Consul's messages."""
    return (error.strerror or str(error) or type(error).__name__).lower()


@contextmanager
def opened(path: str, what: str) -> Generator[IO[bytes]]:
    """Opens an input file. Raises ``BadRequest`` with Consul's wording if it cannot be opened."""
    try:
        file = open(path, "rb")  # noqa: SIM115 (closed below, once the caller is done)
    except OSError as error:
        raise BadRequest(f"Error opening {what}: open {path}: {reason_of(error)}") from None
    with file:
        yield file


class Progress:
    """A progress bar on standard error for a long transfer. It appears only on a terminal. ``total`` is the size in bytes, if known.

    Pass ``is_shown=False`` if the command's own output already shows the progress.
    """

    def __init__(self, doing: str, total: int | None = None, *, is_shown: bool = True) -> None:
        self._bar: Any = None
        if is_shown and sys.stderr.isatty() and os.environ.get("TERM", "dumb") != "dumb":
            columns = (TextColumn("{task.description}"), BarColumn(), DownloadColumn(), TransferSpeedColumn())
            self._bar = Bar(*columns, console=Console(stderr=True), transient=True)
            self._task = self._bar.add_task(doing, total=total)

    def __enter__(self) -> Self:
        if self._bar is not None:
            self._bar.start()
        return self

    def __exit__(self, *_: object) -> None:
        if self._bar is not None:
            self._bar.stop()

    def advance(self, count: int) -> None:
        """Records that ``count`` more bytes are done."""
        if self._bar is not None:
            self._bar.advance(self._task, count)
