"""Calls wait for a role that is replaced, and a write is never done twice."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, cast

import pytest

from rostra.common.listener import grpc_listener
from rostra.common.listener.grpc_listener import GrpcListener
from rostra.common.role_clients.agent import AgentClient
from rostra.common.role_clients.held import HeldChannel
from rostra.common.rpc.channels import connect
from rostra.common.rpc.handlers import Handlers
from rostra.errors import UnknownOutcome
from rostra.v1 import agent_pb2, agent_pb2_grpc
from tests.support.waiting import until


class Local(agent_pb2_grpc.AgentServiceServicer):
    """Notes each call that it begins, and answers while ``responses`` is set."""

    def __init__(self, address: str) -> None:
        self.begun: list[str] = []
        self.responses = asyncio.Event()
        self._address = address

    async def start(self) -> None:
        handlers = Handlers()
        handlers.add(agent_pb2_grpc.add_AgentServiceServicer_to_server, self)
        self.listener = GrpcListener("door", [self._address], handlers, {})
        await self.listener.start()

    async def DeregisterService(self, request: Any, context: Any) -> Any:  # noqa: N802
        self.begun.append(request.service_id)
        await self.responses.wait()
        return agent_pb2.DeregisterServiceResponse()

    async def GetHost(self, request: Any, context: Any) -> Any:  # noqa: N802
        self.begun.append("read")
        await self.responses.wait()
        return agent_pb2.GetHostResponse(facts_json="{}")


@pytest.fixture
async def local(tmp_path: Path) -> AsyncIterator[Local]:
    role = Local(f"unix:{tmp_path}/local.sock")
    await role.start()
    yield role
    await role.listener.stop()


@pytest.fixture
async def client(local: Local) -> AsyncIterator[AgentClient]:
    async with connect(local.listener.addresses[0]) as channel:
        yield AgentClient(cast("Any", HeldChannel(channel, "local", 600.0)))


@pytest.mark.ci
async def test_each_write_is_done_once_while_the_listener_closes_and_opens(local: Local, client: AgentClient, monkeypatch) -> None:
    monkeypatch.setattr(grpc_listener, "STOP_GRACE_S", 600.0)  # so that the calls in transit can end on a slow machine too
    local.responses.set()
    acknowledged: list[str] = []
    is_over = False

    async def write(writer: int) -> None:
        while not is_over:
            await client.deregister_service(name := f"{writer}-{len(acknowledged)}")
            acknowledged.append(name)

    async with asyncio.TaskGroup() as tasks:
        for writer in range(16):
            tasks.create_task(write(writer))
        for _ in range(3):
            enough = len(acknowledged) + 50
            await until(lambda enough=enough: len(acknowledged) > enough)
            await local.listener.stop()
            await local.start()
        is_over = True
    assert sorted(local.begun) == sorted(acknowledged)


async def test_a_lost_read_is_sent_again_and_a_lost_write_is_not(
    local: Local, client: AgentClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(grpc_listener, "FINISH_S", 0.0)
    read, write = asyncio.create_task(client.get_host()), asyncio.create_task(client.deregister_service("write"))
    await until(lambda: len(local.begun) == 2)
    await local.listener.stop()
    with pytest.raises(UnknownOutcome, match="may or may not have been applied"):
        await write
    local.responses.set()
    await local.start()
    assert await read == "{}"
    assert sorted(local.begun) == ["read", "read", "write"]
