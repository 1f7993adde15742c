"""Validates commands on keys, transactions and sessions before they are proposed to the log, as ``rules`` does for the catalog."""

from typing import Final

from rostra.common.model.catalog import Registration
from rostra.common.model.keys import (
    MAX_VALUE_BYTES,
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
)
from rostra.common.model.rules import UUID_LENGTH, check_name, check_registration, check_service_and_checks
from rostra.common.model.sessions import CreateSession, DestroySession, Session
from rostra.common.text.durations import parse_duration
from rostra.errors import BadRequest

MAX_OPERATIONS: Final = 128
"""The maximum number of operations in a transaction, as in Consul since 1.14."""
MAX_BOUND_CHECKS: Final = 1024
"""The maximum number of checks that a session can be bound to."""


def check_key(record: KeyValue) -> None:
    """Checks a key with its value."""
    if not record.key:
        raise BadRequest("Must provide key", field="key")
    _check_value(record.value)


def check_key_operation(operation: KeyOperation) -> None:
    """Checks an operation that is sent outside a transaction. It must be a write."""
    if not operation.verb.writes:
        raise BadRequest(f'the verb "{operation.verb.value}" is allowed only in a transaction', field="verb")
    _check_key_operation(operation)


def check_transaction(transaction: Transaction) -> None:
    """Checks all operations. Raises the first error."""
    if len(transaction.operations) > MAX_OPERATIONS:
        count = len(transaction.operations)
        raise BadRequest(f"Transaction contains too many operations ({count} > {MAX_OPERATIONS})", field="operations")
    for operation in transaction.operations:
        _check_operation(operation)


def find_errors(transaction: Transaction) -> tuple[OperationError, ...]:
    """Returns the errors of all operations that every catalog would refuse, whatever its state."""
    errors: list[OperationError] = []
    for number, operation in enumerate(transaction.operations):
        try:
            _check_operation(operation)
            _check_quoted_names(operation)
        except BadRequest as error:
            errors.append(OperationError(number, str(error)))
    return tuple(errors)


def value_sizes(command: object) -> list[int]:
    """Returns the sizes of the KV values that a command of any type carries."""
    if isinstance(command, Transaction):
        return [len(operation.value) for operation in command.operations if isinstance(operation, KeyOperation)]
    return [len(command.value)] if isinstance(command, KeyOperation) else []


def check_value_sizes(command: object, limit: int, server: str) -> None:
    """Checks a command against one server's value size limit. This happens before it is proposed, so the setting cannot affect how the log
    is applied."""
    size = max(value_sizes(command), default=0)
    if size > limit:
        raise BadRequest(
            f"the value of {size} bytes exceeds the limit of {limit} bytes (limits.kv_max_value_size on server {server})", field="value"
        )


def check_create_session(command: CreateSession) -> None:
    """Checks a new session."""
    check_session(command.session)


def check_destroy_session(command: DestroySession) -> None:
    """Checks the ID of a session, which need not exist."""
    if len(command.id) != UUID_LENGTH:
        raise BadRequest(f"failed session lookup: index error: UUID must be {UUID_LENGTH} characters", field="ID")


def check_session(session: Session) -> None:
    """Checks a session. The limits for its time to live are a setting of the servers, so they are not checked here."""
    if len(session.id) != UUID_LENGTH:
        raise BadRequest(f"the session ID must be a UUID of {UUID_LENGTH} characters", field="ID")
    if not session.node:
        raise BadRequest("Must provide Node", field="Node")
    check_name(session.node, "Node")
    check_name(session.name, "Name")
    if session.lock_delay_ns < 0:
        raise BadRequest("LockDelay must not be negative", field="LockDelay")
    checks = (*session.node_checks, *session.service_checks, *session.checks)
    if len(checks) > MAX_BOUND_CHECKS:
        raise BadRequest(f"a session can be bound to at most {MAX_BOUND_CHECKS} checks", field="Checks")
    for check in checks:
        check_name(check, "Checks")
    try:
        parse_duration(session.ttl or "0")
    except ValueError as error:
        raise BadRequest(f"Invalid Session TTL: {error}", field="TTL") from None


def _check_operation(operation: Operation) -> None:
    match operation:
        case KeyOperation():
            _check_key_operation(operation)
        case NodeOperation(CatalogVerb.SET | CatalogVerb.CAS, node):
            check_registration(Registration(node, skip_node_update=True))
        case ServiceOperation(CatalogVerb.SET | CatalogVerb.CAS, node_name, service):
            check_service_and_checks(node_name, service, ())
        case CheckOperation(CatalogVerb.SET | CatalogVerb.CAS, check):
            check_service_and_checks(check.node, None, (check,))
        case _:
            pass  # verbs that only name a record


def _check_quoted_names(operation: Operation) -> None:
    """Limits the length of the names that an error would quote, because the catalog stores the results of requests. Commands that are
    already in the log are exempt."""
    match operation:
        case KeyOperation(verb=KeyVerb.CHECK_SESSION):
            check_name(operation.session, "Session")
        case NodeOperation(CatalogVerb.GET | CatalogVerb.DELETE_CAS, node):
            check_name(node.name or node.id, "Node")
        case ServiceOperation(CatalogVerb.GET, node_name, service):
            check_name(node_name, "Node")
            check_name(service.id, "ServiceID")
        case CheckOperation(CatalogVerb.GET, check):
            check_name(check.node, "Node")
            check_name(check.check_id, "CheckID")
        case _:
            pass


def _check_key_operation(operation: KeyOperation) -> None:
    if not operation.key and operation.verb not in (KeyVerb.GET_TREE, KeyVerb.DELETE_TREE):
        raise BadRequest("Must provide key", field="key")
    _check_value(operation.value)


def _check_value(value: bytes) -> None:
    if len(value) > MAX_VALUE_BYTES:
        raise BadRequest(f"the value of {len(value)} bytes exceeds the limit of {MAX_VALUE_BYTES} bytes", field="value")
