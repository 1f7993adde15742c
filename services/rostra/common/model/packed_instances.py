"""The entries of a service as MessagePack, for the answers to questions (docs/design/views.md#first-questions).

A record is the list of its fields, which msgspec converts several times faster than protobuf. The bytes follow the classes of this version,
so they are no contract: they are used only between processes with the same ``LAYOUT``.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import cache
from operator import attrgetter
from types import GenericAlias
from typing import Any, Final

from msgspec import DecodeError, Struct, msgpack
from msgspec.structs import astuple, fields

from rostra.common.model.catalog import NO_DEFINITION, Check, CheckDefinition, Node, Service, ServiceInstance
from rostra.common.model.topics import Entry
from rostra.errors import Unavailable

LAYOUT: Final = 1
"""Raise it when a field of these classes changes; a test notices that. Never 0, which stands for an older client."""

_BEFORE_DEFINITION: Final = Check.__struct_fields__.index("definition")
_start_of_check: Final = attrgetter(*Check.__struct_fields__[:_BEFORE_DEFINITION])
_encode: Final = msgpack.Encoder(enc_hook=dict).encode  # the hook gets read-only mappings


def pack(entries: Sequence[Entry]) -> bytes:
    """Leaves out ``Check.status_since_ns``, as protobuf does."""
    rows = []
    for entry in entries:
        instance = entry.value
        assert isinstance(instance, ServiceInstance)
        checks = [
            (_start_of_check(each), None if each.definition is NO_DEFINITION else each.definition, each.create_index, each.modify_index)
            for each in instance.checks
        ]
        rows.append((entry.key, entry.index, astuple(instance.node), astuple(instance.service), checks))
    return _encode(rows)


def unpack(data: bytes) -> tuple[Entry, ...]:
    """Raises ``Unavailable`` if the bytes are not from ``pack``."""
    try:
        rows = _decoder()(data)
    except (DecodeError, UnicodeDecodeError, RecursionError):
        raise Unavailable("the server sent instances that cannot be decoded") from None
    entries = []
    for key, index, node, service, check_rows in rows:
        checks = tuple(map(_check, check_rows))
        entries.append(Entry(key, index, ServiceInstance(Node(*node), Service(*service), checks)))
    return tuple(entries)


def _check(row: tuple[Any, ...]) -> Check:
    start, definition, create_index, modify_index = row
    values: tuple[Any, ...] = (*start, definition or NO_DEFINITION, create_index, modify_index)
    return Check(*values)


@cache
def _decoder() -> Callable[[bytes], Any]:
    """Checks the type of each field. It is made at its first use, so that an agent starts sooner."""
    check = GenericAlias(tuple, (_row_type(Check, _BEFORE_DEFINITION), CheckDefinition | None, int, int))
    row = GenericAlias(tuple, (str, int, _row_type(Node), _row_type(Service), GenericAlias(list, check)))
    return msgpack.Decoder(GenericAlias(list, row)).decode


def _row_type(record: type[Struct], count: int | None = None) -> GenericAlias:
    return GenericAlias(tuple, tuple(field.type for field in fields(record)[:count]))
