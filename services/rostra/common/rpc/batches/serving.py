"""The server side of call batching: ``BatchService`` receives many short calls in one message, and runs each in its own task, through the
same handlers and checks as a direct call.

If a call's responses are too large for its result, the result carries a *ticket*: a random handle with which the client fetches the rest.
The results of ``URGENT`` methods (session renewals and heartbeats) overtake the others. One message starts at most ``MAX_CALLS`` calls, and
one stream has at most ``MAX_OPEN`` in progress.
"""

import asyncio
import logging
import secrets
from collections import deque
from collections.abc import AsyncIterator, Collection
from contextlib import aclosing
from typing import Any, Final

import grpc
from grpc import aio

from rostra.common.loop.deadlines import Deadlines
from rostra.common.loop.stream_tasks import StreamTasks
from rostra.common.rpc.batches.limits import MAX_CALLS, MAX_OPEN, MAX_REQUEST_BYTES, URGENT
from rostra.common.rpc.caller import CLIENT_KEY, TOKEN_KEY
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.pipe import Pipe, PipeClosed
from rostra.common.rpc.status import DETAIL_KEY, end_call
from rostra.common.tracing.steps import STEP, Step
from rostra.common.tracing.traces import bounded
from rostra.errors import BadRequest
from rostra.v1 import batch_pb2, batch_pb2_grpc

log = logging.getLogger("rostra.rpc")

RESULT_BYTES: Final = 128 * 1024
"""The most response bytes in one result. The client fetches further responses with ``FetchRest``, so that they delay no other result."""
MESSAGE_BYTES: Final = 512 * 1024
"""A message is complete once its results exceed this size."""
MAX_RUNNING: Final = 10_000
"""The most calls in progress on all streams of a listener. Twice as many are allowed for ``URGENT`` calls."""
TICKET_BYTES: Final = 16

type Metadata = tuple[tuple[str, Any], ...]


def with_batches(handlers: Handlers, services: Collection[str]) -> Handlers:
    """Returns the handlers plus a ``BatchService`` for those methods of ``services`` (full names) that take a single request.

    Pass a listener's final table, because a check that is added later would not apply in a batch.
    """
    batchable = {path: each for path, each in handlers.methods.items() if path.split("/")[1] in services and not each.request_streaming}
    served = Handlers(handlers.methods)
    if batchable:
        served.add(batch_pb2_grpc.add_BatchServiceServicer_to_server, BatchServicer(Handlers(batchable)))
    return served


class _Status(aio.AbortError):
    """Raised to abort a call with a status."""

    def __init__(self, code: grpc.StatusCode, text: str, trailing: Metadata = ()) -> None:
        super().__init__(text)
        self.code = code
        self.text = text
        self.trailing = trailing


class BatchServicer(batch_pb2_grpc.BatchServiceServicer):
    """Serves BatchService at one listener."""

    def __init__(self, handlers: Handlers) -> None:
        self.methods = handlers.methods
        self.running = 0
        """The number of calls in progress on all streams."""
        self.unfetched: dict[bytes, _Call] = {}
        """The calls whose remaining responses have not been fetched yet, by ticket."""
        self.deadlines: Deadlines[_Call] = Deadlines(_Call.expire)
        self._turn = asyncio.Lock()
        self._started = 0

    async def Carry(self, requests: AsyncIterator[batch_pb2.CarryRequest], context: Any) -> AsyncIterator[batch_pb2.CarryResponse]:  # noqa: N802
        stream = _Stream(self, context)
        yield batch_pb2.CarryResponse()
        try:
            async with StreamTasks() as tasks:
                tasks.start(stream.receive(requests), "calls in batches").add_done_callback(stream.end)
                while (message := await stream.next_results()) is not None:
                    yield message
        finally:
            stream.cancel_all()

    async def FetchRest(self, request: batch_pb2.FetchRestRequest, context: Any) -> AsyncIterator[batch_pb2.FetchRestResponse]:  # noqa: N802
        call = self.unfetched.pop(request.ticket, None)
        if call is None or call.rest is None:
            await context.abort(grpc.StatusCode.ABORTED, "ticket: the call is unknown, or was abandoned: connection reset")
            return
        try:
            async for response in call.rest:
                yield batch_pb2.FetchRestResponse(answer=response)
        finally:
            call.task.cancel()
        if call.status is not None:
            await end_call(context, call.status.code, call.status.text, call.status.trailing)

    async def take_turn(self, calls: int) -> None:
        """Waits until these calls may start. However many streams there are, one iteration of the event loop starts only about one full
        batch."""
        async with self._turn:
            self._started += calls
            if self._started > MAX_CALLS:
                self._started = calls
                await asyncio.sleep(0)


