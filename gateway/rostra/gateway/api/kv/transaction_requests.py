"""Parses the body of ``PUT /v1/txn``: https://developer.hashicorp.com/consul/api-docs/txn"""

from collections.abc import Callable, Sequence
from enum import Enum
from typing import Annotated, ClassVar, NamedTuple

from msgspec import Meta, field
from msgspec.structs import replace

from rostra.common.model.catalog import Node
from rostra.common.model.key_rules import MAX_OPERATIONS
from rostra.common.model.keys import (
    CatalogVerb,
    CheckOperation,
    KeyOperation,
    KeyVerb,
    NodeOperation,
    Operation,
    OperationError,
    ServiceOperation,
    Transaction,
)
from rostra.common.text.base64_text import decode_base64
from rostra.gateway.api.discovery.payloads import TENANCY_FIELDS, CatalogCheckBody, CatalogServiceBody, LocalityBody
from rostra.gateway.api.discovery.registrations import catalog_check, catalog_service, locality, refuse_session_type
from rostra.gateway.http.bodies import Body, decode_body
from rostra.gateway.http.request import MAX_INDEX
from rostra.gateway.http.response import HttpError

Number = Annotated[int, Meta(ge=0)]
"""A number of 64 bits; ``_in_range`` checks the upper bound."""
Base64 = Annotated[str, Meta(extra_json_schema={"contentEncoding": "base64"})]
Byte = Annotated[int, Meta(ge=0, le=255)]


class KeyBody(Body):
    """An operation on a key. ``Value`` is in base64, or a list of its bytes."""

    unsupported: ClassVar = TENANCY_FIELDS

    verb: str = ""
    key: str = ""
    value: Base64 | list[Byte] = ""
    flags: Number = 0
    index: Number = 0
    session: str = ""


class NodeRecordBody(Body):
    """A node in a transaction."""

    unsupported: ClassVar = TENANCY_FIELDS
    ignored: ClassVar = frozenset({"createindex", "datacenter"})

    id: str = field(name="ID", default="")
    node: str = ""
    address: str = ""
    tagged_addresses: dict[str, str] = {}
    meta: dict[str, str] = {}
    locality: LocalityBody | None = None
    modify_index: Number = 0


class NodeBody(Body):
    """An operation on a node."""

    verb: str = ""
    node: NodeRecordBody = field(default_factory=NodeRecordBody)


class ServiceRecordBody(CatalogServiceBody):
    """A service in a transaction."""

    modify_index: Number = 0


class ServiceBody(Body):
    """An operation on a service."""

    verb: str = ""
    node: str = ""
    service: ServiceRecordBody = field(default_factory=ServiceRecordBody)


class CheckRecordBody(CatalogCheckBody):
    """A check in a transaction."""

    modify_index: Number = 0


class CheckBody(Body):
    """An operation on a check."""

    verb: str = ""
    check: CheckRecordBody = field(default_factory=CheckRecordBody)


class OperationBody(Body):
    """An operation of a transaction, with exactly one of these fields."""

    kv: KeyBody | None = field(name="KV", default=None)
    node: NodeBody | None = None
    service: ServiceBody | None = None
    check: CheckBody | None = None


class ParsedTransaction(NamedTuple):
    """A transaction, and the errors of operations with an unknown verb. ``only_reads`` is whether Consul would consider it read-only, which
    determines the format of the response."""

    transaction: Transaction
    errors: Sequence[OperationError]
    only_reads: bool


def parse_transaction(body: bytes) -> ParsedTransaction:
    """Parses the body. Raises 400 if the body is invalid, and 413 if it has too many operations."""
    bodies = decode_body(body, list[OperationBody], "Failed to parse body: ")
    if len(bodies) > MAX_OPERATIONS:
        raise HttpError(413, f"Transaction contains too many operations ({len(bodies)} > {MAX_OPERATIONS})")
    operations: list[Operation] = []
    errors: list[OperationError] = []
    only_reads = True
    for number, each in enumerate(each for each in bodies if each != OperationBody()):
        try:
            operation = _operation(each, number)
        except _UnknownVerbError as error:
            errors.append(OperationError(number, f'unknown {error.kind} verb "{error.verb}"'))
            only_reads = only_reads and error.kind == "KV"
        else:
            operations.append(operation)
            only_reads = only_reads and not operation.verb.writes
    return ParsedTransaction(Transaction(tuple(operations)), errors, only_reads)


class _UnknownVerbError(Exception):
    def __init__(self, kind: str, verb: str) -> None:
        super().__init__(verb)
        self.kind = kind
        self.verb = verb


def _verb[V: Enum](verbs: Callable[[str], V], kind: str, text: str) -> V:
    try:
        return verbs(text)
    except ValueError:
        raise _UnknownVerbError(kind, text) from None


def _operation(body: OperationBody, number: int) -> Operation:
    """Converts an operation to its domain value. If several kinds are set, the first one counts, as in Consul."""
    if body.kv is not None:
        key, value = body.kv, _bytes(body.kv.value, number)
        verb, flags, index = _verb(KeyVerb, "KV", key.verb), _in_range(key.flags, "Flags"), _in_range(key.index, "Index")
        return KeyOperation(verb, key.key.encode(), value, flags, index, key.session.lower())
    if body.node is not None:
        node = body.node.node
        record = Node(
            node.node,
            node.address,
            node.id,
            node.tagged_addresses,
            node.meta,
            modify_index=_in_range(node.modify_index),
            locality=locality(node.locality),
        )
        return NodeOperation(_verb(CatalogVerb, "Node", body.node.verb), record)
    if body.service is not None:
        service = replace(catalog_service(body.service.service), modify_index=_in_range(body.service.service.modify_index))
        return ServiceOperation(_verb(CatalogVerb, "Service", body.service.verb), body.service.node, service)
    assert body.check is not None
    return _check_operation(body.check.verb, body.check.check)


def _check_operation(verb: str, body: CheckRecordBody) -> CheckOperation:
    """Converts an operation on a check. It refuses to store a check that is tied to a session, which rostra does not support, but allows
    reading and deleting one."""
    is_stored = verb in (CatalogVerb.SET.value, CatalogVerb.CAS.value)
    if not is_stored:
        body = replace(body, definition=replace(body.definition, session_name=""))
    check = replace(catalog_check(body, ""), modify_index=_in_range(body.modify_index))
    if is_stored:
        refuse_session_type(check)
    return CheckOperation(_verb(CatalogVerb, "Check", verb), check)


def _bytes(value: str | list[int], number: int) -> bytes:
    try:
        return decode_base64(value) if isinstance(value, str) else bytes(value)
    except ValueError:
        raise HttpError(400, f"Failed to parse body: Invalid base64 encoded string at `[{number}].KV.Value`") from None


def _in_range(number: int, name: str = "ModifyIndex") -> int:
    if number > MAX_INDEX:
        raise HttpError(400, f"Failed to parse body: {name} exceeds the limit of {MAX_INDEX}")
    return number
