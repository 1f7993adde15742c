"""The rules by which a process without gossip accepts a node as its own (docs/design/processes.md#identity-checks). Pure.

Each function takes the settings, the stored facts, gossip's facts and the elapsed time, and returns a decision that ``identity`` performs.
"""

from __future__ import annotations

import enum
from collections.abc import Collection, Mapping
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.model.identity import Identity
from rostra.common.model.members import Member

WAIT_S: Final = 3.0
"""Gossip gets this time to start too. The node may have a new address, and the process would then start twice."""
STALE_NAME_S: Final = 15.0
"""A name may lead to the wrong process for this long, because hosts that restart together can swap their addresses. A running process
waits as long before it takes a new node ID, because consensus may give gossip the former one back."""
FORGOTTEN_S: Final = 30.0
"""A consensus with an older log that has waited this long for its role is probably a forgotten predecessor. A rollback waits less."""
RESTART_S: Final = 60.0
"""Such a process leaves the free role alone for this long, so that the process with the current log can restart."""
_TOKEN_SLOTS: Final = {
    "dns": ("default", "dns"),
    "gateway": ("default", "agent_recovery"),
    "local": ("default", "agent", "agent_recovery", "config_file_service_registration"),
}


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
    has_node_key: bool = False
    has_log_in_memory: bool = False


class Survey(Struct, frozen=True):
    """What a process has found out after gossip named another cluster than its own."""

    taken_roles: frozenset[str]
    """The roles that gossip lists, whether their processes run or not. Processes of this one's cluster, as its former run, do not count."""
    is_source_in_cluster: bool
    """The service that this process reads from belongs to gossip's cluster too."""
    is_newer: bool
    """Gossip started without a pin, after this process last saw its own cluster."""


class Relation(enum.Enum):
    """How the node that gossip describes relates to the one that a process knows."""

    SAME = enum.auto()
    NEW_ID = enum.auto()
    """It has the same name, so gossip has lost its directory."""
    OTHER_CLUSTER = enum.auto()
    """The server was rebuilt, or it is another copy of the deployment."""
    OTHER_NODE = enum.auto()


class Decision(enum.Enum):
    """What a process does with gossip's response."""

    ACCEPT = enum.auto()
    ASK_AGAIN = enum.auto()
    RESTART = enum.auto()
    REFUSE = enum.auto()


def relation(setup: Setup, known: NodeFacts, told: NodeFacts) -> Relation:
    """A node is the same if it has the same ID, or the same name. With a node key, only the server's own gossip responds."""
    was, now = known.identity, told.identity
    if was.id != now.id and (was.name, was.datacenter) != (now.name, now.datacenter):
        return Relation.OTHER_NODE
    if clusters_differ(known.cluster, told.cluster) and not setup.has_node_key:
        return Relation.OTHER_CLUSTER
    return Relation.SAME if was.id == now.id else Relation.NEW_ID


def with_id_of_log(setup: Setup, known: NodeFacts | None, told: NodeFacts) -> NodeFacts:
    """Raft knows a server by its ID. So a process with a Raft log keeps that, and gossip takes it from the process's report."""
    if known is None or not known.has_log or relation(setup, known, told) is not Relation.NEW_ID:
        return told
    return replace(told, identity=replace(told.identity, id=setup.configured.get("node_id", known.identity.id)))


def at_start(setup: Setup, last: NodeFacts | None, told: NodeFacts, wrong_for_s: float, survey: Survey | None = None) -> Decision:
    """``last`` has the facts of the previous run. ``wrong_for_s`` is the time since gossip first described an unexpected node."""
    found = relation(setup, last or told, told)
    is_contradicted = bool(contradicted_key(setup, with_id_of_log(setup, last, told).identity))
    if (is_contradicted or found is not Relation.SAME) and setup.gossip is Address.NAME and wrong_for_s < STALE_NAME_S:
        return Decision.ASK_AGAIN
    is_other_copy = found is Relation.OTHER_CLUSTER and not was_rebuilt(setup, survey)
    has_foreign_data = found is Relation.OTHER_NODE and last is not None and _is_bound_to_node(setup, last, told)
    return Decision.REFUSE if is_contradicted or is_other_copy or has_foreign_data else Decision.ACCEPT


