"""The ID of a log that was renamed, as after a restore of etcd. Such a cluster has its earlier data, so it has not begun empty.

The ID itself says so, because every role has it, also after a restart. It is a UUID of version 8, which RFC 9562 leaves to programs.
"""

from __future__ import annotations

from typing import Final

_VERSION_AT: Final = 14
_RENAMED: Final = "8"


def as_renamed(random_uuid: str) -> str:
    """The new ID for a log that exists already."""
    return random_uuid[:_VERSION_AT] + _RENAMED + random_uuid[_VERSION_AT + 1 :]


def is_renamed(cluster_id: str) -> bool:
    return cluster_id[_VERSION_AT : _VERSION_AT + 1] == _RENAMED
