"""Calls that last share a limit for the bytes of their long requests."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import grpc
import pytest
from grpc import aio

from rostra.common.rpc import long_calls
from rostra.common.rpc.handlers import Handlers
from rostra.v1.catalog_pb2 import ListServiceInstancesRequest
from rostra.v1.common_pb2 import ReadOptions
from tests.support.waiting import until

from .sockets import channel_to

LONG = "x" * 20_000


@pytest.mark.parametrize("method", ["Unary", "Stream"])
async def test_only_a_long_request_that_would_wait_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, method: str) -> None:
    monkeypatch.setattr(long_calls, "MAX_BYTES", 50_000)
    waiting: list[Any] = []
    changed = asyncio.Event()

    async def unary(request: Any, context: Any) -> bytes:
        if request.options.wait_index:
            waiting.append(request)
            await changed.wait()
        return b"answer"

    async def stream(request: Any, context: Any) -> AsyncIterator[bytes]:
        yield await unary(request, context)

    handlers, read = Handlers(), ListServiceInstancesRequest.FromString
    methods = {"Unary": grpc.unary_unary_rpc_method_handler(unary, read), "Stream": grpc.unary_stream_rpc_method_handler(stream, read)}
    handlers.add_registered_method_handlers("test", methods)
    async with channel_to(handlers, tmp_path) as channel:

        def ask(service: str, wait_index: int = 1, method: str = method) -> Any:
            call: Any = channel.unary_unary(f"/test/{method}")
            return call(ListServiceInstancesRequest(service=service, options=ReadOptions(wait_index=wait_index)).SerializeToString())

        calls = [ask(LONG), ask(LONG)]
        await until(lambda: len(waiting) == 2)
        with pytest.raises(aio.AioRpcError, match="RESOURCE_EXHAUSTED"):
            await asyncio.wait_for(ask(LONG), 60)
        assert await ask(LONG, 0, "Unary") == b"answer"
        calls.append(ask("web"))
        await until(lambda: len(waiting) == 3)
        calls.pop(0).cancel()
        changed.set()
        assert [await call for call in calls] == [b"answer"] * 2
        await until(lambda: long_calls.LONG_CALLS.size == 0)