def while_running(
    setup: Setup, known: NodeFacts, told: NodeFacts, wrong_for_s: float, survey: Survey | None = None, *, is_confirmed: bool
) -> Decision:
    """``known`` has the facts that the roles were built with. Once gossip has confirmed them, the process follows only its own node."""
    if (told.identity, told.enforces) == (known.identity, known.enforces) and not clusters_differ(told.cluster, known.cluster):
        return Decision.ACCEPT
    if not is_confirmed:
        return Decision.RESTART
    match relation(setup, known, told):
        case Relation.SAME:
            follows = True
        case Relation.NEW_ID:
            follows = wrong_for_s >= STALE_NAME_S
        case Relation.OTHER_CLUSTER:
            follows = at_start(setup, known, told, wrong_for_s, survey) is Decision.ACCEPT
        case Relation.OTHER_NODE:
            follows = False
    return Decision.RESTART if follows and not setup.has_log_in_memory else Decision.ASK_AGAIN


def may_start_without_gossip(waited_s: float, wrong_for_s: float | None, *, was_refused: bool) -> bool:
    """``wrong_for_s`` is None if the name has never led to an unexpected node. ``was_refused``: another process had the sole role."""
    is_in_doubt = wrong_for_s is not None and wrong_for_s < 2 * STALE_NAME_S
    return waited_s >= WAIT_S and not is_in_doubt and not was_refused


def lacks_token(setup: Setup, last: NodeFacts | None, stored_slots: Collection[str]) -> bool:
    """Whether the API has replaced a token that the process uses, and only gossip has the new one."""
    used = {slot for role in setup.roles for slot in _TOKEN_SLOTS.get(role, ())}
    return last is not None and bool(used.intersection(last.token_slots).difference(stored_slots))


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


def awaits_cluster(setup: Setup, known: NodeFacts, told: NodeFacts) -> bool:
    """Whether gossip must be queried again, because it has not named the cluster that this process must store."""
    named = told.cluster if known.identity.server else told.joined_cluster
    return not named and (setup.gossip is not Address.SOCKET or bool(known.cluster))


def was_rebuilt(setup: Setup, survey: Survey | None) -> bool:
    """Tells a rebuilt server from another copy of the deployment, and from a node that this directory is foreign to. Those were already
    running beside this process's cluster, or have their own processes with its roles."""
    if survey is None or not setup.roles.isdisjoint({"consensus", "catalog"}):
        return False
    roles = setup.roles - {"local"} or setup.roles  # gossip never forgets local
    return survey.is_newer and survey.is_source_in_cluster and survey.taken_roles.isdisjoint(roles)


def contradicted_key(setup: Setup, identity: Identity) -> str:
    """Returns the first setting that names another node, or an empty string."""
    actual = values_by_key(identity)
    return next((key for key, value in setup.configured.items() if value.lower() != actual[key].lower()), "")


def values_by_key(identity: Identity) -> Mapping[str, str]:
    return {"node_name": identity.name, "node_id": identity.id, "datacenter": identity.datacenter}


def clusters_differ(one: str, other: str) -> bool:
    return bool(one and other) and one != other


def _is_bound_to_node(setup: Setup, last: NodeFacts, told: NodeFacts) -> bool:
    """A client's gossip may have no lasting directory or name, so its registrations follow it within its cluster."""
    has_data = not setup.roles.isdisjoint({"consensus", "local"}) and setup.gossip is not Address.SOCKET
    may_follow = not (last.identity.server or told.identity.server or clusters_differ(last.joined_cluster, told.joined_cluster))
    return has_data and not may_follow
