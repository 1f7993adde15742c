"""Coordinates the processes that share a data directory: one writes the node's keys and certificates, and the others wait for them.

The writer is normally the process with gossip. With ``-node-key-file``, the processes of a server may have separate directories, and each
then writes its own files. That flag gives them one shared private key (``node_key``). An *observer* is an additional, read-only catalog.
"""

import asyncio
import logging
import os
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from rostra.agent.admission.outcomes import FailureLog
from rostra.agent.directory import DataDirectory
from rostra.agent.tls.peer_check import check_peer
from rostra.common.files.locks import Taken, lock_file
from rostra.config import Settings
from rostra.config.layouts.node_key import tcp_addresses
from rostra.config.roles import SERVER_ROLES, WITHOUT_LISTENER
from rostra.errors import RostraError

log = logging.getLogger("rostra.agent")

POLL_INTERVAL_S: Final = 0.1


def shares_directory_with_catalog(settings: Settings) -> bool:
    """Whether the catalog of this server uses the data directory of this process."""
    return not settings.admission.node_key or ("catalog" in settings.roles.run and not settings.roles.observer)


@contextmanager
def writer_lock(settings: Settings) -> Generator[None]:
    """Holds the lock for writing this directory's admission files. Raises ``RostraError`` if another process holds it.

    Without ``-node-key-file``, no lock is needed, because only the gossip process writes.
    """
    if not (settings.admission.node_key and settings.writes_admission_files):
        yield
        return
    data = DataDirectory(Path(settings.server.data_dir), ()).path
    try:
        lock = lock_file(data / "admission.lock")
    except Taken as owner:
        raise RostraError(f"data directory {data} is in use by {owner}. With -node-key-file, give each process its own -data-dir") from None
    try:
        yield
    finally:
        os.close(lock)


async def wait_for_files(settings: Settings, final_file: Path) -> None:
    """Waits until a process without gossip has the files that it needs to start.

    ``final_file`` is the file that the gossip process writes last. Raises ``RostraError`` if that process turns out to use another data
    directory.
    """
    # false if the operator supplies the certificate; the process then reads the files later
    needs_files = settings.tls.internal_rpc.renews_itself
    serves_clients = not SERVER_ROLES.isdisjoint(settings.roles.run) and not settings.roles.observer
    if _exists(final_file) or not (needs_files or serves_clients):
        return
    log.info("waiting for the gossip process to obtain the node's credentials", extra={"folder": final_file.parent})
    await _require_shared_directory(settings, final_file)
    while needs_files and not _exists(final_file):  # noqa: ASYNC110
        await asyncio.sleep(POLL_INTERVAL_S)


async def _require_shared_directory(settings: Settings, final_file: Path) -> None:
    """Waits for evidence that gossip uses this data directory, and raises ``RostraError`` if it uses another one.

    Gossip's address is no evidence, because containers can share a volume. But gossip locks its directory before it opens its port, so an
    open port without a lock file proves that the directories differ.
    """
    data, failures = Path(settings.server.data_dir), FailureLog("no gossip process uses this data directory")
    gossip_addresses = tcp_addresses(settings.roles.gossip)
    while True:
        is_port_open = bool(gossip_addresses) and bool((await check_peer(gossip_addresses[0], None)).reason)
        if _exists(data / "gossip.lock") or _exists(final_file):
            return
        if is_port_open:
            raise RostraError(f"the gossip process at {gossip_addresses[0]} does not use the data directory {data}: {_advice(settings)}")
        failures.record(RostraError(f"if gossip runs on another host, {_advice(settings)}"))
        await asyncio.sleep(POLL_INTERVAL_S)


def _advice(settings: Settings) -> str:
    if not settings.admission.is_on:
        return "with auto_encrypt, the roles of a node must share one directory"
    if WITHOUT_LISTENER.issuperset(settings.roles.run):
        return "run this role as a replica, with -servers and an invitation"
    if settings.etcd.is_on or not settings.server.enabled:
        return f"the roles of a secure {'server on etcd' if settings.server.enabled else 'client'} must share one directory"
    return "run rostra node key, and start each process of the server with that key as -node-key-file, in an empty directory"


def _exists(file: Path) -> bool:
    """Whether the file exists. Blocking the event loop is acceptable here, because nothing else runs yet."""
    return file.exists()
