"""The client side of HTTP/2 (RFC 9113), for HTTP checks and ``h2ping`` checks. The library h2 implements the protocol. It is loaded at
first use, because most agents never need it."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Callable, Iterable, Sequence
from functools import partial
from http import HTTPStatus
from typing import Final

lazy from h2 import events
lazy from h2.config import H2Configuration
lazy from h2.connection import H2Connection
lazy from h2.errors import ErrorCodes
lazy from h2.exceptions import H2Error
lazy from h2.settings import SettingCodes, Settings

from rostra.common.first_use import load
from rostra.common.net.http_exchange import MAX_BODY, ExchangeError, Gunzip, Response, length_headers, read_or_discard_body
from rostra.connecting.streams import Streams, hang_up, write_if_open
from rostra.errors import Unavailable

PROTOCOL: Final = "h2"
"""The name of HTTP/2 in the TLS handshake (ALPN)."""
MAX_FRAMES: Final = 1 << 16
"""The maximum number of frames that are read from a connection, because each takes time however small it is."""
MAX_CONTROL_BYTES: Final = 1 << 17
"""The maximum total size of all frames but DATA, because h2 decodes headers in Python."""
WINDOW: Final = 2 * MAX_BODY
"""The flow-control window. It exceeds what a check reads, so it never has to be renewed."""
STREAM: Final = 1
"""The ID of a connection's only request."""
PING_DATA: Final = b"rostra h"

_FRAME_HEAD_SIZE: Final = 9
_DATA: Final = 0
_SETTINGS: Final = 4
_GOAWAY: Final = 7
_PHRASES: Final = {status.value: status.phrase for status in HTTPStatus}


class Http2Unusable(ExchangeError):
    """The server needs HTTP/1.1, or h2 cannot be loaded. The request was not processed, so it may be sent again with HTTP/1.1."""


def is_negotiated(streams: Streams) -> bool:
    """Whether the TLS handshake has selected HTTP/2."""
    tls = streams[1].get_extra_info("ssl_object")
    return tls is not None and tls.selected_alpn_protocol() == PROTOCOL


async def ping(streams: Streams) -> None:
    """Sends a PING, waits for the response, and closes the connection. Raises ``ExchangeError`` or ``OSError``."""
    async with _connection(streams) as connection:
        await connection.ping()


async def exchange(
    streams: Streams,
    method: str,
    target: str,
    headers: Sequence[tuple[str, str]],
    body: bytes,
    response: Response,
    *,
    wants_body: Callable[[], bool],
    discard_s: float,
    decompresses: bool,
) -> None:
    """Like ``http_exchange.exchange``, for a TLS connection that has negotiated HTTP/2. ``headers`` must include ``Host``."""
    async with _connection(streams) as connection:
        connection.send_request(_request_fields(method, target, [*headers, *length_headers(method, body)]), body)
        await connection.read_head(response)
        await read_or_discard_body(
            partial(_read_body, connection), response, is_wanted=wants_body(), discard_s=discard_s, decompresses=decompresses
        )


@contextlib.asynccontextmanager
async def _connection(streams: Streams) -> AsyncGenerator[_Connection]:
    """Starts HTTP/2 on the streams, and closes them at the end of the block."""
    try:
        try:
            await load("HTTP/2", "h2.connection")
        except Unavailable as error:
            raise Http2Unusable(str(error)) from None
        with contextlib.closing(_Connection(streams)) as connection:
            yield connection
    finally:
        await hang_up(streams[1])


