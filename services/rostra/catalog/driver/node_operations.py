"""Rewrites a transaction before it is proposed, so that its writes find a node by its name, as single writes do. Pure.

The state machine prefers the ID, and must continue to do so for existing logs. A deletion is therefore proposed without its ID. A ``cas``
must store its ID, so it gets the flag ``name_first`` instead. That flag needs command level 8, a format version that older servers do not
support.
"""

from collections.abc import Callable

from msgspec.structs import replace

from rostra.catalog.core.transactions import node_of
from rostra.catalog.store.store import Store, fold
from rostra.common.model.changes import Command
from rostra.common.model.keys import CatalogVerb, NodeOperation, Transaction


def with_nodes_by_name(transaction: Transaction, store: Store) -> Transaction:
    """Returns a client's transaction as it is authorized and proposed. Its effect is the same even if ``store`` is outdated."""

    def by_name(operation: NodeOperation) -> NodeOperation:
        verb, node = operation.verb, operation.node
        if node.name and verb in (CatalogVerb.DELETE, CatalogVerb.DELETE_CAS):
            return NodeOperation(verb, replace(node, id=""))
        return NodeOperation(verb, node, name_first=verb is CatalogVerb.CAS and bool(node.id) and not _is_plain_update(operation, store))

    return _mapped(transaction, by_name)


def without_name_first(command: Command, store: Store) -> Command:
    """Returns the command without ``name_first``, for servers below level 8. An operation keeps the flag if it would otherwise find another
    node."""

    def older(operation: NodeOperation) -> NodeOperation:
        by_id = replace(operation, name_first=False)
        return by_id if node_of(store, by_id) is node_of(store, operation) else operation

    return _mapped(command, older) if isinstance(command, Transaction) else command


def _is_plain_update(operation: NodeOperation, store: Store) -> bool:
    """Whether the name and ID belong to the same node, and any later change to it would fail the ``cas``. Such a write needs no
    ``name_first``, and must not raise the level."""
    node, stored = operation.node, store.nodes.get(fold(operation.node.name))
    return stored is not None and fold(stored.id) == fold(node.id) and 0 < node.modify_index <= stored.modify_index


def _mapped(transaction: Transaction, change: Callable[[NodeOperation], NodeOperation]) -> Transaction:
    return Transaction(tuple(change(each) if isinstance(each, NodeOperation) else each for each in transaction.operations))
