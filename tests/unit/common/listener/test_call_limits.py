"""The limits of open calls at the gRPC port and the server port, and the room that the listeners and channels behind them have."""

import asyncio
import contextlib
import math
from collections.abc import AsyncGenerator, AsyncIterator
from pathlib import Path
from typing import Any

import grpc
import pytest
from grpc import aio

from rostra.common.listener import call_limits, grpc_listener
from rostra.common.listener.call_limits import AGENT_METHODS, NEVER_REFUSED, CallKind
from rostra.common.listener.forward import forward
from rostra.common.listener.grpc_listener import GrpcListener, PortLimits
from rostra.common.listener.who_may_call import ROWS
from rostra.common.net import port_budgets
from rostra.common.rpc import channels
from rostra.common.rpc.batches.serving import MAX_RUNNING
from rostra.common.rpc.caller import CLIENT_KEY
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.health import is_serving
from rostra.gateway.settings import Limits
from rostra.v1.catalog_pb2 import ListNodesRequest

LIST_NODES = "/rostra.v1.CatalogService/ListNodes"
LIST_KEYS = "/rostra.v1.KeyValueService/ListKeyValues"
PUT = "/rostra.v1.KeyValueService/PutKey"
RENEW = "/rostra.v1.SessionService/RenewSession"
REGISTER = "/rostra.v1.RegistrationService/RegisterProgram"
WATCH = "/rostra.v1.CatalogStreamService/Watch"
WATCH_KEYS = "/rostra.v1.KeyValueService/WatchKeys"
RAFT = "/rostra.v1.RaftService/Exchange"
BLOCKING = ListNodesRequest(options={"wait_index": 1}).SerializeToString()


class Port:
    """A listener whose methods wait until their call is cancelled, and a channel to it."""

    def __init__(self) -> None:
        self.channel: Any = None
        self.open = 0
        self._changed = asyncio.Event()

    def handlers(self) -> Handlers:
        async def unary(request: Any, context: Any) -> bytes:
            self.open += 1
            self._changed.set()
            try:
                return await asyncio.Future[bytes]()
            finally:
                self.open -= 1
                self._changed.set()

        async def stream(request: Any, context: Any) -> AsyncIterator[bytes]:
            yield await unary(request, context)

        methods: dict[str, Any] = dict.fromkeys((PUT, RENEW), grpc.unary_unary_rpc_method_handler(unary))
        methods[LIST_NODES] = grpc.unary_unary_rpc_method_handler(unary, ListNodesRequest.FromString)
        methods |= dict.fromkeys((LIST_KEYS, WATCH_KEYS), grpc.unary_stream_rpc_method_handler(stream))
        methods |= dict.fromkeys((REGISTER, WATCH, RAFT), grpc.stream_stream_rpc_method_handler(stream))
        return Handlers(methods)

    def start(self, path: str, request: bytes = b"", **options: Any) -> Any:
        if path in (REGISTER, WATCH, RAFT):
            return self.channel.stream_stream(path)(**options)
        shape = self.channel.unary_stream if path in (LIST_KEYS, WATCH_KEYS) else self.channel.unary_unary
        return shape(path)(request, **options)

    async def until_open(self, count: int) -> None:
        async with asyncio.timeout(300):
            while self.open != count:
                self._changed.clear()
                await self._changed.wait()

    async def admits(self, path: str, request: bytes = b"", **options: Any) -> Any:
        """Returns the call once its method runs."""
        call = self.start(path, request, **options)
        await self.until_open(self.open + 1)
        return call

    async def refusal(self, path: str, request: bytes = b"", **options: Any) -> str:
        call = self.start(path, request, timeout=30, **options)
        assert await call.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
        return str(await call.details())


@contextlib.asynccontextmanager
async def serving(directory: Path, name: str, handlers: Handlers) -> AsyncGenerator[aio.Channel]:
    """``name`` is ``grpc`` or ``server`` for these ports, and ``role`` for the socket of a role."""
    address, limits = f"unix:{directory}/{name}", None if name == "role" else PortLimits(name, 5.0, None)
    listener = GrpcListener(f"{name} port", [address], handlers, {}, is_public=name == "grpc", limits=limits)
    await listener.start()
    try:
        async with channels.connect(address) as channel:
            yield channel
    finally:
        await listener.stop()


