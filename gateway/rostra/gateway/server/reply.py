"""Sends the response to one request: whole, or as a stream at the pace at which the client reads."""

import asyncio
import logging
from collections.abc import AsyncGenerator, Awaitable, Callable
from typing import Final, Protocol

from msgspec import Struct

from rostra.common.tracing.traces import log_fields
from rostra.errors import RostraError
from rostra.gateway.http.compression import LARGE_BYTES, accepts_gzip, compressed, compressed_now, should_compress
from rostra.gateway.http.response import (
    CHUNKED,
    CLOSE,
    LENGTH,
    UNTIL_CLOSED,
    HttpResponse,
    StreamedResponse,
    encode_head,
    error_response,
    with_request_id,
)
from rostra.gateway.server.last_responses import CacheMiss
from rostra.gateway.server.listener import HttpListener
from rostra.gateway.server.request_log import without_secrets
from rostra.gateway.server.router import Head

log = logging.getLogger("rostra.gateway.http")

MAX_STATUS_LINE_BYTES: Final = 128


class Connection(Protocol):
    """The part of a connection that its requests use. ``peer`` is the address of the client; empty for a unix socket."""

    peer: str
    is_tls: bool

    def write(self, data: bytes | memoryview) -> None: ...

    async def drain(self) -> None: ...

    def adjust_reading(self) -> None: ...

    def on_response_sent(self, start: bytes) -> None: ...

    def close(self) -> None: ...


class ClientGone(Exception):
    """The connection was closed while a handler read the body."""


class ResponseWriter(Struct, eq=False):
    """Writes the response to the request with ``head``. ``connection`` is the response's ``Connection`` header."""

    _protocol: Connection
    listener: HttpListener
    head: Head
    connection: bytes
    is_http10: bool = False
    response_started: bool = False
    is_stream: bool = False
    """Whether the response is being sent in parts, so that it may run indefinitely."""
    is_download: bool = False
    """Whether that stream is the finite response to a GET, such as a snapshot or a large list."""
    is_gone: bool = False
    """Whether the client has disconnected."""
    trace: str = ""
    """The trace context of a traced request. Its ID is added to the response last, because many requests share the bytes of one
    response."""
    _miss: CacheMiss | None = None
    """Set if the response is to be cached as the route's last response. An error is never cached."""
    _task: asyncio.Task[None] | None = None

    def __repr__(self) -> str:
        """Omits the fields: the event loop logs this text if a callback fails, and a request may contain a token."""
        return f"<{self.head.method} request>"

    def cancel(self) -> None:
        """Called when the client disconnects. A read is cancelled, but a write that has started runs to completion."""
        self.is_gone = True
        task, self._task = self._task, None  # breaks a reference cycle: a cancelled task holds its frames, which hold this object
        if task is not None and (self.head.method == "GET" or self.is_stream):
            task.cancel()

    def send_later(self, make: Callable[[], Awaitable[HttpResponse | StreamedResponse]]) -> None:
        """Runs ``make`` in a task, and sends the response that it returns."""
        self._task = self.listener.spawn(self._make_and_send(make))

    async def _make_and_send(self, make: Callable[[], Awaitable[HttpResponse | StreamedResponse]]) -> None:
        try:
            response = await make()
            if isinstance(response, StreamedResponse):
                await self._stream(response)
            else:
                self.send(response)
        except ClientGone:
            pass
        except Exception as error:
            self.fail(error)

    def fail(self, error: Exception) -> None:
        """Sends a ``RostraError`` as an error response. Any other exception is logged, and becomes a 500. If the response has already
        started, the connection is closed instead, so that an incomplete response does not look complete."""
        self._miss = None
        if not isinstance(error, RostraError):
            fields = {"method": self.head.method, "path": without_secrets(self.head.path), **log_fields(self.trace)}
            log.error("request failed", exc_info=error, extra=fields)
            error = RostraError("internal error")
        if self.response_started:
            self._protocol.close()
        else:
            self.send(error_response(error))

    def send(self, response: HttpResponse) -> None:
        """Sends a whole response, compressed if the client accepts that."""
        if response.status >= 400:
            self._on_error(response)
        encodings = self.head.headers.get("accept-encoding")
        if encodings and should_compress(response.headers, response.body) and accepts_gzip(encodings):
            if len(response.body) >= LARGE_BYTES:
                self.send_later(lambda: compressed(response))
                return
            response = compressed_now(response)
        if (miss := self._miss) is not None and miss.may_store(response):
            self.listener.last_responses.store(miss.key, (miss.version, miss.request.permissions), response)
        headers = (*response.headers, *self.listener.rules.headers)
        response_head = encode_head(response.status, headers, self.listener.date.now(), LENGTH % len(response.body), self.connection)
        if self.head.method == "HEAD":  # its response has the length of the body, but not the body
            self.write(response_head)
        elif len(response.body) < LARGE_BYTES:
            self.write(response_head + response.body)
        else:
            self.write(response_head, response.body)

    def _on_error(self, response: HttpResponse) -> None:
        """Called before an error response is sent."""

    def write(self, encoded: bytes, large_body: bytes | memoryview = b"") -> None:
        """Sends a whole response, unless the client is gone. A large body comes separately, because a copy would take long."""
        if self.is_gone:
            return
        self.response_started = True
        if self.trace:
            if len(encoded) >= LARGE_BYTES and not large_body:
                encoded, large_body = encoded[:MAX_STATUS_LINE_BYTES], memoryview(encoded)[MAX_STATUS_LINE_BYTES:]
            encoded = with_request_id(encoded, self.trace)
        self._protocol.write(encoded)
        if large_body:
            self._protocol.write(large_body)
        self._protocol.on_response_sent(encoded)

    async def _stream(self, response: StreamedResponse) -> None:
        try:
            if self.is_gone:
                return
            if self.is_http10:
                self.connection = CLOSE
            framing = UNTIL_CLOSED if self.is_http10 else CHUNKED
            response_head = encode_head(
                200, (*response.headers, *self.listener.rules.headers), self.listener.date.now(), framing, self.connection
            )
            if self.trace:
                response_head = with_request_id(response_head, self.trace)
            self.response_started = self.is_stream = True
            self.is_download = response.is_finite and self.head.method == "GET"
            self._protocol.write(response_head)
            if self.head.method != "HEAD":
                await self._send_chunks(response)
        finally:
            if isinstance(response.chunks, AsyncGenerator):
                await response.chunks.aclose()  # otherwise its resources are freed only at the next garbage collection
        self._protocol.on_response_sent(response_head)

    async def _send_chunks(self, response: StreamedResponse) -> None:
        protocol = self._protocol
        try:
            async for chunk in response.chunks:
                if chunk:  # an empty chunk would end the body
                    protocol.write(chunk if self.is_http10 else b"%x\r\n%b\r\n" % (len(chunk), chunk))
                    await protocol.drain()
        except RostraError as error:
            log.info("stream closed", extra={"error": str(error)})
            if response.is_finite:
                raise
        if not self.is_http10:
            protocol.write(b"0\r\n\r\n")
