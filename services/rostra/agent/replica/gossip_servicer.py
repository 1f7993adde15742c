"""GossipService for a replica, which does not gossip: members and coordinates are read from a server's server port."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import aclosing
from typing import TYPE_CHECKING, Any, Final

from rostra.common.role_clients.calls import messages_of, response_of
from rostra.common.rpc.caller import acting_for
from rostra.errors import PermissionDenied, Unavailable, Unsupported
from rostra.v1 import gossip_pb2
from rostra.v1.gossip_pb2_grpc import GossipServiceStub
from rostra.views.failover.connection import Connection
from rostra.views.failover.core import Reason
from rostra.views.failover.upstreams import Upstreams
from rostra.views.servers import Servers

if TYPE_CHECKING:
    from rostra.v1.gossip_pb2_grpc import GossipServiceAsyncStub


ATTEMPT_TIMEOUT_S: Final = 1.5
"""How long to wait for one server's gossip service if there is another server to try."""
NEEDS_TOKEN: Final = "to list members, a replica needs an agent certificate, or an acl.tokens.agent with node:read on all nodes"  # noqa: S105


class ServersGossip:
    """Forwards each call to the server that the views use, or to the other servers if its gossip does not respond.

    Like the gossip role, it returns unfiltered results; its callers remove what a client may not read. ``own_token`` returns the token of
    this process.
    """

    def __init__(self, servers: Servers, upstreams: Upstreams, own_token: Callable[[], str]) -> None:
        self._servers = servers
        self._upstreams = upstreams
        self._own_token = own_token

    async def ListMembers(self, request: gossip_pb2.ListMembersRequest, context: Any) -> gossip_pb2.ListMembersResponse:
        connection = await self._servers.connection()
        return await self._first_response(connection, lambda stub: response_of(stub.ListMembers(request, timeout=self._servers.hold_s)))

    async def ListCoordinates(self, request: gossip_pb2.ListCoordinatesRequest, context: Any) -> gossip_pb2.ListCoordinatesResponse:
        connection = await self._servers.connection()
        return await self._first_response(connection, lambda stub: response_of(stub.ListCoordinates(request, timeout=self._servers.hold_s)))

    async def WatchMembers(self, request: gossip_pb2.WatchMembersRequest, context: Any) -> AsyncIterator[gossip_pb2.WatchMembersResponse]:
        """Forwards a server's stream. Raises ``Unavailable`` when the views switch servers, because only they detect a frozen server."""

        async def open_stream(stub: Any) -> tuple[Any, AsyncGenerator[Any]]:
            messages = messages_of(stub.WatchMembers, request)
            return await anext(messages, None), messages

        connection = await self._servers.connection()
        message, messages = await self._first_response(connection, open_stream)
        async with aclosing(messages):
            while message is not None:
                yield message
                message = await connection.await_call(anext(messages, None), min(Reason))

    async def _first_response[T](self, connection: Connection, call: Callable[[GossipServiceAsyncStub], Awaitable[T]]) -> T:
        first = connection.upstream
        servers = [first, *(each for each in self._upstreams.candidates() if each.address != first.address)]
        failures, without_service = [], []
        for server in servers:
            try:
                with acting_for(self._own_token()):
                    async with asyncio.timeout(self._servers.hold_s if server is servers[-1] else ATTEMPT_TIMEOUT_S):
                        return await call(GossipServiceStub(server.channel))
            except Unsupported:
                without_service.append(server.address)
            except PermissionDenied as error:
                raise PermissionDenied(f"{error}; {NEEDS_TOKEN}") from None
            except (Unavailable, TimeoutError) as error:
                failures.append(f"{server.address}: {str(error) or 'timed out'}")
        if without_service:
            raise Unsupported(
                f"listing members is not supported at {', '.join(without_service)}: a replica needs the server port of a rostra server; "
                "check the address"
            )
        raise Unavailable(f"no server answers the gossip query: {'; '.join(failures[:3])}")