class _Stream:
    """The calls of one stream. A call counts against ``MAX_OPEN`` until its result is sent, so the server stops reading from a client that
    does not read its results."""

    def __init__(self, listener: BatchServicer, context: Any) -> None:
        self.listener = listener
        self.context = context
        self._calls: dict[int, _Call] = {}
        self._results: deque[batch_pb2.CarriedResult] = deque()
        self._has_results = asyncio.Event()
        self._has_room = asyncio.Event()
        self._is_over = False

    async def receive(self, requests: AsyncIterator[batch_pb2.CarryRequest]) -> None:
        """Starts and cancels calls. Returns when the requests have ended, and all results are sent."""
        async for request in requests:
            if request is None or len(request.calls) > MAX_CALLS or len(request.cancelled) > MAX_OPEN:
                raise BadRequest(f"a request may start at most {MAX_CALLS} calls, and cancel at most {MAX_OPEN}", field="calls")
            for number in request.cancelled:
                if (call := self._calls.get(number)) is not None:
                    call.task.cancel()
            await self._wait_for_room(MAX_OPEN - len(request.calls))
            await self.listener.take_turn(len(request.calls))
            for carried in request.calls:
                if carried.number in self._calls:
                    raise BadRequest(f"call {carried.number} is still in progress", field="number")
                self._calls[carried.number] = _Call(self, carried)
        await self._wait_for_room(0)

    async def _wait_for_room(self, most: int) -> None:
        while len(self._calls) + len(self._results) > most:
            self._has_room.clear()
            await self._has_room.wait()

    def send(self, result: batch_pb2.CarriedResult, *, is_urgent: bool) -> None:
        (self._results.appendleft if is_urgent else self._results.append)(result)
        self._has_results.set()

    async def next_results(self) -> batch_pb2.CarryResponse | None:
        """Waits for results and returns them in one message, or None when the stream is closing."""
        while not self._results:
            if self._is_over:
                return None
            self._has_results.clear()
            await self._has_results.wait()
        results, size = [], 0
        while self._results and size < MESSAGE_BYTES:
            results.append(self._results.popleft())
            size += results[-1].ByteSize()
        self._has_room.set()
        return batch_pb2.CarryResponse(results=results)

    def forget(self, number: int) -> None:
        del self._calls[number]
        self._has_room.set()

    def end(self, _: object) -> None:
        self._is_over = True
        self._has_results.set()

    def cancel_all(self) -> None:
        for call in self._calls.values():
            call.task.cancel()


