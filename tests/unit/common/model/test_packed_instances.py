"""Packed instances arrive as they do in protobuf."""

import zlib
from annotationlib import Format, get_annotations
from typing import get_args

import pytest
from msgspec import Struct, msgpack
from msgspec.structs import fields

from rostra.common.model.catalog import (
    NO_SEGMENT,
    Check,
    CheckDefinition,
    HealthStatus,
    Locality,
    Node,
    Service,
    ServiceAddress,
    ServiceInstance,
    ServicePort,
    ServiceSummary,
    Weights,
)
from rostra.common.model.keys import KeyValue
from rostra.common.model.packed_instances import LAYOUT, pack, pack_page, unpack, unpack_page
from rostra.common.model.proto_topics import entry_from_proto, entry_to_proto
from rostra.common.model.queries import PreparedQuery, QueryFailover, QueryTemplate, ServiceQuery
from rostra.common.model.topics import Entry, Value
from rostra.errors import Unavailable

NODE = Node("nöde", "10.0.0.1", "id", {"wan": "192.0.2.1"}, NO_SEGMENT, 1, 2**64 - 1, locality=Locality("eu", "a"))
SERVICE = Service(
    "web-1", "web", tagged_addresses={"wan": ServiceAddress("::1", 1)}, port=80, weights=Weights(3, 0), ports=(ServicePort("http", 80),)
)
DEFINITION = CheckDefinition(http="http://web", header={"Accept": ("a", "b")}, interval_s=1.5)
CHECK = Check("nöde", "alive", "Alive", HealthStatus.WARNING, "notes", "output", "web-1", "web", ("v1",), "http", DEFINITION, 3, 4, 5)
ENTRY = Entry("key", 7, ServiceInstance(NODE, SERVICE, (Check("nöde", "plain", "plain"), CHECK)))


def layout_of(kind: object) -> list[object]:
    if isinstance(kind, type) and issubclass(kind, Struct):
        return [(field.name, get_annotations(kind, format=Format.STRING)[field.name], layout_of(field.type)) for field in fields(kind)]
    return [layout_of(each) for each in get_args(kind)]


def test_an_entry_arrives_as_it_does_in_protobuf() -> None:
    assert unpack(pack([ENTRY])) == (entry_from_proto(entry_to_proto(ENTRY)),)


def test_other_fields_need_another_layout() -> None:
    assert (LAYOUT, zlib.crc32(repr(layout_of(ServiceInstance)).encode())) == (1, 1602055988), "adapt pack and unpack, and raise LAYOUT"
    assert (LAYOUT, zlib.crc32(repr([layout_of(ServiceSummary), layout_of(KeyValue)]).encode())) == (1, 3021402991), "raise LAYOUT"
    assert (LAYOUT, zlib.crc32(repr(layout_of(PreparedQuery)).encode())) == (1, 1047647124), "raise LAYOUT"


def test_a_prepared_query_arrives_whole() -> None:
    service = ServiceQuery("web", QueryFailover(2, ("dc2",)), True, ("c",), "_ip", ("!a",), {"a": "b"}, written_empty=("Tags",))
    query = PreparedQuery("id", "q", "session", "token", QueryTemplate("name_prefix_match", "^q", True), service, "5s", 1, 2)
    assert unpack_page(PreparedQuery, pack_page([query])) == [query]


@pytest.mark.parametrize(
    "record", [NODE, CHECK, ENTRY.value, ServiceSummary("web", ("a", "b"), 2), KeyValue(b"\xff", b"v", 2**64 - 1, "s", 1, 2, 3)]
)
def test_a_page_arrives_as_it_does_in_protobuf(record: Value) -> None:
    assert unpack_page(type(record), pack_page([record] * 2)) == [entry_from_proto(entry_to_proto(Entry("key", 1, record))).value] * 2


@pytest.mark.parametrize(
    "data", [b"\xc1", pack([ENTRY])[:-1], pack([ENTRY]).replace(b"key", b"\xff\xff\xff"), msgpack.encode([[1] * 5])], ids=range(4)
)
def test_other_bytes_are_a_fault_of_the_server(data: bytes) -> None:
    with pytest.raises(Unavailable):
        unpack(data)
