"""Opens the backup that an operator names, and decrypts it if it is encrypted ("sealed").

The source is a file or an S3 object, or else a destination (a directory or an S3 prefix), in which case its newest backup is chosen. Every
function blocks. Errors are ``BadRequest``, or ``BadSnapshot`` for a corrupt encrypted file.

A *scheduled backup* is one that a server saved automatically; its file name has the cluster, the server and the time. A ``Candidate`` is
what is known about one file: its ``meta`` is None if it cannot be read, and ``is_other`` means that it belongs to another program.
"""

import logging
import os
import re
import stat
import threading
import time
from collections import defaultdict
from collections.abc import Generator, Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from importlib.util import find_spec
from itertools import chain
from pathlib import Path
from typing import IO, Final, NamedTuple
lazy from concurrent.futures import ThreadPoolExecutor

from rostra.common.backup import archive
from rostra.common.backup.archive import BadSnapshot, read_meta
from rostra.common.backup.destinations import CONNECTIONS, Bucket, Directory, StoredFile
from rostra.common.backup.other_files import is_log_or_marker, is_other_archive, may_be_backup
from rostra.common.backup.schedule import ENDING, SEALED_ENDING, bucket_and_prefix, prefix_and_time
from rostra.common.text.text_files import decode
from rostra.errors import BadRequest, RostraError
lazy from rostra.common.backup.newest import Candidate, choose, saved_s
lazy from rostra.common.backup.seal import PrivateKey, WrongKey, private_keys, recipient_of, unseal

log = logging.getLogger("rostra.agent")

KEY_VARIABLE: Final = "ROSTRA_BACKUP_KEY_FILE"
PART_BYTES: Final = 128 * 1024
MAX_KEY_FILE_BYTES: Final = 1 << 20
MAX_CLOCK_AHEAD_S: Final = 86400
"""A backup whose time is further in the future than this comes from a wrong clock."""
MAX_SERVERS: Final = 32
"""The maximum number of servers per cluster whose files are opened. Those that saved most recently are chosen."""
_CLUSTER: Final = re.compile(r".+?(?:-20[0-9]{2}[01][0-9][0-3][0-9](?:-.*?)??)?-([0-9a-f]{8})-")
"""Finds the cluster in ``DATACENTER-CLUSTER-SERVER-``. A date, as in ``prod-20240101``, counts only if no other ID follows."""


class StoredBackup(NamedTuple):
    """A backup as it is stored, possibly encrypted. A pipe has no ``size``. ``notes`` name the other files at the destination that were
    skipped."""

    name: str
    parts: Iterator[bytes]
    size: int | None
    notes: Sequence[str] = ()


@contextmanager
def open_backup(source: str, key_file: str = "") -> Generator[tuple[str, Iterator[bytes]]]:
    """Opens a backup from which a cluster can be bootstrapped. Yields its path or URL, and its decrypted content in parts. Logs the files
    that were skipped."""
    keys = BackupKeys(key_file)
    with open_stored(source, keys, needs_secrets=True) as stored:
        for note in stored.notes:
            log.warning("backup skipped", extra={"reason": note})
        parts, is_sealed = peek_seal(stored.parts)
        yield stored.name, keys.decrypt(stored.name, parts) if is_sealed else parts


@contextmanager
def open_stored(source: str, keys: BackupKeys, *, needs_secrets: bool = False) -> Generator[StoredBackup]:
    """Opens a backup without decrypting it. ``source`` is a path or ``s3://BUCKET/KEY``. A directory or a prefix means its newest backup
    (``newest.choose``). With ``needs_secrets``, a backup that has the cluster secrets (the CA and the gossip keys) is preferred."""
    with _as_bad_request(f"Error opening snapshot file: open {source}"):
        name, notes, file, size = _open(source, keys, needs_secrets=needs_secrets)
    with closing(file):
        try:
            yield StoredBackup(name, parts_of(file, name), size, notes)
        except BadSnapshot as error:
            if name == source or name in str(error):
                raise
            raise BadSnapshot(f"{name}: {error}") from None


def parts_of(file: IO[bytes], name: str) -> Iterator[bytes]:
    while True:
        with _as_bad_request(f"Error reading snapshot file: {name}"):
            part = file.read(PART_BYTES)
        if not part:
            return
        yield part


def size_of(file: IO[bytes]) -> int | None:
    """Returns the number of bytes left to read, or None for a pipe."""
    status = os.fstat(file.fileno())
    return status.st_size - file.tell() if stat.S_ISREG(status.st_mode) else None


def peek_seal(parts: Iterator[bytes]) -> tuple[Iterator[bytes], bool]:
    """Peeks at the start of a file. Returns an iterator over all of its parts, and whether the file is encrypted."""
    head = _head_of(parts)
    return chain([head] if head else [], parts), archive.is_sealed(head)


def key_path(key_file: str) -> str:
    """Returns ``key_file``, or else the path in ``KEY_VARIABLE``, or else an empty string."""
    return key_file or os.environ.get(KEY_VARIABLE, "")


