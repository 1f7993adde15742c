"""Applies transactions.

This is part of the state machine, so it must be deterministic (see ``state``). The operations run in order, and each sees the effect of the
earlier ones. A failed operation does not stop the run, so that every failure is reported; the caller then rolls everything back. The error
texts are those of Consul 1.8.7.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from msgspec.structs import replace

from rostra.catalog.core.key_commands import printable_key, write_key
from rostra.catalog.core.registrations import deregister, register_check, register_node, register_service
from rostra.catalog.core.session_commands import invalidate_lost_sessions
from rostra.catalog.store.moment import Moment
from rostra.catalog.store.sorted_records import end_of_prefix
from rostra.catalog.store.store import Store, fold, without_coordinate
from rostra.common.model.catalog import Check, Deregistration, Node, Service
from rostra.common.model.keys import (
    CatalogVerb,
    CheckOperation,
    KeyOperation,
    KeyValue,
    KeyVerb,
    NodeOperation,
    Operation,
    OperationError,
    ServiceOperation,
    Transaction,
    TransactionResult,
)
from rostra.errors import BadRequest, Conflict, NotFound, RostraError

MAX_RESULT_BYTES: Final = 2 * 1024 * 1024
"""Maximum size of the keys and values in a result. The last value may exceed it. The limit is fixed, because every server must apply a
transaction identically."""
KEY_OVERHEAD: Final = 64
"""Bytes that each key counts toward that limit in addition to its name and value."""

type Record = KeyValue | Node | Service | Check


def run(store: Store, moment: Moment, transaction: Transaction) -> TransactionResult:
    """Runs all operations. If the result has errors, the caller must undo the changes."""
    results: list[Record] = []
    errors: list[OperationError] = []
    budget = _ResultBudget()
    for number, operation in enumerate(transaction.operations):
        try:
            found = _run_one(store, moment, operation, budget)
            invalidate_lost_sessions(store, moment)
        except RostraError as error:
            errors.append(OperationError(number, str(error)))
        else:
            results += found
    return TransactionResult(errors=tuple(errors)) if errors else TransactionResult(tuple(results))


def rolled_back(result: TransactionResult) -> Conflict:
    """Returns the error for a transaction whose result has errors."""
    return Conflict(f"the transaction was rolled back: {result.errors[0].message}")


class _ResultBudget:
    """Tracks how many more bytes the result may contain."""

    def __init__(self) -> None:
        self._left = MAX_RESULT_BYTES

    def take(self, record: KeyValue) -> KeyValue:
        """Counts the record and returns it. Raises ``BadRequest`` if the result is already full."""
        if self._left < 0:
            raise BadRequest(f"the results exceed the limit of {MAX_RESULT_BYTES} bytes")
        self._left -= len(record.key) + len(record.value) + KEY_OVERHEAD
        return record


def _run_one(store: Store, moment: Moment, operation: Operation, budget: _ResultBudget) -> Sequence[Record]:
    match operation:
        case KeyOperation():
            if operation.verb.writes:
                written = write_key(store, moment, operation)
                return () if written is None else (budget.take(_without_value(written)),)
            return [budget.take(record) for record in _read_key(store, operation)]
        case NodeOperation():
            return _run_node(store, moment.index, operation)
        case ServiceOperation(verb, node_name, service):
            return _run_service(store, moment.index, verb, node_name, service)
        case CheckOperation(verb, check):
            return _run_check(store, moment, verb, check)


# --- keys ---


def _read_key(store: Store, operation: KeyOperation) -> Iterable[KeyValue]:
    key, verb = operation.key, operation.verb
    if verb is KeyVerb.GET_TREE:
        return (record for part in store.keys.below(key).parts(key, end_of_prefix(key)) for record in part)
    if not key:
        raise BadRequest("Must provide key", field="key")
    record = store.keys.get(key)
    match verb:
        case KeyVerb.CHECK_NOT_EXISTS:
            if record is not None:
                raise Conflict(f'key "{printable_key(key)}" exists')
            return ()
        case KeyVerb.GET_OR_EMPTY:
            return (record or KeyValue(key),)
        case KeyVerb.GET:
            if record is None:
                raise NotFound(f'key "{printable_key(key)}" doesn\'t exist')
            return (record,)
        case KeyVerb.CHECK_INDEX:
            if record is None:
                raise NotFound(f'failed to check index, key "{printable_key(key)}" doesn\'t exist')
            if record.modify_index != operation.index:
                found = f"current modify index {record.modify_index} != {operation.index}"
                raise Conflict(f'failed index check for key "{printable_key(key)}", {found}')
        case _:
            if record is None:
                raise NotFound(f'failed to check session, key "{printable_key(key)}" doesn\'t exist')
            if record.session != fold(operation.session):
                found = f'current session "{record.session}" != "{operation.session}"'
                raise Conflict(f'failed session check for key "{printable_key(key)}", {found}')
    return (_without_value(record),)


def _without_value(record: KeyValue) -> KeyValue:
    return replace(record, value=b"") if record.value else record


# --- the catalog ---


def node_of(store: Store, operation: NodeOperation) -> Node | None:
    """Returns the stored node that the operation reads, compares or deletes."""
    named = store.nodes.get(fold(operation.node.name))
    if not operation.node.id or (operation.name_first and named is not None):
        return named
    return store.node_with_id(operation.node.id)


def _run_node(store: Store, index: int, operation: NodeOperation) -> Sequence[Node]:
    verb, node = operation.verb, operation.node
    if not node.name and not node.id:
        raise BadRequest("Must provide node", field="Node")
    old = without_coordinate(node_of(store, operation))
    if _must_write(verb, old, node, f'node "{node.name or node.id}"'):
        register_node(store, index, node)
        old = store.node(fold(node.name))
    elif verb is not CatalogVerb.GET:
        if old is not None:
            deregister(store, Deregistration(old.name))
        return ()
    assert old is not None, "an existing node"
    return (old,)


def _run_service(store: Store, index: int, verb: CatalogVerb, node: str, service: Service) -> Sequence[Service]:
    key = fold(node), fold(service.id)
    old = store.services.get(key)
    if _must_write(verb, old, service, f'service "{service.id}" on node "{node}"'):
        _require_node(store, node)
        register_service(store, index, key[0], service)
        old = store.services.get(key)
    elif verb is not CatalogVerb.GET:
        if old is not None:
            deregister(store, Deregistration(node, service_id=service.id))
        return ()
    assert old is not None, "an existing service"
    return (old,)


def _run_check(store: Store, moment: Moment, verb: CatalogVerb, check: Check) -> Sequence[Check]:
    key = fold(check.node), fold(check.check_id)
    old = store.checks.get(key)
    if _must_write(verb, old, check, f'check "{check.check_id}" on node "{check.node}"'):
        node = _require_node(store, check.node)
        register_check(store, moment, key[0], node.name, replace(check, node=node.name))
        old = store.checks.get(key)
    elif verb is not CatalogVerb.GET:
        if old is not None:
            deregister(store, Deregistration(check.node, check_id=check.check_id))
        return ()
    assert old is not None, "an existing check"
    return (old,)


def _must_write(verb: CatalogVerb, old: Node | Service | Check | None, new: Node | Service | Check, description: str) -> bool:
    """Checks the condition of the verb. Returns whether the record is to be written."""
    index = 0 if old is None else old.modify_index
    match verb:
        case CatalogVerb.GET if old is None:
            raise NotFound(f"{description} doesn't exist")
        case CatalogVerb.CAS if index != new.modify_index:
            raise Conflict(f"failed to set {description}, index is stale")
        case CatalogVerb.DELETE_CAS if old is not None and index != new.modify_index:
            raise Conflict(f"failed to delete {description}, index is stale")
        case _:
            return verb in (CatalogVerb.SET, CatalogVerb.CAS)


def _require_node(store: Store, name: str) -> Node:
    node = store.nodes.get(fold(name))
    if node is None:
        raise BadRequest("Missing node registration", field="Node")
    return node
