"""The types of records in the catalog's tables: one row for each in ``RECORDS``. Snapshots, backups and restores read this registry.

A new type needs a message in command.proto, a table in ``store``, a row here, and support in both backup formats
(``rostra.common.backup``). Records are written in the order of the rows. So a node must come before its services, and a service before its
checks.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from msgspec import Struct

from rostra.catalog.store.access_tables import SINGLETON_KEY, AccessTable, AccessTables, access_key
from rostra.catalog.store.key_history import KeyHistory
from rostra.catalog.store.key_store import KeyStore
from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.tables import Table, VersionedRecord
from rostra.common.backup.records import Record, ServiceOnNode
from rostra.common.model.access import AuthMethod, BindingRule, Bootstrap, Policy, Role, Token
from rostra.common.model.catalog import Check, Node, Service
from rostra.common.model.key_history import HistoryPrefix, PastChange
from rostra.common.model.keys import KeyValue
from rostra.common.model.links import ClusterLink
from rostra.common.model.queries import PreparedQuery
from rostra.common.model.sessions import Session


class RecordType[K, R: VersionedRecord](Struct, frozen=True):
    """One type of record. Names and IDs in keys are in lower case, as in the store."""

    frame: str
    """The name of its field in ``rostra.v1.StateFrame``, the message in which a snapshot stores one record."""
    type: type[R]
    table: Callable[[Store], Table[K, R] | KeyStore | KeyHistory]
    put: Callable[[Store, K, R], None]
    from_record: Callable[[Any], tuple[K, R]]
    """Converts a record of a backup to its key and its stored record."""
    to_record: Callable[[K, Any, Mapping[str, Node]], Record] = lambda key, record, nodes: record
    """The reverse of ``from_record``. The last argument maps lowercase names to nodes."""
    depends_on: Callable[[K, R], tuple[str, Any] | None] = lambda key, record: None
    """Returns the frame name and key of the record that must be loaded before this one, if any."""


def _access_type[A: (Policy, Role, Token, AuthMethod, BindingRule)](
    frame: str, kind: type[A], table: Callable[[AccessTables], AccessTable[A]]
) -> RecordType[str, A]:
    """Returns the row for a type of ACL record. These have no dependencies, because a reference to a policy or role may dangle."""
    return RecordType(
        frame=frame,
        type=kind,
        table=lambda store: table(store.access),
        put=lambda store, key, record: table(store.access).set(key, record),
        from_record=lambda record: (access_key(record), record),
    )


RECORDS: Final[Sequence[RecordType[Any, Any]]] = (
    RecordType(
        frame="node", type=Node, table=lambda store: store.nodes, put=Store.set_node, from_record=lambda node: (fold(node.name), node)
    ),
    RecordType(
        frame="service",
        type=Service,
        table=lambda store: store.services,
        put=Store.set_service,
        from_record=lambda placed: ((fold(placed.node), fold(placed.service.id)), placed.service),
        to_record=lambda key, service, nodes: ServiceOnNode(nodes[key[0]].name, service),
        depends_on=lambda key, service: ("node", key[0]),
    ),
    RecordType(
        frame="check",
        type=Check,
        table=lambda store: store.checks,
        put=Store.set_check,
        from_record=lambda check: ((fold(check.node), fold(check.check_id)), check),
        depends_on=lambda key, check: ("node", key[0]),
    ),
    RecordType(
        frame="session",
        type=Session,
        table=lambda store: store.sessions,
        put=lambda store, key, session: store.sessions.set(key, session),
        from_record=lambda session: (fold(session.id), session),
        depends_on=lambda key, session: ("node", fold(session.node)),
    ),
    RecordType(
        frame="key",
        type=KeyValue,
        table=lambda store: store.keys,
        put=lambda store, key, record: store.keys.load(record),
        from_record=lambda record: (record.key, record),
        depends_on=lambda key, record: ("session", record.session) if record.session else None,
    ),
    _access_type("policy", Policy, lambda tables: tables.policies),
    _access_type("role", Role, lambda tables: tables.roles),
    _access_type("auth_method", AuthMethod, lambda tables: tables.auth_methods),
    _access_type("binding_rule", BindingRule, lambda tables: tables.binding_rules),
    _access_type("token", Token, lambda tables: tables.tokens),
    RecordType(
        frame="access_bootstrap",
        type=Bootstrap,
        table=lambda store: store.access.bootstraps,
        put=lambda store, key, bootstrap: store.access.bootstraps.set(key, bootstrap),
        from_record=lambda bootstrap: (SINGLETON_KEY, bootstrap),
    ),
    RecordType(
        frame="query",
        type=PreparedQuery,
        table=lambda store: store.queries,
        put=lambda store, key, query: store.queries.set(key, query),
        from_record=lambda query: (fold(query.id), query),
        depends_on=lambda key, query: ("session", fold(query.session)) if query.session else None,
    ),
    RecordType(
        frame="history_prefix",
        type=HistoryPrefix,
        table=lambda store: store.history.prefixes,
        put=lambda store, key, prefix: store.history.set_prefix(key, prefix),
        from_record=lambda prefix: (prefix.prefix, prefix),
    ),
    RecordType(
        frame="past_change",
        type=PastChange,
        table=lambda store: store.history,
        put=lambda store, key, change: store.history.put(change),
        from_record=lambda change: (change.key, change),
    ),
    RecordType(
        frame="link",
        type=ClusterLink,
        table=lambda store: store.access.links,
        put=lambda store, key, link: store.access.links.set(key, link),
        from_record=lambda link: (link.name, link),
    ),
)
RECORD_OF_FRAME: Final = {each.frame: each for each in RECORDS}
