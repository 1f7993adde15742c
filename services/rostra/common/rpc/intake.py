"""Limits how many requests a gRPC port reads at once from callers that may write no key (docs/design/doors.md#request-intake).

gRPC reveals the size of a message only after it has received all of it. So these calls read their request in turns, and flow control keeps
the other requests at their clients. A caller that may write keys is exempt: it could fill the memory with values anyway.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncIterator, Hashable, Sequence
from contextlib import aclosing, suppress
from typing import Any, Final, Protocol
from weakref import WeakValueDictionary

import grpc
from grpc import aio

from rostra.common.rpc.caller import peer_address, token_in
from rostra.common.rpc.handlers import SMALL_REQUEST_BYTES
from rostra.common.rpc.long_calls import forwarded_wait_s
from rostra.common.rpc.status import drop_tracebacks
from rostra.common.rpc.wrapping import refuse
from rostra.errors import BadRequest, Busy, RostraError

WINDOW_BYTES: Final = 16 * 1024
"""What a client may send of a request that is not being read. A larger request keeps its turn while it is processed."""
OPTIONS: Final = (("grpc.http2.bdp_probe", 0), ("grpc.http2.lookahead_bytes", WINDOW_BYTES))
"""By default, gRPC grows the window of every call to several megabytes."""
TURNS: Final = {"connection": 1, "caller": 1, "port": 2}
"""Concurrent turns. A caller is a valid token, or else a host. Each level queues fairly for the next. The largest request
takes about 50 MB while it is decoded."""
IDLE_S: Final = 0.25
"""The longest turn of a call that may be idle by design: a blocking read, or a stream. No such call starts with more than
``SMALL_REQUEST_BYTES``."""
LOOK_UP_S: Final = 1.0
UNANSWERED: Final = (grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.UNKNOWN)


class Senders(Protocol):
    """What the port knows about the token that a call brings."""

    def may_write_keys(self, secret: str) -> bool | None:
        """Whether the token may write any key; None if its rights are not cached."""

    async def look_up(self, secret: str) -> None:
        """Caches the rights of the token. Raises ``RostraError``."""


class _Turn:
    """The permission to read one request. It is empty for an exempt caller."""

    def __init__(self) -> None:
        self.held: list[asyncio.Semaphore] = []
        self.request_bytes: int | None = None
        self._timer: asyncio.TimerHandle | None = None

    def end(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        while self.held:
            self.held.pop().release()

    def end_after(self, seconds: float) -> None:
        """Replaces any earlier time limit."""
        if self._timer is not None:
            self._timer.cancel()
        if self.held:
            self._timer = asyncio.get_running_loop().call_later(seconds, self.end)


class Intake(grpc.GenericRpcHandler):
    """Serves the methods of ``tables`` in turns. While others wait, a request must arrive within ``timeout_s``."""

    def __init__(self, tables: Sequence[grpc.GenericRpcHandler], senders: Senders, timeout_s: float) -> None:
        self._tables = tables
        self._senders = senders
        self._timeout_s = timeout_s
        self._semaphores: WeakValueDictionary[Hashable, asyncio.Semaphore] = WeakValueDictionary()
        self._waiting = 0

    def service(self, handler_call_details: grpc.HandlerCallDetails) -> Any:
        secret = token_in(handler_call_details.invocation_metadata or ())
        for table in self._tables:
            if handler := table.service(handler_call_details):
                return handler if self._senders.may_write_keys(secret) else self._in_turn(handler, handler_call_details.method, secret)
        return None

    def _in_turn(self, handler: Any, path: str, secret: str) -> Any:
        """Returns the handler for one call. It is declared to take a stream, so that gRPC leaves the reading to it."""
        turn = _Turn()

        def decode(data: bytes) -> Any:
            if turn.request_bytes is None:
                turn.request_bytes = len(data)
                self._limit(turn, path, data, is_stream=handler.response_streaming)
            return handler.request_deserializer(data) if handler.request_deserializer else data

        async def read_request(context: Any) -> Any:
            await self._wait(turn, secret, context)
            return decode(await self._read(path, turn, context))

        async def read_stream(requests: Any, context: Any) -> AsyncIterator[Any]:
            await self._wait(turn, secret, context)
            turn.end_after(IDLE_S)
            async for request in requests:
                yield request

        async def unary(_: Any, context: Any) -> Any:
            try:
                return await handler.unary_unary(await read_request(context), context)
            finally:
                self._finish(turn, context, sys.exception())

        async def stream(requests: Any, context: Any) -> AsyncIterator[Any]:
            try:
                if handler.request_streaming:
                    messages = handler.stream_stream(read_stream(requests, context), context)
                else:
                    messages = handler.unary_stream(await read_request(context), context)
                async with aclosing(messages):
                    async for message in messages:
                        if turn.request_bytes is not None:
                            turn.end()
                        yield message
            except aio.AbortError as error:
                drop_tracebacks(error)  # as in ``end_call``, but a stream may take several turns of the loop to end
                raise
            finally:
                self._finish(turn, context, sys.exception())

        if handler.unary_unary:
            return grpc.stream_unary_rpc_method_handler(unary, None, handler.response_serializer)
        return grpc.stream_stream_rpc_method_handler(stream, decode if handler.request_streaming else None, handler.response_serializer)

    def _limit(self, turn: _Turn, path: str, request: bytes, *, is_stream: bool) -> None:
        """Limits how long the first request of a call keeps its turn without a response."""
        if len(request) <= WINDOW_BYTES:
            turn.end()
        elif is_stream:
            turn.end_after(IDLE_S if len(request) <= SMALL_REQUEST_BYTES else self._timeout_s)
        elif path.startswith("/rostra.v1.") and forwarded_wait_s(path, request):
            turn.end_after(IDLE_S)

    def _finish(self, turn: _Turn, context: Any, error: BaseException | None) -> None:
        """Ends the turn of a finished call. gRPC does not free an abandoned request at once, so a very large one keeps its turn."""
        if (turn.request_bytes or 0) > SMALL_REQUEST_BYTES and (isinstance(error, asyncio.CancelledError) or context.code() in UNANSWERED):
            turn.end_after(self._timeout_s)
        else:
            turn.end()

    async def _wait(self, turn: _Turn, secret: str, context: Any) -> None:
        """Waits for a turn. A token is looked up only if its call would have to wait."""
        peer = peer_address(context)
        if self._senders.may_write_keys(secret) is None and any(each.locked() for each in self._levels(secret, peer)):
            with suppress(RostraError, TimeoutError):
                async with asyncio.timeout(LOOK_UP_S):
                    await self._senders.look_up(secret)
        if self._senders.may_write_keys(secret):
            return
        self._waiting += 1
        try:
            for semaphore in self._levels(secret, peer):
                await semaphore.acquire()
                turn.held.append(semaphore)
        finally:
            self._waiting -= 1

    def _levels(self, secret: str, peer: str) -> list[asyncio.Semaphore]:
        is_valid = secret and self._senders.may_write_keys(secret) is not None
        caller = secret if is_valid else peer.rpartition(":")[0]
        owners = {"connection": (caller, peer), "caller": caller, "port": None}
        return [self._semaphores.setdefault(owners[level], asyncio.Semaphore(turns)) for level, turns in TURNS.items()]

    async def _read(self, path: str, turn: _Turn, context: Any) -> Any:
        """Returns the bytes of the only request, or ends the call."""
        loop, limit = asyncio.get_running_loop(), asyncio.timeout(None)
        timer: asyncio.TimerHandle

        def check() -> None:
            nonlocal timer
            if self._waiting and turn.held:
                limit.reschedule(0)
            else:
                timer = loop.call_later(self._timeout_s, check)

        timer = loop.call_later(self._timeout_s, check)
        try:
            async with limit:
                data = await context.read()
        except TimeoutError:
            await refuse(path, Busy("the request did not arrive within limits.rpc_handshake_timeout", retry_after_s=1.0), context)
        finally:
            timer.cancel()
        if not isinstance(data, bytes):
            await refuse(path, BadRequest("the call has no request"), context)
        return data
