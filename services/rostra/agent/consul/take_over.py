"""Imports what a Consul agent has stored: node ID, tokens, gossip keys and peers, services, checks, heartbeats and maintenance.

Consul's files are only read. rostra's own subdirectory is built under a temporary name and then renamed, so it exists only when complete.
After a crash, the next start repeats the import. After the rename nothing is imported again, so a service that is deregistered later does
not return. This import is called the *takeover*. Throughout, ``own`` is rostra's subdirectory, and its parent is Consul's data directory.
"""

import contextlib
import fcntl
import hashlib
import logging
import os
import shutil
import uuid
from collections.abc import Generator
from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct

from rostra.agent.consul import files
from rostra.agent.consul.registrations import Registrations
from rostra.agent.tokens import FILE as TOKENS
from rostra.common.files.durable import changing_directory, make_directory, replace_file
from rostra.common.model.catalog import HealthStatus
from rostra.common.model.known_peers import KnownPeers
from rostra.common.model.topics import node_check_key, node_service_key
from rostra.config import Settings
from rostra.errors import RostraError
from rostra.gossip.storage import PoolStorage
from rostra.local.storage import LocalStore
from rostra.local.ttl_states import TtlStates

log = logging.getLogger("rostra.agent")

GUIDE: Final = "docs/guides/operate/from-consul.md"
RECEIPT: Final = "taken-from-consul.json"
POOLS: Final = {"lan": "local", "wan": "remote"}
"""Consul's name of each gossip pool."""


class Receipt(Struct):
    """The record of a takeover. ``digests`` has the SHA-256 of each of Consul's files, by relative path. ``left`` lists the files that were
    skipped."""

    digests: dict[str, str] = {}
    left: list[str] = []


def take_over(settings: Settings) -> None:
    """Creates rostra's subdirectory in a Consul data directory, unless it exists. Several processes may call this concurrently.

    Raises ``RostraError`` if Consul is running, if it has run since the takeover, or if a server would start a catalog with lower indexes
    than Consul's.
    """
    own = Path(settings.server.data_dir)
    try:
        with _exclusive_lock(own.parent):
            require_stopped(own.parent)
            _require_first_index(settings, own)
            if own.exists():
                require_unchanged(own)
            else:
                _build(own)
    except PermissionError as error:
        advice = "run rostra as the user that Consul ran as"
        raise RostraError(f"cannot take over Consul's data directory {own.parent}: {error.filename}: {error.strerror}: {advice}") from None


def require_stopped(directory: Path) -> None:
    """Raises ``RostraError`` if Consul is running on the directory.

    Consul keeps its member list open for writing, and Linux grants no read lease on such a file (fcntl(2)). On systems without leases, the
    check always passes.
    """
    if not hasattr(fcntl, "F_SETLEASE"):
        return
    try:
        with open(directory / "serf" / "local.snapshot", "rb") as file:
            fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_RDLCK)
    except BlockingIOError:
        raise RostraError(
            f"a Consul agent is running on {directory}: stop it first ({GUIDE}), or give rostra another data directory"
        ) from None
    except OSError:
        return


def read_receipt(own: Path) -> Receipt:
    try:
        return msgspec.json.decode((own / RECEIPT).read_bytes(), type=Receipt)
    except FileNotFoundError, msgspec.DecodeError:
        return Receipt()


