"""The rules by which a process without gossip accepts a node as its own (docs/design/processes.md#identity-checks). Pure.

Each function takes the settings, the stored facts, gossip's facts and the elapsed time, and returns a decision that ``identity`` performs.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from rostra.common.model.identity import Identity
from rostra.common.model.members import Member

WAIT_S: Final = 3.0
"""Gossip gets this time to start too. The node may have a new address, and the process would then start twice."""
STALE_NAME_S: Final = 15.0
"""A name may lead to the wrong process for this long, because hosts that restart together can swap their addresses."""


class NodeFacts(Struct, frozen=True):
    """What a process knows of its node."""

    identity: Identity
    enforces: bool = False
    """The process lacks the ``acl`` block, but gossip enforces access control."""
    token_slots: tuple[str, ...] = ()
    """The slots whose tokens the API has set. Without ``enable_token_persistence``, only gossip has their secrets."""
    servers: tuple[Member, ...] = ()
    """The living servers, for DNS and the gateway of a client."""
    has_log: bool = False
    """Consensus has joined a cluster. An empty server needs gossip, or it might begin a second cluster."""
    cluster: str = ""
    """The cluster that gossip has pinned, if any."""


class Address(enum.Enum):
    """The form of ``-gossip``."""

    SOCKET = enum.auto()
    IP = enum.auto()
    NAME = enum.auto()


class Setup(Struct, frozen=True, kw_only=True):
    """The settings that the rules depend on."""

    gossip: Address
    configured: Mapping[str, str] = {}
    """Those of ``node_name``, ``node_id`` and ``datacenter`` that the user has set."""
    has_sole_role: bool = False
    """The process runs consensus or local. A node has each only once, and their directories hold its data."""
    has_node_key: bool = False
    derives_id: bool = False
    """A new node takes its ID from its name. Any other returns with a new ID if gossip loses its data directory."""
    has_log_in_memory: bool = False


class Start(enum.Enum):
    """What a starting process does with gossip's response."""

    ACCEPT = enum.auto()
    RESOLVE_AGAIN = enum.auto()
    """The name may be stale."""
    REFUSE_SETTINGS = enum.auto()
    REFUSE_DIRECTORY = enum.auto()


class Change(enum.Enum):
    """What a running process does with gossip's response."""

    ACCEPT = enum.auto()
    """The roles were built with these facts. The process only learns the cluster."""
    IGNORE = enum.auto()
    RESTART = enum.auto()


class Log(enum.Enum):
    """How the Raft log relates to the cluster that gossip has pinned."""

    FITS = enum.auto()
    LOST = enum.auto()
    FOREIGN = enum.auto()


def at_start(setup: Setup, last: NodeFacts | None, told: NodeFacts, wrong_for_s: float) -> Start:
    """``last`` has the facts of the previous run. ``wrong_for_s`` is the time since the first ``RESOLVE_AGAIN``."""
    if contradicted_key(setup, told.identity):
        decision = Start.REFUSE_SETTINGS
    elif last is not None and _is_foreign_directory(setup, last, told):
        decision = Start.REFUSE_DIRECTORY
    elif last is None or last.identity.id == told.identity.id:
        return Start.ACCEPT
    else:
        decision = Start.ACCEPT
    return Start.RESOLVE_AGAIN if setup.gossip is Address.NAME and wrong_for_s < STALE_NAME_S else decision


def may_start_without_gossip(waited_s: float, wrong_for_s: float | None, *, was_refused: bool) -> bool:
    """``wrong_for_s`` is None if the name has never led to an unexpected node. ``was_refused``: another process had the sole role."""
    is_in_doubt = wrong_for_s is not None and wrong_for_s < 2 * STALE_NAME_S
    return waited_s >= WAIT_S and not is_in_doubt and not was_refused


def may_have_predecessor(last: NodeFacts | None, told: NodeFacts, *, was_refused: bool, has_missed_gossip: bool) -> bool:
    """Whether another process may run this one's sole role, although it has not yet reached a gossip that has just started."""
    is_new_in_old_cluster = last is None and bool(told.cluster)
    return was_refused or (has_missed_gossip and is_new_in_old_cluster)


def while_running(setup: Setup, known: NodeFacts, told: NodeFacts, *, is_confirmed: bool) -> Change:
    """``known`` has the facts that the roles were built with. Once gossip has confirmed them, the gossip of a stranger is ignored."""
    differs = (told.identity, told.enforces) != (known.identity, known.enforces)
    if is_confirmed:
        is_stranger = told.identity.id != known.identity.id or _is_namesake(setup, known, told)
        would_lose_log = setup.has_log_in_memory and (differs or told.cluster != known.cluster)
        if is_stranger or would_lose_log:
            return Change.IGNORE
    return Change.RESTART if differs or _clusters_differ(told.cluster, known.cluster) else Change.ACCEPT


def may_pin_later(setup: Setup, known: NodeFacts, pinned: str) -> bool:
    """Whether gossip must be queried again, because it may still pin a cluster."""
    return not pinned and known.identity.server and setup.gossip is not Address.SOCKET


def judge_log(held: str, pinned: str) -> Log:
    """``held`` is the cluster of the Raft log. It is empty if there is no log."""
    if _clusters_differ(held, pinned):
        return Log.FOREIGN
    return Log.LOST if pinned and not held else Log.FITS


def contradicted_key(setup: Setup, identity: Identity) -> str:
    """Returns the first setting that names another node, or an empty string."""
    actual = values_by_key(identity)
    return next((key for key, value in setup.configured.items() if value.lower() != actual[key].lower()), "")


def values_by_key(identity: Identity) -> Mapping[str, str]:
    return {"node_name": identity.name, "node_id": identity.id, "datacenter": identity.datacenter}


def _is_foreign_directory(setup: Setup, last: NodeFacts, told: NodeFacts) -> bool:
    if last.identity.id == told.identity.id:
        return _is_namesake(setup, last, told)
    has_data = setup.has_sole_role and setup.gossip is not Address.SOCKET
    return has_data and (setup.derives_id or last.identity.name != told.identity.name)


def _is_namesake(setup: Setup, known: NodeFacts, told: NodeFacts) -> bool:
    """With a node key, only the server's own gossip responds, so another cluster is one that was rebuilt."""
    return _clusters_differ(told.cluster, known.cluster) and not setup.has_node_key


def _clusters_differ(one: str, other: str) -> bool:
    return bool(one and other) and one != other