@pytest.fixture(autouse=True)
def own_budgets(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(port_budgets, "BUDGETS", {})


@pytest.fixture
def one_call_of_each_kind(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(call_limits, "MAX_CALLS", 1)


@pytest.mark.usefixtures("one_call_of_each_kind")
@pytest.mark.parametrize("name", ["grpc", "server"])
async def test_streams_and_blocking_reads_share_a_limit_that_leaves_room_for_other_calls(tmp_path: Path, name: str) -> None:
    port = Port()
    async with serving(tmp_path, name, port.handlers()) as port.channel:
        first = await port.admits(REGISTER)
        assert port_budgets.budget_of(name).full_at == -math.inf
        for call in ((REGISTER,), (WATCH_KEYS,), (LIST_NODES, BLOCKING)):
            assert await port.refusal(*call) == f"the {name} port has reached its limit of 1 concurrent streams and blocking reads"
        assert port_budgets.budget_of(name).full_at > -math.inf
        for path in (LIST_NODES, LIST_KEYS, PUT):
            (await port.admits(path)).cancel()
            await port.until_open(1)
        first.cancel()
        await port.until_open(0)
        await port.admits(LIST_NODES, BLOCKING)


@pytest.mark.usefixtures("one_call_of_each_kind")
async def test_a_full_server_port_still_serves_renewals_health_checks_and_raft(tmp_path: Path) -> None:
    port = Port()
    async with serving(tmp_path, "server", port.handlers()) as port.channel:
        calls = [await port.admits(path) for path in (REGISTER, PUT, WATCH)]
        assert CallKind.SHORT.value in await port.refusal(LIST_NODES)
        assert CallKind.AGENT_STREAM.value in await port.refusal(WATCH)
        calls += [await port.admits(path) for path in (RENEW, RENEW, RAFT, RAFT)]
        assert await is_serving(port.channel)


@pytest.mark.usefixtures("one_call_of_each_kind")
@pytest.mark.parametrize(("name", "metadata"), [("grpc", ()), ("server", ((CLIENT_KEY, "10.0.0.1:1"),))])
async def test_the_watch_stream_of_an_application_does_not_count_as_that_of_an_agent(tmp_path: Path, name: str, metadata: Any) -> None:
    port = Port()
    async with serving(tmp_path, name, port.handlers()) as port.channel:
        first = await port.admits(REGISTER)
        assert CallKind.WAITING.value in await port.refusal(WATCH, metadata=metadata)
        first.cancel()


@pytest.mark.ci
async def test_more_forwarded_calls_than_a_connection_carries_delay_no_other_call(tmp_path: Path) -> None:
    port, count = Port(), grpc_listener.CALLS_PER_CONNECTION + 10
    async with (
        serving(tmp_path, "role", port.handlers()) as catalog,
        serving(tmp_path, "server", forward(["CatalogService"], catalog)) as port.channel,
    ):
        reads = [port.start(LIST_NODES, BLOCKING) for _ in range(count)]
        await port.until_open(count)
        port.channel = catalog
        for call in (await port.admits(RENEW), *reads):
            call.cancel()
        await port.until_open(0)


def test_every_hop_has_room_for_the_calls_that_the_ports_admit() -> None:
    assert (len(CallKind) + 1) * call_limits.MAX_CALLS <= grpc_listener.MAX_ENTRY_CALLS
    admitted = 2 * grpc_listener.MAX_ENTRY_CALLS + MAX_RUNNING + Limits().blocked_queries
    assert admitted < grpc_listener.MAX_ROLE_CALLS < channels.MAX_CONNECTIONS * grpc_listener.CALLS_PER_CONNECTION


def test_the_named_methods_exist() -> None:
    assert ROWS.keys() >= NEVER_REFUSED | AGENT_METHODS
