"""The processes of a node, and the gossip tag with which a node tells the servers that it lacks a role."""

from __future__ import annotations

import enum
from collections.abc import Collection, Mapping
from typing import Final

from msgspec import Struct

from rostra.common.model.troubles import Trouble

DOWN_TAG: Final = "down"
"""``down=catalog,local``, and ``consensus`` if that has a host of its own. A node that lacks none of them has no such tag."""


class ProcessState(enum.Enum):
    """The values are the words of the API."""

    RUNNING = "running"
    WAITING = "waiting"
    """It runs, but is not ready: it starts, or it waits for a leader or for another role."""
    STOPPED = "stopped"
    """It has ended in order, and no other process has its roles."""
    DOWN = "down"
    """It was killed, hangs, or cannot be reached."""
    UNKNOWN = "unknown"

    @property
    def is_up(self) -> bool:
        return self in (ProcessState.RUNNING, ProcessState.WAITING)


class Disk(Struct, frozen=True):
    """The file system of a data folder. A total of 0 is not known."""

    path: str
    total_bytes: int
    free_bytes: int
    total_inodes: int
    free_inodes: int


class NodeProcess(Struct, frozen=True):
    """One process. ``name`` is its first role, with a number if several processes have it: ``dns``, ``dns-2``. ``reason`` explains every
    state but ``RUNNING``. What is not known is empty."""

    name: str
    roles: tuple[str, ...]
    state: ProcessState
    version: str = ""
    address: str = ""
    host: str = ""
    pid: int = 0
    reason: str = ""
    troubles: tuple[Trouble, ...] = ()
    disk: Disk | None = None
    """The disk of the log, if this process has it and lacks the role local."""


def down_roles(tags: Mapping[str, str]) -> Collection[str]:
    """The roles that a member with these tags lacks."""
    return tags[DOWN_TAG].split(",") if DOWN_TAG in tags else ()
