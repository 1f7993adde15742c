"""Sends one HTTP/1.1 request on a new connection and reads the response (RFC 9112), for health checks and logins.

The parser of the head (status line and headers) is lenient, because only the status code matters to a check: a service that sends both a
length and a transfer coding, or line feeds without carriage returns, is healthy. httptools parses the body; it is fed a strict, synthetic
head instead of the server's.

A library such as httpx takes nine times as much CPU time for each new connection (docs/design/local.md#checks).
"""

import asyncio
import contextlib
import re
import zlib
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from typing import Final

import httptools
from msgspec import Struct, field

from rostra.connecting.streams import hang_up, write_if_open

MAX_HEAD: Final = 1 << 20
"""The maximum size of a head in bytes, as in Go's client."""
MAX_BODY: Final = 64 << 20
"""No more of a body is read or decompressed after this many bytes, because it may be endless. It is far above the size of real pages:
a server logs errors if its client hangs up early."""
MAX_PIECES: Final = 1 << 20
"""The maximum number of chunks that are read of a body, because each takes time however small it is."""
CHUNK: Final = 65_536
MAX_QUOTED_BYTES: Final = 80
"""How many bytes of a non-HTTP response the error message quotes."""
WITH_CONTENT: Final = frozenset({"POST", "PUT", "PATCH"})
"""Methods whose requests have a Content-Length even if it is 0 (RFC 9110 section 8.6); some servers require it."""
WITHOUT_BODY: Final = frozenset({101, 204, 304})
REDIRECTS: Final = frozenset({301, 302, 303, 307, 308})
FRAMING: Final = frozenset({"content-length", "transfer-encoding"})
"""The headers that say where a body ends."""
GZIP: Final = frozenset({"gzip", "x-gzip"})

_STATUS_LINE: Final = re.compile(rb"HTTP/\d[\d.]*[ \t]+((\d{3})(?!\S).*)")
_END_OF_HEAD: Final = re.compile(rb"\n\r?\n")
_FOLD: Final = re.compile(rb"\r?\n[ \t]+")


class ExchangeError(Exception):
    """There was no valid response. The text is the reason."""


class NotHttp(ExchangeError):
    """The response is not HTTP. The text quotes its first bytes."""


class Tail:
    """A buffer that keeps the last ``limit`` bytes written to it, and counts all of them. Consul also keeps the end of a check's output."""

    def __init__(self, limit: int) -> None:
        self.total = 0
        self._limit = limit
        self._buffer = bytearray()

    def write(self, data: bytes) -> None:
        self.total += len(data)
        self._buffer += data
        if len(self._buffer) > 2 * self._limit:
            del self._buffer[: -self._limit]

    @property
    def data(self) -> bytes:
        return bytes(self._buffer[-self._limit :])

    @property
    def text(self) -> str:
        """The kept bytes as text. Invalid UTF-8 becomes U+FFFD."""
        return self.data.decode(errors="replace")


class Response(Struct):
    """A response. Its body may be incomplete: the connection was closed, the limit was reached, or the timeout expired."""

    tail: Tail
    status: int = 0
    status_line: str = ""
    """For example ``200 OK``: the server's text without the HTTP version."""
    headers: dict[str, str] = field(default_factory=dict)
    """The headers, with names in lower case. If a name is repeated, the last value wins."""
    head_done: bool = False
    """Whether the head of the final response was read. The head of an interim response (1xx) does not count."""
    is_complete: bool = False
    """Whether the whole body was read."""


def request_bytes(method: str, target: str, headers: Iterable[tuple[str, str]], body: bytes = b"") -> bytes:
    """Returns the whole request. Raises ``ExchangeError`` if a header contains a line break."""
    fields = [f"{name}: {value}" for name, value in (*headers, *length_headers(method, body))]
    lines = [f"{method} {target} HTTP/1.1", *fields]
    if any("\r" in line or "\n" in line for line in lines):
        raise ExchangeError("invalid header field value")
    return "\r\n".join([*lines, "Connection: close", "", ""]).encode(errors="replace") + body


