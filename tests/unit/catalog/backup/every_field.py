"""A catalog with one record of each type, in which no field has its default. A new field gets a value without a change here."""

import enum
from collections.abc import Iterator, Mapping
from itertools import count
from types import UnionType
from typing import Any, get_args, get_origin

import msgspec

from rostra.catalog.core.state import CatalogState
from rostra.catalog.store.record_types import RECORDS
from rostra.common.backup.records import ServiceOnNode
from rostra.common.model.autopilot import AutopilotConfiguration
from rostra.common.model.catalog import Service
from rostra.common.model.key_history import sort_key_of
from rostra.common.model.keys import KeyValue

from ..helpers import Book

NODE_ID, SESSION_ID, POLICY_ID = (f"{digit * 8}-aaaa-4aaa-8aaa-aaaaaaaaaaaa" for digit in "123")
INDEX = 900
GIVEN: Mapping[str, object] = {
    "Node.name": "n", "Node.id": NODE_ID, "Coordinate.vector": (0.5,) * 8, "Service.id": "s", "Service.name": "web",
    "Service.kind": "connect-proxy", "Service.proxy": '{"Config":{"a":1.0,"b":[]},"DestinationServiceName":"db","Upstreams":[{"Other":1}]}',
    "Service.tags": ("t",), "Check.node": "n", "Check.check_id": "c", "Check.service_id": "s", "Check.service_name": "web",
    "Check.service_tags": ("t",), "Session.id": SESSION_ID, "Session.node": "n", "Session.ttl": "1h", "Session.node_checks": ("c",),
    "Session.service_checks": ("c",), "Session.checks": ("c",), "KeyValue.session": SESSION_ID, "KeyValue.flags": 2**64 - 1,
    "Policy.id": POLICY_ID, "Policy.rules": 'operator = "read"', "Role.id": POLICY_ID, "Link.id": POLICY_ID, "Link.name": "",
    "Token.accessor_id": NODE_ID, "Token.expiration_time_ns": 2**62 + 1, "AuthMethod.config": '{"b": 1.0, "a": [100000000000000000000]}',
    "BindingRule.id": NODE_ID, "PreparedQuery.id": NODE_ID, "PreparedQuery.session": SESSION_ID, "QueryTemplate.type": "name_prefix_match",
    "PastChange.key": sort_key_of(b"k", 5), "PastChange.before": KeyValue(b"", b"old", 3, modify_index=4), "PastChange.create_index": 0,
    "VersionStamp.author_kind": 3, "HistoryPrefix.keep": 7,
}  # fmt: skip
"""The values that cannot be just any. A stored link has no name, and a past change stores only a part of the key."""


def every_field() -> CatalogState:
    book, numbers = Book(), count(2)
    for _ in range(INDEX):
        book.state.skip(book.state.applied_index + 1, 1, 10**18)
    for row in RECORDS:
        record = _value(row.type, numbers)
        row.put(book.state.store, *row.from_record(ServiceOnNode("n", record) if row.type is Service else record))
        book.state.store.commit()
    book.state.autopilot = _value(AutopilotConfiguration, numbers)
    return book.state


def stored(state: CatalogState) -> list[Any]:
    """All records."""
    return [*(record for row in RECORDS for _, record in row.table(state.store).capture()), state.autopilot]


def types_in(value: Any) -> set[type[msgspec.Struct]]:
    """The types of a record and of its parts."""
    if isinstance(value, msgspec.Struct):
        return {type(value)} | types_in(msgspec.structs.astuple(value))
    parts = value.values() if isinstance(value, Mapping) else value if isinstance(value, tuple | list) else ()
    return {kind for part in parts for kind in types_in(part)}


def _value(kind: Any, numbers: Iterator[int], default: object = None) -> Any:
    origin, parts, number = get_origin(kind), get_args(kind), next(numbers)
    if origin is not None:
        item = _value(parts[1] if origin is Mapping else parts[0], numbers)
        return item if origin is UnionType else {"k": item} if origin is Mapping else (item,)
    if issubclass(kind, msgspec.Struct):
        fields = {f"{kind.__name__}.{field.name}": field for field in msgspec.structs.fields(kind)}
        return kind(*(GIVEN[name] if name in GIVEN else _value(field.type, numbers, field.default) for name, field in fields.items()))
    if issubclass(kind, enum.Enum):
        return next(member for member in kind if member is not default)
    return {str: f"text{number}", bytes: b"\xff\0%d" % number, int: number, float: number + 0.125, bool: default is not True}[kind]
