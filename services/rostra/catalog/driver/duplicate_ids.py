"""Rejects a write that would give one machine the node name or node ID of another (docs/design/catalog.md#node-identity). Pure.

Commands identify a node by its name, so a second machine with that name would overwrite the first one's services. A known ID with a new
name counts as a rename, so two machines with copies of one data directory would keep removing each other.

This is checked before the command enters the log, because every version must apply a log entry in the same way (see ``state``).
"""

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from rostra.catalog.store.store import Store, fold
from rostra.common.model.addresses import same_host
from rostra.common.model.catalog import SERF_HEALTH, Deregistration, HealthStatus, Node, Registration
from rostra.common.model.changes import Command, CommandGroup
from rostra.common.model.keys import CatalogVerb, NodeOperation, Transaction
from rostra.common.model.members import Member, MemberStatus
from rostra.errors import Conflict

UNDECIDED_RETRY_S: Final = 1.0
"""The ``retry_after_s`` of a rejection that may be temporary, because gossip does not show the other machine alive."""

_LIVING: Final = (MemberStatus.ALIVE, MemberStatus.LEAVING)

type FindMembers = Callable[[str], Sequence[Member]]
"""Returns the LAN members with this name, ignoring case."""


class Sender(NamedTuple):
    """The agent that a write comes from.

    ``is_sync`` says that the write is known to describe an agent's own node, as reported by that agent or by gossip. Any other write may
    come from a user, so only its ID is compared.
    """

    name: str = ""
    id: str = ""
    is_sync: bool = False


def refuse_duplicate_id(command: Command, sender: Sender, store: Store, find_members: FindMembers | None) -> None:
    """Raises ``Conflict`` if the command takes the name or the ID of another machine. ``find_members`` is None if gossip is unavailable."""
    match command:
        case CommandGroup():
            for part in command.commands:
                refuse_duplicate_id(part, sender, store, find_members)
        case Transaction():
            for operation in command.operations:
                if isinstance(operation, NodeOperation) and operation.verb in (CatalogVerb.SET, CatalogVerb.CAS):
                    refuse_duplicate_id(Registration(operation.node), sender, store, find_members)
        case Registration(node=node) if node.id:
            holder = store.nodes.get(fold(node.name))
            if holder is not None and (holder.name, holder.id, holder.address) == (node.name, node.id, node.address):
                return  # the common case
            is_own = sender.is_sync or (node.name, node.id) == (sender.name, sender.id)
            if is_own or not (command.skip_node_update and holder is not None):
                _require_id(node, store, find_members, is_sync=sender.is_sync, is_own=is_own)
            if is_own:
                _require_name(node.name, node.id, store, find_members)
        case Deregistration(node=name) if sender.id and name == sender.name and (command.service_id or command.check_id):
            _require_name(name, sender.id, store, find_members)
        case _:
            pass  # no other command claims a node's identity


def _require_name(name: str, node_id: str, store: Store, find_members: FindMembers | None) -> None:
    """Raises ``Conflict`` if the name belongs to a machine with another ID.

    The node in the catalog keeps the name while its ``serfHealth`` is passing or gossip shows it alive. Otherwise gossip decides, which
    reserves a failed member's name for a while.
    """
    holder, node_id = store.nodes.get(fold(name)), fold(node_id)
    if holder is not None and fold(holder.id) == node_id:
        return
    members = [each for each in (find_members(name) if find_members is not None else ()) if _id(each)]
    living = {_id(each) for each in members if each.status in _LIVING}
    if holder is not None and holder.id and (fold(holder.id) in living or _is_passing(store, holder)):
        raise _name_reserved_error(name, holder, is_alive=fold(holder.id) in living)
    if node_id in living:
        return
    # A recalled member is one that gossip lists only because the catalog reported it missing, so it reserves no name.
    for other in members:
        if _id(other) != node_id and other.status is not MemberStatus.LEFT and not other.is_recalled:
            raise _name_reserved_error(name, Node(other.name, other.address, _id(other)), is_alive=other.status in _LIVING)


def _require_id(node: Node, store: Store, find_members: FindMembers | None, *, is_sync: bool, is_own: bool) -> None:
    """Raises ``Conflict`` if the ID belongs to another node that gossip shows alive.

    Users may give a node another address, but not another name: even a change of case removes its services and sessions. ``is_own`` says
    that the write comes from the agent that ``node`` describes.
    """
    holder = store.node_with_id(node.id)
    if holder is None or (not is_sync and holder.name == node.name):
        return
    if find_members is None:
        if _is_passing(store, holder) and not (is_own and same_host(holder.address, node.address)):
            raise Conflict(
                f'node ID "{node.id}" is in use by node {holder.name} ({holder.address}), and gossip is unavailable to check whether that '
                "node is alive",
                retry_after_s=UNDECIDED_RETRY_S,
            )
        return
    former = next((each for each in find_members(holder.name) if each.name == holder.name and _id(each) == fold(node.id)), None)
    if former is None or former.status not in _LIVING or _is_same_machine(former, node):
        return
    if not _is_renamed(former, node, find_members, is_own=is_own):
        raise Conflict(f'node ID "{node.id}" is in use by node {former.name} ({former.address}), which is alive in gossip')


def _is_renamed(former: Member, node: Node, find_members: FindMembers, *, is_own: bool) -> bool:
    """Whether the same agent was restarted under a new name before gossip noticed that the old member is gone.

    It then has the same address and port, whereas a second agent on that host would have another port. The later run has the higher
    incarnation.
    """
    if not same_host(former.address, node.address):
        return False
    current = next((each for each in find_members(node.name) if _is_same_machine(each, node) and each.status in _LIVING), None)
    if current is None:
        return is_own
    return former.port == current.port and former.incarnation <= current.incarnation


def _name_reserved_error(name: str, holder: Node, *, is_alive: bool) -> Conflict:
    text = f"Node name {name} is reserved by node {holder.id} with name {holder.name} ({holder.address})"
    return Conflict(text) if is_alive else Conflict(f"{text}, which may rejoin", retry_after_s=UNDECIDED_RETRY_S)


def _is_same_machine(member: Member, node: Node) -> bool:
    return member.name == node.name and _id(member) == fold(node.id) and same_host(member.address, node.address)


def _id(member: Member) -> str:
    return fold(member.tags.get("id", ""))


def _is_passing(store: Store, node: Node) -> bool:
    """Whether gossip last reported the node as alive. False for a node that is not a member."""
    check = store.checks.get((fold(node.name), fold(SERF_HEALTH)))
    return check is not None and check.status is not HealthStatus.CRITICAL
