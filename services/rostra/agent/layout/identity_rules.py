"""Decides whether a process without gossip accepts the node that ``-gossip`` leads to (docs/design/processes.md#identity-checks).

The functions perform no I/O. They compare the facts that the process has stored with those that the gossip process reports, and return a
decision that ``identity`` carries out.

A server's gossip process *pins* its cluster: it remembers the cluster ID. A *sole role* (consensus or local) may run only once per node, so
a second process with it is *refused* until its predecessor stops. A server is *rebuilt* if it was set up again with a new cluster. A *node
key* is a private key that all processes of one server share.

A process stores the time of its last contact with gossip only when it stops or loses the connection. If it was killed, it uses the time of
its last start instead, and may mistake a copy of the deployment that started since then for a rebuilt server.
"""

import enum
from collections.abc import Mapping
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.model.identity import Identity
from rostra.common.model.members import Member

GOSSIP_WAIT_S: Final = 3.0
"""How long to wait for gossip before starting without it. If the node has a new address, an earlier start would need a restart."""
STALE_NAME_S: Final = 15.0
"""How long a DNS name may lead to the wrong process, because hosts that restart together can swap addresses.

A running process waits equally long before it adopts a new node ID, because consensus may restore gossip's former ID.
"""
YIELD_FOR_S: Final = 60.0
"""How long a local process without the current registrations yields to one that has them, unless it accepts a registration first."""
_ROLES_WITH_TOKENS: Final = frozenset({"dns", "gateway", "local"})


class NodeFacts(Struct, frozen=True):
    """The facts that a process knows about its node. They are stored in ``ROLE.identity``."""

    identity: Identity
    enforces: bool = False
    """Whether gossip enforces ACLs although this process lacks the ``acl`` block."""
    servers: tuple[Member, ...] = ()
    """The live servers, with which a client's DNS and gateway can start without gossip."""
    has_log: bool = False
    """Whether consensus has joined a cluster. A server without a log must wait for gossip, or it might bootstrap a second cluster."""
    cluster: str = ""
    """The cluster that gossip has pinned, if any."""
    joined_cluster: str = ""
    """The cluster that a client has joined. Clients do not pin it."""
    seen_at_s: float = 0.0
    """The last known Unix time at which gossip still reported ``cluster``."""


class AddressKind(enum.Enum):
    """The kind of address in ``-gossip``."""

    SOCKET = enum.auto()
    IP = enum.auto()
    NAME = enum.auto()


class ProcessSetup(Struct, frozen=True, kw_only=True):
    """The settings that the rules depend on."""

    gossip: AddressKind
    roles: frozenset[str]
    """The roles of this process, as they appear in the node's process list."""
    configured: Mapping[str, str] = {}
    """The values of ``node_name``, ``node_id`` and ``datacenter``, where the user has set them."""
    has_node_key: bool = False
    has_log_in_memory: bool = False
    """Whether this is the consensus of a dev agent. A restart would lose its log."""
    has_own_tokens: bool = False
    """Whether the process has agent tokens that the API can replace. A DNS worker gets its token from its parent."""


class RebuildEvidence(Struct, frozen=True):
    """The evidence that a process collects when gossip reports another cluster than the stored one. ``was_rebuilt`` evaluates it."""

    taken_roles: frozenset[str]
    """The roles in gossip's process list, running or not. Processes of the stored cluster, such as this one's last run, do not count."""
    is_source_in_cluster: bool
    """Whether the service that this process reads from also belongs to gossip's cluster."""
    is_newer: bool
    """Whether gossip started without a pinned cluster after this process last saw its own cluster."""


class Relation(enum.Enum):
    """How the node that gossip describes relates to the one that a process knows."""

    SAME = enum.auto()
    NEW_ID = enum.auto()
    """The name is the same but the ID is new, so gossip has lost its data directory."""
    OTHER_CLUSTER = enum.auto()
    """The server was rebuilt, or it is another copy of the deployment."""
    OTHER_NODE = enum.auto()


