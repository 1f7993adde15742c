"""A gRPC channel without a socket, between roles in one process and one event loop.

Generated stubs accept it like any ``grpc.aio.Channel``. Messages, methods, deadlines, cancellation, errors, flow control and message limits
are the same (docs/design/channels.md), and so is the exception that a broken stream raises. A contract test runs every client over both
kinds of channel. Messages are passed on without a copy, so a message must not change once it is sent. With ``verify`` (for tests), the
channel serialises each message at both ends and fails if they differ. A response that the method has already encoded is decoded.

Unlike with a socket, a method starts as soon as it is called. For unary calls it runs in the caller's task.
"""

import asyncio
import contextlib
import inspect
from collections.abc import AsyncGenerator, AsyncIterable, AsyncIterator, Awaitable, Callable, Iterable
from typing import Any, Final, Self

import grpc
from google.protobuf import descriptor_pool, message_factory
from grpc import aio

from rostra.common.rpc.handlers import Encoded, Handlers
from rostra.common.rpc.pipe import Pipe, PipeClosed
from rostra.common.rpc.wrapping import behaviour_of, with_behaviour
from rostra.errors import RostraError, Unsupported

MAX_MESSAGE_BYTES: Final = 10 << 20
"""Maximum size of a request: the largest command, and a batch of small ones. It limits the memory that an unknown client can make a server
use for a message. Methods that carry no KV values have a lower limit (``handlers``)."""
MAX_RESPONSE_BYTES: Final = 12 << 20
"""Maximum size of a response. Only one with a large KV value exceeds 4 MiB, which is the default limit of gRPC's clients."""
STREAM_LIMIT: Final = 64
"""Number of messages in flight in each direction of a stream before the sender waits."""
IN_PROCESS: Final = "in-process"
"""The peer name that a servicer's context gives for a caller in the same process."""

type Metadata = tuple[tuple[str, str | bytes], ...]


class _Aborted(aio.AbortError):
    def __init__(self, code: grpc.StatusCode, details: str, trailing: Metadata) -> None:
        super().__init__(details)
        self.error = _rpc_error(code, details, trailing)


def _rpc_error(code: grpc.StatusCode, details: str, trailing: Metadata = ()) -> aio.AioRpcError:
    return aio.AioRpcError(code, aio.Metadata(), aio.Metadata(*trailing), details=details)


class _Context:
    """The context of a servicer: the part of ``grpc.aio.ServicerContext`` that works on both kinds of channel."""

    is_in_process = True
    takes_long_errors = True
    """Error texts need not be shortened to fit into gRPC's trailers."""

    def __init__(self, deadline: float | None, metadata: Metadata) -> None:
        self._deadline = deadline
        self._metadata = metadata

    def time_remaining(self) -> float | None:
        if self._deadline is None:
            return None
        return max(0.0, self._deadline - asyncio.get_running_loop().time())

    def invocation_metadata(self) -> Metadata:
        return self._metadata

    def peer(self) -> str:
        return IN_PROCESS

    async def abort(self, code: grpc.StatusCode, details: str = "", trailing_metadata: Metadata = ()) -> None:
        raise _Aborted(code, details, trailing_metadata)


