"""A gRPC channel from a server's gateway to its *home* catalog, the one on the same server. While the views have failed over to another
server, it connects to that one instead (docs/design/failover.md#a-servers-own-services).

Unlike ``server_channel``, it leaves its calls running until the views have found another server. The calls then fail as if the
connection had broken, so that a ``HeldChannel`` retries the reads.
"""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, nullcontext
from typing import Any, Final

import grpc
from grpc import aio

from rostra.common.role_clients.held import READS
from rostra.errors import Unavailable
from rostra.views.failover.connection import Connection
from rostra.views.failover.core import Reason
from rostra.views.failover.home import Home

_RESUMABLE: Final = (*READS, "Watch", "Write", "RegisterProgram")
"""Name prefixes of the methods that the gateway or the client can resume at another server."""


class HomeChannel:
    """The part of ``aio.Channel`` that ``forward`` uses. ``use_views`` makes idle views check their catalog."""

    def __init__(self, home: Home, use_views: Callable[[], None]) -> None:
        self._home = home
        self._use_views = use_views

    def unary_unary(self, path: str) -> Any:
        abort_reason = _abort_reason(path)

        async def call(request: bytes, **options: Any) -> Any:
            connection = self._connection()
            method: Any = connection.upstream.channel.unary_unary(path)
            return await follow(connection, method(request, **options), abort_reason)

        return call

    def unary_stream(self, path: str) -> Any:
        return lambda request: _Stream(self._connection(), lambda channel: channel.unary_stream(path)(request), _abort_reason(path))

    def stream_stream(self, path: str) -> Any:
        return lambda: _Stream(self._connection(), lambda channel: channel.stream_stream(path)(), _abort_reason(path))

    def admit_stream(self) -> AbstractAsyncContextManager[Connection]:
        return nullcontext(self._connection())

    def _connection(self) -> Connection:
        self._use_views()
        return self._home.in_use


class _Stream:
    def __init__(self, connection: Connection, start_call: Callable[[aio.Channel], Any], abort_reason: Reason | None) -> None:
        self._connection = connection
        self._call = start_call(connection.upstream.channel)
        self._abort_reason = abort_reason

    async def write(self, request: bytes) -> None:
        await self._call.write(request)

    async def done_writing(self) -> None:
        await self._call.done_writing()

    def cancel(self) -> None:
        self._call.cancel()

    async def read(self) -> Any:
        return await follow(self._connection, self._call.read(), self._abort_reason)

    async def __aiter__(self) -> AsyncIterator[bytes]:
        while (response := await self.read()) is not aio.EOF:
            yield response


def _abort_reason(path: str) -> Reason | None:
    """Returns the least severe reason for a failover that aborts a call of this method. Returns None for a write or a backup, which is
    never aborted because it may still succeed."""
    return Reason.BEHIND if path.rpartition("/")[2].startswith(_RESUMABLE) else None


async def follow(connection: Connection, response: Awaitable[Any], abort_reason: Reason | None) -> Any:
    """Awaits a response, unless the views leave ``connection`` for ``abort_reason`` or a more severe reason. In that case, raises the gRPC
    error of a broken connection."""
    try:
        return await (response if abort_reason is None else connection.await_call(response, abort_reason))
    except Unavailable as error:
        raise aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, aio.Metadata(), aio.Metadata(), str(error)) from None