class _Call:
    """One call of a batch. It also serves as the gRPC context of its method; only the peer comes from the stream."""

    __slots__ = ("_deadline", "_is_urgent", "_metadata", "_result", "_stream", "rest", "status", "task")
    takes_long_errors = True
    """Error texts need not be shortened to fit into gRPC's trailers."""

    def __init__(self, stream: _Stream, carried: batch_pb2.CarriedCall) -> None:
        loop, listener, path = asyncio.get_running_loop(), stream.listener, carried.method
        self._stream = stream
        self._is_urgent = path in URGENT
        self._metadata = ((TOKEN_KEY, carried.token), (CLIENT_KEY, carried.client))
        self._result = batch_pb2.CarriedResult(number=carried.number)
        self._deadline = loop.time() + carried.timeout_ms / 1000 if carried.timeout_ms else None
        self.rest: Pipe[bytes] | None = None
        """The responses that did not fit into the result."""
        self.status: _Status | None = _CANCELLED
        """The call's final status. It is None only after the method has succeeded, so that a partial list is never taken for a complete
        one. Until the call has finished, it is ``_CANCELLED``."""
        self.task = loop.create_task(self._run(listener.methods.get(path), carried.request, carried.trace))
        self.task.add_done_callback(self._on_task_done)
        listener.running += 1
        if self._deadline is not None:
            listener.deadlines.add(self, self._deadline)

    def invocation_metadata(self) -> Metadata:
        return self._metadata

    def time_remaining(self) -> float | None:
        return None if self._deadline is None else max(0.0, self._deadline - asyncio.get_running_loop().time())

    def peer(self) -> Any:
        return self._stream.context.peer()

    def auth_context(self) -> Any:
        return self._stream.context.auth_context()

    async def abort(self, code: grpc.StatusCode, details: str = "", trailing_metadata: Metadata = ()) -> None:
        raise _Status(code, details, trailing_metadata)

    def expire(self) -> None:
        self._finish(_Status(grpc.StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded"))
        self.task.cancel()

    async def _run(self, handler: Any, data: bytes, trace: str) -> None:
        STEP.set(step := Step(trace and bounded(trace)))
        try:
            await self._invoke(handler, data)
        except _Status as status:
            self._finish(status.with_traceback(None))
        except PipeClosed:
            return
        except Exception:  # the methods convert their errors, so this is a defect in one of the listener's checks
            log.exception("rpc failed")
            self._finish(_Status(grpc.StatusCode.INTERNAL, "internal error"))
        else:
            self._finish(None)
        finally:
            step.trace = ""
        if self.rest is not None:
            await asyncio.get_running_loop().create_future()  # the call keeps counting against the limits until the rest is fetched

    async def _invoke(self, handler: Any, data: bytes) -> None:
        if handler is None:
            raise _Status(grpc.StatusCode.UNIMPLEMENTED, "Method not found!")
        if len(data) + len(self._metadata[0][1]) + len(self._metadata[1][1]) > MAX_REQUEST_BYTES:
            raise _Status(grpc.StatusCode.INVALID_ARGUMENT, f"request: a batched call exceeds the limit of {MAX_REQUEST_BYTES} bytes")
        if self._stream.listener.running > (limit := 2 * MAX_RUNNING if self._is_urgent else MAX_RUNNING):
            raise _Status(grpc.StatusCode.RESOURCE_EXHAUSTED, f"the server has reached its limit of {limit} concurrent batched calls")
        request = handler.request_deserializer(data) if handler.request_deserializer else data
        encode = handler.response_serializer or bytes  # a method that is forwarded takes and returns bytes
        if handler.unary_unary:
            response = encode(await handler.unary_unary(request, self))
            if len(response) <= RESULT_BYTES:
                self._result.answers.append(response)
            else:
                await self._hand_over(response)
            return
        size = 0
        async with aclosing(handler.unary_stream(request, self)) as messages:
            async for message in messages:
                response = encode(message)
                size += len(response) + 1
                if size <= RESULT_BYTES:
                    self._result.answers.append(response)
                else:
                    await self._hand_over(response)

    async def _hand_over(self, response: bytes) -> None:
        """Passes a response to ``FetchRest``. Before the first one, sends the result with the ticket."""
        if self.rest is None:
            self.rest = Pipe(1)
            self._result.ticket = ticket = secrets.token_bytes(TICKET_BYTES)
            self._stream.listener.unfetched[ticket] = self
            self._stream.send(self._result, is_urgent=self._is_urgent)
        await self.rest.send(response)

    def _finish(self, status: _Status | None) -> None:
        if self.status is not _CANCELLED:  # already finished
            return
        self.status = status
        if self.rest is not None:
            self.rest.close()
            return
        if status is not None:
            self._result.code, self._result.text = status.code.value[0], status.text
            self._result.detail = next((value for key, value in status.trailing if key == DETAIL_KEY), b"")
        self._stream.send(self._result, is_urgent=self._is_urgent)

    def _on_task_done(self, _: object) -> None:
        listener = self._stream.listener
        listener.running -= 1
        listener.deadlines.discard(self)
        listener.unfetched.pop(self._result.ticket, None)
        self._finish(_CANCELLED)  # a method is also cancelled if the channel on which it forwarded the call closes
        self._stream.forget(self._result.number)


_CANCELLED: Final = _Status(grpc.StatusCode.CANCELLED, "the call was cancelled")
