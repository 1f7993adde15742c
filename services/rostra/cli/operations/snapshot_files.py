"""Opens a backup for a command, from a file, a pipe, a directory or a bucket. An encrypted ("sealed") backup is decrypted."""

import sys
from collections.abc import Generator, Iterator
from contextlib import closing, contextmanager, nullcontext
from typing import NamedTuple

from rostra.cli.flags import Parser
from rostra.cli.output import Progress, print_error
from rostra.common.backup.sources import KEY_VARIABLE, BackupKeys, StoredBackup, open_stored, parts_of, peek_seal, size_of

STANDARD_INPUT = ("-", "/dev/stdin")


class Source(NamedTuple):
    """The decrypted bytes of a backup. ``name`` is the file that was chosen. ``size`` is None for a pipe or an encrypted file."""

    name: str
    parts: Iterator[bytes]
    size: int | None
    is_sealed: bool = False


def add_key_flag(parser: Parser) -> None:
    parser.value("key-file", f"The key file for an encrypted backup. Defaults to {KEY_VARIABLE}.", metavar="path")


@contextmanager
def snapshot_file(path: str, doing: str, key_file: str = "", *, shows_progress: bool = True) -> Generator[Source]:
    """Opens a backup as ``open_backup`` does, or standard input for ``-``. Shows a progress bar labelled ``doing``."""
    keys = BackupKeys(key_file)
    with nullcontext(_standard_input(path)) if path in STANDARD_INPUT else open_stored(path, keys) as stored:
        for note in stored.notes:
            print_error(f"Warning: {note}")
        if stored.name != path:
            print_error(f"The newest backup is {stored.name}")

        def parts() -> Generator[bytes]:
            with Progress(doing, stored.size, is_shown=shows_progress) as progress:
                for part in stored.parts:
                    progress.advance(len(part))
                    yield part

        with closing(parts()) as each:
            whole, is_sealed = peek_seal(each)
            name = path if path in STANDARD_INPUT else stored.name
            yield Source(name, keys.decrypt(stored.name, whole), None, is_sealed) if is_sealed else Source(name, whole, stored.size)


def _standard_input(name: str) -> StoredBackup:
    return StoredBackup(name, parts_of(sys.stdin.buffer, name), size_of(sys.stdin.buffer))
