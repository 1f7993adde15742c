"""An HTTP server whose responses the test writes."""

import asyncio
import json
import ssl
from collections import Counter
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from urllib.parse import parse_qsl, unquote


@dataclass(frozen=True)
class Request:
    method: str
    target: str
    headers: dict[str, str]
    body: bytes

    @property
    def path(self) -> str:
        return unquote(self.target.partition("?")[0])

    @property
    def query(self) -> dict[str, str]:
        return dict(parse_qsl(self.target.partition("?")[2], keep_blank_values=True))


class Hangup(Exception):
    """As the response: closes the connection without one."""


def answer(body: object = None, status: int = 200, index: int = 0, **headers: str) -> bytes:
    """A whole response. What is not bytes is sent as JSON."""
    data = body if isinstance(body, bytes) else json.dumps(body).encode()
    fields = {"Content-Length": str(len(data)), **({"X-Consul-Index": str(index)} if index else {}), **headers}
    return "\r\n".join([f"HTTP/1.1 {status} x", *(f"{name}: {value}" for name, value in fields.items()), "\r\n"]).encode() + data


class SmallAgent:
    """``reply`` makes the whole response to a request, or raises ``Hangup``."""

    def __init__(self) -> None:
        self.requests: list[Request] = []
        self.connections = Counter[str]()
        """How many were ``made``, and how many are ``open``."""
        self.reply: Callable[[Request], Awaitable[bytes]] = self._unexpected
        self.address = ""
        self._writers: set[asyncio.StreamWriter] = set()

    async def _unexpected(self, request: Request) -> bytes:
        return answer(b"not expected", 400)

    def script(self, *replies: bytes | type[Hangup]) -> None:
        """Sends these, one after the other."""
        rest = iter(replies)

        async def reply(request: Request) -> bytes:
            found = next(rest)
            if isinstance(found, bytes):
                return found
            raise found

        self.reply = reply

    def hang_up(self) -> None:
        """Ends all connections, as a restart does."""
        for writer in self._writers:
            writer.transport.abort()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections.update(["made", "open"])
        self._writers.add(writer)
        try:
            while True:
                head = (await reader.readuntil(b"\r\n\r\n")).decode().split("\r\n")
                method, target, _ = head[0].split(" ")
                headers = {name.lower(): value.strip() for name, _, value in (line.partition(":") for line in head[1:-2])}
                body = await reader.readexactly(int(headers.get("content-length", "0")))
                self.requests.append(Request(method, target, headers, body))
                replying = asyncio.ensure_future(self.reply(self.requests[-1]))
                gone = asyncio.ensure_future(reader.read(1))
                await asyncio.wait({replying, gone}, return_when=asyncio.FIRST_COMPLETED)
                if not replying.done():
                    replying.cancel()
                    return
                gone.cancel()
                await asyncio.wait({gone})
                writer.write(replying.result())
        except EOFError, OSError, Hangup:
            pass  # the client has closed the connection, or the test wants it closed
        finally:
            self.connections["open"] -= 1
            self._writers.discard(writer)
            writer.transport.abort()


@asynccontextmanager
async def small_agent(path: str = "", tls: ssl.SSLContext | None = None) -> AsyncGenerator[SmallAgent]:
    """Listens on a port of 127.0.0.1, or on the Unix socket ``path``."""
    agent = SmallAgent()
    if path:
        server = await asyncio.start_unix_server(agent.serve, path)
        agent.address = f"unix://{path}"
    else:
        server = await asyncio.start_server(agent.serve, "127.0.0.1", 0, ssl=tls)
        agent.address = f"{'https' if tls else 'http'}://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    try:
        yield agent
    finally:
        server.close()
        agent.hang_up()
        await asyncio.sleep(0)
