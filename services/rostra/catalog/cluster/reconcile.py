"""Compares gossip's member list with the catalog, and returns the commands that correct the catalog (docs/architecture.md, "A member
fails").

A node is removed only if its member has left or been reaped (dropped by gossip after a long failure), and not before gossip has settled,
meaning that it has had time to learn of every member. Mere absence from the list neither removes a node nor makes it healthy (see
``missing_nodes``). Names are case-sensitive in gossip but not in the catalog, so several members can share one node name.

This module is pure; ``leader_loop`` proposes the commands.
"""

import enum
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.catalog.cluster.trust import Trust, trust_in
from rostra.catalog.store.store import Store, fold
from rostra.common.access.modes import NODE_TAG
from rostra.common.model.catalog import (
    CONSUL_SERVICE,
    OUTDATED_CHECK,
    SERF_HEALTH,
    UNCHECKED_OUTPUT,
    Check,
    Deregistration,
    HealthStatus,
    Node,
    Registration,
    Service,
)
from rostra.common.model.members import Member, MemberStatus
from rostra.common.model.processes import is_run_by_agent
from rostra.common.model.runners import RUNNER_CHECK
from rostra.common.model.servers import CLIENT_ROLE, ROLE_TAG, SERVER_ROLE, consul_service, is_rostra_agent, is_server, tagged_addresses
from rostra.common.model.troubles import reaches_no_server

HEALTH_NAME: Final = "Serf Health Status"
ALIVE_OUTPUT: Final = "Agent alive and reachable"
FAILED_OUTPUT: Final = "Agent not live or unreachable"
ISOLATED_OUTPUT: Final = "This runner gossips, but reaches no server."
OUTDATED_NAME: Final = "Health Checker"
OUTDATED_OUTPUT: Final = "The node's check results are outdated: its health checker is not running, or cannot reach a server."

_LIVING: Final = (MemberStatus.ALIVE, MemberStatus.LEAVING)


class ReconciliationKind(enum.Enum):
    """What happened to the member. The value is the text of the log line, in Consul's words."""

    ALIVE = "joined, marking health alive"
    FAILED = "failed, marking health critical"
    UNCHECKED = "is not running its checks, marking health critical"
    OUTDATED = "has outdated check results, marking its services critical"
    CHECKED = "is running its checks again"
    ISOLATED = "cannot reach any server, marking its runner critical"
    MISSING = "is not alive in gossip, marking health critical"
    LEFT = "left, deregistering"
    REAPED = "reaped, deregistering"

    @property
    def needs_confirmation(self) -> bool:
        """Whether the only evidence is the member's silence, which a partition of the leader's gossip also causes."""
        return self in (ReconciliationKind.FAILED, ReconciliationKind.MISSING, ReconciliationKind.REAPED)


class Reconciliation(Struct, frozen=True):
    """A command that makes the catalog agree with one member, and the reason."""

    kind: ReconciliationKind
    member: str
    command: Registration | Deregistration


def reconcile(
    store: Store,
    members: Iterable[Member],
    reaped: Mapping[str, Member],
    *,
    datacenter: str,
    own_name: str,
    settled: bool,
    named: Callable[[str], Iterable[Member]],
    is_trusted: Callable[[Member], bool] = lambda member: True,
    is_established: bool = False,
) -> Iterator[Reconciliation]:
    """Yields the changes that the catalog needs for ``members``, and for the members in ``reaped``.

    ``own_name`` is the leader's node. A leader never removes its own node; the next leader does. A recalled member is one that gossip lists
    only because the catalog reported it missing. Its grace period is already over, so it need not wait for gossip to settle, which may
    never happen on a server that stays alone.

    ``named`` returns all members with a name, ignoring case. The departure of one is ignored while another represents the node. A member
    for which ``is_trusted`` returns False can only cause the removal of a node that is already critical. ``is_established`` is that of
    ``trust_in``.
    """
    for member in members:
        if not is_rostra_agent(member.tags, datacenter):
            continue
        trusted = is_trusted(member)
        match member.status:
            case MemberStatus.ALIVE if trusted:
                yield from _isolated_runner(store, member)
                trust = trust_in(store, member, is_established=is_established)
                yield from _outdated_results(store, _stored_node(store, member), member.name, trust)
                change = _reconcile_alive(store, member, trust, datacenter)
            case _ if _has_successor(store, member, named, datacenter):
                change = None
            case MemberStatus.FAILED if settled and trusted:
                change = _reconcile_failed(store, member)
            case MemberStatus.LEFT if (settled or member.is_recalled) and member.name != own_name:
                change = _reconcile_gone(store, member, ReconciliationKind.LEFT, trusted=trusted)
            case _:
                change = None
        if change is not None:
            yield change
    for member in reaped.values():
        if (settled or member.is_recalled) and is_rostra_agent(member.tags, datacenter) and member.name != own_name:
            change = _reconcile_gone(store, member, ReconciliationKind.REAPED, trusted=is_trusted(member))
            if change is not None and not _has_successor(store, member, named, datacenter):
                yield change


