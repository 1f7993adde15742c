"""The rules of the HTTP API in front of the methods of the gRPC port."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from typing import Any
from unittest.mock import MagicMock

import grpc
import pytest
from google.protobuf import message_factory
from google.protobuf.descriptor import MethodDescriptor

from rostra.agent.compose.gateway import grpc_settings
from rostra.common.listener.forward import SERVICES
from rostra.common.listener.rate_limited_methods import OPERATIONS
from rostra.common.listener.rates import Operation
from rostra.common.listener.who_may_call import ListenerKind, offered
from rostra.common.rpc.handlers import Handlers
from rostra.config import load
from rostra.gateway.grpc_port.http_counterparts import COUNTERPARTS
from rostra.gateway.grpc_port.http_rules import with_http_rules
from rostra.gateway.routes import build_table
from rostra.gateway.settings import GatewaySettings
from rostra.v1 import acl_pb2, catalog_stream_pb2, command_pb2, dns_pb2, keys_pb2
from rostra.v1.catalog_stream_pb2 import Subscribe, Topic, WatchRequest, Write, WriteBatch, WriteRequest

METHODS = {
    f"/{service.full_name}/{method.name}": method
    for service in (*SERVICES.values(), *dns_pb2.DESCRIPTOR.services_by_name.values())
    for method in service.methods
}
ROUTES = {f"{route.method} {route.path}" for route in build_table(MagicMock(), GatewaySettings())[0].routes}
NOT_PUBLIC = METHODS.keys() - offered(ListenerKind.GRPC_PORT).keys()
KEYS, STREAMS = "/rostra.v1.KeyValueService/", "/rostra.v1.CatalogStreamService/"
WRITERS = "-allow-write-http-from=10.0.0.0/8"
STRANGER = "ipv4:192.0.2.1:5"


class RefusedError(Exception):
    pass


class Context:
    def __init__(self, peer: str) -> None:
        self.peer = lambda: peer
        self.invocation_metadata = tuple

    async def abort(self, code: grpc.StatusCode, details: str, trailing: object) -> None:
        raise RefusedError(f"{code.name}: {details}")


def blocking(prefix: str) -> str:
    return f'-hcl=http_config {{ block_endpoints = ["{prefix}"] }}'


class Port:
    """Methods that note the requests which reach them."""

    def __init__(self, *flags: str) -> None:
        self.reached: list[bytes] = []

        async def unary(request: bytes, context: object) -> None:
            self.reached.append(request)

        async def stream(request: bytes, context: object) -> AsyncIterator[None]:
            self.reached.append(request)
            yield None

        async def both(requests: AsyncIterator[bytes], context: object) -> AsyncIterator[None]:
            async for request in requests:
                self.reached.append(request)
                yield None

        def handler(method: MethodDescriptor) -> Any:
            if method.client_streaming:
                return grpc.stream_stream_rpc_method_handler(both)
            return grpc.unary_stream_rpc_method_handler(stream) if method.server_streaming else grpc.unary_unary_rpc_method_handler(unary)

        handlers = Handlers({path: handler(method) for path, method in METHODS.items()})
        self.methods: Any = with_http_rules(handlers, grpc_settings(load(["-dev", *flags], {}).settings)).methods

    async def refusal(self, path: str, *requests: Any, peer: str = STRANGER) -> str:
        """Empty if all requests have reached the method."""
        handler, context = self.methods[path], Context(peer)
        data = [request if isinstance(request, bytes) else request.SerializeToString() for request in requests]

        async def sent() -> AsyncIterator[bytes]:
            for each in data:
                yield each

        self.reached.clear()
        try:
            async with asyncio.timeout(60):
                if handler.unary_unary:
                    await handler.unary_unary(data[0], context)
                else:
                    responses = handler.unary_stream(data[0], context) if handler.unary_stream else handler.stream_stream(sent(), context)
                    _ = [response async for response in responses]
        except RefusedError as error:
            assert self.reached == data[:-1], "the last request is the refused one"
            return str(error)
        assert self.reached == data
        return ""


def samples(path: str) -> Iterator[Any]:
    """Requests of a method: one for each kind of command, topic and record."""
    request_type = message_factory.GetMessageClass(METHODS[path].input_type)
    if path == f"{STREAMS}Write":
        for kind in command_pb2.Command.DESCRIPTOR.oneofs_by_name["kind"].fields:
            command = command_pb2.Command(**{kind.name: {"commands": [{"register": {}}]} if kind.name == "group" else {}})
            yield WriteRequest(batch=WriteBatch(writes=[Write(command=command)]))
    elif path == f"{STREAMS}Watch":
        yield from (subscription(kind, "a") for kind in catalog_stream_pb2.TopicKind.values() if kind)
    elif request_type is acl_pb2.SetAclRecordRequest:
        yield from (request_type(record={kind.name: {}}, create=new) for kind in acl_pb2.AclRecord.DESCRIPTOR.fields for new in (0, 1))
    elif "AclRecord" in path and "kind" in request_type.DESCRIPTOR.fields_by_name:
        yield from (request_type(kind=kind) for kind in acl_pb2.AclKind.values() if kind)
    else:
        yield request_type()


def subscription(kind: Any, name: str) -> WatchRequest:
    return WatchRequest(subscribe=Subscribe(topic=Topic(kind=kind, name=name)))


def test_every_method_that_the_port_offers_has_a_row() -> None:
    assert {path for path in offered(ListenerKind.GRPC_PORT) if not path.startswith("/grpc.")} <= COUNTERPARTS.keys()


@pytest.mark.ci
@pytest.mark.parametrize("path", sorted(METHODS.keys() - NOT_PUBLIC))
def test_each_request_of_each_public_method_has_counterparts_that_are_endpoints(path: str) -> None:
    row = COUNTERPARTS[path]
    for request in samples(path):
        counterparts = row.split(", ") if isinstance(row, str) else list(row(request))
        assert counterparts
        for each in counterparts:
            begins = [known.partition("{")[0] for known in ROUTES if "{" in known]
            is_below = each.endswith("*") and any(known.startswith(each[:-1]) for known in ROUTES)
            assert each in ROUTES or each.startswith(tuple(begins)) or is_below, each


@pytest.mark.ci
async def test_with_everything_blocked_no_request_reaches_a_method() -> None:
    closed, other = Port(blocking("/")), Port(blocking("/ui"))
    for path in METHODS:
        for request in samples(path):
            assert (await closed.refusal(path, request)).startswith("PERMISSION_DENIED"), path
            found = await other.refusal(path, request)
            assert "no equivalent" in found if path in NOT_PUBLIC else not found, path


async def test_only_the_listed_networks_write_and_everybody_reads() -> None:
    port = Port(WRITERS)
    reads = ("Get", "List", "Count", "Watch", "Wait", "Find", "Query", "Explain", "Execute", "Resolve", "Save", "StreamLogs")
    for path in METHODS.keys() - NOT_PUBLIC:
        name = path.rpartition("/")[2]
        writes = not name.startswith(reads) or name == "ExplainAcl"  # which is a PUT
        assert writes or OPERATIONS.get(path) is not Operation.WRITE
        for request in samples(path):
            found = await port.refusal(path, request)
            assert "192.0.2.1 is not in http_config.allow_write_http_from" in found if writes else not found, path
            assert not await port.refusal(path, request, peer="ipv4:10.1.1.1:5")
    assert await port.refusal(f"{KEYS}PutKey", keys_pb2.PutKeyRequest(), peer="ipv6:%5Bfe80::1%25eth0%5D:5")


async def test_a_blocked_part_of_the_keys_leaves_the_others_open() -> None:
    port = Port(blocking("/v1/kv/geheim/ä"))

    def requests(key: bytes) -> Iterator[tuple[str, Any]]:
        yield f"{KEYS}PutKey", keys_pb2.PutKeyRequest(key=key)
        yield f"{KEYS}GetKeys", keys_pb2.GetKeysRequest(keys=[b"other", key])
        yield f"{KEYS}DeleteKeys", keys_pb2.DeleteKeysRequest(key=key)
        yield f"{KEYS}WatchKeys", keys_pb2.WatchKeysRequest(key=key)
        yield f"{STREAMS}Watch", subscription(catalog_stream_pb2.TOPIC_KIND_KEY, key.decode("latin-1"))
        yield f"{STREAMS}Write", WriteRequest(batch={"writes": [{"command": {"group": {"commands": [{"key": {"key": key}}]}}}]})

    def of_prefix(prefix: bytes) -> Iterator[tuple[str, Any]]:
        yield f"{KEYS}ListKeyValues", keys_pb2.ListKeyValuesRequest(prefix=prefix)
        yield f"{KEYS}GetKeys", keys_pb2.GetKeysRequest(prefixes=[{"prefix": prefix}])
        yield f"{KEYS}DeleteKeys", keys_pb2.DeleteKeysRequest(key=prefix, with_prefix=True)
        yield f"{KEYS}WatchKeys", keys_pb2.WatchKeysRequest(key=prefix, with_prefix=True)
        yield f"{STREAMS}Watch", subscription(catalog_stream_pb2.TOPIC_KIND_KEYS, prefix.decode("latin-1"))

    for path, request in (*requests("geheim/äb".encode()), *of_prefix(b""), *of_prefix("geheim/ä".encode()[:-1])):
        assert "block_endpoints blocks /v1/kv/geheim/ä" in await port.refusal(path, request), path
    for path, request in (*requests(b"geheim"), *of_prefix(b"app/")):
        assert not await port.refusal(path, request), path


async def test_each_message_of_a_stream_is_judged_and_unknown_content_is_refused() -> None:
    port, web = Port(blocking("/v1/kv")), subscription(catalog_stream_pb2.TOPIC_KIND_SERVICE, "web")
    assert await port.refusal(f"{STREAMS}Watch", WatchRequest(hello={}), web, subscription(catalog_stream_pb2.TOPIC_KIND_KEY, "a"))
    assert await port.refusal(
        f"{STREAMS}Watch", WatchRequest(batch={"requests": [web, subscription(catalog_stream_pb2.TOPIC_KIND_KEY, "a")]})
    )
    assert not await port.refusal(f"{STREAMS}Watch", WatchRequest(batch={"requests": [web, web]}))
    assert "no equivalent" in await port.refusal(f"{STREAMS}Watch", web, subscription(99, "a"))
    for command in ({}, {"group": {}}):
        assert "no equivalent" in await port.refusal(f"{STREAMS}Write", WriteRequest(batch={"writes": [{"command": command}]}))
    assert (await port.refusal(f"{STREAMS}Watch", web, b"\xff")).startswith("INVALID_ARGUMENT")
    assert (await port.refusal(f"{KEYS}PutKey", b"\xff")).startswith("INVALID_ARGUMENT")


async def test_where_http_listens_on_ipv6_only_other_machines_cannot_use_ipv4() -> None:
    port, path = Port("-client=::"), f"{KEYS}GetKeys"
    assert "IPv6 only" in await port.refusal(path, b"")
    assert not await port.refusal(path, b"", peer="ipv6:%5Bfd00::1%5D:5")
    assert not await port.refusal(path, b"", peer="ipv4:127.0.0.1:5")


async def test_a_port_that_has_its_own_address_keeps_the_rules() -> None:
    assert "block_endpoints" in await Port(blocking("/"), '-hcl=addresses { grpc = "0.0.0.0" }').refusal(f"{KEYS}PutKey", b"")


@pytest.mark.parametrize(
    ("content", "endpoint"),
    [
        ({"receipt": 1}, "/v1/status"),
        ({"pace": {}}, "/v1/status"),
        ({"tokens": {}}, "/v1/acl"),
        ({"keep": {"topic": {"kind": catalog_stream_pb2.TOPIC_KIND_SERVICE, "name": "web"}}}, "/v1/health/service/web"),
    ],
)
async def test_a_message_of_a_watch_is_refused_only_if_its_endpoint_is_blocked(content: dict[str, Any], endpoint: str) -> None:
    assert not await Port(WRITERS).refusal(f"{STREAMS}Watch", WatchRequest(**content))
    assert "block_endpoints blocks" in await Port(blocking(endpoint)).refusal(f"{STREAMS}Watch", WatchRequest(**content))
