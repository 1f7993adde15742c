"""Calls wait for a role that is replaced, and a write is never done twice."""

import asyncio
import math
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, cast

import grpc
import pytest
from grpc import aio

from rostra.common.listener import grpc_listener
from rostra.common.listener.grpc_listener import GrpcListener
from rostra.common.role_clients import held
from rostra.common.role_clients.agent import AgentClient
from rostra.common.role_clients.held import HeldChannel
from rostra.common.rpc.channels import connect
from rostra.common.rpc.handlers import Handlers
from rostra.errors import UnknownOutcome
from rostra.v1 import agent_pb2, agent_pb2_grpc
from rostra.v1.catalog_pb2 import ListNodesRequest
from tests.support.virtual_time import in_virtual_time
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


class Restarting:
    """A channel to a role that refuses connections until ``back_at``. ``attempts`` has the time of each call."""

    def __init__(self, back_at: float) -> None:
        self.attempts: list[float] = []
        self._back_at = back_at

    def unary_unary(self, path: str) -> Any:
        async def call(request: bytes, *, timeout: float) -> float:
            self.attempts.append(now := asyncio.get_running_loop().time())
            if now < self._back_at:
                raise aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, aio.Metadata(), aio.Metadata(), "Socket closed")
            return now

        return call


@pytest.mark.parametrize("away_s", [0.3, math.inf])
@in_virtual_time
async def test_blocking_reads_are_retried_gradually_and_delay_no_other_read(away_s: float, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(held, "BLOCKING_RETRIES_PER_S", 20, raising=False)
    clock = asyncio.get_running_loop().time
    started_at = clock()
    role = Restarting(started_at + away_s)
    read = HeldChannel(cast("Any", role), "catalog", 7.0).unary_unary("/rostra.v1.CatalogService/ListNodes")
    blocking = ListNodesRequest(options={"wait_index": 1}).SerializeToString()
    *reads, plain = await asyncio.gather(*(read(blocking, timeout=300) for _ in range(100)), read(b""), return_exceptions=True)
    assert clock() - started_at <= 7.0 + held.RETRY_S
    retries = [at for at in role.attempts if started_at < at <= started_at + 1.0]
    assert len(retries) <= 20 + 1.0 / held.RETRY_S
    if away_s == math.inf:
        assert all(isinstance(each, aio.AioRpcError) for each in (*reads, plain))
    else:
        assert all(isinstance(each, float) for each in reads)
        assert plain == pytest.approx(started_at + away_s, abs=2 * held.RETRY_S)