def reconcile_without_gossip(store: Store, own_name: str, trust: Trust) -> list[Reconciliation]:
    """Returns the changes for the leader's own node while its gossip is down. A node without the results of an agent needs no mark."""
    if trust is Trust.OUTDATED and not any(map(is_run_by_agent, store.checks_on(fold(own_name)))):
        return []
    return list(_outdated_results(store, store.nodes.get(fold(own_name)), own_name, trust))


def departures_first(changes: Iterable[Reconciliation]) -> list[Reconciliation]:
    """Returns the changes in the order in which to propose them: registrations of living members come last.

    If a node was renamed, a change for its old member that was applied after the new name would bring the old name back.
    """
    return sorted(changes, key=lambda change: change.kind in (ReconciliationKind.ALIVE, ReconciliationKind.UNCHECKED))


def is_missing(store: Store, node: Node, same_name: Iterable[Member], datacenter: str) -> bool:
    """Whether the node has ``serfHealth``, and none of the members with its name is alive and has its node ID."""
    return not _is_represented(node, same_name, datacenter) and _health(store, node.name) is not None


def has_matching_id(node: Node, member: Member) -> bool:
    """Whether the node has the member's ID, or has no ID."""
    return not node.id or fold(node.id) == fold(member.tags.get("id", ""))


def reconcile_missing(nodes: Iterable[Node]) -> list[Reconciliation]:
    """Returns the changes that mark missing nodes critical. The nodes and their services stay registered."""
    return [_mark_critical(node, ReconciliationKind.MISSING) for node in nodes]


def as_member(store: Store, node: Node, datacenter: str) -> Member:
    """Returns a gossip member for a missing node, built from the catalog, which knows neither its gossip port nor its version."""
    tags = {ROLE_TAG: CLIENT_ROLE, "dc": datacenter, "id": node.id, "build": ""}
    if (service := store.services.get((fold(node.name), fold(CONSUL_SERVICE)))) is not None:
        tags |= {ROLE_TAG: SERVER_ROLE, "port": str(service.port)}
    return Member(node.name, node.address, 0, tags, MemberStatus.FAILED, incarnation=0)


def is_critical(store: Store, node: Node) -> bool:
    """Whether the node's ``serfHealth`` is critical."""
    return _health(store, node.name) is HealthStatus.CRITICAL


def has_unmarked_results(store: Store, member: Member) -> bool:
    """Whether the leader has yet to mark the member's check results as outdated."""
    if member.status is not MemberStatus.ALIVE or trust_in(store, member, is_established=False) is not Trust.OUTDATED:
        return False
    return any(_outdated_results(store, _stored_node(store, member), member.name, Trust.OUTDATED))


def _reconcile_alive(store: Store, member: Member, trust: Trust, datacenter: str) -> Reconciliation | None:
    """Returns the change that registers a living member, if one is needed. Its ``serfHealth`` is critical if nothing runs its checks."""
    old = store.nodes.get(fold(member.name))
    node = _node_from_member(old, member)
    service = consul_service(int(member.tags["port"]), member.tags.get("build", "")) if is_server(member.tags, datacenter) else None
    is_known = old is not None and (old.name, old.id, old.address) == (node.name, node.id, node.address)
    kind, check = ReconciliationKind.ALIVE, _serf_health(member.name, HealthStatus.PASSING, ALIVE_OUTPUT)
    stays_critical = trust is not Trust.TRUSTED and _health(store, member.name) is HealthStatus.CRITICAL
    if stays_critical or trust is Trust.UNCHECKED:
        kind, check = ReconciliationKind.UNCHECKED, _serf_health(member.name, HealthStatus.CRITICAL, UNCHECKED_OUTPUT)
    if is_known and _is_stored(store, check) and (service is None or _has_service(store, member, service)):
        return None
    # Its agent may register the node, with its metadata, before this command is applied. That registration must stay.
    skip_node_update = is_known or old is None
    command = Registration(node, skip_node_update=skip_node_update, service=service, checks=(check,))
    return Reconciliation(kind, member.name, command)


def _isolated_runner(store: Store, member: Member) -> Iterator[Reconciliation]:
    """Fails the check of a runner (an agent that runs checks for other nodes) that cannot reach a server to write its results.

    The other runners then take over its share. The runner's agent later restores the check.
    """
    check = store.checks.get((fold(member.name), RUNNER_CHECK))
    if check is None or check.status is HealthStatus.CRITICAL or not reaches_no_server(member.tags):
        return
    if (node := _stored_node(store, member)) is not None:
        failed = replace(check, node=node.name, status=HealthStatus.CRITICAL, output=ISOLATED_OUTPUT)
        yield Reconciliation(ReconciliationKind.ISOLATED, member.name, Registration(node, skip_node_update=True, checks=(failed,)))