@contextlib.contextmanager
def _exclusive_lock(directory: Path) -> Generator[None]:
    """Excludes the other processes of this node. The lock is on the directory itself, so that no lock file is added to it."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        with contextlib.suppress(OSError):  # a file system without locks, of which `DataDirectory` warns
            fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def _require_first_index(settings: Settings, own: Path) -> None:
    """Raises ``RostraError`` if a former Consul server would start a new cluster without a configured first index, which keeps the new
    log's indexes above Consul's.

    If only the binary was replaced, the server would respond from an empty catalog, in which every lock is free.
    """
    if "consensus" not in settings.roles.run or not (own.parent / "raft").is_dir() or (own / "consensus").exists():
        return
    if settings.etcd.is_on:
        is_safe, advice = settings.etcd.first_index > 1, "Set etcd.first_index to the number that `rostra move check` prints"
    else:
        is_safe = settings.server.raft_first_index > 1 or not settings.server.voters_expected
        advice = "On one server, set the raft_first_index that `rostra move check` prints. On the others, set bootstrap_expect = 0"
    if not is_safe:
        raise RostraError(
            f"{own.parent} contains the Raft log of a Consul server, which rostra does not read: "
            f"this server would start a cluster without keys, locks and tokens. Migrate them with a snapshot ({GUIDE}). {advice}"
        )


def require_unchanged(own: Path) -> None:
    """Raises ``RostraError`` if Consul's files have changed since the takeover. Deleted files are fine: that completes a migration."""
    if not _digests(own.parent).items() <= (digests := read_receipt(own).digests).items():
        problem = f"Consul has run on {own.parent} since rostra took it over, so either Consul's or rostra's data is out of date"
        if not digests and (own / RECEIPT).exists() and not (own / RECEIPT).read_bytes().endswith(b"}"):
            problem = f"{own / RECEIPT} is corrupt, so it is unknown whether Consul has run on {own.parent} since rostra took it over"
        raise RostraError(
            f"{problem}. To migrate from Consul again, move {own} away: it contains all of rostra's data. "
            f"To continue with rostra's data, remove {own.parent / 'serf'} ({GUIDE})"
        )


def _digests(directory: Path) -> dict[str, str]:
    paths = (path for part in ("serf", files.SERVICES, files.CHECKS, files.HEARTBEATS) for path in files.files_in(directory, part))
    return {str(path.relative_to(directory)): hashlib.sha256(path.read_bytes()).hexdigest() for path in paths}


def _build(own: Path) -> None:
    directory, new = own.parent, own.with_name(f"{own.name}.new")
    if new.exists():
        shutil.rmtree(new)
    make_directory(new)
    digests = _digests(directory)
    _import_identity(directory, new)
    _import_gossip(directory, new / "gossip")
    found = Registrations(directory)
    for path, reason in found.skipped.items():
        log.warning("skipped a Consul registration", extra={"file": path, "reason": reason})
    _store(found, new / "local")
    replace_file(new / RECEIPT, msgspec.json.encode(Receipt(digests, [str(path.relative_to(directory)) for path in found.skipped])))
    with changing_directory(directory):
        new.rename(own)
    counts = {"services": len(found.services), "checks": len(found.checks), "not_taken": len(found.skipped)}
    log.info("imported Consul's data directory; its files are unchanged", extra={"own_folder": own, **counts})


def _import_identity(directory: Path, new: Path) -> None:
    if (file := directory / "node-id").exists():
        try:
            node_id = uuid.UUID(file.read_text().strip())
        except ValueError:
            raise RostraError(f"{file} does not contain a valid UUID; restore it, or remove the file to become a new node") from None
        replace_file(new / "node-id", f"{node_id}\n".encode())
    if (directory / TOKENS).exists():
        replace_file(new / TOKENS, (directory / TOKENS).read_bytes())


def _import_gossip(directory: Path, new: Path) -> None:
    """Imports the keyrings and the known peers. With these peers, an agent without ``retry_join`` finds its cluster, as Consul would."""
    make_directory(new)
    for pool, theirs in POOLS.items():
        if (keyring := directory / "serf" / f"{theirs}.keyring").exists():
            replace_file(new / f"{pool}.keyring", keyring.read_bytes())
        if members := files.live_members(directory / "serf" / f"{theirs}.snapshot"):
            PoolStorage(new, pool).save_peers(KnownPeers(addresses=tuple(members.values())))


def _store(found: Registrations, new: Path) -> None:
    records = {node_service_key(name): each for name, each in found.services.items()}
    records |= {node_check_key(name): each for name, each in found.checks.items()}
    with contextlib.closing(LocalStore(new)) as store:
        store.open()
        store.write(records)
    heartbeats = TtlStates(new / "ttl")
    for each in found.heartbeats.values():
        heartbeats.save(each.check_id, HealthStatus(each.status), each.output, each.expires)