class Decision(enum.Enum):
    """What a process does with gossip's response."""

    ACCEPT = enum.auto()
    ASK_AGAIN = enum.auto()
    """Keep the current facts, and query gossip again later."""
    RESTART = enum.auto()
    REFUSE = enum.auto()
    """Exit with an error."""


def compare_nodes(setup: ProcessSetup, known: NodeFacts, reported: NodeFacts) -> Relation:
    """Compares the stored node with the reported one. They are the same node if they have the same ID or the same name.

    With a node key, the clusters are not compared, because only the server's own gossip process can respond.
    """
    was, now = known.identity, reported.identity
    if was.id != now.id and (was.name, was.datacenter) != (now.name, now.datacenter):
        return Relation.OTHER_NODE
    if clusters_differ(known.cluster, reported.cluster) and not setup.has_node_key:
        return Relation.OTHER_CLUSTER
    return Relation.SAME if was.id == now.id else Relation.NEW_ID


def with_log_node_id(setup: ProcessSetup, known: NodeFacts | None, reported: NodeFacts) -> NodeFacts:
    """Returns gossip's facts, but with the stored node ID if this process has a Raft log and gossip has a new ID.

    Raft identifies a server by its ID, so the process keeps it, and gossip adopts it from the process's report.
    """
    if known is None or not known.has_log or compare_nodes(setup, known, reported) is not Relation.NEW_ID:
        return reported
    return replace(reported, identity=replace(reported.identity, id=setup.configured.get("node_id", known.identity.id)))


def decide_at_start(
    setup: ProcessSetup, last: NodeFacts | None, reported: NodeFacts, wrong_for_s: float, evidence: RebuildEvidence | None = None
) -> Decision:
    """Returns the decision for a starting process.

    ``last`` has the facts of the previous run. ``wrong_for_s`` is the time since gossip first reported an unexpected node.
    """
    found = compare_nodes(setup, last or reported, reported)
    is_contradicted = bool(contradicted_key(setup, with_log_node_id(setup, last, reported).identity))
    if (is_contradicted or found is not Relation.SAME) and setup.gossip is AddressKind.NAME and wrong_for_s < STALE_NAME_S:
        return Decision.ASK_AGAIN
    is_other_copy = found is Relation.OTHER_CLUSTER and not was_rebuilt(setup, evidence)
    has_foreign_data = found is Relation.OTHER_NODE and last is not None and _is_bound_to_node(setup, last, reported)
    return Decision.REFUSE if is_contradicted or is_other_copy or has_foreign_data else Decision.ACCEPT


def decide_while_running(
    setup: ProcessSetup,
    known: NodeFacts,
    reported: NodeFacts,
    wrong_for_s: float,
    evidence: RebuildEvidence | None = None,
    *,
    is_confirmed: bool,
    log_id: str = "",
) -> Decision:
    """Returns the decision for a running process. ``known`` has the facts that its roles were built with.

    Once gossip has confirmed these facts, the process restarts only for a change of its own node. ``log_id`` is the node ID of the Raft
    log, according to gossip's process list.
    """
    if (reported.identity, reported.enforces) == (known.identity, known.enforces) and not clusters_differ(reported.cluster, known.cluster):
        return Decision.ACCEPT
    if not is_confirmed:
        return Decision.RESTART
    match compare_nodes(setup, known, reported):
        case Relation.SAME:
            follows = True
        case Relation.NEW_ID:
            follows = (reported.identity.id == log_id and setup.gossip is not AddressKind.NAME) or wrong_for_s >= STALE_NAME_S
        case Relation.OTHER_CLUSTER:
            follows = decide_at_start(setup, known, reported, wrong_for_s, evidence) is Decision.ACCEPT
        case Relation.OTHER_NODE:
            follows = False
    return Decision.RESTART if follows and not setup.has_log_in_memory else Decision.ASK_AGAIN


