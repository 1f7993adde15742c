"""Converts keys, transactions and sessions to protobuf messages and back. No I/O. Raises ``BadRequest`` for an unknown verb or kind."""

from typing import Final

from rostra.common.model.catalog import Check, Node, Service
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
from rostra.common.model.proto import (
    check_from_proto,
    check_to_proto,
    node_from_proto,
    node_to_proto,
    service_from_proto,
    service_to_proto,
)
from rostra.common.model.sessions import CreateSession, DestroySession, Session, SessionBehavior
from rostra.errors import BadRequest
from rostra.v1 import command_pb2, keys_pb2, sessions_pb2

_KEY_VERBS: Final = {verb: keys_pb2.KeyVerb.Value(f"KEY_VERB_{verb.name}") for verb in KeyVerb}
_KEY_VERB_OF: Final = {number: verb for verb, number in _KEY_VERBS.items()}
_CATALOG_VERBS: Final = {verb: keys_pb2.CatalogVerb.Value(f"CATALOG_VERB_{verb.name}") for verb in CatalogVerb}
_CATALOG_VERB_OF: Final = {number: verb for verb, number in _CATALOG_VERBS.items()}
_BEHAVIORS: Final = {each: sessions_pb2.SessionBehavior.Value(f"SESSION_BEHAVIOR_{each.name}") for each in SessionBehavior}
_BEHAVIOR_OF: Final = {number: each for each, number in _BEHAVIORS.items()}


def key_value_to_proto(record: KeyValue) -> keys_pb2.KeyValue:
    message = keys_pb2.KeyValue()
    fill_key_value(message, record)
    return message


def fill_key_value(message: keys_pb2.KeyValue, record: KeyValue) -> None:
    """Fills an empty message in place. For a nested message, this avoids the copy that protobuf makes at each level."""
    message.key = record.key
    message.value = record.value
    message.create_index = record.create_index
    message.modify_index = record.modify_index
    if record.flags or record.session or record.lock_index:
        message.flags = record.flags
        message.session = record.session
        message.lock_index = record.lock_index


def key_value_from_proto(message: keys_pb2.KeyValue) -> KeyValue:
    return KeyValue(
        message.key,
        message.value,
        message.flags,
        message.session,
        message.lock_index,
        message.create_index,
        message.modify_index,
    )


def key_operation_to_proto(operation: KeyOperation) -> keys_pb2.KeyOperation:
    return keys_pb2.KeyOperation(
        verb=_KEY_VERBS[operation.verb],
        key=operation.key,
        value=operation.value,
        flags=operation.flags,
        index=operation.index,
        session=operation.session,
    )


def key_operation_from_proto(message: keys_pb2.KeyOperation) -> KeyOperation:
    verb = _KEY_VERB_OF.get(message.verb)
    if verb is None:
        raise BadRequest(f"key verb {message.verb} is not supported by this version", field="verb")
    return KeyOperation(verb, message.key, message.value, message.flags, message.index, message.session)


def transaction_to_proto(transaction: Transaction) -> keys_pb2.Transaction:
    return keys_pb2.Transaction(operations=[_operation_to_proto(each) for each in transaction.operations])


def transaction_from_proto(message: keys_pb2.Transaction) -> Transaction:
    return Transaction(tuple(_operation_from_proto(each) for each in message.operations))


def _operation_to_proto(operation: Operation) -> keys_pb2.Operation:
    match operation:
        case KeyOperation():
            return keys_pb2.Operation(key=key_operation_to_proto(operation))
        case NodeOperation(verb, node, name_first):
            return keys_pb2.Operation(
                node=keys_pb2.NodeOperation(verb=_CATALOG_VERBS[verb], node=node_to_proto(node), name_first=name_first)
            )
        case ServiceOperation(verb, name, service):
            change = keys_pb2.ServiceOperation(verb=_CATALOG_VERBS[verb], node=name, service=service_to_proto(service))
            return keys_pb2.Operation(service=change)
        case CheckOperation(verb, check):
            return keys_pb2.Operation(check=keys_pb2.CheckOperation(verb=_CATALOG_VERBS[verb], check=check_to_proto(check)))