class Channel(aio.Channel):
    """The base class of all of rostra's channels."""

    def stream_unary(self, method: str, *_: Any, **__: Any) -> Any:
        raise Unsupported(f"{method}: client-streaming methods are not supported")

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class InProcessChannel(Channel):
    """A channel to the methods of ``handlers``. They are looked up at each call, so roles may be added later."""

    def __init__(self, handlers: Handlers, *, verify: bool = False, stream_limit: int = 0) -> None:
        """``stream_limit`` replaces ``STREAM_LIMIT``, unless it is 0."""
        self._stream_limit = stream_limit
        self._handlers = handlers
        self._verify = verify
        self._closed = False

    def unary_unary(self, method: str, *_: Any, **__: Any) -> Any:
        return _UnaryCallable(self, method)

    def unary_stream(self, method: str, *_: Any, **__: Any) -> Any:
        def call(request: Any, *, timeout: float | None = None, metadata: Metadata = (), **_: Any) -> _StreamCall:
            behaviour = self._find_or_none(method)
            return _StreamCall(self, method, behaviour and behaviour.unary_stream, request, timeout, tuple(metadata))

        return call

    def stream_stream(self, method: str, *_: Any, **__: Any) -> Any:
        def call(
            requests: AsyncIterable[Any] | Iterable[Any] | None = None,
            *,
            timeout: float | None = None,
            metadata: Metadata = (),
            **_: Any,
        ) -> _StreamCall:
            behaviour = self._find_or_none(method)
            stream = _StreamCall(self, method, behaviour and behaviour.stream_stream, None, timeout, tuple(metadata))
            if requests is not None:
                stream.feed(requests)
            return stream

        return call

    async def stream_inline(self, method: str, request: Any) -> AsyncGenerator[Any]:
        """Yields the responses of a streaming method, which runs in the caller's task and only while the caller waits for the next
        response.

        This needs no task and no pipe. It is not suitable for a method that must react to events between responses.
        """
        behaviour = self._find(method).unary_stream
        try:
            async with contextlib.aclosing(behaviour(self._unwrap(self._prepare_request(request)), _NO_DEADLINE)) as messages:
                async for message in messages:
                    yield self._unwrap(self._prepare_response(method, message))
        except _Aborted as aborted:
            raise aborted.error from None

    async def close(self, grace: float | None = None) -> None:
        """Later calls fail as on a closed channel."""
        self._closed = True

    def get_state(self, try_to_connect: bool = False) -> grpc.ChannelConnectivity:
        return grpc.ChannelConnectivity.SHUTDOWN if self._closed else grpc.ChannelConnectivity.READY

    async def wait_for_state_change(self, last_observed_state: grpc.ChannelConnectivity) -> None:
        while self.get_state() is last_observed_state:
            await asyncio.get_running_loop().create_future()

    async def channel_ready(self) -> None:
        """Returns immediately, since the channel is always ready."""

    def _find(self, method: str) -> Any:
        handler = self._find_or_none(method)
        if handler is None:
            raise _rpc_error(grpc.StatusCode.UNIMPLEMENTED, f"{method} is not served in this process")
        return handler

    def _find_or_none(self, method: str) -> Any:
        if self._closed:
            raise aio.UsageError("Channel is closed.")
        return self._handlers.methods.get(method)

    def _prepare_request(self, message: Any) -> Any:
        return self._prepare(message, MAX_MESSAGE_BYTES)

    def _prepare_response(self, method: str, message: Any) -> Any:
        if type(message) in (bytes, Encoded):
            message = _response_class(method).FromString(bytes(message))
        return self._prepare(message, MAX_RESPONSE_BYTES)

    def _prepare(self, message: Any, limit: int) -> Any:
        if message.ByteSize() > limit:
            text = f"message of {message.ByteSize()} bytes exceeds the limit of {limit}"
            raise _rpc_error(grpc.StatusCode.RESOURCE_EXHAUSTED, text)
        return (message, message.SerializeToString(deterministic=True)) if self._verify else message

    def _unwrap(self, sent: Any) -> Any:
        if not self._verify:
            return sent
        message, when_sent = sent
        assert message.SerializeToString(deterministic=True) == when_sent, f"{type(message).__name__} was changed after it was sent"
        return message


class EncodedChannel(InProcessChannel):
    """An in-process channel whose requests and responses are raw bytes, for forwarded calls with a single request."""

    def __init__(self, handlers: Handlers) -> None:
        super().__init__(Handlers({path: _decoding(handler) for path, handler in handlers.methods.items()}))

    def _prepare_request(self, message: Any) -> Any:
        return message

    def _prepare_response(self, method: str, message: Any) -> Any:
        return self._find(method).response_serializer(message)


def _decoding(handler: Any) -> Any:
    def behaviour(request: bytes, context: Any) -> Any:
        return behaviour_of(handler)(handler.request_deserializer(request), context)

    return with_behaviour(handler, behaviour, behaviour)


def _response_class(path: str) -> Any:
    _, service, method = path.split("/")
    return message_factory.GetMessageClass(descriptor_pool.Default().FindServiceByName(service).methods_by_name[method].output_type)


def _deadline(timeout: float | None) -> float | None:
    return None if timeout is None else asyncio.get_running_loop().time() + timeout


