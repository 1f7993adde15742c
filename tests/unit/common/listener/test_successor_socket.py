"""A stopping gRPC server and the unix socket of the process that replaces it."""

import asyncio
import socket
from pathlib import Path
from typing import Any

import pytest
from grpc import aio

from rostra.common.listener import grpc_listener
from rostra.common.rpc.handlers import Handlers
from rostra.v1 import agent_pb2, agent_pb2_grpc
from tests.support.waiting import until


class SlowAgent(agent_pb2_grpc.AgentServiceServicer):
    def __init__(self) -> None:
        self.called = asyncio.Event()
        self.released = asyncio.Event()

    async def GetHost(self, request: Any, context: Any) -> Any:  # noqa: N802
        self.called.set()
        await self.released.wait()
        return agent_pb2.GetHostResponse()


async def test_a_socket_that_is_bound_while_the_last_call_finishes_stays(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(grpc_listener, "FINISH_S", 600.0)
    path, agent, handlers = tmp_path / "s", SlowAgent(), Handlers()
    handlers.add(agent_pb2_grpc.add_AgentServiceServicer_to_server, agent)
    listener = grpc_listener.GrpcListener("test", [f"unix:{path}"], handlers, {})
    await listener.start()
    async with aio.insecure_channel(f"unix:{path}") as channel:
        call = agent_pb2_grpc.AgentServiceStub(channel).GetHost(agent_pb2.GetHostRequest())
        await agent.called.wait()
        stopping = asyncio.create_task(listener.stop())
        await until(lambda: not path.exists())
        with socket.create_server(str(path), family=socket.AF_UNIX):
            agent.released.set()
            await asyncio.gather(call, return_exceptions=True)
            await stopping
            assert path.exists()
