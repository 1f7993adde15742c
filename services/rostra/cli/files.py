"""File I/O for commands: writes output files safely, and reads the data that an ``@path`` or ``-`` argument refers to."""

import json
import os
import sys
from collections.abc import Generator
from contextlib import ExitStack, contextmanager, suppress
lazy from pathlib import Path
lazy from typing import IO, Any

from rostra.cli.output import reason_of
from rostra.common.text.text_files import decode
from rostra.errors import BadRequest, Conflict, Unavailable
lazy from rostra.common.files.durable import sync_directory
lazy from rostra.common.system import sync_file
lazy from rostra.common.text.document import plain_json

FOR_ALL, FOR_OWNER = 0o644, 0o600


def write_new(path: str, data: bytes, mode: int) -> None:
    """Creates a file with this mode, and syncs it. Raises ``Conflict`` if it already exists, and ``Unavailable`` if it cannot be
    written."""
    try:
        with _created(path, mode) as file:
            file.write(data)
        _sync_parent_directory(path)
    except FileExistsError:
        raise Conflict(f"{path} already exists.") from None
    except OSError as error:
        raise Unavailable(f"Error writing {path}: {reason_of(error)}") from None


@contextmanager
def replacing(path: str) -> Generator[IO[bytes]]:
    """Yields a file with mode 0600 that replaces ``path`` when the block succeeds.

    If ``path`` is not a regular file, such as ``/dev/stdout``, it is written to directly.
    """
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
    """Sets mode 0600. Returns False if the file belongs to another user, as in ``sudo -u app ... > file``."""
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
def atomic_file(path: str) -> Generator[IO[bytes]]:
    """Yields a file with mode 0600, which durably replaces ``path`` if the block raises no error. Raises ``OSError``.

    The temporary name is random, because any fixed name might already exist in the user's directory.
    """
    scratch = os.path.join(os.path.dirname(path), f".rostra-{os.urandom(8).hex()}.new")
    with _created(scratch, FOR_OWNER) as file:
        yield file
    try:
        os.replace(scratch, path)
    except OSError:
        os.unlink(scratch)
        raise
    _sync_parent_directory(path)


def write_atomically(path: Path, data: bytes) -> None:
    """Writes ``data`` through ``atomic_file``."""
    with atomic_file(str(path)) as file:
        file.write(data)


@contextmanager
def _created(path: str, mode: int) -> Generator[IO[bytes]]:
    """Yields a new file. Syncs it after the block, or removes it after an error."""
    with ExitStack() as undo:
        with open(path, "xb", opener=lambda name, flags: os.open(name, flags, mode)) as file:
            undo.callback(Path(path).unlink, missing_ok=True)
            yield file
            file.flush()
            sync_file(file.fileno())
        undo.pop_all()


def _sync_parent_directory(path: str) -> None:
    if hasattr(os, "O_DIRECTORY"):  # Windows cannot sync a directory
        with suppress(PermissionError):  # the directory may be writable but not readable
            sync_directory(Path(path).parent)


def data_of(argument: str, doing: str = "Error!") -> bytes:
    """Returns the data of an argument, as in Consul: ``@path`` reads a file, ``-`` reads standard input, and anything else is literal.

    ``doing`` is the prefix of the error message for a file that cannot be read.
    """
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
    """Returns the data of an argument as text, in any encoding that ``rostra.common.text.text_files`` supports. ``what`` names it in
    errors."""
    try:
        return decode(data_of(argument, f"Error loading {what}:"))
    except ValueError as error:
        raise BadRequest(f"Error loading {what}: {error}", field=what) from None


def json_of(text: str) -> Any:
    """Parses JSON that a person may have written. Raises ``ValueError`` with the position and the cause of a syntax error."""
    try:
        return json.loads(text)
    except ValueError, RecursionError:
        return plain_json(text)