def read_keys(key_file: str) -> list[PrivateKey]:
    """Returns the private keys in a key file, which may have any common text encoding."""
    if "AGE-SECRET-KEY-" in key_file.upper():
        raise BadRequest("Error reading the backup key: expected the path of a file, not the key itself")
    with _as_bad_request(f"Error reading the backup key {key_file}"), open(key_file, "rb") as file:
        return private_keys(decode(file.read(MAX_KEY_FILE_BYTES), errors="replace"))


class BackupKeys:
    """The private keys in ``key_path(key_file)``. The file is read when it is first needed, and only once, because it may be a pipe."""

    def __init__(self, key_file: str) -> None:
        self.path = key_path(key_file)
        self._keys: list[PrivateKey] = []
        self._lock = threading.Lock()

    def load(self) -> list[PrivateKey]:
        """Returns the keys, or an empty list if no key file is configured."""
        with self._lock:
            if self.path and not self._keys:
                self._keys = read_keys(self.path)
            return self._keys

    def decrypt(self, name: str, parts: Iterator[bytes]) -> Iterator[bytes]:
        """Returns an iterator over the decrypted file. The call itself raises ``WrongKey`` for a missing or wrong key."""
        if not (keys := self.load()):
            raise WrongKey(_key_required(name))
        try:
            return unseal(parts, keys)
        except WrongKey:
            raise WrongKey(f"{name} was sealed to another key: {self.path} contains only {', '.join(map(recipient_of, keys))}") from None


def _key_required(name: str) -> str:
    return f"{name} is encrypted: specify the key file with -key-file (for an agent: -backup-key-file) or {KEY_VARIABLE}"


def list_backups(source: str, key_file: str = "") -> list[Candidate]:
    """Returns the backups in a directory or below ``s3://BUCKET/PREFIX``, the oldest first. Files with the name of a scheduled backup are
    not opened."""
    with _as_bad_request(f"Error listing {source}"):
        destination = _bucket(source) or Directory(Path(source))
        files = _visible_files(destination)
        found = [named for each in files if (named := _candidate_from_name(destination, each))]
        found += _inspect_all(destination, [each for each in files if not _candidate_from_name(destination, each)], BackupKeys(key_file))
        backups = [each for each in found if not each.is_other]
        return sorted(backups, key=lambda each: (each.time_s, each.meta.index if each.meta else 0, each.source))


def _open(source: str, keys: BackupKeys, *, needs_secrets: bool) -> tuple[str, Sequence[str], IO[bytes], int | None]:
    """Resolves the source to one file. Returns its name, the notes about other files, the open file and its size."""
    destination: Bucket | Directory
    if (bucket := _bucket(source)) is not None:
        prefix, _, name = source.rpartition("/")
        # The source may name an object or a prefix. ``parent`` is the prefix that contains it, if it is an object.
        parent = _bucket(prefix) if name and prefix != "s3:/" else None
        try:
            destination, files = bucket, [] if parent and source.endswith((ENDING, SEALED_ENDING)) else _visible_files(bucket)
        except Exception as refusal:
            if parent is None or not hasattr(refusal, "response"):
                raise
            try:
                return source, (), *parent.read(name)  # reading an object needs no permission to list
            except Exception:
                raise refusal from None
        if not files and parent is not None:
            return source, (), *parent.read(name)
    elif os.path.isdir(source):
        destination = Directory(Path(source))
        files = _visible_files(destination)
    else:
        file = open(source, "rb")  # noqa: SIM115 (the caller closes it)
        return source, (), file, size_of(file)
    candidates = _inspect_all(destination, _worth_opening(files), keys)
    if all(each.is_other for each in candidates):
        raise ValueError("no backups found")
    try:
        chosen, notes = choose(candidates, time.time(), has_key=bool(keys.path), needs_secrets=needs_secrets)
    except ValueError:
        # The error must offer the newest readable file, which may be one that was skipped.
        if earlier := _before_unreadable(destination, files, candidates, keys):
            choose([*candidates, *earlier], time.time(), has_key=bool(keys.path))
        backups = [each for each in candidates if not each.is_other]
        if not keys.path and all(each.is_sealed for each in backups) and len({each.named_cluster for each in backups}) == 1:
            raise BadRequest(_key_required(f"The newest backup in {source}")) from None
        raise
    return chosen.source, notes, *destination.read(chosen.source.rpartition("/" if bucket else os.sep)[2])


def _bucket(source: str) -> Bucket | None:
    if not source.startswith("s3://") or (parts := bucket_and_prefix(source)) is None:
        return None
    if find_spec("botocore") is None:
        raise ValueError("S3 requires botocore: pip install 'rostra[aws]'")
    return Bucket(*parts)


def _visible_files(destination: Directory | Bucket) -> list[StoredFile]:
    """Returns the files whose names are not hidden. A file that is still being written has a hidden name."""
    files = [*destination.files(), *(destination.broken_links() if isinstance(destination, Directory) else ())]
    return [each for each in files if each.name and not each.name.startswith(".")]


def _parse_scheduled_name(name: str) -> tuple[str, str, int] | None:
    """Returns the cluster, the server's prefix and the time in the name of a scheduled backup, or None for any other name."""
    return (found[1], *named) if (named := prefix_and_time(name)) and (found := _CLUSTER.match(named[0])) else None


