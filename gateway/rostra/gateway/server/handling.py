"""Handles a write without ASGI. The protocol collects the body. The handler gets a task only if it has to wait. A write that is one command
needs no handler (``commands``).

The application would give the same answer (tests/unit/gateway/server/test_ways.py compares the two). But ASGI costs more than most
handlers: a scope, queues of events, and a router that tries its routes one by one. The application still does the rest: redirects,
``OPTIONS``, methods that a path does not support, and streamed bodies.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing
from typing import TYPE_CHECKING

from rostra.common.model.changes import Command
from rostra.common.rpc.first_step import run_first_step
from rostra.common.rpc.time_slices import begin_request, may_begin_request
from rostra.common.views.reader import Outcome
from rostra.errors import RostraError
from rostra.gateway.http.answer import CHUNKED, CLOSES, KEEPS, UNTIL_CLOSED, Answer, StreamedAnswer, encode, encode_head, error_answer
from rostra.gateway.http.compression import MIN_BYTES, accepts_gzip, compressed
from rostra.gateway.http.request import NO_PARAMETERS, Parameters, Request
from rostra.gateway.server.app import is_redirected
from rostra.gateway.server.request_log import without_secrets

if TYPE_CHECKING:
    from rostra.gateway.api.base.route import Route
    from rostra.gateway.server.door import Connection

log = logging.getLogger("rostra.gateway.http")


class WriteCycle:
    """One write and its answer. ``task`` runs the rest of a handler that has to wait."""

    __slots__ = ("_end", "_headers", "_is_started", "_path", "_protocol", "_query", "_raw_path", "_request", "_route", "_tail",
                 "awaits_continue", "body", "connection", "disconnected", "is_stream", "is_whole", "response_complete", "task")  # fmt: skip

    is_parked = False

    def __init__(
        self,
        protocol: Connection,
        route: Route,
        *,
        path: str,
        tail: str,
        raw_path: bytes,
        query: bytes,
        headers: Mapping[str, str],
        connection: bytes,
    ) -> None:
        self._protocol = protocol
        self._route = route
        self._path = path
        self._tail = tail
        self._raw_path = raw_path
        self._query = query
        self._headers = headers
        self.connection = connection
        self.awaits_continue = False
        self.body = b""
        self.is_whole = False
        self.is_stream = False
        self.disconnected = False
        self.response_complete = False
        self.task: asyncio.Task[None] | None = None
        self._is_started = False
        self._end: asyncio.Future[None] | None = None
        self._request: Request | None = None

    @property
    def response_started(self) -> bool:
        return self.response_complete or self.is_stream

    @property
    def client(self) -> str:
        """The address of the client; empty for a unix socket."""
        return self._protocol.client[0] if self._protocol.client else ""

    def start(self) -> None:
        """Called when it is the turn of this request, and again when its body is complete. Handles it once both are true."""
        if not self.is_whole or self._is_started:
            return
        self._is_started = True
        protocol, route = self._protocol, self._route
        door, client = protocol.door, self.client
        door.from_route += 1
        refusal = door.rules.refusal(route.method, self._path, client, self._headers, is_tls=protocol.scheme == "https")
        if refusal is not None:
            self._answer(refusal)
            return
        command: Command | None = None
        try:
            parameters = Parameters(self._query.decode("latin-1")) if self._query else NO_PARAMETERS
            self._request = Request(route.method, self._path, self._tail, parameters, self._headers, self.body, client, self._raw_path)
            if (
                route.command is not None
                and door.guard.is_idle_for(self._request)
                and (not route.is_long(self.body) or may_begin_request())
            ):
                command = route.command.prepare(self._request)
        except Exception as error:
            self._answer(self._failure(error))
            return
        if command is None:
            self.not_begun()
        else:
            door.commands.join(self, command)

    def end(self) -> asyncio.Future[None] | None:
        """Is done when the answer is sent, or the client is gone. None if the request is not complete."""
        if self._is_started and self._end is None:
            self._end = asyncio.get_running_loop().create_future()
        return self._end

    def cancel(self) -> None:
        """The client is gone. A write that has begun runs to its end."""
        self.disconnected = True
        self._tell_end()

    def committed(self, command: Command, outcome: Outcome) -> None:
        assert self._route.command is not None
        assert self._request is not None
        try:
            answer = self._route.command.answer(self._request, command, outcome)
        except Exception as error:
            answer = self._failure(error)
        self._answer(answer)

    def not_begun(self) -> None:
        assert self._request is not None
        self.task = run_first_step(self._run(self._request), self._protocol.door.spawn)

    async def _run(self, request: Request) -> None:
        route = self._route
        answer: Answer | StreamedAnswer
        try:
            admitted = await self._protocol.door.guard.admit(route, request)
            if route.is_long(request.body):
                await begin_request()
            answer = await route.handle(admitted)
        except Exception as error:
            answer = self._failure(error)
        if isinstance(answer, StreamedAnswer):
            await self._stream(answer)
        else:
            self._answer(answer)

    async def _stream(self, answer: StreamedAnswer) -> None:
        """Sends the long answer of a transaction that only reads, as fast as the client takes it."""
        protocol, door = self._protocol, self._protocol.door
        assert isinstance(answer.chunks, AsyncGenerator)
        is_chunked = self.connection is KEEPS  # else the client may speak HTTP/1.0
        self.connection = KEEPS if is_chunked else CLOSES
        framing = CHUNKED if is_chunked else UNTIL_CLOSED
        start = head = encode_head(200, (*answer.headers, *door.rules.headers), door.date.now(), framing, self.connection)
        self.is_stream = True
        try:
            async with aclosing(answer.chunks) as chunks:
                async for chunk in chunks:
                    if self.disconnected or protocol.transport.is_closing():
                        return
                    protocol.transport.write(b"%b%x\r\n%b\r\n" % (start, len(chunk), chunk) if is_chunked else start + chunk)
                    start = b""
                    await protocol.flow.drain()
        except Exception as error:
            self._failure(error)
            protocol.transport.abort()  # the answer is incomplete and must not look complete
            return
        self._finish(b"0\r\n\r\n" if is_chunked else b"", head)

    def _failure(self, error: Exception) -> Answer:
        """A ``RostraError`` becomes its answer; any other exception is logged and becomes 500."""
        if isinstance(error, RostraError):
            return error_answer(error)
        log.error("request failed", exc_info=error, extra={"method": self._route.method, "path": without_secrets(self._path)})
        return error_answer(RostraError("internal error"))

    def _answer(self, answer: Answer) -> None:
        """Sends the answer. A task compresses a long one."""
        if len(answer.body) >= MIN_BYTES and accepts_gzip(self._headers.get("accept-encoding", "")):
            self.task = self._protocol.door.spawn(self._compress(answer))
        else:
            self._send(answer)

    async def _compress(self, answer: Answer) -> None:
        self._send(await compressed(answer))

    def _send(self, answer: Answer) -> None:
        door = self._protocol.door
        encoded = encode(Answer(answer.status, (*answer.headers, *door.rules.headers), answer.body), door.date.now(), self.connection)
        self._finish(encoded, encoded)

    def _finish(self, last: bytes, head: bytes) -> None:
        if self.disconnected:
            return
        self._protocol.transport.write(last)
        self.response_complete = True
        self._protocol.on_answered(head)
        self._tell_end()

    def _tell_end(self) -> None:
        if self._end is not None and not self._end.done():
            self._end.set_result(None)


def prepare_write(
    protocol: Connection, method: bytes, path: str, raw_path: bytes, query: bytes, headers: Mapping[str, str], connection: bytes
) -> WriteCycle | None:
    """The cycle for a write. None if the application must answer the request."""
    found = protocol.door.table.find(path)
    if found is None or is_redirected(raw_path):
        return None
    prefix, methods = found
    route = methods.get(method.decode())
    if route is None or route.streams_body:
        return None
    tail = path[len(prefix) :]
    return WriteCycle(protocol, route, path=path, tail=tail, raw_path=raw_path, query=query, headers=headers, connection=connection)