def length_headers(method: str, body: bytes) -> list[tuple[str, str]]:
    """Returns the header ``Content-Length``, if the request needs it."""
    return [("Content-Length", str(len(body)))] if body or method in WITH_CONTENT else []


async def exchange(
    streams: tuple[asyncio.StreamReader, asyncio.StreamWriter],
    request: bytes,
    response: Response,
    *,
    limit: int | None = MAX_BODY,
    wants_body: Callable[[], bool] = lambda: True,
    discard_s: float = 0.0,
    decompresses: bool = False,
) -> None:
    """Sends the request, reads into ``response``, and closes the connection. ``wants_body`` is called after the head is read; an unwanted
    body is read and discarded for up to ``discard_s``. ``limit`` is the approximate maximum of body bytes to read, or None for no limit.
    With ``decompresses``, a gzip body is decompressed. Raises ``ExchangeError`` and ``OSError`` only until the head is read."""
    reader, writer = streams
    try:
        write_if_open(writer, request)
        received = await _read_head(reader, response)
        await read_or_discard_body(
            partial(_read_body, reader, received, limit), response, is_wanted=wants_body(), discard_s=discard_s, decompresses=decompresses
        )
    finally:
        await hang_up(writer)


async def read_or_discard_body(
    read: Callable[[Response, Gunzip | None], Awaitable[None]], response: Response, *, is_wanted: bool, discard_s: float, decompresses: bool
) -> None:
    """Reads a wanted body into ``response``, and discards any other for up to ``discard_s``. ``read`` reads it in one HTTP version."""
    if is_wanted:
        is_gzip = decompresses and response.headers.get("content-encoding", "").lower() in GZIP
        await read(response, Gunzip(response.tail) if is_gzip else None)
    elif discard_s:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(discard_s):
                await read(Response(Tail(1), response.status, headers=response.headers), None)


async def _read_head(reader: asyncio.StreamReader, response: Response) -> bytes:
    """Reads the head into ``response``, skips interim responses (1xx), and returns the part of the body that was read with the head. Raises
    ``ExchangeError`` if the response is not HTTP, or if the connection closes within the head."""
    received = bytearray()
    total = 0
    while True:
        data = await reader.read(CHUNK)
        if not data:
            raise ExchangeError("EOF")
        total += len(data)
        searched = max(0, len(received) - 2)
        received += data
        while True:
            beginning = bytes(received[:MAX_QUOTED_BYTES]).lstrip()
            if not b"HTTP/".startswith(beginning[:5]):
                raise _malformed(beginning)
            end = _END_OF_HEAD.search(received, searched)
            if end is None:
                break
            if head := bytes(received[: end.start()]).lstrip():
                _parse_head(head, response)
            del received[: end.end()]
            searched = 0
            if response.head_done:
                return bytes(received)
        if total > MAX_HEAD:
            raise ExchangeError(f"the response headers exceed the limit of {MAX_HEAD} bytes")


async def _read_body(reader: asyncio.StreamReader, received: bytes, limit: int | None, response: Response, gunzip: Gunzip | None) -> None:
    """Writes the body to ``response.tail``, starting with the bytes ``received`` with the head. Stops at the end of the body or the
    connection, at the first coding error, or after a little more than ``limit`` bytes."""
    if response.status in WITHOUT_BODY:
        response.is_complete = response.status != 101  # after 101, the connection switches to another protocol
        return
    sink = gunzip or response.tail
    collector = _Collector(response, sink)
    parser = httptools.HttpResponseParser(collector)
    # Leniency is safe, because no other response is read from this connection.
    parser.set_dangerous_leniencies(lenient_spaces_after_chunk_size=True)
    data = _strict_head(response.headers) + received
    try:
        while data:
            try:
                parser.feed_data(data)
            finally:  # an error may come after a part of the body, or after all of it
                if gunzip is not None:
                    await gunzip.flush()
            if response.is_complete or (limit is not None and (sink.total > limit or collector.pieces > MAX_PIECES)):
                return
            data = await reader.read(CHUNK)
        response.is_complete = FRAMING.isdisjoint(response.headers)  # only a body without a length ends with the connection
    except OSError, httptools.HttpParserError, httptools.HttpParserUpgrade:
        return


