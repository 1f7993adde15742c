"""Describes the processes that run a node's roles, and the gossip tags with which a node reports to the servers that one of its roles is
down."""

import enum
from collections.abc import Collection, Iterable, Mapping
from typing import Final

from msgspec import Struct

from rostra.common.model.catalog import CONSUL_SERVICE, LEADER_CHECKS, NO_DEFINITION, Check, Service
from rostra.common.model.troubles import Trouble

DOWN_TAG: Final = "down"
"""The tag that lists the node's missing roles, such as ``down=catalog,local``. It includes ``consensus`` only if that role runs on its own
host. A node with no missing role has no such tag."""
AWAITS_TAG: Final = "awaits"
"""The tag ``awaits=local`` means that gossip has started, but the node's health checker has not reported yet. A critical node stays
critical meanwhile."""
OUTDATED_RESULTS: Final = "local,results"
"""The value of ``AWAITS_TAG`` while the results of the node's checks must not count, as after a reboot."""
UNSENT_FAILURE: Final = "server"
"""The value of ``AWAITS_TAG`` if the node has lost its servers, until it has sent them its failed checks and deregistrations."""
LOCAL_TAG: Final = "local"
"""A tag that means that gossip knows of no local role, although the node may have had one. Only the catalog can show whether it needs one
(``misses_local``)."""
LOCAL_UNKNOWN: Final = "unknown"
"""The value of ``LOCAL_TAG`` if gossip has started with an empty data directory."""
LOCAL_LIKELY: Final = "likely"
"""The value of ``LOCAL_TAG`` if the data directory has the files of a local role, or ``full_gateway`` is set."""
ROLES_TAG: Final = "roles"
"""The tag with the state of each role, such as ``roles=rdww-r``: the first letter of the state of each of ``NODE_ROLES``, or ``-`` for a
role that the node does not run. A server sets it only while it has lost consensus or its catalog, because its server port may then be
unable to report the roles."""
LOST_LOCAL: Final = (
    "Health checks require rostra local, or rostra gateway -full-gateway. To run without them, remove the node's services with rostra "
    "services deregister -node, stop gossip, and move roles.json and local* out of its data directory."
)
NODE_ROLES: Final = ("gossip", "consensus", "catalog", "dns", "gateway", "local")


class ProcessState(enum.Enum):
    """The state of a process, from best to worst. The values appear in the API."""

    RUNNING = "running"
    WAITING = "waiting"
    """The process runs but is not ready: it is starting, or waiting for a leader or for another role."""
    STOPPED = "stopped"
    """The process has exited cleanly, and no other process has taken over its roles."""
    DOWN = "down"
    """The process was killed, hangs, or cannot be reached."""
    UNKNOWN = "unknown"

    @property
    def is_up(self) -> bool:
        return self in (ProcessState.RUNNING, ProcessState.WAITING)


class Disk(Struct, frozen=True):
    """The file system of a data directory. A total of 0 means unknown."""

    path: str
    total_bytes: int
    free_bytes: int
    total_inodes: int
    free_inodes: int


class NodeProcess(Struct, frozen=True):
    """One process of a node. ``name`` is its first role, with a number if several processes have that role: ``dns``, ``dns-2``. ``reason``
    explains every state but ``RUNNING``. ``troubles`` are the persistent problems that it reports. Unknown values are empty."""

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
    """The disk with the Raft log, if this process stores the log and does not run the local role."""


class RoleProcess(Struct, frozen=True):
    """One role of one process. Unknown values are empty."""

    role: str
    state: ProcessState
    hostname: str = ""
    address: str = ""
    version: str = ""
    process: str = ""


def role_state(role: str, processes: Iterable[RoleProcess]) -> ProcessState | None:
    """Returns the best state among the processes with this role, or None if there are none."""
    states = {each.state for each in processes if each.role == role}
    return next((state for state in ProcessState if state in states), None)


def roles_tag(processes: Collection[RoleProcess]) -> str:
    """Returns the value of ``ROLES_TAG``."""
    states = (role_state(role, processes) for role in NODE_ROLES)
    return "".join("-" if state is None else state.value[0] for state in states)


def roles_in(tags: Mapping[str, str]) -> list[RoleProcess]:
    """Parses ``ROLES_TAG``. Returns an empty list if the tag is missing or too short."""
    letters = tags.get(ROLES_TAG, "")
    if len(letters) < len(NODE_ROLES):
        return []
    states = {state.value[0]: state for state in ProcessState}
    pairs = zip(NODE_ROLES, letters, strict=False)
    return [RoleProcess(role, states.get(letter, ProcessState.UNKNOWN)) for role, letter in pairs if letter != "-"]


def down_roles(tags: Mapping[str, str]) -> Collection[str]:
    """Returns the roles that a member with these tags lacks."""
    return tags[DOWN_TAG].split(",") if DOWN_TAG in tags else ()


def misses_local(tags: Mapping[str, str], services: Iterable[Service], checks: Iterable[Check]) -> bool:
    """Whether a member's gossip knows of no local role, although these entries of its node need one.

    Without another sign of that role, only a check that an agent has run counts: clients can register the other entries in the catalog.
    """
    if tags.get(LOCAL_TAG) == LOCAL_LIKELY:
        return any(each.id != CONSUL_SERVICE for each in services) or any(each.check_id.lower() not in LEADER_CHECKS for each in checks)
    return LOCAL_TAG in tags and any(map(is_run_by_agent, checks))


def is_run_by_agent(check: Check) -> bool:
    """Whether an agent runs this check of the catalog. An agent sends a check's type, but not its definition."""
    return check.type not in ("", "maintenance") and check.definition == NO_DEFINITION