def may_start_without_gossip(waited_s: float, wrong_for_s: float | None, *, was_refused: bool) -> bool:
    """Whether the process has waited long enough for gossip, and has no reason to distrust its stored facts.

    ``wrong_for_s`` is None if the name in ``-gossip`` has never led to an unexpected node. ``was_refused`` is true if another process had
    this one's sole role.
    """
    is_name_suspect = wrong_for_s is not None and wrong_for_s < 2 * STALE_NAME_S
    return waited_s >= GOSSIP_WAIT_S and not is_name_suspect and not was_refused


def needs_tokens_from_gossip(setup: ProcessSetup, *, shares_token_file: bool) -> bool:
    """Whether the process cannot rule out that a token with which it serves requests was replaced while it was down."""
    return setup.has_own_tokens and not shares_token_file and not _ROLES_WITH_TOKENS.isdisjoint(setup.roles)


def is_foreign(setup: ProcessSetup, last: NodeFacts | None, reported: NodeFacts) -> bool:
    """Whether the data directory certainly comes from another node, so that its tokens must not spread to this one."""
    return last is not None and compare_nodes(setup, last, reported) is Relation.OTHER_NODE and not _may_be_same_client(last, reported)


def may_have_predecessor(last: NodeFacts | None, reported: NodeFacts, *, was_refused: bool, has_missed_gossip: bool) -> bool:
    """Whether another process may still run this one's sole role, without having reconnected to a gossip process that just started."""
    is_new_in_old_cluster = last is None and bool(reported.cluster)
    return was_refused or (has_missed_gossip and is_new_in_old_cluster)


def awaits_cluster(setup: ProcessSetup, known: NodeFacts, reported: NodeFacts) -> bool:
    """Whether gossip must be queried again, because it has not yet reported the cluster that this process must store."""
    named = reported.cluster if known.identity.server else reported.joined_cluster
    return not named and (setup.gossip is not AddressKind.SOCKET or bool(known.cluster))


def was_rebuilt(setup: ProcessSetup, evidence: RebuildEvidence | None) -> bool:
    """Whether gossip reports another cluster because the server was rebuilt, so that this process should follow it.

    The alternatives are another copy of the deployment, and a node that this directory does not belong to. These were already running
    alongside the stored cluster, or have their own processes for these roles.
    """
    if evidence is None or not setup.roles.isdisjoint({"consensus", "catalog"}):
        return False
    roles = setup.roles - {"local"} or setup.roles  # gossip never drops local from its list, so that entry proves nothing
    return evidence.is_newer and evidence.is_source_in_cluster and evidence.taken_roles.isdisjoint(roles)


def contradicted_key(setup: ProcessSetup, identity: Identity) -> str:
    """Returns the first setting that contradicts ``identity``, or an empty string."""
    actual = values_by_key(identity)
    return next((key for key, value in setup.configured.items() if value.lower() != actual[key].lower()), "")


def values_by_key(identity: Identity) -> Mapping[str, str]:
    return {"node_name": identity.name, "node_id": identity.id, "datacenter": identity.datacenter}


def clusters_differ(one: str, other: str) -> bool:
    return bool(one and other) and one != other


def _is_bound_to_node(setup: ProcessSetup, last: NodeFacts, reported: NodeFacts) -> bool:
    """Whether the process has data that belongs to its former node, and so must not switch to another node."""
    has_data = not setup.roles.isdisjoint({"consensus", "local"}) and setup.gossip is not AddressKind.SOCKET
    return has_data and not _may_be_same_client(last, reported)


def _may_be_same_client(last: NodeFacts, reported: NodeFacts) -> bool:
    """A client's gossip process may have no persistent directory or name, so a client's data may follow it within the cluster."""
    return not (last.identity.server or reported.identity.server or clusters_differ(last.joined_cluster, reported.joined_cluster))
