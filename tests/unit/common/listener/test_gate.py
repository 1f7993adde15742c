"""The check in front of the methods of a listener, over a real connection."""

import logging
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import grpc
import pytest
from google.protobuf.wrappers_pb2 import BytesValue
from grpc import aio
from prometheus_client import REGISTRY

from rostra.common.access.levels import Level, Resource
from rostra.common.listener import gate
from rostra.common.listener.gate import Authorizers, PeerStatus, guarded
from rostra.common.listener.grpc_listener import GrpcListener
from rostra.common.listener.who_may_call import ROWS, ListenerKind, Only, Peer, Permission, offered
from rostra.common.rpc.caller import TOKEN, acting_for
from rostra.common.rpc.channels import connect
from rostra.common.rpc.handlers import Handlers
from rostra.errors import PermissionDenied
from tests.support.ports import Ports

CHANGE = "/rostra.v1.ConsensusService/ChangeMember"
PROPOSE = "/rostra.v1.ConsensusService/Propose"
LIST_KEYS = "/rostra.v1.GossipService/ListKeys"
NO_ROW = "/rostra.v1.ConsensusService/Forgotten"
STREAMS = ("Exchange", "InstallSnapshot", "Propose", "ReadIndex", "Attach")
READ_WRITE = (BytesValue.FromString, BytesValue.SerializeToString)
WATCHES = ("WatchLeadership", "WatchMembers", "WatchUserEvents")


class World:
    """Every method echoes its requests. The token ``keys`` may read the keyring."""

    def __init__(self) -> None:
        self.standing = PeerStatus.NO
        self.is_on = True
        self.reached: list[bytes] = []
        self.handlers = Handlers()
        for path in (*(path for path in ROWS if path.startswith("/rostra.")), NO_ROW):
            _, service, method = path.split("/")
            self.handlers.add_registered_method_handlers(service, {method: self._handler(method)})

    def _handler(self, method: str) -> Any:
        async def unary(request: BytesValue, context: Any) -> BytesValue:
            self.reached.append(request.value)
            return request

        async def watch(request: BytesValue, context: Any) -> AsyncIterator[BytesValue]:
            yield await unary(request, context)

        async def stream(requests: Any, context: Any) -> AsyncIterator[BytesValue]:
            async for request in requests:
                yield await unary(request, context)

        if method in STREAMS:
            return grpc.stream_stream_rpc_method_handler(stream, *READ_WRITE)
        if method in WATCHES:
            return grpc.unary_stream_rpc_method_handler(watch, *READ_WRITE)
        return grpc.unary_unary_rpc_method_handler(unary, *READ_WRITE)

    async def judge(self, peer: Peer, context: Any) -> PeerStatus:
        return self.standing

    async def require(self, permission: Permission) -> None:
        if self.is_on and (TOKEN.get(), permission) != ("keys", Permission(Resource.KEYRING, Level.READ)):
            raise PermissionDenied("Permission denied")

    @asynccontextmanager
    async def listener(self, listener: ListenerKind) -> AsyncGenerator[aio.Channel]:
        address = f"127.61.0.1:{Ports.free('127.61.0.1').server}"
        port_name = GrpcListener("door", [address], guarded(self.handlers, listener, Authorizers(self.judge, self)), {})
        await port_name.start()
        try:
            async with connect(address) as channel:
                yield channel
        finally:
            await port_name.stop()


async def outcome(channel: aio.Channel, path: str) -> str:
    """The first response, or the name of the status. On the wire, all kinds of methods are streams."""
    try:
        return str((await channel.unary_stream(path, *READ_WRITE[::-1])(BytesValue(value=b"echo")).read()).value.decode())
    except aio.AioRpcError as error:
        return error.code().name


async def test_a_stream_ends_when_its_token_has_lost_the_right() -> None:
    world = World()
    world.is_on = False

    async def watch(request: BytesValue, context: Any) -> AsyncIterator[BytesValue]:
        yield request
        world.is_on = True
        yield request

    path = "/rostra.v1.GossipService/WatchMembers"
    world.handlers.methods[path] = grpc.unary_stream_rpc_method_handler(watch, *READ_WRITE)
    async with world.listener(ListenerKind.SERVER_PORT) as channel:
        call = channel.unary_stream(path, *READ_WRITE[::-1])(BytesValue(value=b"echo"))
        assert (await call.read()).value == b"echo"
        with pytest.raises(aio.AioRpcError, match="PERMISSION_DENIED"):
            await call.read()


