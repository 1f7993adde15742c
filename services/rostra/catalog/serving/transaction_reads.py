"""What a caller may read by a transaction. Like in Consul, a result that it may not see is missing, and the positions of the others shift.
Pure."""

from __future__ import annotations

from typing import Final

from rostra.catalog.store.store import Store
from rostra.catalog.store.visibility import sees_check, sees_key, sees_node, service_name_of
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
"""Takes the place of an operation, so that the others keep their numbers."""


def without_clues(transaction: Transaction, caller: Caller) -> Transaction:
    """The same transaction, without the reads that can find nothing that the caller may see. Their errors would tell that there is no such
    record, or how large it is."""
    if caller.may_write_all:
        return transaction
    return Transaction(tuple(_FIND_NOTHING if _is_blind(operation, caller) else operation for operation in transaction.operations))


def visible_result(result: TransactionResult, caller: Caller, store: Store) -> TransactionResult:
    """The result without the records that the caller may not see."""
    if caller.may_write_all:
        return result
    return TransactionResult(tuple(record for record in result.results if _sees(caller, record, store)), result.errors)


def _is_blind(operation: Operation, caller: Caller) -> bool:
    """Depends on the permissions alone. An ID does not tell the name that the rules are about, so a caller that may read some names keeps
    its read by ID: the transaction must still fail if its own service is missing."""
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
    """Unlike in a list, a service and its checks need no right on their node."""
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