def _outdated_results(store: Store, node: Node | None, member: str, trust: Trust) -> Iterator[Reconciliation]:
    """Adds a failing node check while the node's other results are outdated, as after a reboot. Unlike ``serfHealth``, it invalidates no
    session.

    The check stays until the results are trusted again. Only the leader may remove it: the member's tags change after the local role has
    synced, and the leader would add the check again in between.
    """
    if node is None:
        return
    has_check = (fold(node.name), OUTDATED_CHECK) in store.checks
    if trust is Trust.OUTDATED and not has_check:
        check = Check(node=node.name, check_id=OUTDATED_CHECK, name=OUTDATED_NAME, status=HealthStatus.CRITICAL, output=OUTDATED_OUTPUT)
        yield Reconciliation(ReconciliationKind.OUTDATED, member, Registration(node, skip_node_update=True, checks=(check,)))
    elif trust is Trust.TRUSTED and has_check:
        yield Reconciliation(ReconciliationKind.CHECKED, member, Deregistration(node.name, check_id=OUTDATED_CHECK))


def _node_from_member(old: Node | None, member: Member) -> Node:
    """Returns the node with the name, address and ID from gossip. Its other fields are preserved unless the node ID has changed."""
    node = Node(member.name, member.address, member.tags.get("id", ""), tagged_addresses(member.address))
    if old is None or (old.id and fold(old.id) != fold(node.id)):
        return node
    # A registration sets neither the indexes nor the coordinate.
    updated = replace(old, name=node.name, address=node.address, id=node.id, create_index=0, modify_index=0, coordinate=None)
    if old.address == node.address:
        return updated
    other_addresses = {tag: address for tag, address in old.tagged_addresses.items() if not tag.startswith("lan")}
    return replace(updated, tagged_addresses={**node.tagged_addresses, **other_addresses})


def _reconcile_failed(store: Store, member: Member) -> Reconciliation | None:
    """Returns the change that marks the node critical, if one is needed. The node and its services stay registered."""
    node = _stored_node(store, member)
    return None if node is None or is_critical(store, node) else _mark_critical(node, ReconciliationKind.FAILED)


def _mark_critical(node: Node, kind: ReconciliationKind) -> Reconciliation:
    check = _serf_health(node.name, HealthStatus.CRITICAL, FAILED_OUTPUT)
    return Reconciliation(kind, node.name, Registration(node, skip_node_update=True, checks=(check,)))


def _reconcile_gone(store: Store, member: Member, kind: ReconciliationKind, *, trusted: bool) -> Reconciliation | None:
    """Returns the change that removes the member's node, or a critical node with exactly the member's name.

    The second case is a node that another machine with the same name has displaced in gossip. Gossip has one record per name, so that node
    has no member of its own that could leave or be reaped. The only evidence of its death is silence, so it counts as reaped, which the
    other servers must confirm.
    """
    node = store.nodes.get(fold(member.name))
    if node is None:
        return None
    if trusted and _stored_node(store, member) is not None:
        return Reconciliation(kind, member.name, Deregistration(node.name))
    if node.name == member.name and is_critical(store, node):
        return Reconciliation(ReconciliationKind.REAPED, member.name, Deregistration(node.name))
    return None


def _has_successor(store: Store, member: Member, named: Callable[[str], Iterable[Member]], datacenter: str) -> bool:
    """Whether a living member represents the node with this member's name. Names are case-sensitive in gossip, but not in the catalog."""
    node = store.nodes.get(fold(member.name))
    return node is not None and _is_represented(node, named(member.name), datacenter)


def _is_represented(node: Node, same_name: Iterable[Member], datacenter: str) -> bool:
    return any(each.status in _LIVING and is_rostra_agent(each.tags, datacenter) and has_matching_id(node, each) for each in same_name)


def _stored_node(store: Store, member: Member) -> Node | None:
    """Returns the member's node, or None if there is none or a different node now has that name.

    A node with neither an ID nor ``serfHealth`` never belonged to a member; it was registered later under the same name.
    """
    node = store.nodes.get(fold(member.name))
    if node is None or not has_matching_id(node, member) or (not node.id and _health(store, node.name) is None):
        return None
    return node


def _health(store: Store, name: str) -> HealthStatus | None:
    check = store.checks.get((fold(name), fold(SERF_HEALTH)))
    return None if check is None else check.status


def _is_stored(store: Store, check: Check) -> bool:
    """Whether the node's stored ``serfHealth`` has the status of ``check``, and also its output if it is not passing."""
    old = store.checks.get((fold(check.node), fold(SERF_HEALTH)))
    return old is not None and old.status is check.status and (check.status is HealthStatus.PASSING or old.output == check.output)


def _serf_health(node: str, status: HealthStatus, output: str) -> Check:
    return Check(node=node, check_id=SERF_HEALTH, name=HEALTH_NAME, status=status, output=output)


def _has_service(store: Store, member: Member, wanted: Service) -> bool:
    """Whether the member's node has this service. Name and port are compared, because other agents find servers by them.

    Without access control, the node's agent maintains the rest. It may have another version, and the two would overwrite each other.
    """
    service = store.services.get((fold(member.name), fold(CONSUL_SERVICE)))
    if service is None or (service.name, service.port) != (wanted.name, wanted.port):
        return False
    return NODE_TAG not in member.tags or service.meta == wanted.meta
