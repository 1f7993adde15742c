"""Files that a command makes, never over one that is there and a key only for its owner; and the one that an argument names."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import IO, Any

from rostra.cli.output import reason_of
from rostra.common.files.durable import sync_directory
from rostra.common.system import sync_file
from rostra.common.text.text_files import decode
from rostra.errors import BadRequest, Conflict, Unavailable

FOR_ALL, FOR_OWNER = 0o644, 0o600


def write_new(path: str, data: bytes, mode: int) -> None:
    """Raises ``Conflict`` where there is a file already, ``Unavailable`` where none can be made."""
    try:
        with _created(path, mode) as file:
            file.write(data)
        _sync_name(path)
    except FileExistsError:
        raise Conflict(f"{path} already exists.") from None
    except OSError as error:
        raise Unavailable(f"Error writing {path}: {reason_of(error)}") from None


@contextmanager
def replacing(path: str) -> Iterator[IO[bytes]]:
    """A file for its owner only that takes the place of the one with this name at the end, if no error was raised. What is no file, such
    as ``/dev/stdout``, is written to."""
    try:
        if os.path.exists(path) and not os.path.isfile(path):
            with open(path, "wb") as device:
                yield device
            return
        if links_to_standard_output(path) and _make_private(path):
            yield sys.stdout.buffer
            sys.stdout.buffer.flush()
            return
        with atomic_file(os.path.realpath(path)) as file:
            yield file
    except OSError as error:
        raise Unavailable(f"Error writing {path}: {reason_of(error)}") from None


def _make_private(path: str) -> bool:
    """Returns False for a file of another user, as in ``sudo -u app ... > file``."""
    try:
        os.chmod(path, FOR_OWNER)
    except PermissionError:
        return False
    return True


def links_to_standard_output(path: str) -> bool:
    """Whether the path is a link such as ``/dev/stdout``."""
    with suppress(OSError, ValueError):
        return os.path.islink(path) and os.path.samestat(os.stat(path), os.fstat(sys.stdout.fileno()))
    return False


@contextmanager
def atomic_file(path: str) -> Iterator[IO[bytes]]:
    """Yields a file for its owner only, which durably replaces ``path`` if the block raises no error. Raises ``OSError``.

    The temporary name is random, because any fixed name may be taken in a directory of the user."""
    scratch = os.path.join(os.path.dirname(path), f".rostra-{os.urandom(8).hex()}.new")
    with _created(scratch, FOR_OWNER) as file:
        yield file
    try:
        os.replace(scratch, path)
    except OSError:
        os.unlink(scratch)
        raise
    _sync_name(path)


def write_atomically(path: Path, data: bytes) -> None:
    """Writes ``data`` through ``atomic_file``."""
    with atomic_file(str(path)) as file:
        file.write(data)


@contextmanager
def _created(path: str, mode: int) -> Iterator[IO[bytes]]:
    """Yields a new file. Syncs it after the block, or removes it after an error."""
    with ExitStack() as undo:
        with open(path, "xb", opener=lambda name, flags: os.open(name, flags, mode)) as file:
            undo.callback(Path(path).unlink, missing_ok=True)
            yield file
            file.flush()
            sync_file(file.fileno())
        undo.pop_all()


def _sync_name(path: str) -> None:
    if hasattr(os, "O_DIRECTORY"):  # Windows cannot sync a directory
        with suppress(PermissionError):  # the directory may be writable but not readable
            sync_directory(Path(path).parent)


def data_of(argument: str, doing: str = "Error!") -> bytes:
    """The data that an argument stands for, as in Consul: ``@path`` is a file, ``-`` standard input, anything else the data itself.
    ``doing`` begins the text of the error for a file that cannot be read."""
    if argument == "-":
        return sys.stdin.buffer.read()
    if not argument.startswith("@"):
        return os.fsencode(argument)
    try:
        with open(argument[1:], "rb") as file:
            return file.read()
    except OSError as error:
        raise BadRequest(f"{doing} Failed to read file: open {argument[1:]}: {reason_of(error)}") from None


def text_of(argument: str, what: str) -> str:
    """The text that an argument stands for, in any encoding that ``rostra.common.text.text_files`` knows. ``what`` names it in errors."""
    try:
        return decode(data_of(argument, f"Error loading {what}:"))
    except ValueError as error:
        raise BadRequest(f"Error loading {what}: {error}", field=what) from None


def json_of(text: str) -> Any:
    """The value of a JSON text that a person may have written. Raises ``ValueError`` with the place and the reason of a mistake."""
    try:
        return json.loads(text)
    except (ValueError, RecursionError):
        from rostra.common.text.document import plain_json  # only a mistake pays for the import

        return plain_json(text)
