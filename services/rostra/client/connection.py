"""One HTTP connection to an agent. Implements only the part of HTTP/1.1 (RFC 9112) that is needed to send whole requests and read whole
responses."""

import asyncio
import json
import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final, Self
from weakref import WeakValueDictionary

from rostra.client import forks
from rostra.client.errors import BadAnswer
from rostra.client.settings import Settings
from rostra.connecting.streams import open_streams, write_if_open

HEAD_SIZE_MAX: Final = 65536
LARGE_BODY_SIZE: Final = 512 * 1024
"""Agents refuse larger bodies by default, so these are announced with ``Expect: 100-continue`` (RFC 9110, section 10.1.1). An agent that
refuses closes the connection, and its error message would be lost if the body were still being sent."""


@dataclass(frozen=True, slots=True)
class RawResponse:
    """An HTTP response. The header names are in lower case."""

    status: int
    headers: Mapping[str, str]
    body: bytes

    @property
    def index(self) -> int:
        """The ``X-Consul-Index`` of a read, from which the next blocking query continues, or 0 if it is missing."""
        text = self.headers.get("x-consul-index", "")
        return int(text) if text.isdecimal() else 0

    @property
    def is_filtered(self) -> bool:
        """Whether the list may lack entries that the token may not read."""
        return self.headers.get("x-consul-results-filtered-by-acls") == "true"

    def json(self) -> Any:
        return self.parsed(lambda document: document)

    def parsed[Value](self, parse: Callable[[Any], Value]) -> Value:
        """Decodes the JSON body and returns ``parse(document)``. Raises ``BadAnswer`` if the body does not have the expected form."""
        try:
            return parse(json.loads(self.body))
        except LookupError, TypeError, ValueError, AttributeError:
            raise BadAnswer(f"the response is not one of Consul's HTTP API responses: {self.body[:80]!r}") from None

    def each[Value](self, parse: Callable[[Mapping[str, Any]], Value]) -> tuple[Value, ...]:
        """Applies ``parse`` to each element of a JSON array, or to each value of a JSON object. ``null`` and an empty body count as an
        empty array."""
        if not self.body:
            return ()
        return self.parsed(lambda records: tuple(map(parse, (records.values() if isinstance(records, dict) else records) or ())))


