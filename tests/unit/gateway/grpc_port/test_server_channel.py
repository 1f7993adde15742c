"""A client agent passes calls on to the server that provides its views."""

import asyncio
import random
from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any

import grpc
import pytest
from grpc import aio

from rostra.common.listener.forward import forward
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.common.rpc.status import error_from_rpc
from rostra.errors import BadRequest, NoLeader, NoServers, RostraError, Unavailable, UnknownOutcome
from rostra.gateway.grpc_port.server_channel import ServerChannel
from rostra.v1.catalog_pb2 import ListNodesRequest
from rostra.v1.keys_pb2 import GetKeysRequest, GetKeysResponse, PutKeyRequest, PutKeyResponse
from rostra.v1.keys_pb2_grpc import KeyValueServiceServicer, KeyValueServiceStub, add_KeyValueServiceServicer_to_server
from rostra.v1.registration_pb2 import RegisterProgramRequest, RegisterProgramResponse
from rostra.v1.registration_pb2_grpc import (
    RegistrationServiceServicer,
    RegistrationServiceStub,
    add_RegistrationServiceServicer_to_server,
)
from rostra.views.failover.core import Reason
from rostra.views.failover.upstreams import FixedUpstreams, Upstream
from rostra.views.servers import Servers
from tests.support.virtual_time import in_virtual_time
from tests.unit.views.moving_views import Views


class Server(RegistrationServiceServicer, KeyValueServiceServicer):
    """With a ``fault``, it makes the views move to the second server while it has a call."""

    def __init__(self, views: Views) -> None:
        self.views = views
        self.fault = ""
        self.calls = 0

    async def RegisterProgram(self, requests: Any, context: Any) -> AsyncIterator[RegisterProgramResponse]:  # noqa: N802
        """Answers with the grace period, and refuses one of a second."""
        async for request in requests:
            if request.grace_ms == 1000:
                raise BadRequest("too short", field="grace_ms")
            yield await self._answer(RegisterProgramResponse(index=request.grace_ms), context)

    async def GetKeys(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._answer(GetKeysResponse(), context)

    async def PutKey(self, request: Any, context: Any) -> Any:  # noqa: N802
        return await self._answer(PutKeyResponse(), context)

    async def _answer(self, response: Any, context: Any) -> Any:
        self.calls += 1
        if self.fault == "has no leader":
            raise NoLeader
        if self.fault:
            self.views.leave({"dies": Reason.ENDED, "hangs": Reason.SILENT, "is cut off": Reason.BEHIND}[self.fault])
        if self.fault == "dies":
            await context.abort(grpc.StatusCode.UNAVAILABLE, "Socket closed")
        if self.fault:
            await asyncio.Event().wait()
        return response


class Agent:
    def __init__(self) -> None:
        self.views = Views()
        self.first, self.second = Server(self.views), Server(self.views)
        upstreams = []
        for name, server in (("first", self.first), ("second", self.second)):
            handlers = Handlers()
            handlers.add(add_RegistrationServiceServicer_to_server, server)
            handlers.add(add_KeyValueServiceServicer_to_server, server)
            upstreams.append(Upstream(name, InProcessChannel(handlers)))
        self.views.upstreams = upstreams
        servers: Any = ServerChannel(Servers(FixedUpstreams(upstreams), self.views, 1.0, random.Random(1)))
        channel = InProcessChannel(forward(("RegistrationService", "KeyValueService"), servers))
        self.programs, self.keys = RegistrationServiceStub(channel), KeyValueServiceStub(channel)


async def outcome(response: Any) -> Any:
    try:
        return await asyncio.wait_for(response, 10)
    except aio.AioRpcError as error:
        return error_from_rpc(error)


async def say(call: Any, grace_ms: int) -> int | RostraError:
    await call.write(RegisterProgramRequest(grace_ms=grace_ms))
    response = await outcome(call.read())
    return response if isinstance(response, RostraError) else response.index


async def test_messages_answers_and_errors_are_passed_on() -> None:
    call = Agent().programs.RegisterProgram()
    assert [await say(call, number) for number in (7, 8)] == [7, 8]
    refused = await say(call, 1000)
    assert isinstance(refused, BadRequest)
    assert refused.field == "grace_ms"


@pytest.mark.parametrize("fault", ["dies", "hangs"])
async def test_a_read_moves_to_the_next_server_but_a_write_is_never_sent_twice(fault: str) -> None:
    agent = Agent()
    agent.first.fault = fault
    assert await outcome(agent.keys.GetKeys(GetKeysRequest())) == GetKeysResponse()
    agent.views.upstream = "first"
    assert isinstance(await outcome(agent.keys.PutKey(PutKeyRequest())), UnknownOutcome)
    assert (agent.first.calls, agent.second.calls) == (2, 1)


@pytest.mark.parametrize("fault", ["dies", "hangs", "is cut off"])
async def test_a_stream_ends_with_its_server_and_the_next_one_gets_another(fault: str) -> None:
    agent = Agent()
    agent.first.fault = fault
    assert isinstance(await say(agent.programs.RegisterProgram(), 1), Unavailable)
    assert await say(agent.programs.RegisterProgram(), 2) == 2


@in_virtual_time
async def test_blocking_reads_get_their_wait_time() -> None:
    async def respond(request: bytes, *, timeout: float) -> bytes:
        return await asyncio.wait_for(asyncio.sleep(60, b"response"), timeout)

    views = Views()
    channel: Any = SimpleNamespace(unary_unary=lambda path: respond)
    views.upstreams = [Upstream("first", channel)]
    servers: Any = ServerChannel(Servers(FixedUpstreams(views.upstreams), views, 1.0, random.Random(1)))
    read: Any = forward(("CatalogService",), servers).methods["/rostra.v1.CatalogService/ListNodes"].unary_unary
    request = ListNodesRequest(options={"wait_index": 1, "wait_ms": 60_000}).SerializeToString()
    context = SimpleNamespace(is_in_process=True, time_remaining=lambda: None)
    assert await read(request, context) == b"response"


@pytest.mark.ci
async def test_errors_name_their_cause() -> None:
    agent = Agent()
    agent.first.fault = "has no leader"
    assert isinstance(await outcome(agent.keys.PutKey(PutKeyRequest())), NoLeader)
    agent.views.upstream = ""
    assert isinstance(await outcome(agent.keys.GetKeys(GetKeysRequest())), NoServers)
    assert isinstance(await say(agent.programs.RegisterProgram(), 1), NoServers)