def _candidate_from_name(destination: Directory | Bucket, file: StoredFile) -> Candidate | None:
    """Returns what the name of a scheduled backup says about it, or None for any other file."""
    if (named := _parse_scheduled_name(file.name)) is None:
        return None
    return Candidate(destination.location_of(file.name), file.size, named[2], file.name.endswith(SEALED_ENDING), named[0])


def _worth_opening(files: Sequence[StoredFile]) -> list[StoredFile]:
    """Returns the last scheduled backup of each server, and all files with other names. A backup with a time in the future does not hide
    the earlier ones."""
    now_s, others = time.time(), []
    last: defaultdict[str, dict[tuple[str, bool, bool], tuple[int, StoredFile]]] = defaultdict(dict)
    for each in files:
        if (named := _parse_scheduled_name(each.name)) is None:
            others.append(each)
        else:
            cluster, server, time_s = named
            key = server, time_s > now_s, time_s > now_s + MAX_CLOCK_AHEAD_S
            last[cluster][key] = max(last[cluster].get(key, (time_s, each)), (time_s, each))
    return others + [each for servers in last.values() for _, each in sorted(servers.values())[-MAX_SERVERS:]]


def _before_unreadable(
    destination: Directory | Bucket, files: Sequence[StoredFile], opened: Sequence[Candidate], keys: BackupKeys
) -> list[Candidate]:
    """Returns the readable ones among the skipped files of each cluster that has an unreadable scheduled backup."""
    clusters, sources = {each.named_cluster for each in opened if each.meta is None}, {each.source for each in opened}
    skipped = [
        each
        for each in files
        if (named := _candidate_from_name(destination, each)) and named.cluster in clusters and named.source not in sources
    ]
    return [each for each in _inspect_all(destination, skipped, keys) if each.meta is not None]


def _inspect_all(destination: Directory | Bucket, files: Sequence[StoredFile], keys: BackupKeys) -> list[Candidate]:
    """Reads the start of each file, and returns the candidates. Omits only files whose start shows that they are not backups."""
    inspect_file = partial(_inspect, destination, keys)
    if isinstance(destination, Directory):
        return list(filter(None, map(inspect_file, files)))
    with ThreadPoolExecutor(CONNECTIONS, "backup") as pool:
        return list(filter(None, pool.map(inspect_file, files)))


def _inspect(destination: Directory | Bucket, keys: BackupKeys, file: StoredFile) -> Candidate | None:
    """Reads the metadata at the start of one file. Returns None if neither its start nor its name is that of a backup."""
    found = _candidate_from_name(destination, file) or Candidate(
        destination.location_of(file.name), file.size, file.time_s, is_sealed=False
    )
    with closing(destination.read_chunks(file)) as start:
        try:
            head = _head_of(start)
        except Exception as error:  # including botocore's errors
            return found._replace(problem=_reason(error), is_other=is_log_or_marker(file.name))
        if not (may_be_backup(head) or file.name.endswith((ENDING, SEALED_ENDING))):
            return None
        parts, is_sealed = chain([head], start), archive.is_sealed(head)
        found = found._replace(is_sealed=is_sealed)
        if is_sealed:
            keys.load()  # raises here, so that a bad key file is not blamed on this backup
        try:
            meta = read_meta(keys.decrypt("it", parts) if is_sealed else parts)
        except BadSnapshot as error:
            return found._replace(problem=_reason(error), is_other=_is_other(destination, keys, file, head))
        except Exception as error:
            return found._replace(problem=_reason(error))
    return found._replace(meta=meta, time_s=found.time_s if found.named_cluster else int(saved_s(meta)) or found.time_s)


def _is_other(destination: Directory | Bucket, keys: BackupKeys, file: StoredFile, head: bytes) -> bool:
    """Whether a file without valid metadata belongs to another program. ``head`` is its start."""
    if file.name.endswith((ENDING, SEALED_ENDING)):
        return False
    is_sealed = archive.is_sealed(head)
    if not is_sealed and not head.startswith(archive.GZIP_MAGIC):
        return is_log_or_marker(file.name)
    with closing(destination.read_chunks(file)) as parts:
        try:
            return is_other_archive(file.name, keys.decrypt("it", parts) if is_sealed else parts)
        except Exception:  # including botocore's errors; the caller reports the file as unreadable
            return False


def _head_of(parts: Iterator[bytes]) -> bytes:
    """Reads and joins the first parts: at least ``HEAD_BYTES``, unless the file is shorter."""
    head = b""
    while len(head) < archive.HEAD_BYTES and (part := next(parts, None)) is not None:
        head += part
    return head


def _reason(error: Exception) -> str:
    return error.strerror.lower() if isinstance(error, OSError) and error.strerror else str(error) or repr(error)


@contextmanager
def _as_bad_request(context: str) -> Generator[None]:
    try:
        yield
    except RostraError:
        raise
    except Exception as error:  # botocore and urllib3 have no common base
        raise BadRequest(f"{context}: {_reason(error)}") from None
