"""The formats of scheduled backups: the gossip tags in which a server reports their status to all nodes, the syntax of their destination,
and their file names. No I/O.

"Sealed" means encrypted to the public key in ``backup.seal_to``.
"""

import re
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Final, NamedTuple

TAG: Final = "backup"
SEAL_TAG: Final = "seal"
"""The tag with the ``short_key`` of the server's ``backup.seal_to``, if that is set."""
NOT_SEALED: Final = "off"
"""The value of ``backup.seal_to`` that disables encryption."""
OUTDATED: Final = "-"
"""Replaces the recovery mark (see ``BackupReport.mark``) if the newest backup lacks a change, or if its content is unknown."""
ENDING: Final = ".snap"
SEALED_ENDING: Final = ".snap.age"
_STAMP: Final = "%Y%m%dT%H%M%SZ"
_NAME: Final = re.compile(r"(.+-)([0-9]{8}T[0-9]{6}Z)\.snap(\.age)?")
_VALUE: Final = re.compile(r"([0-9]{1,10}):([0-9]{1,11})?:(ok|failing)(:kept)?:has=([0-9a-f]*|-),(age1[0-9a-z]{58})?(:.*)?")
_S3: Final = re.compile(r"s3://([A-Za-z0-9._-]{3,255})(?:/(.*))?")


class BackupReport(NamedTuple):
    """The status of one server's scheduled backups."""

    interval_s: int
    last_s: int | None = None
    """The Unix time of the last verified backup; None if the server knows of none."""
    is_failing: bool = False
    cannot_delete: bool = False
    """Whether the server fails to delete old files."""
    mark: str = OUTDATED
    """The recovery mark of the last backup (a digest of the state that a recovery needs), or ``OUTDATED``. Empty unless the cluster admits
    its nodes."""
    sealed_to: str = ""
    """The public key to which the last backup is encrypted. Empty if it is unencrypted, or if the key is unknown."""

    @property
    def tag_value(self) -> str:
        value = f"{self.interval_s}:{self.last_s or ''}:{'failing' if self.is_failing else 'ok'}{':kept' if self.cannot_delete else ''}"
        return f"{value}:has={self.mark},{self.sealed_to}"


def report_in(tags: Mapping[str, str]) -> BackupReport | None:
    """Parses a member's backup tag. Returns None if the member makes no scheduled backups. Later versions may add fields to the tag."""
    if (found := _VALUE.fullmatch(tags.get(TAG, ""))) is None:
        return None
    last_s = int(found[2]) if found[2] else None
    return BackupReport(int(found[1]), last_s, found[3] == "failing", bool(found[4]), mark=found[5], sealed_to=found[6] or "")


def short_key(seal_to: str) -> str:
    """Returns the end of a public key, which is enough to distinguish keys, or ``NOT_SEALED`` if there is no key. It is shortened because
    all tags of a member share 512 bytes."""
    return seal_to[-8:].lower() or NOT_SEALED


def bucket_and_prefix(destination: str) -> tuple[str, str] | None:
    """Returns the parts of ``s3://BUCKET/PREFIX``, or None for a directory. Raises ``ValueError`` for any other URL."""
    if found := _S3.fullmatch(destination):
        prefix = (found[2] or "").strip("/")
        return found[1], prefix and f"{prefix}/"
    if "://" in destination or destination.lower().startswith("s3:"):
        raise ValueError("expected a directory, or s3://BUCKET/PREFIX")
    return None


def file_name(prefix: str, time_s: int, *, is_sealed: bool) -> str:
    """Returns the name of a scheduled backup. ``prefix`` is ``DATACENTER-CLUSTER-SERVER-``."""
    return prefix + datetime.fromtimestamp(time_s, UTC).strftime(_STAMP) + (SEALED_ENDING if is_sealed else ENDING)


def prefix_and_time(name: str) -> tuple[str, int] | None:
    """Parses a name from ``file_name`` into its prefix and time. Returns None for any other name."""
    try:
        return (found[1], int(datetime.fromisoformat(found[2]).timestamp())) if (found := _NAME.fullmatch(name)) else None
    except ValueError:
        return None