@pytest.mark.ci
@pytest.mark.parametrize("listener", ListenerKind)
async def test_a_stranger_reaches_only_what_the_table_leaves_to_the_service(listener: ListenerKind) -> None:
    world, rows = World(), offered(listener)
    async with world.listener(listener) as channel:
        for path in world.handlers.methods:
            world.reached.clear()
            expected = "UNIMPLEMENTED" if path not in rows else "PERMISSION_DENIED" if isinstance(rows[path], Only) else "echo"
            assert (await outcome(channel, path), bool(world.reached)) == (expected, expected == "echo"), path


@pytest.mark.ci
@pytest.mark.parametrize("listener", ListenerKind)
async def test_a_server_reaches_all_that_has_a_row_and_nothing_else(listener: ListenerKind) -> None:
    world = World()
    world.standing = PeerStatus.YES
    async with world.listener(listener) as channel:
        for path in world.handlers.methods:
            assert await outcome(channel, path) == ("echo" if path in offered(listener) else "UNIMPLEMENTED"), path


def test_a_listener_without_judges_does_not_offer_what_it_would_have_to_judge() -> None:
    shown = guarded(World().handlers, ListenerKind.SERVER_PORT).methods
    assert "/rostra.v1.ConsensusService/GetStatus" in shown
    assert not {PROPOSE, CHANGE} & shown.keys()


async def test_a_token_opens_only_the_methods_of_its_right() -> None:
    world = World()
    async with world.listener(ListenerKind.ROLE_PORT) as channel:
        with acting_for("keys"):
            opened = [path for path, who in offered(ListenerKind.ROLE_PORT).items() if isinstance(who, Only)]
            assert [path for path in opened if await outcome(channel, path) == "echo"] == [LIST_KEYS]


@pytest.mark.parametrize("method", ["GetConfiguration", "ChangeMember", "TransferLeadership"])
async def test_no_token_reaches_the_membership_of_raft_at_the_server_port(method: str) -> None:
    world, path = World(), f"/rostra.v1.ConsensusService/{method}"
    world.is_on = False  # every caller has every permission
    async with world.listener(ListenerKind.SERVER_PORT) as channel:
        assert await outcome(channel, path) == "PERMISSION_DENIED"
        world.standing = PeerStatus.YES
        assert await outcome(channel, path) == "echo"


async def test_a_stream_that_was_admitted_for_now_ends_when_proof_is_demanded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(gate, "RECHECK_S", 0.0)
    world = World()
    world.standing = PeerStatus.FOR_NOW
    async with world.listener(ListenerKind.SERVER_PORT) as channel:
        call = channel.stream_stream(PROPOSE, *READ_WRITE[::-1])()
        await call.write(BytesValue(value=b"during"))
        assert (await call.read()).value == b"during"
        world.standing = PeerStatus.NO
        await call.write(BytesValue(value=b"after"))
        with pytest.raises(aio.AioRpcError, match="only for a server of this datacenter"):
            await call.read()
    assert world.reached == [b"during"]


@pytest.mark.ci
async def test_each_refusal_is_counted_and_a_host_is_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    labels = {"door": "server port", "service": "rostra.v1.ConsensusService", "method": "Propose"}
    before = REGISTRY.get_sample_value("rostra_door_refused_total", labels) or 0
    async with World().listener(ListenerKind.SERVER_PORT) as channel:
        with caplog.at_level(logging.WARNING, "rostra.rpc"):
            for _ in range(20):
                await outcome(channel, PROPOSE)
    assert REGISTRY.get_sample_value("rostra_door_refused_total", labels) == before + 20
    assert [(vars(each)["method"], vars(each)["peer"][:4]) for each in caplog.records] == [("ConsensusService/Propose", "127.")]
