"""A gRPC channel from a server's gateway to its *home* catalog, the one on the same server. While the views have failed over to another
server, it connects to that one instead (docs/design/views.md#a-servers-own-services).

Unlike ``server_channel``, it leaves its calls running until the views have found another server. The calls then fail as if the
connection had broken, so that a ``HeldChannel`` retries the reads.
"""

from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, Final

import grpc
from grpc import aio

from rostra.common.model.consistency import Consistency
from rostra.common.role_clients.held import READS
from rostra.common.rpc.long_calls import forwarded_fields
from rostra.common.rpc.status import rpc_from_error
from rostra.errors import RostraError, Unavailable
from rostra.v1.common_pb2 import CONSISTENCY_STALE
from rostra.views.failover.connection import Connection
from rostra.views.failover.core import Reason
from rostra.views.failover.home import Home
from rostra.views.outages import OutageRule

_RESUMABLE: Final = (*READS, "Watch", "Write", "RegisterProgram")
"""Name prefixes of the methods that the gateway or the client can resume at another server."""


class HomeChannel:
    """The part of ``aio.Channel`` that ``forward`` uses. ``use_views`` makes idle views check their catalog. ``outages`` fails blocking
    reads of this ``datacenter`` if the catalog hangs, and there is no other."""

    def __init__(self, home: Home, use_views: Callable[[], None], outages: OutageRule, datacenter: str) -> None:
        self._outages = outages
        self._datacenter = datacenter
        self._home = home
        self._use_views = use_views

    def unary_unary(self, path: str) -> Any:
        abort_reason = _abort_reason(path)

        async def call(request: bytes, **options: Any) -> Any:
            connection = self._connection()
            method: Any = connection.upstream.channel.unary_unary(path)
            response = _follow(connection, method(request, **options), abort_reason)
            try:
                return await self._outages.enforce(self._consistency(path, request), response)
            except RostraError as error:
                raise rpc_from_error(error) from None

        return call

    def unary_stream(self, path: str) -> Any:
        return lambda request: _Stream(self._connection(), lambda channel: channel.unary_stream(path)(request), _abort_reason(path))

    def stream_stream(self, path: str) -> Any:
        return lambda: _Stream(self._connection(), lambda channel: channel.stream_stream(path)(), _abort_reason(path))

    def _consistency(self, path: str, request: bytes) -> Consistency:
        """Returns the consistency for the outage rule. ``STALE`` exempts a call."""
        header, options = forwarded_fields(path, request)
        is_local_wait = options.wait_index and header.datacenter.lower() in ("", self._datacenter.lower())
        return Consistency.DEFAULT if is_local_wait and options.consistency != CONSISTENCY_STALE else Consistency.STALE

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
        return await _follow(self._connection, self._call.read(), self._abort_reason)

    async def __aiter__(self) -> AsyncIterator[bytes]:
        while (response := await self.read()) is not aio.EOF:
            yield response


def _abort_reason(path: str) -> Reason | None:
    """Returns the least severe reason for a failover that aborts a call of this method. Returns None for a write or a backup, which is
    never aborted because it may still succeed."""
    return Reason.BEHIND if path.rpartition("/")[2].startswith(_RESUMABLE) else None


async def _follow(connection: Connection, response: Awaitable[Any], abort_reason: Reason | None) -> Any:
    """Awaits a response, unless the views leave ``connection`` for ``abort_reason`` or a more severe reason. In that case, raises the gRPC
    error of a broken connection."""
    try:
        return await (response if abort_reason is None else connection.await_call(response, abort_reason))
    except Unavailable as error:
        raise aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, aio.Metadata(), aio.Metadata(), str(error)) from None
