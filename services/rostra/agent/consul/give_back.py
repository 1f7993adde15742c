"""Rolls a migration from Consul back: writes rostra's current registrations to Consul's files, and renames rostra's directory.

Without this, Consul would start with the services and the maintenance state from the day of the migration. Every step is idempotent and the
rename comes last, so an interrupted run can simply be repeated. The *takeover* is the original import of Consul's files; its *receipt*
lists their digests and the files that it skipped.
"""

import contextlib
import itertools
import os
import shutil
import time
from pathlib import Path
from typing import Final, NamedTuple

from rostra.agent.consul import files
from rostra.agent.consul.take_over import RECEIPT, read_receipt, require_stopped, require_unchanged
from rostra.agent.directory import DataDirectory
from rostra.agent.tokens import FILE as TOKENS
from rostra.common.files.durable import changing_directory, make_directory, replace_file
from rostra.common.files.shared_directory import SUBDIRECTORY, is_inside_consul_directory
from rostra.common.model.catalog import Check, Service
from rostra.config.values import ALL_ROLES
from rostra.errors import BadRequest
from rostra.local.records import Registered
from rostra.local.storage import LocalStore
from rostra.local.ttl_states import TtlState, TtlStates

ORIGINALS: Final = "consul-before"
"""The subdirectory of rostra's directory with copies of the replaced files. It also marks that the rollback has started."""
_PARTS: Final = (files.SERVICES, files.CHECKS, files.HEARTBEATS)


class RollbackResult(NamedTuple):
    """The numbers of services and checks written, and the new path of rostra's directory.

    ``newer`` lists, by check ID, the fields that Consul 1.8.7 does not know.
    """

    services: int
    checks: int
    kept_at: Path
    newer: dict[str, list[str]]


def give_back(directory: Path) -> RollbackResult:
    """Performs the rollback. Raises ``RostraError`` if an agent is using the directory, or if Consul's registrations are newer."""
    own = directory / SUBDIRECTORY
    if not is_inside_consul_directory(own) or not (own / RECEIPT).exists():
        raise BadRequest(f"{directory} is not a Consul data directory that rostra has taken over, or it was already rolled back")
    if (directory / "serf").stat().st_uid != os.geteuid():
        raise BadRequest(f"Consul would not be able to read the new files: run this command as the user that owns {directory / 'serf'}")
    require_stopped(directory)
    locked = DataDirectory(own, ALL_ROLES)
    try:
        if not (own / ORIGINALS).exists():
            require_unchanged(own)
        with contextlib.closing(LocalStore(own / "local")) as store:
            records = list(store.open().values())
        wanted = _as_files(records, TtlStates(own / "local" / "ttl"))
        _back_up_originals(directory, own / ORIGINALS)
        _replace_registrations(directory, wanted, read_receipt(own).left)
        if (own / TOKENS).exists():
            _write(directory, TOKENS, (own / TOKENS).read_bytes())
        kept_at = next(path for number in itertools.count(1) if not (path := directory / f"{SUBDIRECTORY}.old-{number}").exists())
        with changing_directory(directory):
            own.rename(kept_at)
    finally:
        locked.release()
    checks = [record.entry for record in records if isinstance(record.entry, Check)]
    newer = {check.check_id: fields for check in checks if (fields := files.newer_fields(check))}
    return RollbackResult(len(records) - len(checks), len(checks), kept_at, newer)


def _as_files(records: list[Registered], heartbeats: TtlStates) -> dict[str, bytes]:
    """Returns the content of each file that Consul needs, by its path in the data directory."""
    names = {record.entry.id: record.entry.name for record in records if isinstance(record.entry, Service)}
    wanted = {}
    for record in records:
        match record.entry:
            case Service() as service:
                wanted[f"{files.SERVICES}/{files.file_name(service.id)}"] = files.write_service(service, record.token)
            case Check() as check:
                content = files.write_check(check, record.token, names.get(check.service_id, ""))
                wanted[f"{files.CHECKS}/{files.file_name(check.check_id)}"] = content
    now = time.time()
    for check_id, status, output, remaining_s in heartbeats.load(now):
        state = TtlState(check_id, status.value, output, now + remaining_s)
        wanted[f"{files.HEARTBEATS}/{files.file_name(check_id)}"] = files.write_heartbeat(state)
    return wanted


def _back_up_originals(directory: Path, originals: Path) -> None:
    if originals.exists():
        return
    new = originals.with_name(f"{ORIGINALS}.new")
    if new.exists():
        shutil.rmtree(new)
    make_directory(new)
    for path in (*(path for part in _PARTS for path in files.files_in(directory, part)), *directory.glob(TOKENS)):
        _write(new, str(path.relative_to(directory)), path.read_bytes())
    with changing_directory(originals.parent):
        new.rename(originals)


def _replace_registrations(directory: Path, wanted: dict[str, bytes], skipped: list[str]) -> None:
    """Writes the ``wanted`` files, and deletes all other registrations except those that the takeover skipped."""
    for name, content in wanted.items():
        _write(directory, name, content)
    for part in _PARTS:
        for path in files.files_in(directory, part):
            if (name := f"{part}/{path.name}") not in wanted and name not in skipped:
                with changing_directory(path.parent):
                    path.unlink()


def _write(directory: Path, name: str, content: bytes) -> None:
    make_directory((directory / name).parent)
    replace_file(directory / name, content)
