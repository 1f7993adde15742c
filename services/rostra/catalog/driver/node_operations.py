"""Rewrites a transaction before it is proposed, so that its writes find a node by its name, as single writes do. Pure.

The state machine prefers the ID, and must continue to do so for existing logs. A deletion is therefore proposed without its ID. A ``cas``
must store its ID, so it gets the flag ``name_first`` instead.
"""

from msgspec.structs import replace

from rostra.common.model.keys import CatalogVerb, NodeOperation, Transaction


def with_nodes_by_name(transaction: Transaction) -> Transaction:
    """Returns a client's transaction as it is authorized and proposed."""
    return Transaction(tuple(_by_name(each) if isinstance(each, NodeOperation) else each for each in transaction.operations))


def _by_name(operation: NodeOperation) -> NodeOperation:
    verb, node = operation.verb, operation.node
    if node.name and verb in (CatalogVerb.DELETE, CatalogVerb.DELETE_CAS):
        return NodeOperation(verb, replace(node, id=""))
    return NodeOperation(verb, node, name_first=verb is CatalogVerb.CAS and bool(node.id))
