"""The client side of call batching: sends the short calls of one event loop iteration in one message of a ``BatchService`` stream.

A stream is *retired* when it accepts no more calls. Calls of the ``URGENT`` methods (session renewals and heartbeats) overtake the others.
If a call's responses are too large for its result, the result has a *ticket*: a handle with which the client fetches the rest.

While no batch stream is open, the caller makes direct calls. So a failing connection sees only direct calls, whose errors say whether they
reached the server.
"""

import asyncio
import contextvars
import math
from collections import deque
from collections.abc import AsyncGenerator
from contextlib import aclosing
from itertools import count, islice
from typing import Any, Final

import grpc
from grpc import aio

from rostra.common.loop.deadlines import Deadlines
from rostra.common.loop.stream_tasks import StreamTasks
from rostra.common.rpc.batches.limits import MAX_CALLS, MAX_OPEN, MAX_REQUEST_BYTES, URGENT
from rostra.common.rpc.caller import CLIENT, TOKEN
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.common.rpc.status import CALL_FAILURES, DETAIL_KEY, NO_RESPONSE, error_from_failure, error_from_rpc, require_decoded
from rostra.common.tracing.steps import STEP
from rostra.errors import RostraError, Timeout, Unavailable
from rostra.v1 import batch_pb2, batch_pb2_grpc

BUSY_S: Final = 1.0
"""A stream is opened on the second call within this time. So an agent that makes few calls costs its server nothing in between."""
STREAM_S: Final = 30.0
"""How long a stream accepts calls. The next stream uses the then current certificates, and discovers whether the server was upgraded."""
RENEW_SHARE: Final = 2 / 3
"""The next stream is opened after this fraction of ``STREAM_S``, because direct calls between two streams could overload a busy server."""
MAX_UNACKNOWLEDGED: Final = 4
"""The sender pauses when more messages than this have had no result yet."""
MAX_PAUSE_S: Final = 0.25
LOST: Final = "lost contact with the server during the call: connection reset"

_CODES: Final = {code.value[0]: code for code in grpc.StatusCode}


class Batches:
    """Manages the batch stream to the most recently called server: opens it when calls are frequent, and renews it before it retires."""

    def __init__(self) -> None:
        self._channel: aio.Channel | None = None
        self._stream: BatchStream | None = None
        self._next: BatchStream | None = None
        """The successor of ``_stream``, which is opened before that one retires."""
        self._called_at = -math.inf
        self._tasks: set[asyncio.Task[None]] = set()

    def stream_to(self, channel: aio.Channel) -> BatchStream | None:
        """Returns the stream to use for a call now, or None if the caller must call directly."""
        if self._stream and self._next and (self._next.has_room or self._stream.is_retired or channel is not self._channel):
            self._stream.retire()
            self._stream, self._next = self._next, None
        stream = self._stream
        if channel is not self._channel:
            if stream is not None:
                stream.retire()
            self._channel, self._stream, self._called_at = channel, None, -math.inf
        elif stream is not None and not stream.is_retired:
            if stream.needs_renewal and stream.has_room and self._next is None:
                self._next = self._open(channel)
            return stream if stream.has_room else None
        if isinstance(channel, aio.Channel) and not isinstance(channel, InProcessChannel):
            loop = asyncio.get_running_loop()
            self._stream, previous_call_at, self._called_at = None, self._called_at, loop.time()
            if self._called_at - previous_call_at < BUSY_S:
                self._stream = self._open(channel)
        return None

    def _open(self, channel: aio.Channel) -> BatchStream:
        stream = BatchStream(channel)
        # an empty context, so that the stream has no token
        task = asyncio.create_task(stream.run(), name="calls in batches", context=contextvars.Context())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return stream


def fits(request: bytes) -> bool:
    """Whether a call of the current task with this request can be in a batch."""
    metadata = TOKEN.get() + CLIENT.get()
    return len(request) + len(metadata) <= MAX_REQUEST_BYTES and metadata.isascii()