class _UnaryCallable:
    """The caller's side of a unary method."""

    def __init__(self, channel: InProcessChannel, method: str) -> None:
        self._channel = channel
        self._method = method
        self._behaviour: Any = None

    async def __call__(self, request: Any, *, timeout: float | None = None, metadata: Metadata = (), **_: Any) -> Any:
        channel = self._channel
        behaviour = channel._find(self._method).unary_unary
        context = _Context(_deadline(timeout), tuple(metadata))
        sent = channel._prepare_request(request)
        try:
            async with asyncio.timeout(timeout):
                response = await behaviour(channel._unwrap(sent), context)
        except TimeoutError:
            raise _rpc_error(grpc.StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded") from None
        except _Aborted as aborted:
            raise aborted.error from None
        return channel._unwrap(channel._prepare_response(self._method, response))

    def call_synchronously(self, request: Any) -> Any:
        """Calls a method synchronously, without a task, a timer or an iteration of the event loop.

        Returns None if the method would wait or fails; the caller then makes a normal call to get the response or the error. The method
        runs without the wrapper from ``Handlers`` and without message size limits, which would cost more than the method itself.
        """
        if self._behaviour is None:
            # Strip only the wrappers around the bound method, and keep any decorator of the servicer's own method.
            self._behaviour = inspect.unwrap(self._channel._find(self._method).unary_unary, stop=inspect.ismethod)
        coroutine = self._behaviour(request, _NO_DEADLINE)
        try:
            coroutine.send(None)
        except StopIteration as finished:
            return finished.value
        except RostraError, RuntimeError:  # asyncio refuses a timeout outside of a task: the method was about to wait
            return None
        coroutine.close()
        return None


_NO_DEADLINE: Final = _Context(None, ())


class _Outcome:
    """How a stream ended. The call and its serving task share this object, since the task must not keep the call itself alive."""

    def __init__(self) -> None:
        self.error: aio.AioRpcError | None = None
        self.done = False
        self.cancelled = False


class _StreamCall:
    """The caller's side of a stream. A separate task serves it, and exits when it closes."""

    def __init__(
        self, channel: InProcessChannel, method: str, behaviour: Any, request: Any, timeout: float | None, metadata: Metadata
    ) -> None:
        self._channel = channel
        self._requests: Pipe[Any] = Pipe(channel._stream_limit or STREAM_LIMIT)
        self._responses: Pipe[Any] = Pipe(channel._stream_limit or STREAM_LIMIT)
        self._outcome = _Outcome()
        self._feeder: asyncio.Task[None] | None = None
        self._task: asyncio.Task[None] | None = None  # ``__del__`` also runs if the request is refused
        incoming = channel._unwrap(channel._prepare_request(request)) if request is not None else _Requests(channel, self._requests)
        serving = _serve(channel, method, behaviour, incoming, timeout, metadata, self._requests, self._responses, self._outcome)
        self._task = asyncio.get_running_loop().create_task(serving, name="in-process stream")

    def __del__(self) -> None:
        if not self._outcome.done:
            self.cancel()

    async def write(self, message: Any) -> None:
        """Sends a message. Waits while the other side is slow."""
        try:
            await self._requests.send(self._channel._prepare_request(message))
        except PipeClosed:
            if self._outcome.error is not None:
                raise self._outcome.error from None
            raise asyncio.InvalidStateError("RPC already finished.") from None

    async def done_writing(self) -> None:
        self._requests.close()

    async def read(self) -> Any:
        """Returns the next message, or ``grpc.aio.EOF``. If the reader is cancelled, the call is cancelled too, as with grpc.aio."""
        try:
            return self._channel._unwrap(await self._responses.receive())
        except PipeClosed:
            if self._outcome.cancelled:
                raise asyncio.CancelledError from None
            if self._outcome.error is not None:
                raise self._outcome.error from None
            return aio.EOF
        except asyncio.CancelledError:
            self.cancel()
            raise

    async def __aiter__(self) -> AsyncIterator[Any]:
        while (message := await self.read()) is not aio.EOF:
            yield message

    def cancel(self) -> bool:
        if self._outcome.done:
            return False
        self._outcome.done = self._outcome.cancelled = True
        self._outcome.error = _rpc_error(grpc.StatusCode.CANCELLED, "Locally cancelled by application!")
        for task in (self._task, self._feeder):
            if task is not None and not task.get_loop().is_closed():
                task.cancel()
        self._requests.close(drop=True)
        self._responses.close(drop=True)
        return True

    def cancelled(self) -> bool:
        return self._outcome.cancelled

    def done(self) -> bool:
        return self._outcome.done

    def feed(self, requests: AsyncIterable[Any] | Iterable[Any]) -> None:
        """Writes all messages of the iterable, then closes the request stream."""
        self._feeder = asyncio.get_running_loop().create_task(_feed(requests, self.write, self.done_writing), name="in-process feeder")


class _Requests:
    """The servicer's side of the request stream."""

    def __init__(self, channel: InProcessChannel, pipe: Pipe[Any]) -> None:
        self._channel = channel
        self._pipe = pipe

    def __aiter__(self) -> _Requests:
        return self

    async def __anext__(self) -> Any:
        return self._channel._unwrap(await self._pipe.__anext__())


async def _serve(
    channel: InProcessChannel,
    method: str,
    behaviour: Callable[[Any, Any], AsyncGenerator[Any]] | None,
    incoming: Any,
    timeout: float | None,
    metadata: Metadata,
    requests: Pipe[Any],
    responses: Pipe[Any],
    outcome: _Outcome,
) -> None:
    try:
        if behaviour is None:
            raise _rpc_error(grpc.StatusCode.UNIMPLEMENTED, "not served in this process")
        async with asyncio.timeout(timeout):
            async with contextlib.aclosing(behaviour(incoming, _Context(_deadline(timeout), metadata))) as messages:
                async for message in messages:
                    await responses.send(channel._prepare_response(method, message))
    except TimeoutError:
        outcome.error = _rpc_error(grpc.StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded")
    except _Aborted as aborted:
        outcome.error = aborted.error
    except aio.AioRpcError as error:
        outcome.error = error
    except PipeClosed:
        pass  # the caller has closed the stream
    finally:
        outcome.done = True
        responses.close()
        requests.close(drop=True)


async def _feed(
    requests: AsyncIterable[Any] | Iterable[Any], write: Callable[[Any], Awaitable[None]], done_writing: Callable[[], Awaitable[None]]
) -> None:
    with contextlib.suppress(aio.AioRpcError, asyncio.InvalidStateError):  # the stream has ended, and its reader learns why
        if isinstance(requests, AsyncIterable):
            async for message in requests:
                await write(message)
        else:
            for message in requests:
                await write(message)
        await done_writing()
