"""Serves ``Elect`` in the gateway, so that a candidate depends on no single server.

The candidate does what the client of a lock over HTTP does: it renews its session through whichever server the views use, and watches its
key in a view.

A gateway acts with the application's token. If that is deleted, the lock stays until the session expires. In another datacenter, a session
without a node still belongs to a server there.
"""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing, suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import grpc
from msgspec.structs import replace

from rostra.common.access.levels import Level, Resource
from rostra.common.model.consistency import Consistency
from rostra.common.model.identity import Identity
from rostra.common.model.keys import KeyOperation, KeyValue, KeyVerb, rule_name
from rostra.common.model.proto_keys import session_to_proto
from rostra.common.model.sessions import Session, on_node
from rostra.common.model.topics import key_topic
from rostra.common.role_clients.sessions import SessionClient
from rostra.common.rpc.caller import CLIENT, TOKEN, peer_address
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.long_calls import MAX_WAIT_S
from rostra.errors import PermissionDenied, RostraError
from rostra.v1.sessions_pb2 import CreateSessionRequest, ElectRequest, ElectResponse
from rostra.views.access.callers import TokenPermissions
from rostra.views.elections.streams import Elections
from rostra.views.hub import Hub
from rostra.views.reader import Reading
from rostra.views.servers import Servers

if TYPE_CHECKING:
    from rostra.gateway.grpc_port.replica_servicer import ReplicaAgent

SERVICE: Final = "rostra.v1.SessionService"


class GatewayElections(Elections):
    """The ``Elect`` streams of a gRPC port. ``reach`` returns the hub of another datacenter."""

    def __init__(self, identity: Identity, hub: Hub, servers: Servers, reach: Callable[[str], Hub], replica: ReplicaAgent | None) -> None:
        super().__init__()
        self._identity = identity
        self._hub = hub
        self._servers = servers
        self._reach = reach
        self._replica = replica

    def add_to(self, handlers: Handlers) -> None:
        method = grpc.stream_stream_rpc_method_handler(self._elect, ElectRequest.FromString, ElectResponse.SerializeToString)
        handlers.add_registered_method_handlers(SERVICE, {"Elect": method})

    async def _elect(self, requests: AsyncIterator[ElectRequest], context: Any) -> AsyncIterator[ElectResponse]:
        if (first := await anext(aiter(requests), None)) is None:
            return
        CLIENT.set(peer_address(context))
        datacenter = first.header.datacenter
        if datacenter.lower() in ("", self._identity.datacenter.lower()):
            hub, datacenter = self._hub, ""
        else:
            await self._servers.connection()  # the server names the datacenters
            hub = self._reach(datacenter)
        sessions = SessionClient(self._servers, datacenter)
        create = partial(self._create_session, sessions, first, context, is_local=not datacenter)
        access = HubElectionAccess(hub, sessions, first.key, create)
        async with aclosing(self.serve(access, first, requests)) as responses:
            async for response in responses:
                yield response

    async def _create_session(
        self, sessions: SessionClient, first: ElectRequest, context: Any, session: Session, *, is_local: bool
    ) -> Session:
        """Creates a session. If it names no node, it gets this one, or the client's virtual node at a replica. Where neither is possible,
        the server that receives the request uses its own."""
        if is_local and not session.node:
            if self._replica is None:
                session = on_node(session, (self._hub.home and self._hub.home.node) or self._identity.name)
            elif not session.owns_node:
                request = CreateSessionRequest(header=first.header, session=session_to_proto(session))
                if (created := await self._replica.create_virtual_session(request, context)) is not None:
                    return replace(session, id=created.id)
        session_id, _ = await sessions.create(session, request_id=first.header.request_id)
        return replace(session, id=session_id)


class HubElectionAccess:
    """Implements ``ElectionAccess`` with the token of the current task."""

    def __init__(self, hub: Hub, sessions: SessionClient, key: bytes, create: Callable[[Session], Awaitable[Session]]) -> None:
        self.record: KeyValue | None = None
        self._hub = hub
        self._sessions = sessions
        self._key = key
        self._create = create
        self._token = TOKEN.get()

    async def create_session(self, session: Session) -> Session:
        try:
            await self._refresh()
        except PermissionDenied:
            with suppress(RostraError):  # for the audit log of the servers; a lock without a session is never applied
                await self._hub.writer.write(KeyOperation(KeyVerb.LOCK, self._key))
            raise
        return await self._create(session)

    async def renew_session(self, session_id: str) -> Session:
        session, _ = await self._sessions.renew(session_id)
        await self._refresh()
        return session

    async def destroy_session(self, session_id: str) -> None:
        await self._sessions.destroy(session_id)

    async def write(self, operation: KeyOperation) -> None:
        await self._hub.writer.write(operation)
        await self._refresh()

    async def wait_for_change(self, known: KeyValue | None, session: Session) -> None:
        def wait(permissions: TokenPermissions) -> Awaitable[Reading]:
            if session.node:
                permissions.caller.require(Resource.SESSION, Level.WRITE, session.node)
            topics = permissions.scope_topics((key_topic(self._key),))
            return self._hub.wait(topics, Consistency.STALE, lambda reading: _record_in(reading) != known, timeout_s=MAX_WAIT_S)

        await self._update(wait)

    async def _refresh(self) -> None:
        await self._update(lambda permissions: self._hub.read(permissions.scope_topics((key_topic(self._key),)), Consistency.DEFAULT))

    async def _update(self, read: Callable[[TokenPermissions], Awaitable[Reading]]) -> None:
        """Sets ``record`` to the result of ``read``, provided that the token may write the key."""

        def authorized(permissions: TokenPermissions) -> Awaitable[Reading]:
            permissions.caller.require(Resource.KEY, Level.WRITE, rule_name(self._key))
            return read(permissions)

        callers = self._hub.callers
        self.record = _record_in(await callers.while_current(self._token if callers.is_on else "", authorized))


def _record_in(reading: Reading) -> KeyValue | None:
    return next((value for value in reading.views[0].values() if isinstance(value, KeyValue)), None)
