"""What the clients of the services share: the conversion of errors, and for the services of a catalog the header and the time limits."""

from __future__ import annotations

import enum
import secrets
from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import aclosing
from functools import cache, partial
from typing import Any, ClassVar, Final, NamedTuple, Self, TypeVar

from google.protobuf.message import DecodeError
from grpc import aio

from rostra.common.role_clients.streams import milliseconds
from rostra.common.rpc.batches.calling import Batches, BatchStream, fits
from rostra.common.rpc.hold_time import HOLD_S, call_limit_s
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.common.rpc.pages import all_pages
from rostra.common.rpc.status import CALL_FAILURES, error_from_failure, error_from_rpc, readable
from rostra.errors import Unavailable
from rostra.v1 import common_pb2

REQUEST_ID_BYTES: Final = 16

T = TypeVar("T")

Attempt = Callable[[aio.Channel, float], Awaitable[T]]
"""Sends a request once. It takes the channel to a server, and what is left of the hold time."""


class Repeat(enum.Enum):
    """Whether a request is sent again after a failure. One that is known to have changed nothing always is."""

    FREELY = enum.auto()
    """A read, or a write that has the same effect if it is done twice."""
    WITH_ID = enum.auto()
    """A write that the servers apply once, by its request ID. A client that repeats it would have it done twice. So the error says that the
    outcome is unknown, if one of the attempts may have been applied."""
    NEVER = enum.auto()
    """An attempt that may have been applied is the last one."""
    AT_EACH_SERVER = enum.auto()
    """The request needs no leader, so it is not held: each server is asked once, until one answers."""


class ServerChoice(ABC):
    """Decides where the requests of a client go. ``rostra.views.servers.Servers`` chooses among all servers."""

    hold_s: float = HOLD_S
    batches: Batches | None = None
    """With these, short calls of the same turn travel together."""

    @abstractmethod
    async def ask(self, attempt: Attempt[T], repeat: Repeat) -> T:
        """Returns the result of the first attempt that succeeds."""

    @abstractmethod
    async def catch_up(self, index: int) -> None:
        """Waits a moment until this process knows the write with that log index."""


class OneServer(ServerChoice):
    """Each call is sent once, to the server behind ``channel``."""

    def __init__(self, channel: aio.Channel, batches: Batches | None = None) -> None:
        self.batches = batches
        self._channel = channel

    async def ask(self, attempt: Attempt[T], repeat: Repeat) -> T:
        return await attempt(self._channel, self.hold_s)

    async def catch_up(self, index: int) -> None:
        """A client with only a channel has no views that could be behind."""