class Connection:
    """A connection that handles one request at a time. A caller that is cancelled during a request must close it. Its methods raise
    ``OSError`` or ``EOFError`` if the peer is gone, and ``BadAnswer`` if the response is not HTTP."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self._is_keep_alive = True
        self.loop = asyncio.get_running_loop()
        self.idle_since = 0.0
        """For the connection pool: when this connection last became idle."""
        name = writer.get_extra_info("sockname")
        self.local_address: str = name[0].partition("%")[0] if isinstance(name, tuple) else ""
        """The IP address of this end; empty for a unix socket."""
        _OPEN_CONNECTIONS[id(self)] = self

    @classmethod
    async def open(cls, settings: Settings, tls: Any) -> Self:
        agent = settings.agent
        if sys.platform != "win32" and agent.socket_path:
            return cls(*await asyncio.open_unix_connection(agent.socket_path, limit=HEAD_SIZE_MAX))
        tls_options = {"ssl": tls, "server_hostname": settings.server_name} if tls else {}
        return cls(*await open_streams(agent.host, agent.port, limit=HEAD_SIZE_MAX, **tls_options))

    @property
    def is_reusable(self) -> bool:
        return self._is_keep_alive and not self._reader.at_eof() and not self._writer.is_closing()

    def close(self) -> None:
        """Closes the connection immediately, without waiting for a response or for the TLS shutdown."""
        self._is_keep_alive = False
        _OPEN_CONNECTIONS.pop(id(self), None)
        self._writer.transport.abort()

    def leave_to_parent(self) -> None:
        """Makes the connection unusable in a forked child, without any effect on the parent."""
        self._is_keep_alive = False
        if not self._writer.is_closing() and (inherited := self._writer.get_extra_info("socket")) is not None:
            forks.disconnect(inherited.fileno(), self)

    async def exchange(self, method: str, target: str, headers: Mapping[str, str], body: bytes, answer_size_max: int) -> RawResponse:
        """Sends the request and returns its whole response."""
        fields = dict(headers)
        if method != "GET":
            fields["Content-Length"] = str(len(body))
        if expects_continue := len(body) > LARGE_BODY_SIZE:
            fields["Expect"] = "100-continue"
        lines = [f"{method} {target} HTTP/1.1", *(f"{name}: {value}" for name, value in fields.items()), "\r\n"]
        write_if_open(self._writer, "\r\n".join(lines).encode() + (b"" if expects_continue else body))
        status, response_headers = await self._head()
        if status == 100 and expects_continue:
            write_if_open(self._writer, body)
            await self._writer.drain()
        while status < 200:  # an interim response (RFC 9110, section 15.2)
            status, response_headers = await self._head()
        self._is_keep_alive = response_headers.get("connection", "").lower() != "close"
        return RawResponse(status, response_headers, await self._body(status, response_headers, answer_size_max))

    async def _head(self) -> tuple[int, dict[str, str]]:
        try:
            lines = (await self._reader.readuntil(b"\r\n\r\n")).decode("latin-1").split("\r\n")
        except asyncio.LimitOverrunError:
            raise BadAnswer("the response headers are too large: check that the address is that of a Consul HTTP API") from None
        version, _, rest = lines[0].partition(" ")
        if not version.startswith("HTTP/1.") or not rest[:3].isdecimal():
            raise BadAnswer(f"the response is not HTTP: {lines[0][:80]!r}")
        fields = (line.partition(":") for line in lines[1:-2])
        return int(rest[:3]), {name.lower(): value.strip() for name, _, value in fields}

    async def _body(self, status: int, headers: Mapping[str, str], size_max: int) -> bytes:
        if status in (204, 304):
            return b""
        if headers.get("transfer-encoding", "").lower() == "chunked":
            return await self._chunks(size_max)
        if "content-length" in headers:
            return await self._reader.readexactly(_size(headers["content-length"], 10, size_max))
        self._is_keep_alive = False  # the body ends with the connection (RFC 9112, section 6.3)
        body = bytearray()
        while part := await self._reader.read(HEAD_SIZE_MAX):
            body += part
            _size(str(len(body)), 10, size_max)
        return bytes(body)

    async def _chunks(self, size_max: int) -> bytes:
        body = bytearray()
        while size := _size((await self._line()).partition(b";")[0].decode("latin-1"), 16, size_max - len(body)):
            body += await self._reader.readexactly(size)
            await self._line()
        while await self._line():  # trailers
            pass
        return bytes(body)

    async def _line(self) -> bytes:
        try:
            return (await self._reader.readuntil(b"\r\n"))[:-2]
        except asyncio.LimitOverrunError:
            raise BadAnswer("a line in the response is too long") from None


def close_all(loop: asyncio.AbstractEventLoop) -> None:
    """Closes the connections of an event loop that is about to stop."""
    for reference in _OPEN_CONNECTIONS.valuerefs():  # an atomic copy: other threads may open connections
        if (connection := reference()) is not None and connection.loop is loop:
            connection.close()


def _leave_all_to_parent() -> None:
    for connection in _OPEN_CONNECTIONS.values():
        connection.leave_to_parent()
    _OPEN_CONNECTIONS.clear()


_OPEN_CONNECTIONS: Final[WeakValueDictionary[int, Connection]] = WeakValueDictionary()
forks.in_child(_leave_all_to_parent)


def _size(text: str, base: int, size_max: int) -> int:
    try:
        size = int(text, base)
    except ValueError:
        size = -1
    if size < 0:
        raise BadAnswer(f"the response specifies a wrong size: {text[:20]!r}")
    if size > size_max:
        raise BadAnswer("the response is larger than answer_size_max")
    return size