def _parse_head(head: bytes, response: Response) -> None:
    line, _, rest = head.partition(b"\n")
    found = _STATUS_LINE.fullmatch(line.rstrip(b"\r"))
    if found is None:
        raise _malformed(line)
    response.status_line, response.status = found[1].decode(errors="replace"), int(found[2])
    response.headers.clear()
    for field_line in _FOLD.sub(b" ", rest).split(b"\n"):
        name, _, value = field_line.decode(errors="replace").partition(":")
        response.headers[name.strip().lower()] = value.strip()
    response.head_done = not 100 <= response.status < 200 or response.status == 101


def _strict_head(headers: dict[str, str]) -> bytes:
    """Returns a synthetic head from which httptools learns where the body ends. A transfer coding takes precedence over a length (RFC 9112
    section 6.3)."""
    length = headers.get("content-length", "")
    if "chunked" in headers.get("transfer-encoding", "").lower():
        framing = "Transfer-Encoding: chunked\r\n"
    else:
        framing = f"Content-Length: {length}\r\n" if length.isdecimal() else ""
    return f"HTTP/1.1 200 OK\r\n{framing}\r\n".encode()


def _malformed(received: bytes) -> ExchangeError:
    line = received.partition(b"\n")[0].rstrip()[:MAX_QUOTED_BYTES]
    return NotHttp(f'malformed HTTP response "{line.decode("latin-1").encode("unicode_escape").decode()}"')


class Gunzip:
    """Decompresses a body into ``tail``. Drops the rest after an error, and after ``MAX_BODY`` bytes of output: a kilobyte of gzip can hold
    a megabyte. A body that does not start like gzip passes unchanged. ``total`` counts the compressed bytes."""

    def __init__(self, tail: Tail) -> None:
        self.total = 0
        self._tail = tail
        self._waiting = bytearray()
        self._member = zlib.decompressobj(zlib.MAX_WBITS | 16)
        self._is_corrupt = False
        self._is_plain = False

    def write(self, data: bytes) -> None:
        if not self.total:
            self._is_plain = not data.startswith(b"\x1f")
        self.total += len(data)
        if self._is_plain:
            self._tail.write(data)
        else:
            self._waiting += data

    async def flush(self) -> None:
        """Decompresses what was written, one chunk in each turn of the event loop."""
        data, self._waiting = bytes(self._waiting), bytearray()
        while not self._is_corrupt and self._tail.total < MAX_BODY:
            if self._member.eof:  # another member may follow (RFC 1952 section 2.2)
                self._member = zlib.decompressobj(zlib.MAX_WBITS | 16)
            try:
                output = self._member.decompress(data, CHUNK)
            except zlib.error:
                self._is_corrupt = True
                return
            self._tail.write(output)
            data = self._member.unused_data or self._member.unconsumed_tail
            if not data and len(output) < CHUNK:
                return
            await asyncio.sleep(0)


class _Collector:
    """Receives the callbacks of httptools, and writes the body to ``sink``. ``pieces`` counts the chunks of the body."""

    def __init__(self, response: Response, sink: Tail | Gunzip) -> None:
        self._response = response
        self._sink = sink
        self.pieces = 0

    def on_body(self, body: bytes) -> None:
        if not self._response.is_complete:
            self.pieces += 1
            self._sink.write(body)

    def on_message_complete(self) -> None:
        self._response.is_complete = True
