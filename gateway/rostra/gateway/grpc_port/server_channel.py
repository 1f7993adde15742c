"""A gRPC channel to whichever server currently provides this process's views. The gRPC port of a client agent uses it to forward the
catalog's services (``rostra.common.listener.forward``).

A unary call fails over to the next server together with the views. A stream is closed with ``UNAVAILABLE`` if its server is lost, and the
application reopens it.
"""

import asyncio
from collections.abc import AsyncIterator, Generator
from contextlib import contextmanager
from functools import partial
from typing import Any, Final

import grpc
from grpc import aio

from rostra.common.listener.rate_limited_methods import OPERATIONS
from rostra.common.listener.rates import Operation
from rostra.common.role_clients.calls import RetryPolicy
from rostra.common.rpc.status import DETAIL_KEY, error_from_rpc, rpc_from_error
from rostra.errors import RostraError, Unavailable, UnknownOutcome
from rostra.views.failover.core import Reason
from rostra.views.servers import MAY_BE_APPLIED, Servers
from rostra.views.streams.writes import NOT_APPLIED

_LOST: Final = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.CANCELLED)


class ServerChannel:
    """The part of ``aio.Channel`` that ``forward`` uses. Messages are bytes, and every error is an ``AioRpcError``."""

    def __init__(self, servers: Servers) -> None:
        self._servers = servers

    def unary_unary(self, path: str) -> Any:
        return partial(self._call_unary, path)

    def unary_stream(self, path: str) -> Any:
        return lambda request: _Stream(self._servers, lambda channel: channel.unary_stream(path)(request))

    def stream_stream(self, path: str) -> Any:
        return lambda: _Stream(self._servers, lambda channel: channel.stream_stream(path)())

    async def _call_unary(self, path: str, request: bytes, *, timeout: float, **options: Any) -> Any:
        """Forwards a unary call. Only a read is retried after it may have reached a server. A server's own errors are passed on
        unchanged."""

        async def attempt(channel: aio.Channel, _hold_s: float) -> Any:
            call: Any = channel.unary_unary(path)
            try:
                return await call(request, timeout=timeout, **options)
            except aio.AioRpcError as error:
                # An error without rostra's detail metadata comes from the connection, not from the server.
                if error.code() in _LOST and all(key != DETAIL_KEY for key, _ in error.trailing_metadata() or ()):
                    raise error_from_rpc(error) from None
                raise

        is_read = OPERATIONS.get(path) is Operation.READ
        with _as_status():
            try:
                return await self._servers.call_with_retries(attempt, RetryPolicy.FREELY if is_read else RetryPolicy.NEVER)
            except Unavailable as error:  # applications retry a call after this status
                raise error if is_read or isinstance(error, NOT_APPLIED) else UnknownOutcome(MAY_BE_APPLIED) from None


class _Stream:
    """A streaming call that starts when its responses are first read. Writes wait until then."""

    def __init__(self, servers: Servers, start_call: Any) -> None:
        self._servers = servers
        self._start_call = start_call
        self._call: Any = None
        self._started = asyncio.Event()

    async def write(self, request: bytes) -> None:
        await self._started.wait()
        await self._call.write(request)

    async def done_writing(self) -> None:
        await self._started.wait()
        await self._call.done_writing()

    def cancel(self) -> None:
        if self._call is not None:
            self._call.cancel()

    async def __aiter__(self) -> AsyncIterator[bytes]:
        with _as_status():
            connection = await self._servers.connection()
            self._call = self._start_call(connection.upstream.channel)
            self._started.set()
            while (response := await connection.await_call(self._call.read(), Reason.BEHIND)) is not aio.EOF:
                yield response


@contextmanager
def _as_status() -> Generator[None]:
    try:
        yield
    except RostraError as error:
        raise rpc_from_error(error) from None
