"""The types of records in the catalog's tables: one row for each in ``RECORDS``. Snapshots, backups and restores read this registry.

A new type needs a message in command.proto, a table in ``store``, and a row here. Records are written in the order of the rows. So a node
must come before its services, and a service before its checks.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, Generic, TypeAlias, TypeVar

from msgspec import Struct
from msgspec.structs import replace

from rostra.catalog.store.access_tables import ONLY, AccessTable, AccessTables, access_key
from rostra.catalog.store.key_store import KeyStore
from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.tables import Changing, Key, Table
from rostra.common.model.access import AuthMethod, BindingRule, Bootstrap, Policy, Role, Token
from rostra.common.model.access_rules import check_access_record
from rostra.common.model.catalog import Check, Node, Registration, Service
from rostra.common.model.key_rules import check_key, check_session
from rostra.common.model.keys import KeyValue
from rostra.common.model.proto import check_from_proto, check_to_proto, node_from_proto, node_to_proto, service_from_proto, service_to_proto
from rostra.common.model.proto_access import (
    auth_method_from_proto,
    auth_method_to_proto,
    binding_rule_from_proto,
    binding_rule_to_proto,
    bootstrap_from_proto,
    bootstrap_to_proto,
    policy_from_proto,
    policy_to_proto,
    role_from_proto,
    role_to_proto,
    token_from_proto,
    token_to_proto,
)
from rostra.common.model.proto_keys import key_value_from_proto, key_value_to_proto, session_from_proto, session_to_proto
from rostra.common.model.proto_queries import query_from_proto, query_to_proto
from rostra.common.model.queries import PreparedQuery
from rostra.common.model.query_rules import check_query
from rostra.common.model.rules import check_registration
from rostra.common.model.sessions import Session
from rostra.errors import BadRequest
from rostra.v1 import command_pb2

A = TypeVar("A", Policy, Role, Token, AuthMethod, BindingRule)
K = TypeVar("K")
R = TypeVar("R", bound=Changing)


Seen: TypeAlias = Mapping[str, set[Any]]
"""Keys of the records read so far, by the frame of their type."""


class RecordType(Struct, Generic[K, R], frozen=True):
    """One type of record. Keys are folded, as in the store."""

    frame: str
    """Its field in ``rostra.v1.StateFrame``."""
    plural: str
    """Its name in the summary of a backup."""
    type: type[R]
    table: Callable[[Store], Table[K, R] | KeyStore]
    put: Callable[[Store, K, R], None]
    to_frame: Callable[[K, R, Mapping[str, Node]], command_pb2.StateFrame]
    """The last argument is all nodes, by folded name."""
    from_frame: Callable[[command_pb2.StateFrame], tuple[K, R]]
    depends_on: Callable[[K, R], tuple[str, Any] | None]
    """Frame and key of the record that must exist before this one, if any."""
    check: Callable[[K, R, Seen], None]
    """Raises ``BadRequest`` for a record that no registration could have created."""


def _node_from_frame(frame: command_pb2.StateFrame) -> tuple[str, Node]:
    node = node_from_proto(frame.node)
    return fold(node.name), node


def _service_to_frame(key: Key, service: Service, nodes: Mapping[str, Node]) -> command_pb2.StateFrame:
    return command_pb2.StateFrame(service=command_pb2.ServiceRecord(node=nodes[key[0]].name, service=service_to_proto(service)))


def _service_from_frame(frame: command_pb2.StateFrame) -> tuple[Key, Service]:
    service = service_from_proto(frame.service.service)
    return (fold(frame.service.node), fold(service.id)), service


def _check_to_frame(key: Key, check: Check, nodes: Mapping[str, Node]) -> command_pb2.StateFrame:
    message = check_to_proto(check)
    message.status_since_ns = check.status_since_ns
    return command_pb2.StateFrame(check=message)


def _check_from_frame(frame: command_pb2.StateFrame) -> tuple[Key, Check]:
    check = replace(check_from_proto(frame.check), status_since_ns=frame.check.status_since_ns)
    return (fold(check.node), fold(check.check_id)), check


def _session_from_frame(frame: command_pb2.StateFrame) -> tuple[str, Session]:
    session = session_from_proto(frame.session)
    return fold(session.id), session


def _key_from_frame(frame: command_pb2.StateFrame) -> tuple[bytes, KeyValue]:
    record = key_value_from_proto(frame.key)
    return record.key, record


def _query_from_frame(frame: command_pb2.StateFrame) -> tuple[str, PreparedQuery]:
    query = query_from_proto(frame.query)
    return fold(query.id), query


def _check_node(key: str, node: Node, seen: Seen) -> None:
    if key in seen["node"]:
        raise BadRequest(f"node {node.name} is there twice", field="Node")
    check_registration(Registration(node, skip_node_update=True))


def _check_service(key: Key, service: Service, seen: Seen) -> None:
    if not service.id:
        raise BadRequest("Must provide service ID", field="Service.ID")
    check_registration(Registration(Node(key[0], ""), skip_node_update=True, service=service))


def _check_check(key: Key, check: Check, seen: Seen) -> None:
    if not check.check_id:
        raise BadRequest(f"a check of node {check.node} has no ID", field="Check.CheckID")
    if check.service_id and (key[0], fold(check.service_id)) not in seen["service"]:
        raise BadRequest(f"check {check.check_id} of node {check.node} is of a service that is not there", field="Check")
    check_registration(Registration(Node(check.node, ""), skip_node_update=True, checks=(check,)))


def _access_type(
    frame: str,
    plural: str,
    kind: type[A],
    table: Callable[[AccessTables], AccessTable[A]],
    to_proto: Callable[[A], Any],
    from_proto: Callable[[Any], A],
) -> RecordType[str, A]:
    """The row of a type of record of access control. They depend on none, because a link may lead nowhere."""

    def from_frame(message: command_pb2.StateFrame) -> tuple[str, A]:
        record = from_proto(getattr(message, frame))
        return access_key(record), record

    return RecordType(
        frame=frame,
        plural=plural,
        type=kind,
        table=lambda store: table(store.access),
        put=lambda store, key, record: table(store.access).set(key, record),
        to_frame=lambda key, record, nodes: command_pb2.StateFrame(**{frame: to_proto(record)}),
        from_frame=from_frame,
        depends_on=lambda key, record: None,
        check=lambda key, record, seen: check_access_record(record),
    )


RECORDS: Final[Sequence[RecordType[Any, Any]]] = (
    RecordType(
        frame="node",
        plural="nodes",
        type=Node,
        table=lambda store: store.nodes,
        put=Store.set_node,
        to_frame=lambda key, node, nodes: command_pb2.StateFrame(node=node_to_proto(node)),
        from_frame=_node_from_frame,
        depends_on=lambda key, node: None,
        check=_check_node,
    ),
    RecordType(
        frame="service",
        plural="services",
        type=Service,
        table=lambda store: store.services,
        put=Store.set_service,
        to_frame=_service_to_frame,
        from_frame=_service_from_frame,
        depends_on=lambda key, service: ("node", key[0]),
        check=_check_service,
    ),
    RecordType(
        frame="check",
        plural="checks",
        type=Check,
        table=lambda store: store.checks,
        put=Store.set_check,
        to_frame=_check_to_frame,
        from_frame=_check_from_frame,
        depends_on=lambda key, check: ("node", key[0]),
        check=_check_check,
    ),
    RecordType(
        frame="session",
        plural="sessions",
        type=Session,
        table=lambda store: store.sessions,
        put=lambda store, key, session: store.sessions.set(key, session),
        to_frame=lambda key, session, nodes: command_pb2.StateFrame(session=session_to_proto(session)),
        from_frame=_session_from_frame,
        depends_on=lambda key, session: ("node", fold(session.node)),
        check=lambda key, session, seen: check_session(session),
    ),
    RecordType(
        frame="key",
        plural="keys",
        type=KeyValue,
        table=lambda store: store.keys,
        put=lambda store, key, record: store.keys.load(record),
        to_frame=lambda key, record, nodes: command_pb2.StateFrame(key=key_value_to_proto(record)),
        from_frame=_key_from_frame,
        depends_on=lambda key, record: ("session", record.session) if record.session else None,
        check=lambda key, record, seen: check_key(record),
    ),
    _access_type("policy", "policies", Policy, lambda tables: tables.policies, policy_to_proto, policy_from_proto),
    _access_type("role", "roles", Role, lambda tables: tables.roles, role_to_proto, role_from_proto),
    _access_type(
        "auth_method", "auth methods", AuthMethod, lambda tables: tables.auth_methods, auth_method_to_proto, auth_method_from_proto
    ),
    _access_type(
        "binding_rule", "binding rules", BindingRule, lambda tables: tables.binding_rules, binding_rule_to_proto, binding_rule_from_proto
    ),
    _access_type("token", "tokens", Token, lambda tables: tables.tokens, token_to_proto, token_from_proto),
    RecordType(
        frame="access_bootstrap",
        plural="bootstraps",
        type=Bootstrap,
        table=lambda store: store.access.bootstraps,
        put=lambda store, key, bootstrap: store.access.bootstraps.set(key, bootstrap),
        to_frame=lambda key, bootstrap, nodes: command_pb2.StateFrame(access_bootstrap=bootstrap_to_proto(bootstrap)),
        from_frame=lambda frame: (ONLY, bootstrap_from_proto(frame.access_bootstrap)),
        depends_on=lambda key, bootstrap: None,
        check=lambda key, bootstrap, seen: None,
    ),
    RecordType(
        frame="query",
        plural="queries",
        type=PreparedQuery,
        table=lambda store: store.queries,
        put=lambda store, key, query: store.queries.set(key, query),
        to_frame=lambda key, query, nodes: command_pb2.StateFrame(query=query_to_proto(query)),
        from_frame=_query_from_frame,
        depends_on=lambda key, query: ("session", fold(query.session)) if query.session else None,
        check=lambda key, query, seen: check_query(query),
    ),
)
RECORD_OF_FRAME: Final = {each.frame: each for each in RECORDS}
