"""The rules by which a process without gossip accepts a node as its own (docs/design/processes.md#identity-checks). Pure.

Each function takes the settings, the stored facts, gossip's facts and the elapsed time, and returns a decision that ``identity`` performs.
"""

from __future__ import annotations

import enum
from collections.abc import Collection, Mapping
from typing import Final

from msgspec import Struct

from rostra.common.model.identity import Identity
from rostra.common.model.members import Member

WAIT_S: Final = 3.0
"""Gossip gets this time to start too. The node may have a new address, and the process would then start twice."""
STALE_NAME_S: Final = 15.0
"""A name may lead to the wrong process for this long, because hosts that restart together can swap their addresses."""
FORGOTTEN_S: Final = 30.0
"""A consensus with an older log that has waited this long for its role is probably a forgotten predecessor. A rollback waits less."""
RESTART_S: Final = 60.0
"""Such a process leaves the free role alone for this long, so that the process with the current log can restart."""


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
    joined_cluster: str = ""
    """The cluster of a client, which pins none."""
    seen_at_s: float = 0.0
    """A Unix time at which gossip still had ``cluster``."""
    writer_id: str = ""
    """The process that has stored these facts, and so the last that used the directory."""


class Address(enum.Enum):
    """The form of ``-gossip``."""

    SOCKET = enum.auto()
    IP = enum.auto()
    NAME = enum.auto()


class Setup(Struct, frozen=True, kw_only=True):
    """The settings that the rules depend on."""

    gossip: Address
    roles: frozenset[str]
    """As the node lists them."""
    configured: Mapping[str, str] = {}
    """Those of ``node_name``, ``node_id`` and ``datacenter`` that the user has set."""
    has_sole_role: bool = False
    """The process runs consensus or local. A node has each only once, and their directories hold its data."""
    has_node_key: bool = False
    derives_id: bool = False
    """A new node takes its ID from its name. Any other returns with a new ID if gossip loses its data directory."""
    has_log_in_memory: bool = False


class Survey(Struct, frozen=True):
    """What a process has found out after gossip named another cluster than its own."""

    taken_roles: frozenset[str]
    """The roles that gossip lists, whether their processes run or not. Processes of this one's cluster, as its former run, do not count."""
    is_source_in_cluster: bool
    """The service that this process reads from belongs to gossip's cluster too."""
    new_for_s: float | None
    """The time since gossip started without a pin. None if it started with one."""
    unseen_for_s: float
    """The time since this process last saw its own cluster."""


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
    FOLLOW = enum.auto()
    """The server was rebuilt. The process stores the new cluster, and restarts."""


class Log(enum.Enum):
    """How the Raft log relates to the cluster that gossip has pinned."""

    FITS = enum.auto()
    LOST = enum.auto()
    FOREIGN = enum.auto()


def at_start(setup: Setup, last: NodeFacts | None, told: NodeFacts, wrong_for_s: float, survey: Survey | None = None) -> Start:
    """``last`` has the facts of the previous run. ``wrong_for_s`` is the time since gossip first described an unexpected node."""
    if contradicted_key(setup, told.identity):
        decision = Start.REFUSE_SETTINGS
    elif last is not None and is_namesake(setup, last, told):
        decision = Start.ACCEPT if was_rebuilt(setup, survey) else Start.REFUSE_DIRECTORY
    elif last is not None and last.identity.id != told.identity.id:
        decision = Start.REFUSE_DIRECTORY if _has_data_of_another_node(setup, last, told) else Start.ACCEPT
    else:
        return Start.ACCEPT
    return Start.RESOLVE_AGAIN if _may_be_stale(setup, wrong_for_s) else decision


def may_start_without_gossip(waited_s: float, wrong_for_s: float | None, *, was_refused: bool) -> bool:
    """``wrong_for_s`` is None if the name has never led to an unexpected node. ``was_refused``: another process had the sole role."""
    is_in_doubt = wrong_for_s is not None and wrong_for_s < 2 * STALE_NAME_S
    return waited_s >= WAIT_S and not is_in_doubt and not was_refused