class BatchStream:
    """One stream of BatchService. Its calls act for the token of the current task, and raise ``rostra.errors``."""

    def __init__(self, channel: aio.Channel) -> None:
        self.is_retired = False
        """Whether the stream accepts no more calls. It closes after the last one finishes."""
        self.needs_renewal = False
        """Whether the stream is old enough that its successor should be opened."""
        self._stub: Any = batch_pb2_grpc.BatchServiceStub(channel)
        self._is_open = False
        self._numbers = count(1)
        self._results: dict[int, asyncio.Future[batch_pb2.CarriedResult]] = {}
        self._urgent: dict[int, batch_pb2.CarriedCall] = {}
        self._unsent: dict[int, batch_pb2.CarriedCall] = {}
        self._cancelled: list[int] = []
        self._unacknowledged: deque[tuple[int, float]] = deque()
        """The first call number and the send time of each message that the server may not have read yet."""
        self._wake_sender = asyncio.Event()
        self._deadlines: Deadlines[int] = Deadlines(lambda number: self._fail(number, Timeout(NO_RESPONSE)))

    @property
    def has_room(self) -> bool:
        """Whether the stream is open, and is more than one full message of calls below the server's limit of calls in progress."""
        return self._is_open and len(self._results) < MAX_OPEN - MAX_CALLS

    async def call(self, path: str, request: bytes, timeout_s: float) -> bytes:
        """Returns the response of a unary method."""
        number, is_done = self._start_call(path, request, timeout_s), False
        try:
            result = await self._results[number]
            if result.ticket:
                async with aclosing(self._fetch_rest(result.ticket, timeout_s)) as rest:
                    responses = [response async for response in rest]
            else:
                is_done, responses = True, result.answers[:]
                if result.code:
                    raise _error(result)
            return require_decoded(responses[0] if responses else None)
        finally:
            self._finish_call(number, is_done=is_done)

    async def stream_responses(self, path: str, request: bytes) -> AsyncGenerator[bytes]:
        """Yields the responses of a streaming method that finishes on its own. The first responses arrive together. The caller must start
        reading immediately."""
        number, is_done = self._start_call(path, request, 0.0), False
        try:
            result = await self._results[number]
            is_done = not result.ticket
            for response in result.answers:
                yield response
            if result.code:
                raise _error(result)
            if result.ticket:
                async with aclosing(self._fetch_rest(result.ticket, None)) as rest:
                    async for response in rest:
                        yield response
        finally:
            self._finish_call(number, is_done=is_done)

    def retire(self) -> None:
        self.is_retired = True
        self._wake_sender.set()

    async def run(self) -> None:
        """Runs the stream until it closes. If the server has no ``BatchService``, calls are made directly for ``STREAM_S``."""
        loop = asyncio.get_running_loop()
        timer, renew_at = loop.call_later(STREAM_S, self.retire), loop.time() + STREAM_S * RENEW_SHARE
        call, reason, is_offered = None, LOST, True
        try:
            call = self._stub.Carry()
            async with StreamTasks() as tasks:
                tasks.start(self._send(call), "batches of calls")
                async for message in call:
                    self._is_open = True
                    self.needs_renewal = loop.time() > renew_at
                    for result in require_decoded(message).results:
                        while self._unacknowledged and self._unacknowledged[0][0] <= result.number:
                            self._unacknowledged.popleft()
                        if (waiting := self._results.get(result.number)) is not None and not waiting.done():
                            waiting.set_result(result)
        except aio.AioRpcError as error:
            reason, is_offered = f"{LOST} (gRPC: {error.details()})", error.code() is not grpc.StatusCode.UNIMPLEMENTED
        except aio.UsageError, Unavailable:
            pass  # the channel is closed, or the responses cannot be read: direct calls will say so
        finally:
            self._is_open = False
            if is_offered:
                timer.cancel()
                self.retire()
            self._deadlines.clear()
            for number in self._results:
                self._fail(number, Unavailable(reason))
            if call is not None:
                call.cancel()

    async def _send(self, call: Any) -> None:
        """Sends the queued calls and cancellations in batches.

        A write completes when the transport has the message, not when the server has it. So the sender pauses for a fraction of the
        server's delay, which turns a backlog into few, large messages.
        """
        clock = asyncio.get_running_loop().time
        try:
            while self._results or not self.is_retired:
                if not (self._urgent or self._unsent or self._cancelled):
                    self._wake_sender.clear()
                    await self._wake_sender.wait()
                    continue
                calls = [self._urgent.pop(number) for number in list(islice(self._urgent, MAX_CALLS))]
                calls += [self._unsent.pop(number) for number in list(islice(self._unsent, MAX_CALLS - len(calls)))]
                cancelled, self._cancelled = self._cancelled, []
                self._unacknowledged.extend((first.number, clock()) for first in calls[:1])
                await call.write(batch_pb2.CarryRequest(calls=calls, cancelled=cancelled))
                if len(calls) < MAX_CALLS and len(self._unacknowledged) > MAX_UNACKNOWLEDGED:
                    await asyncio.sleep(min((clock() - self._unacknowledged[0][1]) / MAX_UNACKNOWLEDGED, MAX_PAUSE_S))
        except aio.AioRpcError, asyncio.InvalidStateError:
            return  # the reader gets the reason
        call.cancel()

    def _start_call(self, path: str, request: bytes, timeout_s: float) -> int:
        loop, number = asyncio.get_running_loop(), next(self._numbers)
        (self._urgent if path in URGENT else self._unsent)[number] = batch_pb2.CarriedCall(
            number=number,
            method=path,
            request=request,
            token=TOKEN.get(),
            client=CLIENT.get(),
            timeout_ms=math.ceil(timeout_s * 1000),
            trace=STEP.get().trace,
        )
        self._results[number] = loop.create_future()
        if timeout_s:
            self._deadlines.add(number, loop.time() + timeout_s)
        self._wake_sender.set()
        return number

    def _fail(self, number: int, error: RostraError) -> None:
        if not (waiting := self._results[number]).done():
            waiting.set_exception(error)

    def _finish_call(self, number: int, *, is_done: bool) -> None:
        """Forgets a call. Unless the server has finished it (``is_done``), the call is cancelled there, or dropped if it is still
        unsent."""
        del self._results[number]
        self._deadlines.discard(number)
        if not is_done and self._urgent.pop(number, None) is None and self._unsent.pop(number, None) is None:
            self._cancelled.append(number)
        if self._cancelled or self.is_retired:
            self._wake_sender.set()

    async def _fetch_rest(self, ticket: bytes, timeout_s: float | None) -> AsyncGenerator[bytes]:
        """Yields the responses that did not fit into a call's result. ``ticket`` is the server's handle for them."""
        call = None
        try:
            call = self._stub.FetchRest(batch_pb2.FetchRestRequest(ticket=ticket), timeout=timeout_s)
            async for message in call:
                yield require_decoded(message).answer
        except CALL_FAILURES as failure:
            raise error_from_failure(failure) from None
        finally:
            if call is not None:
                call.cancel()


def _error(result: batch_pb2.CarriedResult) -> RostraError:
    """Returns the error that a direct call with this status raises."""
    trailing = aio.Metadata((DETAIL_KEY, result.detail)) if result.detail else aio.Metadata()
    return error_from_rpc(aio.AioRpcError(_CODES.get(result.code, grpc.StatusCode.UNKNOWN), aio.Metadata(), trailing, result.text))
