"""gRPC: calls of every method with well-formed messages of odd values, with changed bytes, streams that end early, and broken frames."""

import importlib
import pkgutil
import random
import struct
from collections.abc import Sequence
from functools import partial
from typing import Any

from google.protobuf import message_factory
from google.protobuf.descriptor import FieldDescriptor, MethodDescriptor

import rostra.v1
from rostra.common.listener.who_may_call import SERVICES_BY_ROLE, ListenerKind, offered
from rostra.v1 import catalog_pb2, command_pb2, common_pb2

from ...unit.gossip.hostile import mutate
from . import names, odd
from .message import CLIENT_ID, CLUSTER_ID, SERVER_ID, STORE_ID, Message

_NODE = common_pb2.NodeIdentity(name="other", id=CLIENT_ID, datacenter="dc1")
HELLO = common_pb2.Hello(protocol_min=1, protocol_max=1, cluster_id=CLUSTER_ID, node=_NODE, role="consensus")
ENDS = ("Leave", "Relay", "Bootstrap")
"""Methods that end an agent or begin a cluster, as they should."""

_USUAL: dict[str, Sequence[Any]] = {
    "Node.id": ("", "55555555-5555-4555-8555-555555555555"), "Node.name": ("fuzzed",), "Check.node": ("fuzzed",), "key": ("a", "b"),
    "Proposal.level": (0, 1), "Configuration.level": (0, 1), "cluster_id": (CLUSTER_ID,), "resume_cluster_id": (CLUSTER_ID, ""),
    "store_id": (STORE_ID, "s"), "node_id": (SERVER_ID, CLIENT_ID, "other"), "datacenter": ("dc1", ""), "node": ("server", "fuzzed"),
    "name": ("web", "fuzzed"), "service": ("web", "consul"), "address": ("127.0.42.3",), "service_id": ("web-1", ""), "check_id": ("c",
    ""), "id": ("", "web-1", SERVER_ID), "filter": ("", 'Node == "server"'), "role": ("gateway",), "protocol_min": (1,),
    "protocol_max": (1,), "format_version": (1,), "level": (0, 1), "command_level": (0, 1), "wait_ms": (0, 10), "timeout_ms": (0, 100),
    "term": (1, 2, 3, 0), "offset": (0,), "crc32": (0,), "Event.id": (SERVER_ID,),
    "http": ("", "http://127.0.42.9:8080/"), "snapshot_id": ("s1",),
}  # fmt: skip
_TARGET = "127.0.42.9:8080"
_CHECKS = tuple(
    catalog_pb2.CheckDefinition(interval_ms=1000, timeout_ms=500, **kind)
    for kind in ({"http": f"http://{_TARGET}/"}, {"tcp": _TARGET}, {"udp": _TARGET}, {"grpc": f"{_TARGET}/web"}, {"h2ping": _TARGET},
                 {"alias_service": "web"}, {"ttl_ms": 10_000})
)  # fmt: skip
_RANGES = {
    FieldDescriptor.CPPTYPE_INT32: (-(2**31), 2**31 - 1),
    FieldDescriptor.CPPTYPE_INT64: (-(2**63), 2**63 - 1),
    FieldDescriptor.CPPTYPE_UINT32: (0, 2**32 - 1),
    FieldDescriptor.CPPTYPE_UINT64: (0, 2**64 - 1),
}


SERVICES = {
    name: service
    for module in pkgutil.iter_modules(rostra.v1.__path__, "rostra.v1.")
    if module.name.endswith("_pb2")
    for name, service in importlib.import_module(module.name).DESCRIPTOR.services_by_name.items()
}


def service_methods(service: str) -> list[MethodDescriptor]:
    return [method for method in SERVICES[service].methods if method.name not in ENDS]


def _path(method: MethodDescriptor) -> str:
    return f"/{method.containing_service.full_name}/{method.name}"


class Calls:
    """Makes calls to the ports of an agent, and to its role listeners. Raft has a class of its own."""

    def __init__(self) -> None:
        public = [method for service in SERVICES for method in service_methods(service) if _path(method) in offered(ListenerKind.GRPC_PORT)]
        between = [
            method for service in ("CatalogStreamService", "CatalogService", "SnapshotService") for method in service_methods(service)
        ]
        between += [method for method in service_methods("ConsensusService") if _path(method) in offered(ListenerKind.SERVER_PORT)]
        roles = [method for services in SERVICES_BY_ROLE.values() for service in services for method in service_methods(service)]
        self._listeners = [
            ("server", "gRPC", public),
            ("client", "gRPC", public),
            ("server", "server port", between),
            ("server", "role door", roles),
        ]

    def make(self, rng: random.Random) -> Message:
        agent, listener, methods = rng.choice(self._listeners)
        method = rng.choice(methods)
        parts = requests(method, rng)
        if listener != "role door" and rng.random() < 0.1:
            frames = http2(_path(method), parts)
            return Message(agent, listener, (mutate(frames, [frames], rng),))
        return Message(agent, listener, parts, _path(method))


