"""What a catalog learns about the caller of a forwarded stream, and how long a forwarded call may take."""

import asyncio
from contextlib import AsyncExitStack
from types import SimpleNamespace

import pytest

from rostra.common.listener.forward import forward
from rostra.common.listener.grpc_listener import GrpcListener
from rostra.common.listener.rate_limited_methods import is_client_stream, with_rates
from rostra.common.listener.rates import Rates
from rostra.common.rpc.caller import CLIENT_KEY, client_addresses
from rostra.common.rpc.channels import connect
from rostra.common.rpc.handlers import Handlers
from rostra.v1 import catalog_stream_pb2, catalog_stream_pb2_grpc
from tests.support.virtual_time import in_virtual_time


class Recording(catalog_stream_pb2_grpc.CatalogStreamServiceServicer):
    async def Write(self, requests, context):  # noqa: N802
        self.is_limited = is_client_stream()
        yield b""

    async def ListTopic(self, request, context):  # noqa: N802
        self.address = client_addresses()[0]
        yield b""


@pytest.mark.parametrize("forwarders", [0, 1])
@pytest.mark.parametrize("client", ["10.0.0.9:4000", ""], ids=["application", "agent"])
async def test_a_stream_keeps_the_client_that_an_agent_has_named(tmp_path, client, forwarders):
    handlers, catalog = Handlers(), Recording()
    handlers.add(catalog_stream_pb2_grpc.add_CatalogStreamServiceServicer_to_server, catalog)
    async with AsyncExitStack() as stack:
        for number in range(forwarders + 1):
            listener = GrpcListener("door", [f"unix:{tmp_path}/{number}"], with_rates(handlers, Rates(), for_clients=False), {})
            await listener.start()
            stack.push_async_callback(listener.stop)
            channel = await stack.enter_async_context(connect(listener.addresses[0]))
            handlers = forward(["CatalogStreamService"], channel)
        stub = catalog_stream_pb2_grpc.CatalogStreamServiceStub(channel)
        metadata = [(CLIENT_KEY, client)] if client else []
        for call in (stub.Write(metadata=metadata), stub.ListTopic(catalog_stream_pb2.ListTopicRequest(), metadata=metadata)):
            assert [message async for message in call]
    assert catalog.is_limited == bool(client)
    assert catalog.address.startswith(client or "unix")


@pytest.mark.parametrize(
    ("path", "takes_s"),
    [("/rostra.v1.AgentService/WaitForLocalService", 3600), ("/rostra.v1.AgentService/Leave", 60), ("/rostra.v1.LinkService/AddLink", 60)],
)
@in_virtual_time
async def test_a_slow_method_gets_as_much_time_as_in_one_process(path, takes_s):
    async def respond(request, *, timeout):
        return await asyncio.wait_for(asyncio.sleep(takes_s, b"response"), timeout)

    handler = forward(["AgentService", "LinkService"], SimpleNamespace(unary_unary=lambda path: respond, unary_stream=str)).methods[path]
    assert await handler.unary_unary(b"", SimpleNamespace(is_in_process=True, time_remaining=lambda: None)) == b"response"
