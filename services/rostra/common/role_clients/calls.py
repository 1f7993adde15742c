"""The base class and helpers of the gRPC clients in this package: error conversion for all of them, and request headers, retries and
timeouts for the catalog's services.

The *hold time* is how long a request may wait for a leader (``performance.rpc_hold_timeout``).
"""

import enum
import secrets
from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterable
from contextlib import aclosing
from functools import cache, partial
from typing import Any, ClassVar, Final, NamedTuple, Self

from google.protobuf.message import DecodeError
from grpc import aio

from rostra.common.role_clients.streams import milliseconds
from rostra.common.rpc.batches.calling import Batches, BatchStream, fits
from rostra.common.rpc.hold_time import HOLD_S, call_limit_s
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.common.rpc.pages import all_pages
from rostra.common.rpc.status import CALL_FAILURES, error_from_failure, error_from_rpc, require_decoded
from rostra.errors import NotConnected, RostraError, Unavailable
from rostra.v1 import common_pb2

REQUEST_ID_BYTES: Final = 16


type Attempt[T] = Callable[[aio.Channel, float], Awaitable[T]]
"""A function that sends a request once. Its arguments are the channel to a server and the remaining hold time."""


class RetryPolicy(enum.Enum):
    """Whether a request is retried after a failure. A request that is known to have changed nothing is always retried."""

    FREELY = enum.auto()
    """A read, or a write that has the same effect if it is done twice."""
    WITH_ID = enum.auto()
    """A write that the servers deduplicate by its request ID. A retry by the application would get a new ID and be applied twice, so the
    error says that the outcome is unknown if any attempt may have been applied."""
    NEVER = enum.auto()
    """No retry after an attempt that may have been applied."""
    AT_EACH_SERVER = enum.auto()
    """The request needs no leader, so it does not wait for one: each server is tried once, until one responds."""


class ServerChoice(ABC):
    """Decides where the requests of a client go. ``rostra.views.servers.Servers`` chooses among all servers."""

    hold_s: float = HOLD_S
    batches: Batches | None = None
    """If set, short calls made in the same iteration of the event loop are sent together on one stream."""

    @abstractmethod
    async def call_with_retries[T](self, attempt: Attempt[T], repeat: RetryPolicy) -> T:
        """Returns the result of the first attempt that succeeds."""

    @abstractmethod
    async def catch_up(self, index: int) -> None:
        """Waits briefly until this process's views include the write with this log index."""


class OneServer(ServerChoice):
    """Sends each call once, to the server behind ``channel``."""

    def __init__(self, channel: aio.Channel, batches: Batches | None = None) -> None:
        self.batches = batches
        self._channel = channel

    async def call_with_retries[T](self, attempt: Attempt[T], repeat: RetryPolicy) -> T:
        return await attempt(self._channel, self.hold_s)

    async def catch_up(self, index: int) -> None:
        """A client with only a channel has no views that could be behind."""


class ServerClient:
    """Base of the clients of a catalog's services. With a channel in place of ``servers``, each call is sent once, to that server.
    ``datacenter`` is the target of the requests; empty means the server's datacenter. The calls act for the token of the current task
    (``rostra.common.rpc.caller``), and raise ``rostra.errors``."""

    stub: ClassVar[Any]
    """The generated stub class of the service."""

    def __init__(self, servers: ServerChoice | aio.Channel, datacenter: str = "") -> None:
        self._servers = servers if isinstance(servers, ServerChoice) else OneServer(servers)
        self._datacenter = datacenter
        self._last: tuple[aio.Channel, Any] | None = None

    def of(self, datacenter: str) -> Self:
        """Returns a client for another datacenter, or this client if the name is empty. Its calls raise ``NoPath`` if that datacenter
        cannot be reached."""
        return type(self)(self._servers, datacenter) if datacenter else self

    async def _call(
        self,
        method: str,
        request: Any,
        repeat: RetryPolicy = RetryPolicy.FREELY,
        *,
        request_id: bytes = b"",
        timeout_s: float = 0.0,
        wait_s: float = 0.0,
    ) -> Any:
        """Calls a unary method, with the request header filled in, and returns the response.

        ``timeout_s`` limits each attempt, instead of the hold time. ``wait_s`` is how much longer the server may block.
        """
        if repeat in (RetryPolicy.WITH_ID, RetryPolicy.NEVER):
            request_id = request_id or secrets.token_bytes(REQUEST_ID_BYTES)
        # If a batch stream breaks, it is unknown which of its calls arrived, so it carries only calls that may be retried.
        is_short = not wait_s and repeat in (RetryPolicy.FREELY, RetryPolicy.WITH_ID)

        async def attempt(channel: aio.Channel, hold_s: float) -> Any:
            if hasattr(request, "header"):
                request.header.CopyFrom(request_header(self._datacenter, timeout_s or hold_s, request_id))
            limit_s = (timeout_s or call_limit_s(hold_s)) + wait_s
            if is_short and (stream := self._batch_stream(channel)) is not None and fits(data := request.SerializeToString()):
                path, decode = _method_info(self.stub, method)
                return _decoded(decode, await stream.call(path, data, limit_s))
            return await response_of(self._method(channel, method)(request, timeout=limit_s))

        return await self._servers.call_with_retries(attempt, repeat)

    async def _pages(
        self, method: str, request: Any, repeat: RetryPolicy = RetryPolicy.FREELY, *, timeout_s: float = 0.0, wait_s: float = 0.0
    ) -> AsyncIterator[Any]:
        """Calls a paged list method like ``_call``, and yields its pages. Only the request for the first page blocks.

        The index of the first page is lowered to the lowest index of all pages, so that a blocking query with that index misses no change
        if a later page came from a lagging server.
        """
        request.paged = True

        def call_with_retries(after: str) -> Awaitable[Any]:
            request.after = after
            if after and wait_s:
                request.options.wait_index = 0
            return self._call(method, request, repeat, timeout_s=timeout_s, wait_s=0.0 if after else wait_s)

        first: Any = None
        async for page in all_pages(call_with_retries):
            if first is None:
                first = page
            elif hasattr(page, "meta"):
                first.meta.index = min(first.meta.index, page.meta.index)
            yield page

    async def _stream(self, method: str, request: Any, *, is_often_short: bool = False) -> tuple[Any, AsyncGenerator[Any]]:
        """Calls a server-streaming read like ``_call``, and retries it if the server fails before the first message.

        Returns the first message and a generator of the others, which the caller must exhaust or close. With ``is_often_short``, the call
        is sent in a batch or, within the process, runs in the task that reads it.
        """

        async def attempt(channel: aio.Channel, hold_s: float) -> tuple[Any, AsyncGenerator[Any]]:
            request.header.CopyFrom(request_header(self._datacenter, hold_s))
            if is_often_short and (stream := self._batch_stream(channel)) is not None and fits(data := request.SerializeToString()):
                path, decode = _method_info(self.stub, method)
                messages = converted(partial(_decoded, decode), stream.stream_responses(path, data))
            elif is_often_short and isinstance(channel, InProcessChannel):
                messages = _in_process_responses(channel.stream_inline(_method_info(self.stub, method).path, request))
            else:
                messages = messages_of(self._method(channel, method), request)
            if (first := await anext(messages, None)) is None:
                raise Unavailable("the server closed the call without a response")
            return first, messages

        return await self._servers.call_with_retries(attempt, RetryPolicy.FREELY)

    def _batch_stream(self, channel: aio.Channel) -> BatchStream | None:
        batches = self._servers.batches
        return None if batches is None else batches.stream_to(channel)

    def _method(self, channel: aio.Channel, name: str) -> Any:
        """Returns the stub method for a channel. The last stub is cached, because creating one takes longer than a call."""
        if self._last is None or self._last[0] is not channel:
            self._last = (channel, self.stub(channel))
        return getattr(self._last[1], name)


