"""Decides which replicas of DNS and the gateway are admitted, and how they are listed (docs/design/admission.md#replicas). Pure."""

from __future__ import annotations

from typing import Final

from rostra.catalog.store.store import Store, fold
from rostra.common.model.access import Invitation, Membership
from rostra.common.model.admission import EDGE_REPORT_S
from rostra.errors import BadRequest, PermissionDenied, Unavailable

SILENT_NS: Final = round(2 * EDGE_REPORT_S * 10**9)


def check_terms(terms: Invitation) -> None:
    """Raises ``BadRequest`` for an invitation that is for replicas, and also has terms of other machines."""
    if terms.for_edges and terms.for_servers:
        raise BadRequest("Edge: an invitation is either for replicas or for servers", field="Edge")
    if terms.for_edges and terms.policies:
        raise BadRequest("Policies: a replica registers no service, so it gets no policy", field="Policies")


def require_kind(terms: Invitation, *, is_edge: bool) -> None:
    """Raises ``PermissionDenied`` unless the invitation admits this kind of newcomer."""
    if terms.for_edges and not is_edge:
        raise PermissionDenied("this invitation admits only replicas (rostra dns or gateway with -servers): rostra invite makes another")
    if terms.for_servers and is_edge:
        raise PermissionDenied("this invitation is for servers: rostra invite -edge makes one for replicas")


def require_place(store: Store, name: str) -> None:
    """Raises unless a replica can have a record with this name. Its token could write a node of that name, so it replaces nothing."""
    if store.access.heritage is None:
        raise Unavailable("the leader has not stored the secrets yet; replicas need version 0.6 on all servers")
    if store.access.member(name) is not None or fold(name) in store.nodes:
        raise PermissionDenied(f"a member or a node has the name {name}, and a replica replaces none")


def edge_state(known: Membership, now_ns: int) -> str:
    """Returns ``reporting``, or ``silent`` once the replica has missed a report."""
    return "reporting" if abs(now_ns - known.renewed_ns) < SILENT_NS else "silent"
