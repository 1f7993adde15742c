"""Decides whether the check results that the catalog has of a node can be trusted (docs/design/processes.md#trusting-a-nodes-results).

Only the leader decides this. A node states facts in its gossip tags, and ``witness`` adds what the leader observes itself. ``reconcile``
turns the decision into commands. This module is pure.

With separate data directories, gossip cannot detect that the host of the local role has rebooted.
"""

import enum

from rostra.catalog.store.store import Store, fold
from rostra.common.model.members import Member
from rostra.common.model.processes import AWAITS_TAG, LOCAL_TAG, OUTDATED_RESULTS, UNSENT_FAILURE, down_roles, misses_local
from rostra.common.model.troubles import reaches_no_server


class Trust(enum.Enum):
    """How far the check results of a node count."""

    TRUSTED = enum.auto()
    PENDING = enum.auto()
    """New results are expected. Until then, a healthy node stays healthy, and a critical one critical."""
    OUTDATED = enum.auto()
    """The node's services leave DNS. It keeps its sessions."""
    UNCHECKED = enum.auto()
    """Nothing runs the node's checks. It becomes critical, and loses its sessions."""


def trust_in(store: Store, member: Member, *, is_established: bool) -> Trust:
    """Returns the trust in the node of a living member.

    ``is_established`` is true if every agent has had time to connect to this leader. Until then, a node that reaches no server may only be
    recovering from an outage of the servers.
    """
    tags, awaited = member.tags, member.tags.get(AWAITS_TAG)
    if "local" in down_roles(tags):
        return Trust.UNCHECKED
    if LOCAL_TAG in tags:
        if not misses_local(tags, store.services_on(fold(member.name)), store.checks_on(fold(member.name))):
            return Trust.TRUSTED
        return Trust.PENDING if awaited else Trust.UNCHECKED
    if awaited == OUTDATED_RESULTS or (awaited == UNSENT_FAILURE and reaches_no_server(tags) and is_established):
        return Trust.OUTDATED
    return Trust.PENDING if awaited else Trust.TRUSTED
