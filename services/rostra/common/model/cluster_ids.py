"""Marks the new cluster ID that an existing log gets, for example after a restore of etcd. Such a "renamed" cluster still has its earlier
data, unlike one that started empty.

The mark is in the ID itself, because every role has the ID, even after a restart. A renamed cluster's ID is a UUID of version 8, which RFC
9562 reserves for custom use.
"""

from typing import Final

_VERSION_OFFSET: Final = 14
_RENAMED: Final = "8"


def as_renamed(random_uuid: str) -> str:
    """Marks a random UUID as the new ID of an existing log."""
    return random_uuid[:_VERSION_OFFSET] + _RENAMED + random_uuid[_VERSION_OFFSET + 1 :]


def is_renamed(cluster_id: str) -> bool:
    return cluster_id[_VERSION_OFFSET : _VERSION_OFFSET + 1] == _RENAMED
