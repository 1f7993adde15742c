"""Limits how many requests a gRPC port reads concurrently from callers without a valid token, which bounds the memory that they can use
(docs/design/access-control.md#request-intake).

gRPC reveals the size of a message only after it has received all of it. Each such call therefore waits for a turn (one of a few slots, see
``intake_turns``) before it reads its request. Meanwhile, HTTP/2 flow control keeps the waiting requests at their clients.
"""

import asyncio
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import aclosing
from typing import Any, Final

import grpc
from grpc import aio

from rostra.common.listener.intake_turns import ExemptionCheck, Turn, Turns
from rostra.common.rpc.caller import peer_address, token_in
from rostra.common.rpc.handlers import SMALL_REQUEST_BYTES
from rostra.common.rpc.status import drop_tracebacks
from rostra.common.rpc.wrapping import refuse
from rostra.errors import BadRequest, Busy

WINDOW_BYTES: Final = 16 * 1024
"""The flow control window: how much of a request a client may send before it is read. A larger request keeps its turn while it is
processed."""
OPTIONS: Final = (("grpc.http2.bdp_probe", 0), ("grpc.http2.lookahead_bytes", WINDOW_BYTES))
"""Fixes the window size. By default, gRPC grows the window of every call to several megabytes."""
IDLE_S: Final = 0.25
"""The longest turn of a call that may be idle: a stream, a blocking read, or a write that waits for a leader. It does not apply after a
request of more than ``SMALL_REQUEST_BYTES`` (1 MiB)."""
ABANDONED_CODES: Final = (grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.UNKNOWN)


class Intake(grpc.GenericRpcHandler):
    """Wraps the methods of ``tables`` so that each call waits for a turn. While other calls wait, a request must arrive within
    ``timeout_s``. ``senders`` decides from a call's token whether it is exempt."""

    def __init__(self, tables: Sequence[grpc.GenericRpcHandler], senders: ExemptionCheck, timeout_s: float) -> None:
        self._tables = tables
        self._senders = senders
        self._timeout_s = timeout_s
        self._turns = Turns(senders)

    def service(self, handler_call_details: grpc.HandlerCallDetails) -> Any:
        secret = token_in(handler_call_details.invocation_metadata or ())
        for table in self._tables:
            if handler := table.service(handler_call_details):
                return handler if self._senders.is_exempt(secret) else self._in_turn(handler, handler_call_details.method, secret)
        return None

    def _in_turn(self, handler: Any, path: str, secret: str) -> Any:
        """Returns the handler for one call. It is declared as client-streaming, so that gRPC lets the handler decide when to read the
        request."""
        turn = Turn()
        size: int | None = None  # of the first request

        def decode(data: bytes) -> Any:
            nonlocal size
            if size is None:
                size = len(data)
                self._limit(turn, size, is_stream=handler.response_streaming)
            return handler.request_deserializer(data) if handler.request_deserializer else data

        async def read_request(context: Any) -> Any:
            await self._turns.take(turn, secret, peer_address(context))
            return decode(await self._read(path, turn, context))

        async def read_stream(requests: Any, context: Any) -> AsyncIterator[Any]:
            await self._turns.take(turn, secret, peer_address(context))
            turn.release_after(IDLE_S)
            async for request in requests:
                yield request

        async def unary(_: Any, context: Any) -> Any:
            try:
                return await handler.unary_unary(await read_request(context), context)
            finally:
                self._finish(turn, size or 0, context)

        async def stream(requests: Any, context: Any) -> AsyncIterator[Any]:
            try:
                if handler.request_streaming:
                    messages = handler.stream_stream(read_stream(requests, context), context)
                else:
                    messages = handler.unary_stream(await read_request(context), context)
                async with aclosing(messages):
                    async for message in messages:
                        if size is not None:
                            turn.release()
                        yield message
            except aio.AbortError as error:
                # the frames would keep the request in memory while the stream closes, which may take several loop iterations
                drop_tracebacks(error)
                raise
            finally:
                self._finish(turn, size or 0, context)

        if handler.unary_unary:
            return grpc.stream_unary_rpc_method_handler(unary, None, handler.response_serializer)
        return grpc.stream_stream_rpc_method_handler(stream, decode if handler.request_streaming else None, handler.response_serializer)

    def _limit(self, turn: Turn, size: int, *, is_stream: bool) -> None:
        """Limits how long the first request of a call keeps its turn without a response."""
        if size <= WINDOW_BYTES:
            turn.release()
        elif size <= SMALL_REQUEST_BYTES:
            turn.release_after(IDLE_S)
        elif is_stream:
            turn.release_after(self._timeout_s)

    def _finish(self, turn: Turn, size: int, context: Any) -> None:
        """Releases the turn of a finished call. gRPC does not free an abandoned request immediately, so a very large one keeps its turn for
        a while."""
        if size > SMALL_REQUEST_BYTES and (isinstance(sys.exception(), asyncio.CancelledError) or context.code() in ABANDONED_CODES):
            turn.release_after(self._timeout_s)
        else:
            turn.release()

    async def _read(self, path: str, turn: Turn, context: Any) -> Any:
        """Returns the bytes of the only request, or fails the call."""
        loop, limit = asyncio.get_running_loop(), asyncio.timeout(None)
        timer: asyncio.TimerHandle

        def check() -> None:
            nonlocal timer
            if self._turns.waiting and turn.held:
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
            await refuse(path, BadRequest("the call contains no request message"), context)
        return data
