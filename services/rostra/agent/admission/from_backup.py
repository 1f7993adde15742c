"""Prepares ``-init-from BACKUP``, which bootstraps a cluster with the secrets and the catalog of a backup.

The first start copies the decrypted backup into the data directory before it writes ``node.json``. The catalog then restores that copy
(``rostra.catalog.backup.first_restore``). A later start thus needs neither the source nor its key, and restores the same file.

A backup's metadata holds the cluster secrets, and their ``authority`` is the CA certificate. ``node.json`` holds the node's credentials,
and its presence marks the first start as complete.
"""

import logging
import os
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from rostra.agent.admission.shared_directory import shares_directory_with_catalog
from rostra.agent.tls.authority import fingerprint
from rostra.common.admission.directory import AdmissionDirectory
from rostra.common.backup.archive import HEAD_BYTES, ArchiveReader, Meta, read_meta, without_spacing
from rostra.common.files.durable import changing_directory, make_directory
from rostra.common.model.admission import ClusterSecrets
from rostra.common.model.first_index import BackupPoint, first_index, recovery_warnings
from rostra.common.system import sync_file
from rostra.config import Loaded, Settings
from rostra.errors import RostraError
lazy from rostra.common.backup.sources import open_backup

log = logging.getLogger("rostra.agent")

COPY_NAME: Final = "init-from.snap"
PROGRESS_EVERY_S: Final = 5.0


def secrets_in_backup(loaded: Loaded) -> tuple[ClusterSecrets, str, BackupPoint]:
    """Verifies the whole backup, and copies it if the catalog uses this directory. Returns its secrets, datacenter, index and time."""
    admission = loaded.settings.admission
    copy = _copy_path(loaded.settings)
    keeps_copy = shares_directory_with_catalog(loaded.settings)
    draft = copy.with_suffix(".new")
    make_directory(copy.parent)
    try:
        with open_backup(admission.init_from, admission.backup_key_file) as (name, parts):
            log.info("reading backup", extra={"file": name})
            meta = _store(parts, draft) if keeps_copy else _verify(parts, lambda data: None)
        cluster_secrets = _validated_secrets(meta, loaded)
        if keeps_copy:
            with changing_directory(copy.parent):
                draft.replace(copy)
    except (RostraError, OSError) as error:
        raise RostraError(f"-init-from {admission.init_from}: {error}") from None
    finally:
        draft.unlink(missing_ok=True)
    log.info("backup verified", extra={"file": name, "saved": meta.time, "cluster": meta.cluster, "index": meta.index})
    wall_s = time.time()
    index = first_index(wall_s, configured=loaded.settings.first_index, backup=meta.saved)
    for warning in recovery_warnings(meta.saved, wall_s, index):
        log.warning("check the Raft indexes for this recovery", extra={"problem": warning})
    return cluster_secrets, meta.datacenter, meta.saved


def pending_backup(settings: Settings) -> tuple[Path, str] | None:
    """Returns the path of the copy that the catalog has yet to restore, and the ID of its cluster; or None if there is no such copy.

    Deletes a copy that a failed start left behind, if the server was later started in another way.
    """
    copy, credentials = _copy_path(settings), AdmissionDirectory(settings.server.data_dir).read_credentials()
    if credentials is None or not copy.exists():
        return None
    meta = _read_meta(copy)
    saved = meta.cluster_secrets
    # The copy is valid only if this server bootstrapped its cluster (``is_first``) with the CA in that copy.
    if credentials.is_first and isinstance(saved, ClusterSecrets) and fingerprint(saved.authority.encode()) == credentials.fingerprint:
        return copy, meta.cluster
    copy.unlink()
    return None


def _copy_path(settings: Settings) -> Path:
    return AdmissionDirectory(settings.server.data_dir).path / COPY_NAME


def _store(parts: Iterator[bytes], path: Path) -> Meta:
    with open(path, "wb", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
        meta = _verify(parts, file.write)
        file.flush()
        sync_file(file.fileno())
    return meta


def _verify(parts: Iterator[bytes], write: Callable[[bytes], object]) -> Meta:
    reader, due = ArchiveReader(), time.monotonic() + PROGRESS_EVERY_S
    size = 0
    for data in parts:
        if not size and without_spacing(data[:HEAD_BYTES]).startswith(b"{"):
            raise RostraError("this file is JSON, not a backup. cluster.json must be a regular file, because it is read at every start")
        for _ in reader.feed(data):
            pass
        write(data)
        size += len(data)
        if time.monotonic() >= due:
            log.info("still reading backup", extra={"bytes": size})
            due = time.monotonic() + PROGRESS_EVERY_S
    return reader.finish()[0]


def _validated_secrets(meta: Meta, loaded: Loaded) -> ClusterSecrets:
    if not isinstance(meta.cluster_secrets, ClusterSecrets):
        raise RostraError(
            "the backup contains no CA. If its cluster encrypts its backups, use an encrypted one. Otherwise bootstrap a new cluster, "
            "and run rostra snapshot restore there"
        )
    for path, saved in (("datacenter", meta.datacenter), ("domain", meta.cluster_secrets.domain)):
        if loaded.origins[path] not in ("default", "admission") and loaded.values[path] != saved:
            raise RostraError(f"the backup was saved with {path} {saved}: omit the {path} setting")
    return meta.cluster_secrets


def _read_meta(path: Path) -> Meta:
    try:
        with path.open("rb") as file:
            return read_meta(iter(lambda: file.read(1 << 12), b""))
    except RostraError as error:
        raise RostraError(f"-init-from: {path}: {error}: start again with an empty data directory") from None
