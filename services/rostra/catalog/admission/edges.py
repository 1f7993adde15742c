"""Decides whether a replica is admitted, and which state is listed for it. No I/O.

A replica, or *edge*, is a DNS or gateway process without a node and without gossip. It shows that it is alive through *reports*, which are
stored in the log, and *heartbeats*, which only the leader remembers.

A replica receives no gossip key or policy, because its invitation is stored on many hosts. Rotations and backups do not wait for it,
because most records may belong to replicas that no longer exist. It removes its record after a clean stop, so a remaining record indicates
a failure.
"""

from collections.abc import Iterable
from typing import Final

from msgspec import Struct

from rostra.catalog.store.store import Store, fold
from rostra.common.model.access import Invitation, Membership
from rostra.common.model.admission import AWAITS_RESTORE, EDGE_REPORT_S, HEARTBEAT_TIMEOUT_S
from rostra.common.model.members import Member
from rostra.common.model.troubles import awaits_restore
from rostra.errors import BadRequest, PermissionDenied, Unavailable

SILENT_AFTER_NS: Final = round(2 * EDGE_REPORT_S * 10**9)


class ReplicaFailures(Struct, frozen=True):
    """The case-folded names of the replicas whose heartbeats have stopped, and of those that cannot reach any server port."""

    overdue: frozenset[str] = frozenset()
    disconnected: frozenset[str] = frozenset()


def check_terms(terms: Invitation) -> None:
    """Raises ``BadRequest`` for an invitation for replicas that is also for servers, or that has policies."""
    if terms.for_edges and terms.for_servers:
        raise BadRequest("Edge: an invitation cannot be for both replicas and servers", field="Edge")
    if terms.for_edges and terms.policies:
        raise BadRequest("Policies: not allowed for replicas, which do not register services", field="Policies")


def require_kind(terms: Invitation, *, is_edge: bool) -> None:
    """Raises ``PermissionDenied`` unless the invitation admits this kind of joining node."""
    if terms.link:
        raise PermissionDenied("this invitation is for a link, not a node: create another with rostra invite")
    if terms.for_edges and not is_edge:
        raise PermissionDenied(
            "this invitation admits only replicas (rostra dns or gateway with -servers): create another with rostra invite"
        )
    if terms.for_servers and is_edge:
        raise PermissionDenied("this invitation is for servers: create one for replicas with rostra invite -edge")


def require_name_for_replica(store: Store, name: str) -> None:
    """Raises unless a replica may be admitted under this name. The name must be unused, because its token can write that node."""
    if store.access.cluster_secrets is None:
        raise Unavailable("cannot admit replicas until the leader has stored the cluster secrets: check that all servers are running")
    if store.access.member(name) is not None or fold(name) in store.nodes:
        raise PermissionDenied(f"the name {name} is in use by a member or a node, which a replica cannot replace")


def require_data(servers: Iterable[Member]) -> None:
    """Raises ``Unavailable`` while the cluster awaits its restore: a replica would report that no service has instances."""
    if any(awaits_restore(server.tags) for server in servers):
        raise Unavailable(AWAITS_RESTORE)


def edge_state(name: str, known: Membership, failures: ReplicaFailures, now_ns: int) -> str:
    """Returns ``reporting``, ``disconnected`` or ``silent``. A recent report makes up for missing heartbeats, because a replica reports if
    no server records its heartbeat."""
    limit_ns = HEARTBEAT_TIMEOUT_S * 10**9 if fold(name) in failures.overdue else SILENT_AFTER_NS
    if abs(now_ns - known.renewed_ns) >= limit_ns:
        return "silent"
    return "disconnected" if fold(name) in failures.disconnected else "reporting"
