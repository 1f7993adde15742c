"""gRPC listens and connects where our addresses say."""

import asyncio
import contextlib
import shutil
import subprocess
import sys
from collections.abc import AsyncGenerator
from pathlib import Path

import grpc
import pytest
from grpc import aio
from grpc_health.v1 import health_pb2, health_pb2_grpc

from rostra.agent.tls.authority import make_authority, make_certificate
from rostra.agent.tls.credentials import channel_credentials
from rostra.agent.tls.material import Material, utc_now
from rostra.common.listener.grpc_listener import GrpcListener
from rostra.common.rpc import channels
from rostra.common.rpc.channels import connect
from rostra.common.rpc.handlers import Handlers
from tests.support.ports import free_port

SERVING = health_pb2.HealthCheckResponse.SERVING


async def status(channel: aio.Channel) -> int:
    response = await health_pb2_grpc.HealthStub(channel).Check(health_pb2.HealthCheckRequest(), timeout=30.0, wait_for_ready=True)
    return int(response.status)


@pytest.mark.parametrize("name", ["a#b", "a?b", "a,b", "a%20b", "a b", "größe%", "a%2Cb,c#"])
async def test_a_socket_may_be_in_a_directory_of_any_name(tmp_path: Path, name: str) -> None:
    directory = tmp_path / name
    directory.mkdir()
    listener = GrpcListener("role door", [f"unix:{directory}/gossip.sock"], Handlers(), {})
    await listener.start()
    assert [each.name for each in directory.iterdir()] == ["gossip.sock"]
    async with connect(f"unix:{directory}/gossip.sock") as channel:
        assert await status(channel) == SERVING
    await listener.stop()
    assert not list(directory.iterdir())


ON_ALL_OF_IPV4 = """
import asyncio, socket
from rostra.common.listener.grpc_listener import GrpcListener
from rostra.common.rpc.handlers import Handlers

def reaches(family, host):
    with socket.socket(family) as probe:
        return probe.connect_ex((host, 8300)) == 0

async def main():
    await GrpcListener("server port", ["0.0.0.0:8300"], Handlers(), {}).start()
    print(reaches(socket.AF_INET, "127.0.0.1"), reaches(socket.AF_INET6, "::1"))

asyncio.run(main())
"""


@pytest.mark.ci
@pytest.mark.skipif(not (shutil.which("unshare") and shutil.which("ip")), reason="needs unshare and ip on PATH")
def test_all_addresses_of_ipv4_are_none_of_ipv6() -> None:
    """gRPC takes 0.0.0.0 for both. In a network of its own, where nobody else can reach the port."""
    alone = ["unshare", "--user", "--map-root-user", "--net", "sh", "-c", 'ip link set lo up && exec "$0" -c "$1"']
    done = subprocess.run([*alone, sys.executable, ON_ALL_OF_IPV4], capture_output=True, text=True, timeout=60, check=False)
    if "unshare:" in done.stderr:
        pytest.skip(f"no network namespace: {done.stderr.strip()}")
    assert done.stdout.split() == ["True", "False"], done.stderr


@contextlib.asynccontextmanager
async def far_away(port: int, round_trip_s: float) -> AsyncGenerator[str]:
    """The address of a proxy that makes every byte late by half a round trip, and the first by a whole one for TCP's handshake."""
    loop = asyncio.get_running_loop()
    tasks: set[asyncio.Task[None]] = set()

    async def pump(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while data := await reader.read(65536):
            loop.call_later(round_trip_s / 2, writer.write, data)

    async def carry(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await asyncio.sleep(round_trip_s)
        there, back = await asyncio.open_connection("127.0.0.1", port)
        for one in (pump(reader, back), pump(there, writer)):
            tasks.add(asyncio.create_task(one))

    server = await asyncio.start_server(carry, "127.0.0.1", 0)
    try:
        yield f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
    finally:
        server.close()
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


@pytest.mark.ci
async def test_tls_connects_between_continents() -> None:
    """TCP, TLS and HTTP/2 take four round trips, of which each takes 400 ms here."""
    authority = make_authority(utc_now(), 10)
    pair = make_certificate(authority, "server", utc_now(), 5, ["server.dc1.consul"])
    port = free_port()
    served = grpc.ssl_server_credentials([(pair.key, pair.certificate)], authority.certificate, True)
    listener = GrpcListener("server port", [f"127.0.0.1:{port}"], Handlers(), {}, served)
    await listener.start()
    own = channel_credentials(Material(authority.certificate, pair.certificate, pair.key, utc_now()))
    async with far_away(port, 0.4) as address, connect(address, own, "server.dc1.consul") as channel:
        assert await status(channel) == SERVING
    await listener.stop()


def test_an_attempt_that_the_network_swallows_ends_before_the_kernel_waits_long() -> None:
    """It sends again after 1 and 3 s, then after 7 s: so a peer that comes back is found within 2 s."""
    assert 3000 < dict(channels.OPTIONS)["grpc.min_reconnect_backoff_ms"] <= 5000