def requests(method: MethodDescriptor, rng: random.Random) -> tuple[bytes, ...]:
    """What a caller sends: of a stream, a good Hello and then whatever comes."""
    kind: Any = message_factory.GetMessageClass(method.input_type)
    make = partial(filled, kind, rng)
    if not method.client_streaming:
        return (changed(make(), rng),)
    sent = [changed(make(), rng) for _ in range(rng.choice((0, 1, 1, 2, 5)))]
    if rng.random() < 0.95 and "hello" in method.input_type.fields_by_name:
        sent.insert(0, kind(hello=HELLO).SerializeToString())
    return tuple(sent)


def changed(message: Any, rng: random.Random) -> bytes:
    data: bytes = message.SerializeToString()
    return mutate(data, [data], rng) if rng.random() < 0.15 else data


def filled(kind: Any, rng: random.Random) -> Any:
    """A message with some of its fields, one of each ``oneof``: all as usual, some odd, or many."""
    return _Filler(rng, rng.choice((0.0, 0.02, 0.2))).message(kind)


class _Filler:
    def __init__(self, rng: random.Random, odd_part: float) -> None:
        self._rng = rng
        self._odd_part = odd_part

    def message(self, kind: Any, depth: int = 0) -> Any:
        rng, made = self._rng, kind()
        chosen = [rng.choice(group.fields) for group in kind.DESCRIPTOR.oneofs if rng.random() < 0.95]
        chosen += [field for field in kind.DESCRIPTOR.fields if field.containing_oneof is None and rng.random() < 1 - self._odd_part]
        if kind is catalog_pb2.CheckDefinition and rng.random() > self._odd_part:
            return rng.choice(_CHECKS)
        for field in chosen:
            if field.name == "hello" and field.containing_oneof is not None and rng.random() < 0.9:
                continue
            if field.name == "receiver":
                made.receiver.node_id, made.receiver.store_id = SERVER_ID, STORE_ID
            elif field.message_type is None or depth < 7:
                self._fill(made, field, depth)
        return made

    def _fill(self, made: Any, field: FieldDescriptor, depth: int) -> None:
        count = self._rng.choice((0, 1, 1, 3))
        if field.message_type is not None and field.message_type.GetOptions().map_entry:
            key, value = field.message_type.fields_by_name["key"], field.message_type.fields_by_name["value"]
            for _ in range(count):
                if value.message_type is None:
                    getattr(made, field.name)[self._value(key, depth)] = self._value(value, depth)
                else:
                    getattr(made, field.name)[self._value(key, depth)].CopyFrom(self._value(value, depth))
        elif field.is_repeated:
            getattr(made, field.name).extend([self._value(field, depth) for _ in range(count)])
        elif field.message_type is not None:
            getattr(made, field.name).CopyFrom(self._value(field, depth))
        else:
            setattr(made, field.name, self._value(field, depth))

    def _value(self, field: FieldDescriptor, depth: int) -> Any:
        if field.message_type is not None:
            return self.message(message_factory.GetMessageClass(field.message_type), depth + 1)
        rng, is_odd = self._rng, self._rng.random() < self._odd_part
        usual = _USUAL.get(f"{getattr(field.containing_type, 'name', '')}.{field.name}") or _USUAL.get(field.name, ())
        if not is_odd and usual and isinstance(usual[0], str) is (field.type == FieldDescriptor.TYPE_STRING):
            return rng.choice(usual)
        if field.enum_type is not None:
            return rng.choice((-1, 99, 2**31 - 1) if is_odd else [value.number for value in field.enum_type.values])
        match field.cpp_type:
            case FieldDescriptor.CPPTYPE_STRING if field.type == FieldDescriptor.TYPE_BYTES:
                return octets(field.name, rng)
            case FieldDescriptor.CPPTYPE_STRING:
                return rng.choice(odd.STRINGS if is_odd else ("v1", "x"))
            case FieldDescriptor.CPPTYPE_BOOL:
                return rng.random() < 0.5
            case FieldDescriptor.CPPTYPE_DOUBLE | FieldDescriptor.CPPTYPE_FLOAT:
                return rng.choice(odd.FLOATS if is_odd else (0.0, 0.5))
            case _:
                return odd.integer(rng, *_RANGES[field.cpp_type]) if is_odd else rng.choice((0, 1, 2, 80))


def octets(name: str, rng: random.Random) -> bytes:
    if name == "message":
        return names.question(rng)
    if name == "data" and rng.random() < 0.8:
        return changed(filled(command_pb2.Command, rng), rng)
    return rng.choice((b"", b"\0", b"x", rng.randbytes(16), rng.randbytes(300)))


def http2(path: str, messages: Sequence[bytes]) -> bytes:
    """A call as it goes over the wire (RFC 9113; headers as literals, RFC 7541 section 6.2.2)."""
    headers = (
        (":method", "POST"),
        (":scheme", "http"),
        (":path", path),
        (":authority", "x"),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
    )
    block = b"".join(b"\0" + bytes((len(name),)) + name.encode() + bytes((len(value),)) + value.encode() for name, value in headers)
    body = b"".join(b"\0" + struct.pack(">I", len(message)) + message for message in messages)[:16_000]
    return b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + _frame(4, 0, 0, b"") + _frame(1, 4, 1, block) + _frame(0, 1, 1, body)


def _frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return struct.pack(">I", len(payload))[1:] + struct.pack(">BBI", kind, flags, stream) + payload
