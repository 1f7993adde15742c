"""What the resolver of the C library finds, through a small forwarder that passes only UDP: a firewall, a port mapping, a router."""

import asyncio
import os
import platform
import sys
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from rostra.dns.driver import bind_both

from .conftest import HOST, Running
from .support import Catalog, make_instance

pytestmark = pytest.mark.ci

LOOKUP = Path(__file__).with_name("glibc_lookup.py")


class Forwarder(asyncio.DatagramProtocol):
    """Passes datagrams on to ``port``, and the answers back by their IDs."""

    def __init__(self, port: int) -> None:
        self._port = port
        self._clients: dict[bytes, object] = {}

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport

    def datagram_received(self, data: bytes, sender: tuple[str, int]) -> None:
        is_answer = sender[1] == self._port
        if not is_answer:
            self._clients[data[:2]] = sender
        self._transport.sendto(data, self._clients[data[:2]] if is_answer else (HOST, self._port))


@asynccontextmanager
async def udp_only(port: int) -> AsyncGenerator[int]:
    """The port of a forwarder. The same port of TCP is taken and refuses connections."""
    udp, tcp = bind_both(HOST, 0)
    transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(lambda: Forwarder(port), sock=udp)
    with tcp:
        yield udp.getsockname()[1]
    transport.close()


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="another C library")
@pytest.mark.parametrize(("options", "found"), [("", 3), ("edns0", 5)])
async def test_a_service_with_five_instances_is_found_where_only_udp_passes(
    start: Callable[..., Awaitable[Running]], options: str, found: int
) -> None:
    catalog = Catalog()
    catalog.add(*(make_instance(catalog.node(f"n{number}", f"10.0.0.{number}"), "web") for number in range(5)))
    running = await start(catalog)
    async with udp_only(running.port) as port:
        lookup = await asyncio.create_subprocess_exec(
            sys.executable, str(LOOKUP), HOST, str(port), "web.service.consul",
            env={**os.environ, "RES_OPTIONS": options}, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE,
        )  # fmt: skip
        output, errors = await lookup.communicate()
    addresses = output.decode().split()
    assert len(addresses) == found, errors.decode()
    assert set(addresses) <= {node.address for node in catalog.nodes.values()}
