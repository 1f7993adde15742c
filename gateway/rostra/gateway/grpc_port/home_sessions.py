"""Keeps sessions and elections working unchanged while a server's gateway has failed over from its own (*home*) catalog to another server
(docs/design/failover.md#a-servers-own-services).

New sessions still default to this server's node, and each ``Elect`` stream gets an ``ElectionWatchdog``, which detects a lost election
while the stream's catalog hangs. ``Home`` tracks which catalog is in use.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, suppress
from typing import Any, Final

from google.protobuf.message import DecodeError
from grpc import aio

from rostra.common.model.catalog import SERF_HEALTH
from rostra.common.model.identity import Identity
from rostra.common.model.proto_keys import session_to_proto
from rostra.common.model.sessions import election_session
from rostra.gateway.grpc_port.election_watchdog import ElectionWatchdog
from rostra.gateway.grpc_port.home_channel import follow
from rostra.v1.sessions_pb2 import CreateSessionRequest, ElectRequest, ElectResponse
from rostra.views.failover.connection import Connection
from rostra.views.failover.core import Reason
from rostra.views.failover.home import Home

CREATE_SESSION: Final = "/rostra.v1.SessionService/CreateSession"
ELECT: Final = "/rostra.v1.SessionService/Elect"

type Admit = Callable[[], AbstractAsyncContextManager[object]]
"""Returns a context manager that reserves capacity for one stream to the catalog that the views use."""


class HomeSessions:
    """Wraps the channel to the catalog, for ``forward``. It changes only the two methods that depend on the server that receives them."""

    def __init__(self, channel: aio.Channel, admit: Admit, home: Home, identity: Identity) -> None:
        self._channel = channel
        self._admit = admit
        self._home = home
        self._identity = identity

    def unary_unary(self, path: str) -> Any:
        call: Any = self._channel.unary_unary(path)
        if path == CREATE_SESSION:
            return lambda request, **options: call(self._with_node(request, CreateSessionRequest), **options)
        return call

    def unary_stream(self, path: str) -> Any:
        return self._channel.unary_stream(path)

    def stream_stream(self, path: str) -> Any:
        if path == ELECT:
            return lambda: _Election(self._home, self._admit, lambda request: self._with_node(request, ElectRequest))
        return self._channel.stream_stream(path)

    def _with_node(self, data: bytes, request_type: type[CreateSessionRequest | ElectRequest]) -> bytes:
        """Returns the request as the home catalog would complete it: a session without a node belongs to its server."""
        try:
            request = request_type.FromString(data)
        except DecodeError:  # the catalog reports it
            return data
        if request.session.node or request.header.datacenter.lower() not in ("", self._identity.datacenter.lower()):
            return data
        if isinstance(request, ElectRequest) and not request.HasField("session"):
            request.session.CopyFrom(session_to_proto(election_session(request.key)))
        request.session.node = self._home.node or self._identity.name
        if SERF_HEALTH not in request.session.node_checks:
            request.session.node_checks.insert(0, SERF_HEALTH)
        return request.SerializeToString()


class _Election:
    """An ``Elect`` call that starts when its responses are first read. A failover of the views aborts it only before its first response;
    after that, the watchdog decides. ``complete`` fills in the defaults of the first request."""

    def __init__(self, home: Home, admit: Admit, complete: Callable[[bytes], bytes]) -> None:
        self._home = home
        self._admit = admit
        self._complete = complete
        self._call: Any = None
        self._started = asyncio.Event()
        self._first: ElectRequest | None = None
        self._watching: asyncio.Task[None] | None = None

    async def write(self, request: bytes) -> None:
        await self._started.wait()
        if self._first is None:
            request = self._complete(request)
            with suppress(DecodeError):  # the catalog reports it
                self._first = ElectRequest.FromString(request)
        await self._call.write(request)

    async def done_writing(self) -> None:
        await self._started.wait()
        await self._call.done_writing()

    def cancel(self) -> None:
        for each in filter(None, (self._watching, self._call)):
            each.cancel()

    async def __aiter__(self) -> AsyncIterator[bytes]:
        async with self._admit():
            upstream = self._home.in_use.upstream
            self._call = upstream.channel.stream_stream(ELECT)()
            self._started.set()
            # ``follow`` aborts the read if the given connection is closed because its server is silent.
            response = await follow(self._home.in_use, self._call.read(), Reason.SILENT)
            if response is aio.EOF or self._first is None:
                return
            # Only the watchdog closes this connection object, so a failover alone no longer aborts the stream.
            connection = Connection(upstream)
            watchdog = ElectionWatchdog(self._home, upstream, self._first, ElectResponse.FromString(response).session)
            self._watching = asyncio.create_task(_close_on_loss(watchdog, connection), name="election: watchdog")
            while response is not aio.EOF:
                watchdog.note_response(leads=ElectResponse.FromString(response).leads)
                yield response
                response = await follow(connection, self._call.read(), Reason.SILENT)


async def _close_on_loss(watchdog: ElectionWatchdog, connection: Connection) -> None:
    try:
        await watchdog.wait_for_loss()
    finally:  # a winner must not continue without a watchdog
        connection.close(Reason.SILENT)
