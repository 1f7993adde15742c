"""Finds the backup that a person names, and opens its seal. Everything here blocks. Errors are ``BadRequest``, and ``BadSnapshot`` for a
damaged seal."""

from __future__ import annotations

import os
import re
import stat
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from importlib.util import find_spec
from itertools import chain
from pathlib import Path
from typing import IO, Final, NamedTuple

from rostra.common.backup.archive import SEALED_MAGIC
from rostra.common.backup.places import Bucket, Folder, Stored
from rostra.common.backup.schedule import ENDING, SEALED_ENDING, bucket_and_prefix, prefix_and_time
from rostra.errors import BadRequest, RostraError

KEY_VARIABLE: Final = "ROSTRA_BACKUP_KEY_FILE"
PART_BYTES: Final = 128 * 1024
MAX_KEY_FILE_BYTES: Final = 1 << 20
AHEAD_S: Final = 86400
"""A backup whose time is further ahead than this is from a wrong clock."""
_DATACENTER: Final = re.compile(r"(.+?)-[0-9a-f]{8}-")


class StoredBackup(NamedTuple):
    """A file as it is stored. A pipe has no ``size``."""

    name: str
    parts: Iterator[bytes]
    size: int | None


class Listed(NamedTuple):
    """A backup in a place. ``source`` is its path or URL."""

    source: str
    time_s: int
    size: int
    is_sealed: bool


@contextmanager
def open_backup(source: str, key_file: str = "") -> Iterator[tuple[str, Iterator[bytes]]]:
    """The path or URL of the backup, and the parts of the plain file. See ``open_stored`` and ``unsealed``."""
    with open_stored(source) as stored:
        parts, is_sealed = peek_seal(stored.parts)
        yield stored.name, unsealed(stored.name, parts, key_file) if is_sealed else parts


@contextmanager
def open_stored(source: str) -> Iterator[StoredBackup]:
    """``source`` is a path or ``s3://BUCKET/KEY``. A folder or a prefix stands for its newest backup."""
    with _explained(f"Error opening snapshot file: open {source}"):
        source, file, size = _open(source)
    with closing(file):
        yield StoredBackup(source, parts_of(file, source), size)


def parts_of(file: IO[bytes], name: str) -> Iterator[bytes]:
    while True:
        with _explained(f"Error reading snapshot file: {name}"):
            part = file.read(PART_BYTES)
        if not part:
            return
        yield part


def size_of(file: IO[bytes]) -> int | None:
    """How much is left to read; None for a pipe."""
    status = os.fstat(file.fileno())
    return status.st_size - file.tell() if stat.S_ISREG(status.st_mode) else None


def peek_seal(parts: Iterator[bytes]) -> tuple[Iterator[bytes], bool]:
    """All the parts again, and whether the file is sealed."""
    head = b""
    while len(head) < len(SEALED_MAGIC) and (part := next(parts, None)) is not None:
        head += part
    return chain([head] if head else [], parts), head.startswith(SEALED_MAGIC)


def key_path(key_file: str) -> str:
    """``key_file``, or else that of the environment; empty if there is none."""
    return key_file or os.environ.get(KEY_VARIABLE, "")


def unsealed(name: str, parts: Iterator[bytes], key_file: str) -> Iterator[bytes]:
    """The plain file in a sealed one. The call itself finds a missing or wrong key."""
    from rostra.common.backup.seal import WrongKey, private_keys, recipient_of, unseal  # only a sealed file pays for it

    if not (key_file := key_path(key_file)):
        raise BadRequest(f"{name} is sealed: name the file with its key by -key-file (for an agent: -backup-key-file) or {KEY_VARIABLE}")
    if "AGE-SECRET-KEY-" in key_file.upper():
        raise BadRequest("Error reading the backup key: expected the path of a file, not the key itself")
    with _explained(f"Error reading the backup key {key_file}"), open(key_file, errors="replace") as file:
        keys = private_keys(file.read(MAX_KEY_FILE_BYTES))
    try:
        return unseal(parts, keys)
    except WrongKey:
        raise WrongKey(f"{name} was sealed to another key: {key_file} has only {', '.join(map(recipient_of, keys))}") from None


def list_backups(source: str) -> list[Listed]:
    """The backups in a folder or below ``s3://BUCKET/PREFIX``, the oldest first."""
    with _explained(f"Error listing {source}"):
        place = _bucket(source) or Folder(Path(source))
        return [Listed(place.where(each.name), each.time_s, each.size, _is_sealed(place, each.name)) for each in _backups(place)]


def _open(source: str) -> tuple[str, IO[bytes], int | None]:
    place: Bucket | Folder
    if (bucket := _bucket(source)) is not None:
        prefix, _, name = source.rpartition("/")
        place, found = bucket, [] if source.endswith((ENDING, SEALED_ENDING)) else _backups(bucket)
        if not found and name and (above := _bucket(prefix) if prefix != "s3:/" else None) is not None:
            return source, *above.read(name)
    elif os.path.isdir(source):
        place = Folder(Path(source))
        found = _backups(place)
    else:
        file = open(source, "rb")  # noqa: SIM115 (the caller closes it)
        return source, file, size_of(file)
    name = _newest(found)
    return place.where(name), *place.read(name)


def _bucket(source: str) -> Bucket | None:
    if not source.startswith("s3://") or (parts := bucket_and_prefix(source)) is None:
        return None
    if find_spec("botocore") is None:
        raise ValueError("S3 needs botocore: pip install 'rostra[aws]'")
    return Bucket(*parts)


def _backups(place: Folder | Bucket) -> list[Stored]:
    """The oldest first. The time in a name counts, because a copy has a later one."""
    files = (each for each in place.files() if each.name.endswith((ENDING, SEALED_ENDING)))
    dated = (each._replace(time_s=named[1]) if (named := prefix_and_time(each.name)) else each for each in files)
    return sorted(dated, key=lambda each: (each.time_s, each.name))


def _newest(backups: list[Stored]) -> str:
    """Scheduled backups come first, because the time of another file may be that of a copy."""
    if not backups:
        raise ValueError(f"it has no file whose name ends in {ENDING} or {SEALED_ENDING}")
    scheduled = [each for each in backups if prefix_and_time(each.name)]
    if len(datacenters := {found[1] for each in scheduled if (found := _DATACENTER.match(each.name))}) > 1:
        raise ValueError(f"it has backups of {' and '.join(sorted(datacenters))}: name one of the files that rostra snapshot list shows")
    latest_s = time.time() + AHEAD_S
    return max(scheduled or backups, key=lambda each: (each.time_s <= latest_s, each.time_s)).name


def _is_sealed(place: Folder | Bucket, name: str) -> bool:
    if prefix_and_time(name):
        return name.endswith(SEALED_ENDING)
    with closing(place.read(name)[0]) as file:
        return file.read(len(SEALED_MAGIC)) == SEALED_MAGIC


@contextmanager
def _explained(doing: str) -> Iterator[None]:
    try:
        yield
    except RostraError:
        raise
    except Exception as error:  # botocore and urllib3 have no common base
        reason = error.strerror.lower() if isinstance(error, OSError) and error.strerror else str(error) or repr(error)
        raise BadRequest(f"{doing}: {reason}") from None
