"""Varies one field of a valid request."""

import enum
import time
from itertools import pairwise
from random import Random
from typing import Any, Final

from google.protobuf.descriptor import FieldDescriptor

from .contract import Path, inner_type, is_map, name_of

UUID: Final = "abcdef00-0000-4000-8000-00000000000f"
LONG: Final = "x" * 5000
MANY: Final = 130
"""More items than any limited list or map may have."""
_LARGEST: Final = {
    FieldDescriptor.CPPTYPE_UINT32: 2**32 - 1,
    FieldDescriptor.CPPTYPE_UINT64: 2**64 - 1,
    FieldDescriptor.CPPTYPE_INT64: 2**63 - 1,
    FieldDescriptor.CPPTYPE_DOUBLE: 1e300,
    FieldDescriptor.CPPTYPE_ENUM: 99,
}
_USUAL: Final[dict[str, list[Any]]] = {
    "datacenter": ["dc1"],
    "datacenters": ["dc1"],
    "targets": ["dc1"],
    "node": ["n1", "n2", "N1"],
    "Node.name": ["n1", "N1", "n2"],
    "near": ["n1", "n2", "_agent"],
    "address": ["127.0.0.9"],
    "client": ["127.0.0.9"],
    "Node.id": [UUID, UUID.upper()],
    "ListSessionsRequest.id": [UUID],
    "session": [UUID],
    "acquire": [UUID],
    "release": [UUID],
    "accessor_id": [UUID],
    "secret_id": [UUID],
    "ttl": ["1h"],
    "lock_delay_ns": [10**9],
    "dns_ttl": ["10s"],
    "wait_ms": [1],
    "WaitForLocalServiceRequest.timeout_ms": [1],
    "wait_index": [1],
    "ExecuteQueryRequest.limit": [20],
    "filter": ['Node == "n1"', '"a" in Tags', "Service.Port == 80", 'Name != "web"', '"a" in ServiceTags'],
    "proxy_json": ['{"DestinationServiceName":"db"}'],
    "Service.kind": ["connect-proxy"],
    "key": [b"a/1", b"a/", "a/ü %?".encode()],
    "separator": [b"/"],
    "sort": ["name", "latest"],
    "QueryTemplate.type": ["name_prefix_match"],
    "token_locality": ["local", "global"],
}
"""Plausible values, by the full or the short name of a field. Other fields get one by their type."""
_NEEDS: Final[dict[str, dict[str, Any]]] = {
    "Weights.warning": {"passing": 2},
    "CheckDefinition.h2ping_plaintext": {"h2ping": "127.0.0.1:1"},
    "Event.tag_filter": {"service_filter": "web"},
    "ServicePort.name": {"port": 80},
    "ServicePort.port": {"name": "a"},
    "ServicePort.default": {"name": "a", "port": 80},
}
"""Fields that are valid only together with others."""


class Kind(enum.Enum):
    USUAL = enum.auto()
    UNSET = enum.auto()
    ZERO = enum.auto()
    OVERSIZED = enum.auto()
    NEGATIVE = enum.auto()
    UPPER_CASE = enum.auto()


def kinds_of(field: FieldDescriptor) -> list[Kind]:
    """Returns the variants that differ on the wire. For a plain scalar, zero and unset are the same."""
    applies = {
        Kind.USUAL: not inner_type(field),
        Kind.UNSET: True,
        Kind.ZERO: field.has_presence or field.is_repeated,
        Kind.OVERSIZED: field.is_repeated or field.type not in (field.TYPE_BOOL, field.TYPE_MESSAGE),
        Kind.NEGATIVE: field.type in (field.TYPE_INT64, field.TYPE_DOUBLE),
        Kind.UPPER_CASE: field.type == field.TYPE_STRING,
    }
    return [kind for kind in Kind if applies[kind]]


def vary(message: Any, path: Path, kind: Kind, random: Random) -> None:
    """Changes the field at the end of the path, and creates the messages that lead to it."""
    field = path[-1]
    for step, following in pairwise(path):
        value = getattr(message, step.name)
        if is_map(step):
            message = value["wan"]
        elif step.is_repeated:
            message = max(value, key=lambda item: following in dict(item.ListFields())) if value else value.add()
        else:
            message = value
    if name_of(field) in _NEEDS:
        message.MergeFrom(type(message)(**_NEEDS[name_of(field)]))
    before = getattr(message, field.name)
    if kind is Kind.UNSET:
        if before:
            message.ClearField(field.name)
    elif kind is Kind.UPPER_CASE:
        if field.is_repeated:
            before[:] = [item.upper() for item in before]
        elif before and not before.startswith("{"):
            setattr(message, field.name, before.upper())
    elif field.is_repeated:
        _extend(before, field, kind, random)
    elif field.message_type:
        before.Clear()
        before.SetInParent()
    else:
        setattr(message, field.name, _scalar(field, kind, random))


def _extend(items: Any, field: FieldDescriptor, kind: Kind, random: Random) -> None:
    for number in range(MANY if kind is Kind.OVERSIZED else 1):
        key = "" if kind is Kind.ZERO else f"k{number}"
        if is_map(field) and inner_type(field):
            items.get_or_create(key)
        elif is_map(field):
            items[key] = key
        elif field.message_type:
            items.add()
            if kind is Kind.OVERSIZED:
                items[-1].CopyFrom(items[0])
        else:
            items.append(_scalar(field, Kind.USUAL if number else kind, random))


def _scalar(field: FieldDescriptor, kind: Kind, random: Random) -> Any:
    if kind is Kind.ZERO:
        return type(_usual(field, random))()
    if kind is Kind.NEGATIVE:
        return -1
    if kind is Kind.USUAL:
        return _usual(field, random)
    if field.type == field.TYPE_BYTES:
        return b"x" * (512 * 1024 + 1) if field.name == "value" else random.randbytes(5000) if field.name == "request_id" else LONG.encode()
    return _LARGEST.get(field.cpp_type, LONG)


def _usual(field: FieldDescriptor, random: Random) -> Any:
    if choices := _USUAL.get(name_of(field), _USUAL.get(field.name)):
        return random.choice(choices)
    if field.enum_type:
        return random.choice(list(field.enum_type.values)[1:]).number
    if field.name == "request_id":
        return random.randbytes(16)
    if field.cpp_type == field.CPPTYPE_STRING:
        text = random.choice(["web", "a"])
        return text.encode() if field.type == field.TYPE_BYTES else text
    if field.name.endswith("_ns"):
        return 3600 * 10**9 + (time.time_ns() if field.name.endswith(("time_ns", "at_ns")) else 0)
    if field.name.endswith(("_ms", "index")):
        return 3_600_000  # no timer fires during a run, and no record has this index
    return True if field.type == field.TYPE_BOOL else random.randint(1, 3)
