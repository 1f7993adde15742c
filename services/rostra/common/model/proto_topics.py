"""Converts the entries of topics to protobuf messages and back. A new type of value needs a row here."""

from collections.abc import Callable, Sequence
from typing import Any, Final

from google.protobuf.message import Message
from msgspec import Struct

from rostra.common.model.access import TokenGrants
from rostra.common.model.catalog import Check, Node, Service, ServiceInstance, ServiceSummary
from rostra.common.model.keys import KeyValue
from rostra.common.model.proto import (
    check_from_proto,
    check_to_proto,
    instance_from_proto,
    instance_to_proto,
    node_from_proto,
    node_to_proto,
    service_from_proto,
    service_to_proto,
    summary_from_proto,
    summary_to_proto,
)
from rostra.common.model.proto_access import token_grants_from_proto, token_grants_to_proto
from rostra.common.model.proto_keys import key_value_from_proto, key_value_to_proto, session_from_proto, session_to_proto
from rostra.common.model.sessions import Session
from rostra.common.model.topics import Entry
from rostra.v1 import catalog_stream_pb2


class _EntryValue[V](Struct, frozen=True):
    """A type of value in topic entries. ``field`` is its field in ``rostra.v1.TopicEntry``."""

    field: str
    type: type[V]
    to_proto: Callable[[V], Message]
    from_proto: Callable[[Any], V]


_ENTRY_VALUES: Final[Sequence[_EntryValue[Any]]] = (
    _EntryValue("node", Node, node_to_proto, node_from_proto),
    _EntryValue("summary", ServiceSummary, summary_to_proto, summary_from_proto),
    _EntryValue("instance", ServiceInstance, instance_to_proto, instance_from_proto),
    _EntryValue("service", Service, service_to_proto, service_from_proto),
    _EntryValue("check", Check, check_to_proto, check_from_proto),
    _EntryValue("key_value", KeyValue, key_value_to_proto, key_value_from_proto),
    _EntryValue("session", Session, session_to_proto, session_from_proto),
    _EntryValue("grants", TokenGrants, token_grants_to_proto, token_grants_from_proto),
)
_BY_TYPE: Final = {each.type: each for each in _ENTRY_VALUES}
_BY_FIELD: Final = {each.field: each for each in _ENTRY_VALUES}


def entry_to_proto(entry: Entry) -> catalog_stream_pb2.TopicEntry:
    """Converts an entry. Raises ``KeyError`` for a value without a row in ``_ENTRY_VALUES``: an entry without a value would mean a
    deletion."""
    message = catalog_stream_pb2.TopicEntry(key=entry.key, index=entry.index)
    if entry.value is not None:
        row = _BY_TYPE[type(entry.value)]
        getattr(message, row.field).CopyFrom(row.to_proto(entry.value))
    return message


def entry_from_proto(message: catalog_stream_pb2.TopicEntry) -> Entry:
    field = message.WhichOneof("value")
    value = None if field is None else _BY_FIELD[field].from_proto(getattr(message, field))
    return Entry(message.key, message.index, value)