class _MethodInfo(NamedTuple):
    path: str
    decode: Callable[[bytes], Any]


class _MethodInfoChannel:
    """A fake channel. A stub that is built on it has the path and the decoder of each method instead of a callable."""

    def unary_unary(self, path: str, *, response_deserializer: Callable[[bytes], Any], **_: Any) -> _MethodInfo:
        return _MethodInfo(path, response_deserializer)

    unary_stream = stream_stream = unary_unary


@cache
def _method_info(stub: Any, method: str) -> _MethodInfo:
    described: _MethodInfo = getattr(stub(_MethodInfoChannel()), method)
    return described


def _decoded(decode: Callable[[bytes], Any], response: bytes) -> Any:
    try:
        return decode(response)
    except DecodeError:
        return require_decoded(None)


def request_header(datacenter: str, timeout_s: float, request_id: bytes = b"") -> common_pb2.RequestHeader:
    """Returns the header of a request to which the server must respond within ``timeout_s``."""
    return common_pb2.RequestHeader(datacenter=datacenter, request_id=request_id, timeout_ms=milliseconds(timeout_s))


async def response_of[T](call: Awaitable[T]) -> T:
    """Waits for the response of a unary call. Raises the server's error."""
    try:
        return require_decoded(await call)
    except CALL_FAILURES as failure:
        raise error_from_failure(failure) from None


async def messages_of(method: Any, request: Any) -> AsyncGenerator[Any]:
    """Yields the responses of a method that streams. Raises the server's error. Closing the generator cancels the call."""
    call = None
    try:
        call = method(request)
        async for message in call:
            yield require_decoded(message)
    except aio.AioRpcError as error:
        raise error_from_rpc(error) from None
    except aio.UsageError as error:
        raise Unavailable(str(error)) from None
    finally:
        if call is not None:
            call.cancel()


async def _in_process_responses(responses: AsyncGenerator[Any]) -> AsyncGenerator[Any]:
    try:
        async for message in responses:
            yield message
    except CALL_FAILURES as failure:
        raise error_from_failure(failure) from None
    finally:
        await responses.aclose()


async def converted[T](convert: Callable[[Any], T], others: AsyncGenerator[Any], *first: Any) -> AsyncGenerator[T]:
    """Yields the converted messages of a stream, starting with ``first``, the messages that were already read."""
    async with aclosing(others):
        for message in first:
            yield convert(message)
        async for message in others:
            yield convert(message)


async def try_in_turn[Server, T](servers: Iterable[Server], call: Callable[[Server], Awaitable[T]], no_servers: RostraError) -> T:
    """Calls each server in turn and returns the first response. Raises the last error, or ``no_servers`` if there are none. A connection
    failure does not replace an error that another server returned."""
    error = no_servers
    for server in servers:
        try:
            return await call(server)
        except Unavailable as failure:
            if error is no_servers or not isinstance(failure, NotConnected):
                error = failure
    raise error