def _operation_from_proto(message: keys_pb2.Operation) -> Operation:
    match message.WhichOneof("kind"):
        case "key":
            return key_operation_from_proto(message.key)
        case "node":
            return NodeOperation(_catalog_verb(message.node.verb), node_from_proto(message.node.node), message.node.name_first)
        case "service":
            change = message.service
            return ServiceOperation(_catalog_verb(change.verb), change.node, service_from_proto(change.service))
        case "check":
            return CheckOperation(_catalog_verb(message.check.verb), check_from_proto(message.check.check))
        case _:
            raise BadRequest("the operation kind is not supported by this version", field="operations")


def _catalog_verb(number: int) -> CatalogVerb:
    verb = _CATALOG_VERB_OF.get(keys_pb2.CatalogVerb.ValueType(number))
    if verb is None:
        raise BadRequest(f"catalog verb {number} is not supported by this version", field="verb")
    return verb


def transaction_result_to_proto(result: TransactionResult) -> keys_pb2.TransactionResult:
    return keys_pb2.TransactionResult(
        results=[_record_to_proto(each) for each in result.results],
        errors=[keys_pb2.OperationError(operation=each.operation, message=each.message) for each in result.errors],
    )


def transaction_result_from_proto(message: keys_pb2.TransactionResult) -> TransactionResult:
    return TransactionResult(
        tuple(_record_from_proto(each) for each in message.results),
        tuple(OperationError(each.operation, each.message) for each in message.errors),
    )


def _record_to_proto(record: KeyValue | Node | Service | Check) -> keys_pb2.OperationResult:
    match record:
        case KeyValue():
            return keys_pb2.OperationResult(key=key_value_to_proto(record))
        case Node():
            return keys_pb2.OperationResult(node=node_to_proto(record))
        case Service():
            return keys_pb2.OperationResult(service=service_to_proto(record))
        case Check():
            return keys_pb2.OperationResult(check=check_to_proto(record))


def _record_from_proto(message: keys_pb2.OperationResult) -> KeyValue | Node | Service | Check:
    match message.WhichOneof("record"):
        case "key":
            return key_value_from_proto(message.key)
        case "node":
            return node_from_proto(message.node)
        case "service":
            return service_from_proto(message.service)
        case "check":
            return check_from_proto(message.check)
        case _:
            raise BadRequest("the result kind is not supported by this version", field="results")


def session_to_proto(session: Session) -> sessions_pb2.Session:
    return sessions_pb2.Session(
        id=session.id,
        name=session.name,
        node=session.node,
        lock_delay_ns=session.lock_delay_ns,
        behavior=_BEHAVIORS[session.behavior],
        ttl=session.ttl,
        node_checks=session.node_checks,
        service_checks=[sessions_pb2.SessionServiceCheck(id=check) for check in session.service_checks],
        checks=session.checks,
        create_index=session.create_index,
        modify_index=session.modify_index,
        owns_node=session.owns_node,
    )


def session_from_proto(message: sessions_pb2.Session) -> Session:
    return Session(
        id=message.id,
        node=message.node,
        name=message.name,
        lock_delay_ns=message.lock_delay_ns,
        behavior=_BEHAVIOR_OF.get(message.behavior, SessionBehavior.RELEASE),
        ttl=message.ttl,
        node_checks=tuple(message.node_checks),
        service_checks=tuple(check.id for check in message.service_checks),
        checks=tuple(message.checks),
        create_index=message.create_index,
        modify_index=message.modify_index,
        owns_node=message.owns_node,
    )


def create_session_to_proto(command: CreateSession) -> sessions_pb2.Session:
    return session_to_proto(command.session)


def create_session_from_proto(message: sessions_pb2.Session) -> CreateSession:
    return CreateSession(session_from_proto(message))


def destroy_session_to_proto(command: DestroySession) -> command_pb2.DestroySession:
    return command_pb2.DestroySession(id=command.id)


def destroy_session_from_proto(message: command_pb2.DestroySession) -> DestroySession:
    return DestroySession(message.id)
