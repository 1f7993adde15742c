"""A channel to a server's own catalog, or to another server while the views use that one (docs/design/failover.md#a-servers-own-services).

Unlike ``server_channel``, it has no limits of its own, and keeps its calls until the views have found another server. They then end as if
the connection had broken, so that a ``HeldChannel`` repeats the reads.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

import grpc
from google.protobuf.message import DecodeError
from grpc import aio

from rostra.common.model.identity import Identity
from rostra.common.role_clients.held import READS
from rostra.errors import Unavailable
from rostra.gateway.grpc_port.home_sessions import CREATE_SESSION, ELECT, ElectionWatchdog, with_node
from rostra.v1.sessions_pb2 import CreateSessionRequest, ElectRequest, ElectResponse
from rostra.views.connection import Connection
from rostra.views.failover import Reason
from rostra.views.home import Home

_RESUMABLE: Final = (*READS, "Watch", "Write", "RegisterProgram")
"""The names of the methods that the gateway or the client can continue at another server begin with one of these."""


class HomeChannel:
    """The part of ``aio.Channel`` that ``forward`` uses. ``use_views`` makes idle views check their catalog."""

    def __init__(self, home: Home, use_views: Callable[[], None], identity: Identity) -> None:
        self._home = home
        self._identity = identity
        self._use_views = use_views

    def unary_unary(self, path: str) -> Any:
        ends_at = _ends_at(path)

        async def call(request: bytes, **options: Any) -> Any:
            connection = self._connection()
            if path == CREATE_SESSION:
                request = self._with_own_node(connection, CreateSessionRequest, request)
            method: Any = connection.upstream.channel.unary_unary(path)
            return await _follow(connection, method(request, **options), ends_at)

        return call

    def unary_stream(self, path: str) -> Any:
        return lambda request: _Stream(self._connection(), lambda channel: channel.unary_stream(path)(request), _ends_at(path))

    def stream_stream(self, path: str) -> Any:
        if path == ELECT:
            return self._elect
        return lambda: _Stream(self._connection(), lambda channel: channel.stream_stream(path)(), _ends_at(path))

    def _elect(self) -> _Election:
        connection = self._connection()
        return _Election(self._home, connection, partial(self._with_own_node, connection, ElectRequest))

    def _with_own_node(self, connection: Connection, request_type: type[CreateSessionRequest | ElectRequest], request: bytes) -> bytes:
        if connection.upstream.address == self._home.upstream.address:
            return request
        return with_node(request, request_type, self._home.node or self._identity.name, self._identity.datacenter)

    def _connection(self) -> Connection:
        self._use_views()
        return self._home.in_use


class _Stream:
    def __init__(self, connection: Connection, begin: Callable[[aio.Channel], Any], ends_at: Reason | None) -> None:
        self._connection = connection
        self._call = begin(connection.upstream.channel)
        self._ends_at = ends_at

    async def write(self, request: bytes) -> None:
        await self._call.write(request)

    async def done_writing(self) -> None:
        await self._call.done_writing()

    def cancel(self) -> None:
        self._call.cancel()

    async def read(self) -> Any:
        return await _follow(self._connection, self._call.read(), self._ends_at)

    async def __aiter__(self) -> AsyncIterator[bytes]:
        while (response := await self.read()) is not aio.EOF:
            yield response


class _Election(_Stream):
    """Ends with a move of the views only until its first response. From then on, the watchdog decides.
    ``complete`` returns the first request as it is sent."""

    def __init__(self, home: Home, connection: Connection, complete: Callable[[bytes], bytes]) -> None:
        super().__init__(connection, lambda channel: channel.stream_stream(ELECT)(), Reason.SILENT)
        self._home = home
        self._complete = complete
        self._watchdog: ElectionWatchdog | None = None
        self._watching: asyncio.Task[None] | None = None

    async def write(self, request: bytes) -> None:
        if self._watchdog is None:
            request = self._complete(request)
            with suppress(DecodeError):  # the catalog reports it
                self._watchdog = ElectionWatchdog(self._home, self._connection.upstream, ElectRequest.FromString(request))
        await super().write(request)

    async def read(self) -> Any:
        response = await super().read()
        if self._watching is None and self._watchdog is not None and response is not aio.EOF:
            self._connection = Connection(self._connection.upstream)
            self._watching = asyncio.create_task(self._watch(self._watchdog, ElectResponse.FromString(response).session), name="election")
        return response

    def cancel(self) -> None:
        if self._watching is not None:
            self._watching.cancel()
        super().cancel()

    async def _watch(self, watchdog: ElectionWatchdog, session_id: str) -> None:
        await watchdog.wait_for_loss(session_id)
        self._connection.end(Reason.SILENT)


def _ends_at(path: str) -> Reason | None:
    """Returns the least reason for a move that ends a call. None: a write or a backup, which may still succeed."""
    return Reason.BEHIND if path.rpartition("/")[2].startswith(_RESUMABLE) else None


async def _follow(connection: Connection, response: Awaitable[Any], ends_at: Reason | None) -> Any:
    try:
        return await (response if ends_at is None else connection.follow(response, ends_at))
    except Unavailable as error:
        raise aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, aio.Metadata(), aio.Metadata(), str(error)) from None
