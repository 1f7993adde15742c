"""A real gRPC port that reads requests in turns."""

import asyncio
import socket
from contextlib import AsyncExitStack
from types import SimpleNamespace

import grpc
import pytest
from grpc import aio

from rostra.common.listener.grpc_listener import GrpcListener, PortLimits
from rostra.common.listener.intake import WINDOW_BYTES
from rostra.common.rpc.caller import TOKEN_KEY
from rostra.common.rpc.handlers import SMALL_REQUEST_BYTES, Handlers
from rostra.errors import UnknownToken
from tests.support.http2 import window
from tests.support.ports import free_port

LARGE = bytes(WINDOW_BYTES + 1)
HUGE = bytes(SMALL_REQUEST_BYTES + 1)
streams = pytest.mark.parametrize("path", ["/t.T/Watch", "/t.T/Exchange"])


class Senders:
    def __init__(self):
        self.cached = {}
        self.asked = asyncio.Event()

    def is_exempt(self, secret):
        self.asked.set()
        return self.cached.get(secret)

    async def look_up(self, secret):
        if secret != "valid":
            raise UnknownToken
        self.cached[secret] = True
        return True


@pytest.fixture
def timeout_s():
    return 1.0


@pytest.fixture
async def port(timeout_s):
    address, senders, arrived, release = f"127.0.0.1:{free_port()}", Senders(), asyncio.Queue(), asyncio.Event()

    async def hold(request, context):
        arrived.put_nowait(request)
        await release.wait()
        return b"done"

    async def echo(requests, context):
        yield b"open"
        async for request in requests:
            yield request

    async def watch(request, context):
        yield await hold(request, context)
        await asyncio.Future()

    async def exchange(requests, context):
        yield await hold(b"".join([each async for each in requests]), context)
        await asyncio.Future()

    methods = {
        "/t.T/Hold": grpc.unary_unary_rpc_method_handler(hold),
        "/t.T/Echo": grpc.stream_stream_rpc_method_handler(echo),
        "/t.T/Watch": grpc.unary_stream_rpc_method_handler(watch),
        "/t.T/Exchange": grpc.stream_stream_rpc_method_handler(exchange),
    }
    listener = GrpcListener("port", [address], Handlers(methods), {}, limits=PortLimits("grpc", timeout_s, senders))
    async with AsyncExitStack() as stack:
        await listener.start()
        stack.push_async_callback(listener.stop)
        channel = await stack.enter_async_context(aio.insecure_channel(address))

        def call(request, token=""):
            return channel.unary_unary("/t.T/Hold")(request, metadata=[(TOKEN_KEY, token)], wait_for_ready=True)

        yield SimpleNamespace(address=address, channel=channel, call=call, arrived=arrived, release=release, senders=senders)


async def test_a_huge_request_delays_only_calls_without_a_valid_token(port):
    calls = [port.call(HUGE) for _ in range(3)]
    await port.arrived.get()
    for _ in range(3):
        calls.append(port.call(HUGE + b"valid", "valid"))
        assert (await port.arrived.get()).endswith(b"valid")
    port.release.set()
    assert set(await asyncio.gather(*calls)) == {b"done"}


async def test_a_write_that_waits_for_a_leader_gives_up_its_turn(port):
    waiting = port.call(LARGE)
    await port.arrived.get()
    assert await port.channel.unary_unary("/grpc.health.v1.Health/Check")(b"", timeout=30)
    port.release.set()
    assert await waiting == b"done"


async def test_small_requests_run_concurrently(port):
    calls = [port.call(b"") for _ in range(20)]
    assert [await port.arrived.get() for _ in calls] == [b""] * 20
    port.release.set()


async def test_a_request_that_never_arrives_loses_its_turn(port):
    silent = port.channel.stream_unary("/t.T/Hold")(wait_for_ready=True)
    await port.senders.asked.wait()
    port.release.set()
    assert await port.call(b"next") == b"done"
    assert await silent.code() is grpc.StatusCode.RESOURCE_EXHAUSTED


async def test_an_idle_stream_gives_up_its_turn_and_stays_open(port):
    idle = port.channel.stream_stream("/t.T/Echo")(wait_for_ready=True)
    assert await idle.read() == b"open"
    port.release.set()
    assert await port.call(b"next") == b"done"
    await idle.write(b"late")
    assert await idle.read() == b"late"


@streams
@pytest.mark.parametrize("timeout_s", [3600])
async def test_a_stream_with_a_huge_request_keeps_its_turn_until_its_first_response(port, path, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr("rostra.common.listener.intake.IDLE_S", 3600 if "Exchange" in path else 0)  # the request arrives within its turn
        stream = port.channel.unary_stream(path)(HUGE, wait_for_ready=True)
        await port.arrived.get()
    waiting = port.call(b"next")
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(port.arrived.get(), 0.5)
    port.release.set()
    assert await stream.read() == await waiting == b"done"


@streams
@pytest.mark.parametrize(("data", "timeout_s"), [(LARGE, 3600), (HUGE, 1.0)], ids=["large", "huge"])
async def test_an_unanswered_stream_gives_up_its_turn_and_stays_open(port, path, data):
    stream = port.channel.unary_stream(path)(data, wait_for_ready=True)
    await port.arrived.get()
    waiting = port.call(b"next")
    assert await port.arrived.get() == b"next"
    port.release.set()
    assert await stream.read() == await waiting == b"done"


@pytest.mark.parametrize(("data", "timeout_s"), [(LARGE, 3600), (HUGE, 1.0)], ids=["large", "huge"])
async def test_a_cancelled_or_empty_call_gives_up_its_turn(port, data):
    cancelled = port.call(data)
    await port.arrived.get()
    cancelled.cancel()
    assert await port.channel.stream_unary("/t.T/Hold")(iter(())).code() is grpc.StatusCode.INVALID_ARGUMENT
    port.release.set()
    assert await port.call(b"next") == b"done"


@pytest.mark.parametrize("timeout_s", [3600])
async def test_an_abandoned_huge_request_keeps_its_turn(port):
    cancelled = port.call(HUGE)
    await port.arrived.get()
    cancelled.cancel()
    waiting = port.call(b"next")
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(port.arrived.get(), 0.2)
    waiting.cancel()


async def test_the_window_keeps_waiting_requests_at_their_clients(port):
    with socket.create_connection(port.address.split(":"), 60) as connection:
        assert await asyncio.to_thread(window, connection) == WINDOW_BYTES
