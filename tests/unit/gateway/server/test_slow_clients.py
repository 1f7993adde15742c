"""A client that reads steadily gets its whole response, and one that stops reading is disconnected.

The tests run on both event loops, because agents use uvloop's transports but only asyncio's timers follow the fake clock.
"""

import asyncio
import socket
from contextlib import asynccontextmanager
from functools import wraps
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
import uvloop

from rostra.common.model.keys import KeyOperation, KeyVerb
from rostra.gateway.server.sockets import Sockets
from rostra.gateway.settings import GatewaySettings
from tests.support.slow_client import LARGE, server_context, slow_client
from tests.support.virtual_time import stopped_clock
from tests.support.waiting import until

from ..conftest import World
from .refusals import refused

pytestmark = pytest.mark.ci

REQUESTS = {
    "keep-alive": b"GET /v1/kv/large?raw HTTP/1.1\r\nHost: test\r\n\r\n",
    "close": b"GET /v1/kv/large?raw HTTP/1.1\r\nHost: test\r\nConnection: close\r\n\r\n",
    "stream": b"GET /v1/snapshot HTTP/1.0\r\n\r\n",
}


def on_both_loops(test):
    @pytest.mark.parametrize("library", [asyncio, uvloop], ids=["asyncio", "uvloop"])
    @wraps(test)
    def run(**arguments):
        with asyncio.Runner(loop_factory=arguments["library"].new_event_loop) as runner:
            runner.run(test(**arguments))

    return run


@asynccontextmanager
async def connected(scheme):
    """Yields the listener of a gateway with a large key and a large snapshot, and a client."""
    world = World()
    await world.start()
    world.hub.apply(KeyOperation(KeyVerb.SET, b"large", LARGE))
    world.snapshots.file = LARGE
    with TemporaryDirectory() as directory:
        settings = GatewaySettings(http_addresses=(f"unix://{directory}/http",), https_port=0)
        sockets = Sockets(world.role.listener, settings, server_context(Path(directory)))
        await sockets.start()
        (address,) = {"http": world.role.addresses, "https": sockets.secure_addresses, "unix": sockets.addresses}[scheme]
        try:
            async with slow_client(address, tls=scheme == "https") as client:
                yield world.role.listener, client
            await until(lambda: not world.role.listener.connections)
        finally:
            await sockets.stop()
            await world.stop()


async def pass_time(listener, seconds):
    with stopped_clock() as move:
        move(seconds)
        listener.sweep()
        for _ in range(5):
            await asyncio.sleep(0)


async def read_steadily(listener, client):
    """Takes longer than the write timeout and the idle timeout together. Returns the size of the body."""
    for _ in range(20):
        await client.read_step()
        await pass_time(listener, 20)
    head_size = client.received.index(b"\r\n\r\n") + 4
    await client.read_up_to(head_size + len(LARGE))
    return len(client.received) - head_size


@pytest.mark.parametrize("kind", REQUESTS)
@pytest.mark.parametrize("scheme", ["http", "https", "unix"])
@on_both_loops
async def test_a_steady_reader_gets_the_whole_response(library, scheme, kind):
    async with connected(scheme) as (listener, client):
        client.socket.sendall(REQUESTS[kind])
        size = await read_steadily(listener, client)
        assert size == len(LARGE)
        if kind == "keep-alive":
            client.received.clear()
            client.socket.sendall(b"OPTIONS * HTTP/1.1\r\nHost: test\r\n\r\n")
            await client.read_up_to(12)
            assert client.received == b"HTTP/1.1 200"


@pytest.mark.parametrize("has_begun", [False, True])
@on_both_loops
async def test_a_download_continues_after_the_client_closes_its_sending_side(library, has_begun):
    async with connected("http") as (listener, client):
        client.socket.sendall(REQUESTS["stream"])
        if has_begun:
            await client.read_step()
        client.socket.shutdown(socket.SHUT_WR)
        size = await read_steadily(listener, client)
        assert size == len(LARGE)


@pytest.mark.parametrize("kind", REQUESTS)
@pytest.mark.parametrize("scheme", ["http", "https", "unix"])
@on_both_loops
async def test_a_client_that_stops_reading_is_disconnected(library, scheme, kind):
    async with connected(scheme) as (listener, client):
        before = refused("write_timeout")
        client.socket.sendall(REQUESTS[kind])
        await client.read_step()
        for _ in range(12):
            await pass_time(listener, 20)
        assert (listener.connections, refused("write_timeout")) == (0, before + 1)


@on_both_loops
async def test_a_client_that_never_completes_the_tls_shutdown_is_disconnected(library):
    async with connected("https") as (listener, client):
        before = refused("write_timeout")
        client.socket.sendall(b"OPTIONS * HTTP/1.0\r\n\r\n")
        await client.read_step()
        for _ in range(12):
            await pass_time(listener, 20)
        assert (listener.connections, refused("write_timeout")) == (0, before)
