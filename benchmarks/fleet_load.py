"""Requests on a number of connections, each sent when the one before is answered. Every response is checked."""

import asyncio
import gzip
import ssl
import struct
from collections.abc import AsyncGenerator, Callable, Iterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from typing import Final, NamedTuple

import httptools

DNS_RETRY_S: Final = 5.0
STORE_ATTEMPTS: Final = 5


class Http(NamedTuple):
    """A request, and texts that the body of its response must contain. ``alone``: on a new connection. ``secure``: that one with TLS."""

    data: bytes
    expected: tuple[bytes, ...] = ()
    alone: bool = False
    secure: bool = False


class Dns(NamedTuple):
    """A question for the addresses of a name. The response must have one of ``addresses``."""

    name: str
    addresses: frozenset[bytes]


type Request = Http | Dns


@dataclass(frozen=True)
class Listener:
    """Where an agent listens."""

    host: str
    http: int
    https: int
    dns: int
    tls: ssl.SSLContext


class Response(NamedTuple):
    status: int
    log_index: int
    body: bytes


class WrongResponse(Exception):
    """It ends the benchmark: a figure for wrong responses means nothing."""


class Connection(asyncio.Protocol):
    """One HTTP connection with at most one open request."""

    transport: asyncio.Transport
    _response: asyncio.Future[Response] | None = None

    def __init__(self) -> None:
        self._parser = httptools.HttpResponseParser(self)
        self._parts: list[bytes] = []
        self._index = 0
        self._is_compressed = False

    @staticmethod
    async def open(listener: Listener, *, secure: bool = False) -> Connection:
        port, tls = (listener.https, listener.tls) if secure else (listener.http, None)
        return (await asyncio.get_running_loop().create_connection(Connection, listener.host, port, ssl=tls))[1]

    def exchange(self, request: Http) -> asyncio.Future[Response]:
        """Returns the response, unchecked."""
        self._response = asyncio.get_running_loop().create_future()
        self.transport.write(request.data)
        return self._response

    async def ask(self, request: Http) -> Response:
        response = await self.exchange(request)
        if response.status != 200 or not all(text in response.body for text in request.expected):
            raise WrongResponse(f"{request.data[:200]!r}: {response.status} {response.body[:300]!r}, expected {request.expected}")
        return response

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = transport  # type: ignore[assignment]

    def connection_lost(self, error: Exception | None) -> None:
        if self._response is not None and not self._response.done():
            self._response.set_exception(WrongResponse(f"the connection was closed: {error}"))

    def data_received(self, data: bytes) -> None:
        self._parser.feed_data(data)

    def on_header(self, name: bytes, value: bytes) -> None:
        if name.lower() == b"x-consul-index":
            self._index = int(value)
        elif name.lower() == b"content-encoding":
            self._is_compressed = value == b"gzip"

    def on_body(self, part: bytes) -> None:
        self._parts.append(part)

    def on_message_complete(self) -> None:
        body, self._parts = b"".join(self._parts), []
        if self._is_compressed:
            body, self._is_compressed = gzip.decompress(body), False
        if self._response is not None and not self._response.done():
            self._response.set_result(Response(self._parser.get_status_code(), self._index, body))


class Resolver(asyncio.DatagramProtocol):
    """One UDP socket with at most one open question."""

    transport: asyncio.DatagramTransport
    _response: asyncio.Future[bytes] | None = None
    _number = 0

    @staticmethod
    async def open(listener: Listener, stack: AsyncExitStack) -> Resolver:
        transport, resolver = await asyncio.get_running_loop().create_datagram_endpoint(Resolver, remote_addr=(listener.host, listener.dns))
        stack.callback(transport.close)
        resolver.transport = transport
        return resolver

    async def exchange(self, name: str, record_type: int = 1) -> bytes:
        """Returns the response to a question, unchecked. By default it asks for the addresses of the name."""
        self._number = (self._number + 1) % 65536
        labels = b"".join(bytes([len(label)]) + label for label in name.encode().split(b"."))
        self._response = asyncio.get_running_loop().create_future()
        self.transport.sendto(struct.pack("!6H", self._number, 0x0100, 1, 0, 0, 0) + labels + struct.pack("!B2H", 0, record_type, 1))
        async with asyncio.timeout(DNS_RETRY_S):
            return await self._response

    async def ask(self, question: Dns) -> None:
        response, length = await self.exchange(question.name), len(question.name) + 1
        first = 12 + length + 5  # the first record; its name is a pointer, or is written out
        at = first + (2 if response[first : first + 1] >= b"\xc0" else length + 1) + 10
        if response[3] & 15 or response[at : at + 4] not in question.addresses:
            raise WrongResponse(f"{question.name}: {response.hex()}")

    def datagram_received(self, data: bytes, _: object) -> None:
        if self._response is not None and not self._response.done() and int.from_bytes(data[:2]) == self._number:
            self._response.set_result(data)


@dataclass(frozen=True)
class Sender:
    """An open HTTP connection and a UDP socket to one agent."""

    listener: Listener
    kept: Connection
    resolver: Resolver

    async def ask(self, request: Request) -> Response | None:
        """Returns None for a DNS question."""
        if isinstance(request, Dns):
            await self.resolver.ask(request)
            return None
        if not request.alone:
            return await self.kept.ask(request)
        connection = await Connection.open(self.listener, secure=request.secure)
        try:
            return await connection.ask(request)
        finally:
            connection.transport.close()

    async def send(self, requests: Iterator[Request], answered: Callable[[Response], None] | None = None) -> int:
        """Returns how many were answered."""
        count = 0
        for request in requests:
            count += 1
            response = await self.ask(request)
            if answered is not None and response is not None:
                answered(response)
        return count


@asynccontextmanager
async def senders(listener: Listener, count: int) -> AsyncGenerator[list[Sender]]:
    async with AsyncExitStack() as stack:
        opened = []
        for _ in range(count):
            kept = await Connection.open(listener)
            stack.callback(kept.transport.close)
            opened.append(Sender(listener, kept, await Resolver.open(listener, stack)))
        yield opened


async def send_all(
    listener: Listener, requests: Iterator[Request], connections: int, answered: Callable[[Response], None] | None = None
) -> int:
    """Returns how many were answered."""

    async def send() -> int:
        async with senders(listener, 1) as (sender,):
            return await sender.send(requests, answered)

    return sum(await asyncio.gather(*(send() for _ in range(connections))))


async def store_all(listener: Listener, requests: Iterator[Http], connections: int) -> None:
    """Like ``send_all``, but repeats a request that fails, as one may during an election or on a busy machine."""

    async def store() -> None:
        connection = await Connection.open(listener)
        for request in requests:
            for attempts_left in reversed(range(STORE_ATTEMPTS)):
                try:
                    await connection.ask(request)
                    break
                except WrongResponse:
                    if not attempts_left:
                        raise
                    connection.transport.close()
                    await asyncio.sleep(1)
                    connection = await Connection.open(listener)
        connection.transport.close()

    await asyncio.gather(*(store() for _ in range(connections)))


async def watch(listener: Listener, request_after: Callable[[int], Http], parked: Callable[[], None], ending: asyncio.Event) -> None:
    """Repeats a blocking query with the index of the last response. Returns at the first response after ``ending`` is set."""
    connection = await Connection.open(listener)
    try:
        index = (await connection.ask(request_after(0))).log_index
        parked()
        while not ending.is_set():
            index = (await connection.ask(request_after(index))).log_index
    finally:
        connection.transport.close()
