"""A client with a small receive buffer that reads only when the test requests it."""

import asyncio
import socket
import ssl
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from pathlib import Path

from rostra.agent.tls.authority import make_authority, make_certificate
from rostra.agent.tls.material import utc_now

from .waiting import stretched

LARGE = bytes(8_000_000)
"""More than the kernel's send buffer holds."""
STEP_BYTES = 64 * 1024
"""More than the receive buffer holds, so the server must send during each step."""


class SlowClient:
    def __init__(self, connection: socket.socket) -> None:
        self.socket = connection
        self.received = bytearray()

    async def read_step(self) -> None:
        await self.read_up_to(len(self.received) + STEP_BYTES)

    async def read_up_to(self, size: int) -> None:
        """Reads until ``size`` bytes have arrived in total, or the connection ends."""

        def read() -> None:
            while len(self.received) < size and (part := self.socket.recv(min(size - len(self.received), STEP_BYTES))):
                self.received += part

        await asyncio.to_thread(read)


@asynccontextmanager
async def slow_client(address: str, *, tls: bool = False) -> AsyncGenerator[SlowClient]:
    """Connects to ``HOST:PORT`` or ``unix://PATH``."""
    is_unix = address.startswith("unix://")
    host, _, port = address.rpartition(":")
    connection = socket.socket(socket.AF_UNIX if is_unix else socket.AF_INET)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16 * 1024)
    connection.settimeout(stretched(20.0))
    if tls:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        connection = context.wrap_socket(connection)
    with connection:
        await asyncio.to_thread(connection.connect, address.removeprefix("unix://") if is_unix else (host, int(port)))
        yield SlowClient(connection)


def server_context(directory: Path) -> ssl.SSLContext:
    pair = make_certificate(make_authority(utc_now(), 2), "server", utc_now(), 1, ["localhost"])
    (directory / "server.pem").write_bytes(pair.certificate + pair.key)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(directory / "server.pem")
    return context
