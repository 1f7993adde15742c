"""Refuses a registration with the node ID of another living node. This happens if a machine image was cloned with its data folder.

For the catalog, a known ID under a new name is a renamed node, and the services of the old name are removed. So two living nodes with the
same ID would remove each other again and again. Therefore a living node keeps its ID, and the other node is refused.

The refusal comes before the log, because every version must apply what is in the log in the same way (see ``state``). This module is pure.
"""

from __future__ import annotations

from collections.abc import Mapping

from rostra.catalog.store.store import Store, fold
from rostra.common.model.catalog import SERF_HEALTH, HealthStatus, Node, Registration
from rostra.common.model.changes import Command, CommandGroup
from rostra.common.model.members import Member, MemberStatus
from rostra.errors import Conflict


def refuse_duplicate_id(command: Command, store: Store, members: Mapping[str, Member]) -> None:
    """Raises ``Conflict`` if the command registers a node with the ID of another living node. ``members``: the known LAN members by
    name."""
    match command:
        case CommandGroup():
            for part in command.commands:
                refuse_duplicate_id(part, store, members)
        case Registration(node=node) if node.id and not (command.skip_node_update and fold(node.name) in store.nodes):
            holder = store.node_with_id(node.id)
            if (
                holder is not None
                and fold(holder.name) != fold(node.name)
                and _is_alive(store, holder)
                and not _moved(holder, node, members)
            ):
                raise Conflict(
                    f'node ID "{node.id}" is that of node {holder.name} ({holder.address}), which is alive: one of the two runs on a copy '
                    "of the other's data folder"
                )
        case _:
            pass  # no other command gives a node an ID


def _is_alive(store: Store, node: Node) -> bool:
    """Whether gossip last reported the node as alive. False for a node that is not a member."""
    check = store.checks.get((fold(node.name), fold(SERF_HEALTH)))
    return check is not None and check.status is not HealthStatus.CRITICAL


def _moved(holder: Node, node: Node, members: Mapping[str, Member]) -> bool:
    """Whether the same agent was restarted under a new name, before gossip noticed that the old member is gone. It then has the same
    address, and a second agent at this address would have another port."""
    if holder.address != node.address:
        return False
    former, now = members.get(holder.name), members.get(node.name)
    return former is None or now is None or former.status is not MemberStatus.ALIVE or former.port == now.port
