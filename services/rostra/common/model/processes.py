"""The processes of a node, and the gossip tag with which a node tells the servers that it lacks a role."""

from __future__ import annotations

import enum
from collections.abc import Collection, Iterable, Mapping
from typing import Final

from msgspec import Struct

from rostra.common.model.troubles import Trouble

DOWN_TAG: Final = "down"
"""``down=catalog,local``, and ``consensus`` if that has a host of its own. A node that lacks none of them has no such tag."""
AWAITS_TAG: Final = "awaits"
"""``awaits=local``: gossip has started, and the node's health checker has not reported yet. A critical node stays critical meanwhile."""
OUTDATED_RESULTS: Final = "local,results"
"""The value of ``AWAITS_TAG`` while the results of the node's checks must not count, as after a reboot."""
ROLES_TAG: Final = "roles"
"""``roles=rdww-r``: the first letter of the state of each of ``NODE_ROLES``, or ``-`` for a role that the node does not run. A server sets
it only while it has lost consensus or its catalog, because its server port may then be unable to report the roles."""
LOST_LOCAL: Final = (
    "Health checks need rostra local, or rostra gateway -full-gateway. To run without them, remove the node's services with rostra "
    "services deregister -node, stop gossip, and move roles.json and local* out of its data directory."
)
NODE_ROLES: Final = ("gossip", "consensus", "catalog", "dns", "gateway", "local")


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
    """The file system of a data directory. A total of 0 is not known."""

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


class RoleProcess(Struct, frozen=True):
    """One role of one process. Unknown values are empty."""

    role: str
    state: ProcessState
    hostname: str = ""
    address: str = ""
    version: str = ""
    process: str = ""


def role_state(role: str, processes: Iterable[RoleProcess]) -> ProcessState | None:
    """The best state among the processes with this role; None if there are none."""
    states = {each.state for each in processes if each.role == role}
    return next((state for state in ProcessState if state in states), None)


def roles_tag(processes: Collection[RoleProcess]) -> str:
    """The value of ``ROLES_TAG``."""
    states = (role_state(role, processes) for role in NODE_ROLES)
    return "".join("-" if state is None else state.value[0] for state in states)


def roles_in(tags: Mapping[str, str]) -> list[RoleProcess]:
    """The roles in ``ROLES_TAG``; empty if the tag is missing or too short."""
    letters = tags.get(ROLES_TAG, "")
    if len(letters) < len(NODE_ROLES):
        return []
    states = {state.value[0]: state for state in ProcessState}
    pairs = zip(NODE_ROLES, letters, strict=False)
    return [RoleProcess(role, states.get(letter, ProcessState.UNKNOWN)) for role, letter in pairs if letter != "-"]


def down_roles(tags: Mapping[str, str]) -> Collection[str]:
    """The roles that a member with these tags lacks."""
    return tags[DOWN_TAG].split(",") if DOWN_TAG in tags else ()