class ServerClient:
    """Base of the clients of a catalog's services. With a channel in place of ``servers``, each call is sent once, to that server.
    ``datacenter`` is the target of the requests; empty means the server's datacenter. The calls act for the token of the present task
    (``rostra.common.rpc.caller``), and raise ``rostra.errors``."""

    stub: ClassVar[Any]
    """The generated stub class of the service."""

    def __init__(self, servers: ServerChoice | aio.Channel, datacenter: str = "") -> None:
        self._servers = servers if isinstance(servers, ServerChoice) else OneServer(servers)
        self._datacenter = datacenter
        self._last: tuple[aio.Channel, Any] | None = None

    def of(self, datacenter: str) -> Self:
        """The client for another datacenter; for an empty name, this one. Its calls raise ``NoPath`` if that cannot be reached."""
        return type(self)(self._servers, datacenter) if datacenter else self

    async def _call(
        self,
        method: str,
        request: Any,
        repeat: Repeat = Repeat.FREELY,
        *,
        request_id: bytes = b"",
        timeout_s: float = 0.0,
        wait_s: float = 0.0,
    ) -> Any:
        """Sets the header of the request, and returns the response. ``timeout_s`` limits each attempt, instead of the hold time. ``wait_s``
        is the time for which the server may block in addition."""
        if repeat in (Repeat.WITH_ID, Repeat.NEVER):
            request_id = request_id or secrets.token_bytes(REQUEST_ID_BYTES)
        # A stream that breaks cannot tell which of its calls have arrived, so only those that may be repeated travel on it.
        is_short = not wait_s and repeat in (Repeat.FREELY, Repeat.WITH_ID)

        async def attempt(channel: aio.Channel, hold_s: float) -> Any:
            if hasattr(request, "header"):
                request.header.CopyFrom(request_header(self._datacenter, timeout_s or hold_s, request_id))
            limit_s = (timeout_s or call_limit_s(hold_s)) + wait_s
            if is_short and (stream := self._batch_stream(channel)) is not None and fits(data := request.SerializeToString()):
                path, decode = _described(self.stub, method)
                return _decoded(decode, await stream.call(path, data, limit_s))
            return await answer_of(self._method(channel, method)(request, timeout=limit_s))

        return await self._servers.ask(attempt, repeat)

    async def _pages(
        self, method: str, request: Any, repeat: Repeat = Repeat.FREELY, *, timeout_s: float = 0.0, wait_s: float = 0.0
    ) -> AsyncIterator[Any]:
        """``_call`` for a list: yields its pages. Only the first one blocks. A server of version 0.4 answers with the whole list, also
        if it takes over at a later page: the caller must expect an entry twice. The first page gets the lowest index of all, so a
        query that blocks with it misses no change if a later page came from a server that lags."""
        request.paged = True

        def ask(after: str) -> Awaitable[Any]:
            request.after = after
            if after and wait_s:
                request.options.wait_index = 0
            return self._call(method, request, repeat, timeout_s=timeout_s, wait_s=0.0 if after else wait_s)

        first: Any = None
        async for page in all_pages(ask):
            if first is None:
                first = page
            elif hasattr(page, "meta"):
                first.meta.index = min(first.meta.index, page.meta.index)
            yield page

    async def _stream(self, method: str, request: Any, *, is_often_short: bool = False) -> tuple[Any, AsyncGenerator[Any, None]]:
        """``_call`` for a read that is answered with a stream. It is repeated if the server fails before the first message. Returns that
        message, and the others: read them to the end, or close them. ``is_often_short``: the call travels in a batch, or within the
        process runs in the task that reads."""

        async def attempt(channel: aio.Channel, hold_s: float) -> tuple[Any, AsyncGenerator[Any, None]]:
            request.header.CopyFrom(request_header(self._datacenter, hold_s))
            if is_often_short and (stream := self._batch_stream(channel)) is not None and fits(data := request.SerializeToString()):
                path, decode = _described(self.stub, method)
                messages = converted(partial(_decoded, decode), stream.answers(path, data))
            elif is_often_short and isinstance(channel, InProcessChannel):
                messages = _answers_here(channel.answers(_described(self.stub, method).path, request))
            else:
                messages = messages_of(self._method(channel, method), request)
            if (first := await anext(messages, None)) is None:
                raise Unavailable("the server ended the call without an answer")
            return first, messages

        return await self._servers.ask(attempt, Repeat.FREELY)

    def _batch_stream(self, channel: aio.Channel) -> BatchStream | None:
        batches = self._servers.batches
        return None if batches is None else batches.stream_to(channel)

    def _method(self, channel: aio.Channel, name: str) -> Any:
        """The last stub is kept, because making one takes longer than a call."""
        if self._last is None or self._last[0] is not channel:
            self._last = (channel, self.stub(channel))
        return getattr(self._last[1], name)


class _Described(NamedTuple):
    path: str
    decode: Callable[[bytes], Any]


class _Describing:
    """In place of a channel. A stub that is made with it has a description in place of each method."""

    def unary_unary(self, path: str, *, response_deserializer: Callable[[bytes], Any], **_: Any) -> _Described:
        return _Described(path, response_deserializer)

    unary_stream = stream_stream = unary_unary


@cache
def _described(stub: Any, method: str) -> _Described:
    described: _Described = getattr(stub(_Describing()), method)
    return described


def _decoded(decode: Callable[[bytes], Any], response: bytes) -> Any:
    try:
        return decode(response)
    except DecodeError:
        return readable(None)


def request_header(datacenter: str, timeout_s: float, request_id: bytes = b"") -> common_pb2.RequestHeader:
    """The header of a request that the server answers within ``timeout_s``."""
    return common_pb2.RequestHeader(datacenter=datacenter, request_id=request_id, timeout_ms=milliseconds(timeout_s))


async def answer_of(call: Awaitable[T]) -> T:
    """Waits for the response of a unary call. Raises the server's error."""
    try:
        return readable(await call)
    except CALL_FAILURES as failure:
        raise error_from_failure(failure) from None


async def messages_of(method: Any, request: Any) -> AsyncGenerator[Any, None]:
    """Yields the responses of a method that streams. Raises the server's error. Closing the generator ends the call."""
    call = None
    try:
        call = method(request)
        async for message in call:
            yield readable(message)
    except aio.AioRpcError as error:
        raise error_from_rpc(error) from None
    except aio.UsageError as error:
        raise Unavailable(str(error)) from None
    finally:
        if call is not None:
            call.cancel()


async def _answers_here(responses: AsyncGenerator[Any, None]) -> AsyncGenerator[Any, None]:
    try:
        async for message in responses:
            yield message
    except CALL_FAILURES as failure:
        raise error_from_failure(failure) from None
    finally:
        await responses.aclose()


async def converted(convert: Callable[[Any], T], others: AsyncGenerator[Any, None], *first: Any) -> AsyncGenerator[T, None]:
    """Yields the converted messages of a stream, beginning with those that were read already."""
    async with aclosing(others):
        for message in first:
            yield convert(message)
        async for message in others:
            yield convert(message)
