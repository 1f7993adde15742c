"""A fast MessagePack encoding of records between rostra's processes. It is used for the instances in a one-shot read of a service, which is
a read without a subscription (docs/design/views.md#one-time-queries), and for the pages of lists.

A record is encoded as the list of its fields, which msgspec converts several times faster than protobuf. The encoding follows this
version's classes and is not stable, so it is used only between processes with the same ``LAYOUT``.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import cache
from itertools import starmap
from operator import attrgetter
from types import GenericAlias
from typing import Any, Final

from msgspec import DecodeError, Struct, msgpack
from msgspec.structs import astuple, fields

from rostra.common.model.catalog import NO_DEFINITION, Check, CheckDefinition, Node, Service, ServiceInstance
from rostra.common.model.topics import Entry
from rostra.errors import Unavailable

LAYOUT: Final = 1
"""The version of the encoding. Increment it when a field of these classes changes; a test checks that. It is never 0, which means that a
client reads only protobuf entries."""

_BEFORE_DEFINITION: Final = Check.__struct_fields__.index("definition")
_start_of_check: Final = attrgetter(*Check.__struct_fields__[:_BEFORE_DEFINITION])
_encode: Final = msgpack.Encoder(enc_hook=dict).encode  # the hook gets read-only mappings


def pack(entries: Sequence[Entry]) -> bytes:
    """Encodes the entries of a service's topic. Omits ``Check.status_since_ns``, as the protobuf encoding does."""
    rows = []
    for entry in entries:
        instance = entry.value
        assert isinstance(instance, ServiceInstance)
        rows.append((entry.key, entry.index, astuple(instance.node), astuple(instance.service), _check_rows(instance.checks)))
    return _encode(rows)


def unpack(data: bytes) -> tuple[Entry, ...]:
    """Decodes the result of ``pack``. Raises ``Unavailable`` for any other bytes."""
    rows = _rows(Entry, data)
    return tuple([Entry(key, index, _instance(node, service, checks)) for key, index, node, service, checks in rows])


def pack_page(page: Sequence[Any]) -> bytes:
    """Packs records of one type, at least one: nodes, summaries, instances, checks, keys or prepared queries."""
    if isinstance(page[0], Check):
        return _encode(_check_rows(page))
    if isinstance(page[0], ServiceInstance):
        return _encode([(astuple(each.node), astuple(each.service), _check_rows(each.checks)) for each in page])
    return _encode([*map(astuple, page)])


def unpack_page(record: type[Struct], data: bytes) -> list[Any]:
    """Decodes the result of ``pack_page`` for this type of record. Raises ``Unavailable`` for any other bytes."""
    rows = _rows(record, data)
    if record is Check:
        return _checks(rows)
    return [*starmap(_instance if record is ServiceInstance else record, rows)]


def _check_rows(checks: Iterable[Check]) -> list[tuple[Any, ...]]:
    return [
        (_start_of_check(each), None if each.definition is NO_DEFINITION else each.definition, each.create_index, each.modify_index)
        for each in checks
    ]


def _checks(rows: Iterable[Any]) -> list[Check]:
    make: Callable[..., Check] = Check
    return [make(*start, definition or NO_DEFINITION, created, modified) for start, definition, created, modified in rows]


def _instance(node: tuple[Any, ...], service: tuple[Any, ...], checks: list[Any]) -> ServiceInstance:
    return ServiceInstance(Node(*node), Service(*service), tuple(_checks(checks)))


def _rows(record: type[Struct], data: bytes) -> list[Any]:
    try:
        return _decoder(record)(data)
    except DecodeError, UnicodeDecodeError, RecursionError:
        raise Unavailable("the server sent records that cannot be decoded") from None


@cache
def _decoder(record: type[Struct]) -> Callable[[bytes], list[Any]]:
    """Returns a decoder that checks the type of each field. It is created on first use, so that an agent starts sooner."""
    check = (_row_type(Check, _BEFORE_DEFINITION), CheckDefinition | None, int, int)
    instance = (_row_type(Node), _row_type(Service), GenericAlias(list, GenericAlias(tuple, check)))
    nested: dict[type[Struct], tuple[Any, ...]] = {Check: check, ServiceInstance: instance, Entry: (str, int, *instance)}
    row = GenericAlias(tuple, nested[record]) if record in nested else _row_type(record)
    return msgpack.Decoder(GenericAlias(list, row)).decode


def _row_type(record: type[Struct], count: int | None = None) -> GenericAlias:
    return GenericAlias(tuple, tuple(field.type for field in fields(record)[:count]))
