"""The response types and their wire encoding. Cached and uncached responses are both encoded here, so their bytes cannot differ."""

import time
from collections.abc import AsyncIterator, Sequence
from http import HTTPStatus
from typing import Final

from msgspec import Struct

from rostra.common.rpc.status import http_status
from rostra.errors import Busy, Overloaded, RateLimited, RostraError

type Header = tuple[bytes, bytes]

JSON: Final[Header] = (b"Content-Type", b"application/json")
TEXT: Final[Header] = (b"Content-Type", b"text/plain; charset=utf-8")
ACL_POLICY: Final = b"X-Consul-Default-ACL-Policy"
"""Sent with every response, as in Consul since 1.9."""
VARY: Final[Header] = (b"Vary", b"Accept-Encoding")

KEEP_ALIVE: Final = b""
"""The ``Connection`` header for a connection that stays open: none, because this is the default of HTTP/1.1."""
KEEP_ALIVE_HTTP10: Final = b"Connection: keep-alive\r\n"
"""The same for an HTTP/1.0 client that requested it."""
CLOSE: Final = b"Connection: close\r\n"

LENGTH: Final = b"Content-Length: %d\r\n"
CHUNKED: Final = b"Transfer-Encoding: chunked\r\n"
UNTIL_CLOSED: Final = b""
"""Framing of a body of unknown length in HTTP/1.0, which has no chunks: the end of the connection ends the body."""

_PHRASES: Final = {status.value: f"HTTP/1.1 {status.value} {status.phrase}".encode() for status in HTTPStatus}


class HttpError(RostraError):
    """A response with this status and text. For cases where Consul's status differs from that of ``rostra.common.rpc.status``."""

    def __init__(self, status: int, text: str, headers: Sequence[Header] = ()) -> None:
        super().__init__(text)
        self.status = status
        self.headers = tuple(headers)


class HttpResponse(Struct, frozen=True):
    """Status, headers and body. Date, length and connection headers are added when it is sent."""

    status: int = 200
    headers: Sequence[Header] = (VARY,)
    body: bytes = b""
    expires_ns: int = 0
    """The wall-clock time from which the response is outdated even if its route's ``version`` is the same; 0: never."""


class StreamedResponse(Struct, frozen=True):
    """A response of unknown length, sent in chunks until they run out or the client disconnects. If the stream is finite (``is_finite``),
    an error in the middle aborts the connection, so that an incomplete response does not look complete."""

    headers: Sequence[Header]
    chunks: AsyncIterator[bytes]
    is_finite: bool = False


FILTERED: Final[Header] = (b"X-Consul-Results-Filtered-By-ACLs", b"true")
"""Sent if the response may lack entries that the token may not read."""
DONE: Final = HttpResponse()
"""Consul's response to a successful write to the agent: 200 without a body."""


def header_text(text: str) -> bytes:
    """Encodes text as a header value. Names may contain anything, so characters other than printable ASCII are replaced with "?"."""
    return bytes(each if 32 <= each < 127 else ord("?") for each in text.encode("ascii", "replace"))


def filtered_if(may_hide: bool) -> tuple[Header, ...]:
    """Returns the header that marks a list as possibly filtered by ACLs, if ``may_hide``."""
    return (FILTERED,) if may_hide else ()


def json_response(body: bytes, *, status: int = 200, headers: Sequence[Header] = ()) -> HttpResponse:
    """Returns a response with JSON that is already encoded."""
    return HttpResponse(status, (JSON, VARY, *headers), body)


def text_response(status: int, text: str, headers: Sequence[Header] = ()) -> HttpResponse:
    """Returns a response with one line of text. Consul's clients compare these texts."""
    return HttpResponse(status, (TEXT, VARY, *headers), text.encode(errors="replace"))


def error_response(error: RostraError) -> HttpResponse:
    """Returns the error's message as plain text, as in Consul (https://developer.hashicorp.com/consul/api-docs/api-structure)."""
    match error:
        case HttpError():
            return text_response(error.status, str(error), error.headers)
        case Busy():
            status = 503 if isinstance(error, RateLimited) else http_status(error)
            if isinstance(error, Overloaded):
                status = 500  # Consul's Go library and Patroni retry after this status
            return text_response(status, str(error), ((b"Retry-After", str(max(1, round(error.retry_after_s))).encode()),))
        case _:
            return text_response(http_status(error), str(error))


class DateHeader:
    """The value of the Date header, formatted at most once a second."""

    def __init__(self) -> None:
        self._second = 0
        self._text = b""

    def now(self) -> bytes:
        """Returns the same object within one second."""
        second = int(time.time())
        if second != self._second:
            self._second, self._text = second, time.strftime("%a, %d %b %Y %H:%M:%S GMT", time.gmtime(second)).encode()
        return self._text


def encode_head(status: int, headers: Sequence[Header], date: bytes, framing: bytes, connection: bytes) -> bytes:
    """Encodes the status line and headers. ``framing`` is the header that says where the body ends, ``connection`` the ``Connection``
    header."""
    line = _PHRASES.get(status) or b"HTTP/1.1 %d " % status
    return b"\r\n".join([line, *map(b": ".join, headers), b"Date: " + date, framing + connection, b""])


def with_request_id(encoded: bytes, trace: str) -> bytes:
    """Adds the ID of a traced request after the status line."""
    return encoded.replace(b"\r\n", b"\r\nX-Request-Id: %b\r\n" % trace.partition(" ")[0].encode(), 1)


def encode(response: HttpResponse, date: bytes, connection: bytes = KEEP_ALIVE) -> bytes:
    """Encodes the whole response in wire format."""
    return encode_head(response.status, response.headers, date, LENGTH % len(response.body), connection) + response.body
