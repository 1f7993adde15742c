"""Stores the services and checks that were registered over the API, so that they survive a restart.

One LMDB file has one record for each service and check. A change therefore costs one small transaction with one fsync, however many
registrations there are. A record is a Protobuf message of the public contract, with the secret of the token that made the registration.
Its key is a hash, because LMDB limits keys to 511 bytes and an ID may be longer. The record ``version`` has the version of the format.

A new file gets its name only when it is complete. So an empty file means corruption, and is never the result of a crash.

Disk errors are handled as for the Raft log (``rostra.consensus.storage.lmdb_store``). If the disk is full, the change is refused, and the
next one is tried. After any other failed write or fsync, every change is refused until a restart, because the kernel may have dropped pages
without a further error (fsyncgate, 2018).
"""

import errno
import hashlib
import logging
import os
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

import lmdb
from google.protobuf.message import DecodeError

from rostra.common.files.durable import changing_directory, make_directory
from rostra.common.lmdb_check import CORRUPTION, check_table
from rostra.common.model.catalog import Check, Service
from rostra.common.model.proto import check_from_proto, check_to_proto, service_from_proto, service_to_proto
from rostra.common.model.topics import SEPARATOR, node_check_key, node_service_key
from rostra.errors import RostraError
from rostra.local.records import Registered
from rostra.v1 import catalog_pb2, local_pb2

log = logging.getLogger("rostra.local")

VERSION: Final = b"1"
MAP_SIZE: Final = 1 << 30
"""Bytes of address space, not size of the file. Enough for a million checks."""

RESERVE_BYTES: Final = 1 << 20
"""Free space that a write requires on the disk, because the pages of the LMDB tree need room besides the records."""

NOTHING_CHANGED: Final = "nothing was changed: "

_FULL: Final = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)
_CORRUPT: Final = (
    "The file is corrupt. Delete it, and restart the agent. This loses the services, checks and maintenance modes that were set through "
    "this agent's API: register them again. Services from configuration files, containers and pods are registered again automatically"
)


class LocalStore:
    """The file ``registrations.mdb`` in ``directory``. Only one process at a time may open it. If ``directory`` is None, nothing is
    stored. ``before_write`` is called before each write, in its thread, and may raise ``OSError``."""

    def __init__(self, directory: Path | None, before_write: Callable[[], None] = lambda: None) -> None:
        self._before_write = before_write
        self._path = directory / "registrations.mdb" if directory is not None else None
        self._environment: lmdb.Environment | None = None
        self._failure = ""
        """The error after which all writes are refused until a restart; empty if there was none."""

    @property
    def is_persistent(self) -> bool:
        return self._path is not None

    def open(self) -> dict[str, Registered]:
        """Returns all records by key. Raises ``RostraError`` with the name of the file if it cannot be read."""
        if self._path is None:
            return {}
        try:
            make_directory(self._path.parent)
            if self._path.exists():
                _check(self._path)
            else:
                _create(self._path)
            self._environment = lmdb.open(str(self._path), subdir=False, map_size=MAP_SIZE, mode=0o600)
            with self._environment.begin(write=True) as transaction:
                version = transaction.get(b"version")
                if version is None:
                    transaction.put(b"version", VERSION)
                elif version != VERSION:
                    raise RostraError(f"{self._path}: this version of rostra cannot read format version {version!r}")
                records = [_decode_record(key, value) for key, value in transaction.cursor() if key != b"version"]
        except (*CORRUPTION, DecodeError) as error:
            raise RostraError(f"cannot read {self._path}: {error}. {_CORRUPT}") from error
        except (OSError, lmdb.Error, ValueError) as error:
            raise RostraError(f"cannot read {self._path}: {error}") from error
        return {_key(record.entry): record for record in records}

    def write(self, changes: Mapping[str, Registered | None]) -> None:
        """Writes all changes in one transaction, durable when it returns. None removes a record. Raises ``RostraError`` if nothing was
        written. May be called from another thread."""
        if self._path is None:
            return
        if self._failure:
            raise RostraError(NOTHING_CHANGED + self._failure)
        try:
            free = os.statvfs(self._path.parent)
            if free.f_bavail * free.f_frsize < RESERVE_BYTES:
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
            self._before_write()
            if self._environment is None:
                self._environment = lmdb.open(str(self._path), subdir=False, map_size=MAP_SIZE, mode=0o600)
            with self._environment.begin(write=True) as transaction:
                for key, record in changes.items():
                    if record is None:
                        transaction.delete(_database_key(key))
                    else:
                        transaction.put(_database_key(key), _encode_record(record))
        except (OSError, lmdb.Error) as error:
            self.close()
            problem = f"cannot write {self._path}: {error}"
            if not isinstance(error, lmdb.MapFullError) and not any(os.strerror(each) in str(error) for each in _FULL):
                self._failure = problem
            raise RostraError(NOTHING_CHANGED + problem) from error

    def close(self) -> None:
        if self._environment is not None:
            self._environment.close()
            self._environment = None


def _check(path: Path) -> None:
    found = check_table(path)
    if found.corruption:
        raise RostraError(f"cannot read {path}: {found.corruption}. {_CORRUPT}")
    if found.interruption:
        log.warning("integrity check of the stored registrations was interrupted", extra={"file": path, "reason": found.interruption})


def _create(path: Path) -> None:
    scratch = path.with_name(f"{path.name}.new")
    scratch.unlink(missing_ok=True)
    with (
        lmdb.open(str(scratch), subdir=False, map_size=MAP_SIZE, mode=0o600, lock=False) as environment,
        environment.begin(write=True) as transaction,
    ):
        transaction.put(b"version", VERSION)
    with changing_directory(path.parent):
        scratch.replace(path)


def _database_key(key: str) -> bytes:
    kind, _, name = key.partition(SEPARATOR)
    return f"{kind}{SEPARATOR}".encode() + hashlib.sha256(name.encode()).digest()


def _key(entry: Service | Check) -> str:
    return node_service_key(entry.id) if isinstance(entry, Service) else node_check_key(entry.check_id)


def _encode_record(record: Registered) -> bytes:
    """Returns the entry's message followed by the token's. Each can be parsed from the concatenation, because it ignores the other's
    fields."""
    entry = record.entry
    message = service_to_proto(entry) if isinstance(entry, Service) else check_to_proto(entry)
    return message.SerializeToString() + local_pb2.StoredToken(secret=record.token, is_inherited=record.is_inherited).SerializeToString()


def _decode_record(key: bytes, value: bytes) -> Registered:
    stored = local_pb2.StoredToken.FromString(value)
    if key.startswith(b"service\0"):
        return Registered(service_from_proto(catalog_pb2.Service.FromString(value)), stored.secret, stored.is_inherited)
    if key.startswith(b"check\0"):
        return Registered(check_from_proto(catalog_pb2.Check.FromString(value)), stored.secret, stored.is_inherited)
    raise ValueError(f"unknown record type: {key!r}")