def may_have_predecessor(last: NodeFacts | None, told: NodeFacts, *, was_refused: bool, has_missed_gossip: bool) -> bool:
    """Whether another process may run this one's sole role, although it has not yet reached a gossip that has just started."""
    is_new_in_old_cluster = last is None and bool(told.cluster)
    return was_refused or (has_missed_gossip and is_new_in_old_cluster)


def has_older_log(last: NodeFacts | None, running_ids: Collection[str]) -> bool:
    """Whether a refused process has a Raft log that is no copy from one that runs, and so may lack acknowledged writes. Version 0.10
    stored no writer."""
    return last is not None and last.has_log and last.writer_id not in ("", *running_ids)


def may_take_free_role(refused_for_s: float, free_for_s: float, *, has_older_log: bool) -> bool:
    """``refused_for_s`` is how long another process had the sole role, and ``free_for_s`` how long none has had it since."""
    may_be_forgotten = has_older_log and refused_for_s >= FORGOTTEN_S
    return not may_be_forgotten or free_for_s >= RESTART_S


def while_running(
    setup: Setup, known: NodeFacts, told: NodeFacts, wrong_for_s: float, survey: Survey | None = None, *, is_confirmed: bool
) -> Change:
    """``known`` has the facts that the roles were built with. Once gossip has confirmed them, the gossip of a stranger is ignored."""
    if is_namesake(setup, known, told) and was_rebuilt(setup, survey) and not _may_be_stale(setup, wrong_for_s):
        return Change.FOLLOW
    differs = (told.identity, told.enforces) != (known.identity, known.enforces)
    if is_confirmed:
        is_stranger = told.identity.id != known.identity.id or is_namesake(setup, known, told)
        would_lose_log = setup.has_log_in_memory and (differs or told.cluster != known.cluster)
        if is_stranger or would_lose_log:
            return Change.IGNORE
    return Change.RESTART if differs or _clusters_differ(told.cluster, known.cluster) else Change.ACCEPT


def awaits_cluster(setup: Setup, known: NodeFacts, pinned: str, joined: str) -> bool:
    """Whether gossip must be queried again, because it has not named the cluster that this process must store."""
    if not known.identity.server:
        return not joined and setup.has_sole_role and setup.gossip is not Address.SOCKET
    return not pinned and (setup.gossip is not Address.SOCKET or bool(known.cluster))


def is_namesake(setup: Setup, known: NodeFacts, told: NodeFacts) -> bool:
    """Whether gossip has this node's ID in another cluster: the server was rebuilt, or it is another copy of the deployment. With a node
    key, only the server's own gossip responds."""
    return known.identity.id == told.identity.id and _clusters_differ(told.cluster, known.cluster) and not setup.has_node_key


def was_rebuilt(setup: Setup, survey: Survey | None) -> bool:
    """Tells a rebuilt server from another copy of the deployment, and from a node that this directory is foreign to. Those were already
    running beside this process's cluster, or have their own processes with its roles."""
    if survey is None or not setup.roles.isdisjoint({"consensus", "catalog"}):
        return False
    began_later = survey.new_for_s is not None and survey.new_for_s < survey.unseen_for_s
    roles = setup.roles - {"local"} or setup.roles  # gossip never forgets local
    return began_later and survey.is_source_in_cluster and survey.taken_roles.isdisjoint(roles)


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


def _has_data_of_another_node(setup: Setup, last: NodeFacts, told: NodeFacts) -> bool:
    """A client's gossip may have no lasting directory or name, so its registrations follow it within its cluster."""
    has_data = setup.has_sole_role and setup.gossip is not Address.SOCKET
    is_other_node = setup.derives_id or last.identity.name != told.identity.name
    may_follow = not (last.identity.server or told.identity.server or _clusters_differ(last.joined_cluster, told.joined_cluster))
    return has_data and is_other_node and not may_follow


def _may_be_stale(setup: Setup, wrong_for_s: float) -> bool:
    return setup.gossip is Address.NAME and wrong_for_s < STALE_NAME_S


def _clusters_differ(one: str, other: str) -> bool:
    return bool(one and other) and one != other
