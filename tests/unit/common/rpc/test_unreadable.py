"""Bytes that are no message, from either side of a call, are an error with a name and not a failure of whoever gets them."""

import logging
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import grpc
import pytest
from grpc import aio

from rostra.common.role_clients.dns import DnsClient
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.status import DETAIL_KEY, error_from_rpc
from rostra.errors import Unavailable
from rostra.v1 import dns_pb2
from tests.unit.catalog.listing_client import ListingClient

from .sockets import channel_to

GARBAGE = b"\xff\xff\xff"


@pytest.mark.parametrize("method", ["Unary", "Watch", "Both"])
async def test_a_request_that_cannot_be_read_is_the_callers_error(method: str, tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async def unary(request: Any, context: Any) -> Any:
        raise AssertionError(f"it got {request}")

    async def stream(requests: Any, context: Any) -> AsyncIterator[Any]:
        async for request in requests:
            yield request

    read = dns_pb2.QueryRequest.FromString
    handlers = Handlers()
    handlers.add_registered_method_handlers(
        "test",
        {
            "Unary": grpc.unary_unary_rpc_method_handler(unary, request_deserializer=read),
            "Watch": grpc.unary_stream_rpc_method_handler(stream, request_deserializer=read),
            "Both": grpc.stream_stream_rpc_method_handler(stream, request_deserializer=read),
        },
    )
    async with channel_to(handlers, tmp_path) as channel:
        ask: Any = channel.stream_stream(f"/test/{method}")
        call = ask(iter([GARBAGE]), timeout=20)
        with pytest.raises(aio.AioRpcError) as refused:
            await call.read()
    assert refused.value.code() is grpc.StatusCode.INVALID_ARGUMENT
    assert "cannot decode the request" in str(refused.value.details())
    assert not [record for record in caplog.records if record.levelno >= logging.ERROR]


async def test_an_answer_that_cannot_be_read_is_unavailable(tmp_path: Path) -> None:
    async def once(request: bytes, context: Any) -> bytes:
        return GARBAGE

    async def stream(request: bytes, context: Any) -> AsyncIterator[bytes]:
        yield GARBAGE

    paths = {"DnsService/Query": once, "CatalogService/ListNodes": once}
    handlers = Handlers({f"/rostra.v1.{path}": grpc.unary_unary_rpc_method_handler(each) for path, each in paths.items()})
    handlers.methods["/rostra.v1.GossipService/WatchMembers"] = grpc.unary_stream_rpc_method_handler(stream)
    async with channel_to(handlers, tmp_path) as channel:
        with pytest.raises(Unavailable, match="cannot decode the response"):
            await DnsClient(channel).query(b"")
        with pytest.raises(Unavailable, match="cannot decode the response"):
            await ListingClient(channel).list_nodes()
        with pytest.raises(Unavailable, match="cannot decode the response"):
            await anext(aiter(GossipClient(channel).watch_members()))


def test_a_refusal_whose_details_cannot_be_read_is_identified_by_its_status() -> None:
    refusal = aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, aio.Metadata(), aio.Metadata((DETAIL_KEY, GARBAGE)), details="gone")
    assert str(error_from_rpc(refusal)) == "lost contact with the server during the call: connection reset (gRPC: gone)"
