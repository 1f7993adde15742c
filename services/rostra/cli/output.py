"""What a command prints: Consul's tables, byte for byte, in a pipe; the same in colour on a terminal; JSON for programs.

This is the only module of the commands that writes to the standard streams. Names and values come from the network, so on a terminal their
control characters are shown, not obeyed. A pipe gets them as they are.

Long lines are left to the terminal, so that what it folds can be copied whole. rich costs as much start-up time as the rest of a command
together, so it is used only for bars.
"""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress

from rostra.errors import BadRequest

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import IO, Any, Self, TypeVar

    Item = TypeVar("Item")

GAP = "  "
COLOURS = {"green": "32", "red": "31", "yellow": "33", "dim": "2", "bold": "1"}

MANY = 4
"""From this many on, work that takes a while for each shows a bar."""

Row = Sequence[str]


def table(rows: Sequence[Row]) -> str:
    """Columns as wide as their widest cell, two spaces between, nothing after the last. The first row is the header."""
    widths = [max(len(row[column]) for row in rows) for column in range(len(rows[0]) - 1)]
    return "".join(GAP.join([*(cell.ljust(width) for cell, width in zip(row, widths, strict=False)), row[-1]]) + "\n" for row in rows)


def print_table(rows: Sequence[Row], colours: Mapping[str, str] | None = None) -> None:
    """Print a table; on a terminal the header is bold and a row with a cell among ``colours`` shows that cell in its colour."""
    if sys.stdout.isatty():
        rows = [[_printable(cell) for cell in row] for row in rows]
    text = table(rows)
    sys.stdout.write(_coloured(text, rows, colours or {}) if _is_colourful() else text)


def _is_colourful() -> bool:
    """Whether there is a terminal that shows colours, and its user wants them (https://no-color.org)."""
    return sys.stdout.isatty() and os.environ.get("TERM", "dumb") != "dumb" and not os.environ.get("NO_COLOR")


def _printable(cell: str) -> str:
    """A name comes from the network: on a terminal its control characters are shown, not obeyed."""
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


def _harmless(text: str) -> str:
    if text.replace("\n", "").replace("\t", "").isprintable():
        return text
    return "".join(character if character in "\n\t" else _printable(character) for character in text)


def visible(name: str) -> str:
    """A name as it can be printed: on a terminal its control characters are shown, not obeyed."""
    return _printable(name) if sys.stdout.isatty() else name


def print_text(text: str) -> None:
    """Prints lines that others have written parts of: on a terminal, control characters other than tabs are shown, not obeyed."""
    sys.stdout.write(_harmless(text) if sys.stdout.isatty() else text)


def print_line(text: str = "") -> None:
    """``print_text`` with a line end."""
    print_text(f"{text}\n")


def print_bytes(data: bytes) -> None:
    """Prints what a user has stored, or a log, at once. Only on a terminal are control characters and bytes that are no text escaped."""
    sys.stdout.flush()
    sys.stdout.buffer.write(_harmless(data.decode(errors="backslashreplace")).encode() if sys.stdout.isatty() else data)
    sys.stdout.buffer.flush()


def can_ask() -> bool:
    """Whether a user is there to answer questions."""
    return sys.stdin.isatty() and sys.stderr.isatty()


def is_agreed(question: str) -> bool:
    """Asks the user; anything but yes is no."""
    print(f"{_harmless(question)} [y/N] ", end="", file=sys.stderr, flush=True)
    return sys.stdin.readline().strip().lower() in ("y", "yes")


def print_json(value: object, *, in_one_line: bool = False) -> None:
    """For programs: indented by four, as Consul's own ``?pretty`` is. On a terminal, control characters are escaped."""
    text = json.dumps(value, indent=None if in_one_line else 4, ensure_ascii=False)
    if sys.stdout.isatty():
        text = "".join(character if character.isprintable() or character == "\n" else json.dumps(character)[1:-1] for character in text)
    sys.stdout.write(text + "\n")


def tracked(items: Sequence[Item], what: str) -> Iterable[Item]:
    """The items one by one; on a terminal a bar on standard error shows how far it is, where there are many."""
    if len(items) < MANY or not sys.stderr.isatty() or os.environ.get("TERM", "dumb") == "dumb":
        yield from items
        return
    from rich.console import Console
    from rich.progress import Progress as Bar

    with Bar(console=Console(stderr=True), transient=True, redirect_stdout=False) as bar:
        yield from bar.track(items, description=what)


def complain(message: str) -> None:
    """One line on standard error; where that takes none, the exit code has to do. The agent may have written a part of it."""
    with suppress(OSError):
        print(_harmless(message) if sys.stderr.isatty() else message, file=sys.stderr)


def give_up_output() -> None:
    """Drops what cannot be written, so that the interpreter's last flush is quiet."""
    for stream in (sys.stdout, sys.stderr):
        try:
            stream.flush()
        except OSError:
            with open(os.devnull, "wb") as null:
                os.dup2(null.fileno(), stream.fileno())


def reason_of(error: OSError) -> str:
    """The reason in lower case, as Consul's messages have it."""
    return (error.strerror or str(error) or type(error).__name__).lower()


@contextmanager
def opened(path: str, what: str) -> Iterator[IO[bytes]]:
    """A file that a command reads. Raises ``BadRequest`` in Consul's words where it cannot be opened."""
    try:
        file = open(path, "rb")  # noqa: SIM115 (closed below, once the caller is done)
    except OSError as error:
        raise BadRequest(f"Error opening {what}: open {path}: {reason_of(error)}") from None
    with file:
        yield file


class Progress:
    """A bar on standard error while something long goes on, where that is a terminal; else nothing. ``total`` in bytes, if it is known.
    Without ``is_shown`` there is none: the output itself shows how far it is."""

    def __init__(self, doing: str, total: int | None = None, *, is_shown: bool = True) -> None:
        self._bar: Any = None
        if is_shown and sys.stderr.isatty() and os.environ.get("TERM", "dumb") != "dumb":
            from rich.console import Console
            from rich.progress import BarColumn, DownloadColumn, TextColumn, TransferSpeedColumn
            from rich.progress import Progress as Bar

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
        """So many more bytes are done."""
        if self._bar is not None:
            self._bar.advance(self._task, count)
