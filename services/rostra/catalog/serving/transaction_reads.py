"""Limits a transaction's reads to what the caller may see. Pure.

As in Consul, a hidden record is omitted from the results, and the positions of the others shift.
"""

from typing import Final

from rostra.catalog.store.store import Store
from rostra.catalog.store.visibility import as_seen, sees_check, sees_key, sees_node, service_name_of
from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.model.catalog import Check, Node, Service
from rostra.common.model.keys import (
    CatalogVerb,
    CheckOperation,
    KeyOperation,
    KeyValue,
    KeyVerb,
    NodeOperation,
    Operation,
    ServiceOperation,
    Transaction,
    TransactionResult,
)

_FIND_NOTHING: Final = KeyOperation(KeyVerb.GET_TREE, b"\xff\x00rostra: no key begins like this")
"""A read that never finds anything. It replaces an operation, so that the others keep their numbers."""


def without_hidden_reads(transaction: Transaction, caller: Caller) -> Transaction:
    """Returns the transaction without the reads that cannot find anything visible to the caller.

    Their errors would reveal that a record does not exist, or how large it is.
    """
    if caller.may_write_all:
        return transaction
    return Transaction(tuple(_FIND_NOTHING if _reads_only_hidden(operation, caller) else operation for operation in transaction.operations))


def visible_result(result: TransactionResult, caller: Caller, store: Store) -> TransactionResult:
    """Returns the result without the records that the caller may not see."""
    if caller.may_write_all:
        return result
    visible = (as_seen(record, caller, store) for record in result.results if _sees(caller, record, store))
    return TransactionResult(tuple(visible), result.errors)


def _reads_only_hidden(operation: Operation, caller: Caller) -> bool:
    """Whether the operation is a read that cannot return anything visible to the caller, judging only by its permissions.

    Rules apply to names, which an ID does not reveal. A caller that may read some names therefore keeps its reads by ID: the transaction
    must still fail if the caller's own service is missing.
    """
    match operation:
        case KeyOperation(KeyVerb.GET | KeyVerb.GET_OR_EMPTY, key):
            return bool(key) and not sees_key(caller, key)
        case KeyOperation(KeyVerb.GET_TREE):
            return not caller.allows_any(Resource.KEY, Level.READ)
        case NodeOperation(CatalogVerb.GET, node) if node.id:
            return not caller.allows_any(Resource.NODE, Level.READ)
        case NodeOperation(CatalogVerb.GET, node):
            return bool(node.name) and not sees_node(caller, node.name)
        case ServiceOperation(CatalogVerb.GET):
            return not caller.allows_any(Resource.SERVICE, Level.READ)
        case CheckOperation(CatalogVerb.GET, check):
            return not sees_node(caller, check.node) and not caller.allows_any(Resource.SERVICE, Level.READ)
        case _:
            return False


def _sees(caller: Caller, record: KeyValue | Node | Service | Check, store: Store) -> bool:
    """Whether the caller may see the record. Unlike in a list, a service and its checks need no permission on their node."""
    match record:
        case KeyValue():
            return sees_key(caller, record.key)
        case Node():
            return sees_node(caller, record.name)
        case Service():
            return caller.allows(Resource.SERVICE, Level.READ, record.name)
        case Check() if record.service_id:
            return caller.allows(Resource.SERVICE, Level.READ, service_name_of(record, store))
        case Check():
            return sees_check(caller, record, store)
