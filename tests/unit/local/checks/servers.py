"""Servers for checks to probe, on 127.0.0.1, whose behaviour a test says in a line."""

import asyncio
import contextlib
import socket
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator
from typing import Any

OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY = 0, 1, 3, 4, 6, 7
ACK = END_STREAM = 1
END_HEADERS = 4
type Handler = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


@contextlib.asynccontextmanager
async def serving(handler: Handler, host: str = "127.0.0.1", port: int = 0, **options: Any) -> AsyncGenerator[int]:
    """A TCP server; its port."""
    writers: set[asyncio.StreamWriter] = set()

    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writers.add(writer)
        with contextlib.suppress(OSError, asyncio.IncompleteReadError):
            await handler(reader, writer)
        writer.close()

    server = await asyncio.start_server(handle, host, port, **options)
    try:
        yield int(server.sockets[0].getsockname()[1])
    finally:
        server.close()
        for writer in writers:
            if not writer.transport.is_closing():
                writer.transport.abort()
        await server.wait_closed()


@contextlib.asynccontextmanager
async def answering(response: bytes | Callable[[bytes], bytes], *, then_hangs: bool = False, **options: Any) -> AsyncGenerator[int]:
    """An HTTP server that sends ``response`` to every request, and hangs up unless it hangs."""

    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = await reader.readuntil(b"\r\n\r\n")
        size = next((int(line.split(b":")[1]) for line in head.split(b"\r\n") if line.lower().startswith(b"content-length:")), 0)
        request = head + await reader.readexactly(size)
        writer.write(response(request) if callable(response) else response)
        await writer.drain()
        if then_hangs:
            await reader.read()

    async with serving(handle, **options) as port:
        yield port


@contextlib.contextmanager
def closed_port() -> Generator[int]:
    """A port on which nobody listens, and that nobody is given meanwhile."""
    with socket.socket() as held:
        held.bind(("127.0.0.1", 0))
        yield int(held.getsockname()[1])


def frame(kind: int, *, flags: int = 0, stream: int = 0, payload: bytes = b"") -> bytes:
    """Returns an HTTP/2 frame."""
    return len(payload).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + payload


async def read_until_frame(reader: asyncio.StreamReader, kind: int) -> bytes:
    """Reads the preface of an HTTP/2 client, and returns the payload of its first frame of this kind."""
    assert await reader.readexactly(len(PREFACE)) == PREFACE
    while True:
        head = await reader.readexactly(9)
        payload = await reader.readexactly(int.from_bytes(head[:3]))
        if head[3] == kind:
            return payload


async def ponging(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    ping = await read_until_frame(reader, PING)
    writer.write(frame(SETTINGS) + frame(PING, flags=ACK, payload=b"not this") + frame(PING, flags=ACK, payload=ping))
    await reader.read()