class _Connection:
    """A connection for one request or one ping. Its errors never quote the server's data, which an untrusted author must not see."""

    def __init__(self, streams: Streams) -> None:
        self._reader, self._writer = streams
        # As in HTTP/1.1, a malformed header neither prevents the request nor hides the status.
        self._h2 = H2Connection(H2Configuration(validate_inbound_headers=False, validate_outbound_headers=False))
        self._h2.local_settings = Settings(initial_values={SettingCodes.ENABLE_PUSH: 0, SettingCodes.INITIAL_WINDOW_SIZE: WINDOW})
        self._h2.initiate_connection()
        self._h2.increment_flow_control_window(WINDOW)
        self._unsent = memoryview(b"")
        """The rest of the request's body, which waits for the server's flow-control window."""
        self._frames = 0
        self._control_bytes = 0
        self.is_stream_ended = False
        """Whether the whole response was read."""

    async def ping(self) -> None:
        self._h2.ping(PING_DATA)
        while True:
            for event in await self._next_events():
                if isinstance(event, events.PingAckReceived) and event.ping_data == PING_DATA:
                    return

    def send_request(self, fields: Sequence[tuple[bytes, bytes]], body: bytes) -> None:
        """Queues the request. It is sent while the response is read."""
        self._h2.send_headers(STREAM, fields, end_stream=not body)
        self._unsent = memoryview(body)

    async def read_head(self, response: Response) -> None:
        """Reads the head of the final response into ``response``."""
        while True:
            for event in await self._next_events():
                if isinstance(event, events.ResponseReceived):
                    _parse_head(event.headers, response)
                    return

    async def read_data(self) -> bytes:
        """Reads a frame, and returns the part of the body in it, which may be empty."""
        return b"".join(event.data for event in await self._next_events() if isinstance(event, events.DataReceived))

    def close(self) -> None:
        """Announces the end of the connection, so that the server logs no error."""
        self._h2.close_connection()
        self._flush()

    async def _next_events(self) -> list[events.Event]:
        """Sends what is due, and processes one frame. With several frames at once, h2 would drop the status if a later frame is invalid."""
        try:
            self._send_body()
            self._flush()
            frame = await self._read_frame()
            # After a GOAWAY, h2 accepts no more frames, but the response may still follow (section 6.8). nginx does so without keep-alive.
            found = [] if self._is_graceful_goaway(frame) else self._h2.receive_data(frame)
        except H2Error:
            raise ExchangeError("malformed HTTP/2 response") from None
        for event in found:
            if isinstance(event, events.StreamEnded):
                self.is_stream_ended = True
            elif isinstance(event, events.ConnectionTerminated):
                raise _refusal("the server sent GOAWAY", event.error_code)
            elif isinstance(event, events.StreamReset):
                raise _refusal("the server reset the stream", event.error_code)
        return found

    def _send_body(self) -> None:
        while self._unsent and (size := min(self._h2.local_flow_control_window(STREAM), self._h2.max_outbound_frame_size)) > 0:
            part, self._unsent = self._unsent[:size], self._unsent[size:]
            self._h2.send_data(STREAM, bytes(part), end_stream=not self._unsent)

    def _flush(self) -> None:
        if data := self._h2.data_to_send():
            write_if_open(self._writer, data)

    async def _read_frame(self) -> bytes:
        """Returns the next frame (section 4.1). A server's first frame must be SETTINGS (section 3.4)."""
        await asyncio.sleep(0)  # reading buffered data would never yield to other tasks
        try:
            head = await self._reader.readexactly(_FRAME_HEAD_SIZE)
            size, kind = int.from_bytes(head[:3]), head[3]
            if self._frames == 0 and kind != _SETTINGS:  # a proxy that ends TLS may select HTTP/2 for a backend that lacks it
                raise Http2Unusable("the server does not support HTTP/2")
            if size > self._h2.max_inbound_frame_size:
                raise ExchangeError("the server does not support HTTP/2")
            self._frames += 1
            self._control_bytes += 0 if kind == _DATA else _FRAME_HEAD_SIZE + size
            if self._frames > MAX_FRAMES or self._control_bytes > MAX_CONTROL_BYTES:
                raise ExchangeError("the server sent too many HTTP/2 frames")
            return head + await self._reader.readexactly(size)
        except asyncio.IncompleteReadError:
            raise ExchangeError("EOF") from None

    def _is_graceful_goaway(self, frame: bytes) -> bool:
        """Whether the frame is a GOAWAY without an error, whose last stream includes this connection's request."""
        payload = frame[_FRAME_HEAD_SIZE:]
        last_stream, code = int.from_bytes(payload[:4]), int.from_bytes(payload[4:8])
        return frame[3] == _GOAWAY and code == ErrorCodes.NO_ERROR and last_stream >= self._h2.highest_outbound_stream_id == STREAM


async def _read_body(connection: _Connection, response: Response, gunzip: Gunzip | None) -> None:
    """Writes the body to ``response.tail``. Stops at its end, at the first error, or after a little more than ``MAX_BODY`` bytes."""
    sink = gunzip or response.tail
    with contextlib.suppress(OSError, ExchangeError):
        while not connection.is_stream_ended and sink.total <= MAX_BODY:
            if data := await connection.read_data():
                sink.write(data)
                if gunzip is not None:
                    await gunzip.flush()
    response.is_complete = connection.is_stream_ended


def _request_fields(method: str, target: str, headers: Sequence[tuple[str, str]]) -> list[tuple[bytes, bytes]]:
    """Converts the head of a request (section 8.3.1). h2 removes the headers that HTTP/2 forbids, except for ``TE`` (section 8.2.2)."""
    if any(name.startswith(":") for name, _ in headers):
        raise ExchangeError("invalid header field name")
    authority = next(value for name, value in headers if name.lower() == "host")
    fields = [(":method", method), (":scheme", "https"), (":authority", authority), (":path", target)]
    fields += [(name, value) for name, value in headers if name.lower() != "host" and (name.lower() != "te" or value == "trailers")]
    return [(name.encode(errors="replace"), value.encode(errors="replace")) for name, value in fields]


def _parse_head(fields: Iterable[tuple[bytes, bytes]], response: Response) -> None:
    """Fills ``response``. HTTP/2 has no reason phrase, so the status line gets the standard one, as in Consul."""
    headers = {name.decode(errors="replace").lower(): value.decode(errors="replace").strip() for name, value in fields}
    status = headers.pop(":status", "")
    if len(status) != 3 or not status.isdecimal():
        raise ExchangeError("malformed HTTP/2 response")
    response.status = int(status)
    response.status_line = f"{status} {_PHRASES.get(response.status, '')}"
    response.headers = headers
    response.head_done = True


def _refusal(what: str, code: int | None) -> ExchangeError:
    kind = Http2Unusable if code == ErrorCodes.HTTP_1_1_REQUIRED else ExchangeError
    return kind(f"{what}: {code.name}" if isinstance(code, ErrorCodes) else what)
