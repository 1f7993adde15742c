"""A stream that the server refuses ends with the server's reason, also for a caller that is still sending."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import pytest

from rostra.common.listener.forward import forward
from rostra.common.listener.grpc_listener import GrpcListener
from rostra.common.role_clients.streams import BidiStream
from rostra.common.rpc.channels import connect
from rostra.common.rpc.handlers import Handlers
from rostra.errors import PermissionDenied
from rostra.v1 import catalog_stream_pb2, catalog_stream_pb2_grpc

pytestmark = pytest.mark.ci


class Refusing(catalog_stream_pb2_grpc.CatalogStreamServiceServicer):
    async def Watch(self, requests: Any, context: Any) -> AsyncIterator[Any]:  # noqa: N802
        await anext(aiter(requests))
        raise PermissionDenied("the reason")
        yield


@pytest.mark.parametrize("forwarders", [0, 1])
async def test_the_reason_reaches_a_caller_that_still_sends(tmp_path: Path, forwarders: int) -> None:
    handlers = Handlers()
    handlers.add(catalog_stream_pb2_grpc.add_CatalogStreamServiceServicer_to_server, Refusing())
    async with AsyncExitStack() as stack:
        for number in range(forwarders + 1):
            listener = GrpcListener("door", [f"unix:{tmp_path}/{number}"], handlers, {})
            await listener.start()
            stack.push_async_callback(listener.stop)
            channel = await stack.enter_async_context(connect(listener.addresses[0]))
            handlers = forward(["CatalogStreamService"], channel)
        opening = [catalog_stream_pb2.WatchRequest()] * 1000
        for _ in range(20):
            with pytest.raises(PermissionDenied, match="the reason"):
                await stack.enter_async_context(BidiStream(catalog_stream_pb2_grpc.CatalogStreamServiceStub(channel).Watch, *opening))
