"""Lets a gRPC channel use an existing connection as if it were a local socket.

grpc's own TLS always verifies dates and names, and does not know the system's certificate authorities. Its resolver also differs from
the system's. Therefore the check opens the connection as all other checks do, and relays its bytes through a local socket that accepts a
single connection.
"""

import asyncio
import contextlib
import socket
from collections.abc import AsyncGenerator
from typing import Final

from rostra.common.system import temporary_socket
from rostra.connecting.streams import Streams, hang_up, write_if_open

CHUNK: Final = 65_536


@contextlib.asynccontextmanager
async def tunnel(remote: Streams) -> AsyncGenerator[str]:
    """Provides the gRPC target that leads to ``remote``. Closes ``remote`` at the end."""
    with temporary_socket(socket.SOCK_STREAM) as listener:
        listener.setblocking(False)
        address = listener.getsockname()
        listener.listen(1)
        relay = asyncio.create_task(_relay(listener, remote), name="gRPC check: tunnel")
        try:
            yield f"unix-abstract:{address[1:].decode()}" if isinstance(address, bytes) else f"unix:{address}"
        finally:
            relay.cancel()
            await asyncio.wait([relay])
            await hang_up(remote[1])


async def _relay(listener: socket.socket, remote: Streams) -> None:
    connection, _ = await asyncio.get_running_loop().sock_accept(listener)
    reader, writer = await asyncio.open_unix_connection(sock=connection)
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(_pump(reader, remote[1]))
            group.create_task(_pump(remote[0], writer))
    finally:
        writer.transport.abort()


async def _pump(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.suppress(OSError):
        while data := await reader.read(CHUNK):
            write_if_open(writer, data)
            await writer.drain()
    writer.close()
