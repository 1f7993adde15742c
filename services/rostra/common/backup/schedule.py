"""The gossip tag in which a server tells all nodes how its scheduled backups go, the syntax of their destination, and their names. Pure."""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Final, NamedTuple

TAG: Final = "backup"
NOT_SEALED: Final = "off"
"""The value of ``backup.seal_to`` that switches sealing off."""
ENDING: Final = ".snap"
SEALED_ENDING: Final = ".snap.age"
_STAMP: Final = "%Y%m%dT%H%M%SZ"
_NAME: Final = re.compile(r"(.+-)([0-9]{8}T[0-9]{6}Z)\.snap(\.age)?")
_VALUE: Final = re.compile(r"([0-9]{1,10}):([0-9]{1,11})?:(ok|failing)(:kept)?(:.*)?")
_S3: Final = re.compile(r"s3://([A-Za-z0-9._-]{3,255})(?:/(.*))?")


class BackupReport(NamedTuple):
    """``last_s`` is the Unix time of the last verified backup; None if the server knows of none. ``cannot_delete``: old files stay."""

    interval_s: int
    last_s: int | None = None
    is_failing: bool = False
    cannot_delete: bool = False

    @property
    def tag_value(self) -> str:
        return f"{self.interval_s}:{self.last_s or ''}:{'failing' if self.is_failing else 'ok'}{':kept' if self.cannot_delete else ''}"


def report_in(tags: Mapping[str, str]) -> BackupReport | None:
    """None if the member makes no scheduled backups. Later versions may add fields to the tag."""
    found = _VALUE.fullmatch(tags.get(TAG, ""))
    return BackupReport(int(found[1]), int(found[2]) if found[2] else None, found[3] == "failing", bool(found[4])) if found else None


def bucket_and_prefix(destination: str) -> tuple[str, str] | None:
    """The parts of ``s3://BUCKET/PREFIX``; None for a folder. Raises ``ValueError`` for any other URL."""
    if found := _S3.fullmatch(destination):
        prefix = (found[2] or "").strip("/")
        return found[1], prefix and f"{prefix}/"
    if "://" in destination or destination.lower().startswith("s3:"):
        raise ValueError("expected a folder, or s3://BUCKET/PREFIX")
    return None


def file_name(prefix: str, time_s: int, *, is_sealed: bool) -> str:
    """The name of a scheduled backup. ``prefix`` is ``DATACENTER-CLUSTER-SERVER-``."""
    return prefix + datetime.fromtimestamp(time_s, UTC).strftime(_STAMP) + (SEALED_ENDING if is_sealed else ENDING)


def prefix_and_time(name: str) -> tuple[str, int] | None:
    """The reverse of ``file_name``; None for any other name."""
    try:
        return (found[1], int(datetime.fromisoformat(found[2]).timestamp())) if (found := _NAME.fullmatch(name)) else None
    except ValueError:
        return None
