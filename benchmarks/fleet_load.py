"""Requests on a number of connections, each sent when the one before is answered. Every answer is checked."""

from __future__ import annotations

import asyncio
import ssl
import struct
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final, NamedTuple

import httptools

DNS_RETRY_S: Final = 5.0
STORE_ATTEMPTS: Final = 5


class Http(NamedTuple):
    """A request, and texts that the body of its answer must contain. ``alone``: on a new connection. ``secure``: that one with TLS."""

    data: bytes
    expected: tuple[bytes, ...] = ()
    alone: bool = False
    secure: bool = False


class Dns(NamedTuple):
    """A question for the addresses of a name. The answer must have one of ``addresses``."""

    name: str
    addresses: frozenset[bytes]


Request = Http | Dns


@dataclass(frozen=True)
class Door:
    """Where an agent listens."""

    host: str
    http: int
    https: int
    dns: int
    tls: ssl.SSLContext


class Answer(NamedTuple):
    status: int
    log_index: int
    body: bytes


class WrongAnswer(Exception):
    """It ends the benchmark: a figure for wrong answers means nothing."""


class Connection(asyncio.Protocol):
    """One HTTP connection with at most one open request."""

    transport: asyncio.Transport
    _answer: asyncio.Future[Answer] | None = None

    def __init__(self) -> None:
        self._parser = httptools.HttpResponseParser(self)
        self._parts: list[bytes] = []
        self._index = 0

    @staticmethod
    async def open(door: Door, *, secure: bool = False) -> Connection:
        port, tls = (door.https, door.tls) if secure else (door.http, None)
        return (await asyncio.get_running_loop().create_connection(Connection, door.host, port, ssl=tls))[1]

    async def ask(self, request: Http) -> Answer:
        self._answer = asyncio.get_running_loop().create_future()
        self.transport.write(request.data)
        answer = await self._answer
        if answer.status != 200 or not all(text in answer.body for text in request.expected):
            raise WrongAnswer(f"{request.data[:200]!r}: {answer.status} {answer.body[:300]!r}, expected {request.expected}")
        return answer

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = transport  # type: ignore[assignment]

    def connection_lost(self, error: Exception | None) -> None:
        if self._answer is not None and not self._answer.done():
            self._answer.set_exception(WrongAnswer(f"the connection was closed: {error}"))

    def data_received(self, data: bytes) -> None:
        self._parser.feed_data(data)

    def on_header(self, name: bytes, value: bytes) -> None:
        if name.lower() == b"x-consul-index":
            self._index = int(value)

    def on_body(self, part: bytes) -> None:
        self._parts.append(part)

    def on_message_complete(self) -> None:
        body, self._parts = b"".join(self._parts), []
        if self._answer is not None and not self._answer.done():
            self._answer.set_result(Answer(self._parser.get_status_code(), self._index, body))


class Resolver(asyncio.DatagramProtocol):
    """One UDP socket with at most one open question."""

    transport: asyncio.DatagramTransport
    _answer: asyncio.Future[bytes] | None = None
    _number = 0

    async def ask(self, question: Dns) -> None:
        self._number = (self._number + 1) % 65536
        name = b"".join(bytes([len(label)]) + label for label in question.name.encode().split(b"."))
        self._answer = asyncio.get_running_loop().create_future()
        self.transport.sendto(struct.pack("!6H", self._number, 0x0100, 1, 0, 0, 0) + name + b"\0\0\1\0\1")
        async with asyncio.timeout(DNS_RETRY_S):
            answer = await self._answer
        first = 12 + len(name) + 5  # the first record; its name is a pointer, or is written out
        at = first + (2 if answer[first : first + 1] >= b"\xc0" else len(name) + 1) + 10
        if answer[3] & 15 or answer[at : at + 4] not in question.addresses:
            raise WrongAnswer(f"{question.name}: {answer.hex()}")

    def datagram_received(self, data: bytes, _: object) -> None:
        if self._answer is not None and not self._answer.done() and int.from_bytes(data[:2]) == self._number:
            self._answer.set_result(data)


async def send_all(door: Door, requests: Iterator[Request], connections: int, answered: Callable[[Answer], None] | None = None) -> int:
    """Returns how many were answered."""
    return sum(await asyncio.gather(*(_send(door, requests, answered) for _ in range(connections))))


async def _send(door: Door, requests: Iterator[Request], answered: Callable[[Answer], None] | None) -> int:
    kept, count = await Connection.open(door), 0
    transport, resolver = await asyncio.get_running_loop().create_datagram_endpoint(Resolver, remote_addr=(door.host, door.dns))
    resolver.transport = transport
    try:
        for request in requests:
            count += 1
            if isinstance(request, Dns):
                await resolver.ask(request)
                continue
            connection = await Connection.open(door, secure=request.secure) if request.alone else kept
            answer = await connection.ask(request)
            if request.alone:
                connection.transport.close()
            if answered is not None:
                answered(answer)
    finally:
        kept.transport.close()
        transport.close()
    return count


async def store_all(door: Door, requests: Iterator[Http], connections: int) -> None:
    """Like ``send_all``, but repeats a request that fails, as one may during an election or on a busy machine."""

    async def store() -> None:
        connection = await Connection.open(door)
        for request in requests:
            for attempts_left in reversed(range(STORE_ATTEMPTS)):
                try:
                    await connection.ask(request)
                    break
                except WrongAnswer:
                    if not attempts_left:
                        raise
                    connection.transport.close()
                    await asyncio.sleep(1)
                    connection = await Connection.open(door)
        connection.transport.close()

    await asyncio.gather(*(store() for _ in range(connections)))


async def watch(door: Door, request_after: Callable[[int], Http], parked: Callable[[], None], ending: asyncio.Event) -> None:
    """Repeats a blocking query with the index of the last answer. Returns at the first answer after ``ending`` is set."""
    connection = await Connection.open(door)
    try:
        index = (await connection.ask(request_after(0))).log_index
        parked()
        while not ending.is_set():
            index = (await connection.ask(request_after(index))).log_index
    finally:
        connection.transport.close()
