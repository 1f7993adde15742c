"""Implements the gRPC SessionService: sessions, and elections that hold a lock while a stream is open.

Converts between protobuf messages and domain types. Followers forward renewals to the leader, which alone runs the session timers.
A gateway serves ``Elect`` itself; the method here is for clients of the catalog's own ports, and for agents of version 0.12.
"""

import asyncio
import uuid
from collections.abc import AsyncIterator, Awaitable, Iterable
from contextlib import aclosing, suppress
from functools import partial
from typing import Any, Final

from grpc import aio
from msgspec.structs import replace

from rostra.catalog.authorization.command_permissions import check_command
from rostra.catalog.cluster.member_tracker import MemberTracker
from rostra.catalog.discovery.reads import Entries
from rostra.catalog.federation.datacenters import in_any_datacenter
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import timeout_s
from rostra.catalog.serving.servicer import Servicer
from rostra.catalog.sessions.election_access import CatalogElectionAccess
from rostra.catalog.sessions.expiry import SessionExpiry
from rostra.catalog.store.store import fold
from rostra.catalog.store.visibility import sees_session
from rostra.common.access.hiding import may_hide
from rostra.common.access.levels import Resource
from rostra.common.loop.time_slices import start_request
from rostra.common.model.catalog import SERF_HEALTH
from rostra.common.model.consistency import Consistency
from rostra.common.model.members import MemberStatus
from rostra.common.model.proto_keys import session_from_proto, session_to_proto
from rostra.common.model.sessions import CreateSession, DestroySession, Session, on_node, with_bound_checks
from rostra.common.model.topics import SESSIONS_TOPIC, Topic, TopicKind
from rostra.common.role_clients.calls import OneServer
from rostra.common.role_clients.sessions import MAX_RENEWED, SessionClient
from rostra.common.role_clients.streams import milliseconds
from rostra.common.rpc.batches.calling import Batches
from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.rpc.pages import RAISED_BYTES, NamedPage
from rostra.common.text.durations import format_go_duration, parse_duration
from rostra.errors import BadRequest
from rostra.v1 import common_pb2, sessions_pb2, sessions_pb2_grpc
from rostra.views.elections.streams import Elections

RENEW_TIMEOUT_S: Final = 2.0
"""How long the leader may take to respond to a renewal that another server forwards."""
MIN_RENEW_TIMEOUT_S: Final = 0.2
"""The same for a last attempt, when the hold time is nearly over."""
NEW_MEMBER_WAIT_S: Final = 2.0
"""How long a new session waits for the leader to register the ``serfHealth`` check of a node that has just joined."""
MAX_TTL_S: Final = 86_400.0


class SessionServicer(Servicer, sessions_pb2_grpc.SessionServiceServicer):
    """Serves SessionService. ``min_ttl_s`` is the shortest time to live that is accepted."""

    def __init__(self, parts: CatalogParts, expiry: SessionExpiry, members: MemberTracker, *, min_ttl_s: float) -> None:
        super().__init__(parts)
        self._node = parts.identity.name
        self._expiry = expiry
        self._members = members
        self._leader_batches = Batches()
        """Combines the renewals that this server forwards to the leader into batches."""
        self._min_ttl_s = min_ttl_s
        self._parts = parts
        self.elections = Elections()

    @in_any_datacenter(sessions_pb2_grpc.SessionServiceStub)
    async def CreateSession(self, request: sessions_pb2.CreateSessionRequest, context: Any) -> sessions_pb2.CreateSessionResponse:
        session, index = await self._create(session_from_proto(request.session), request.header)
        return sessions_pb2.CreateSessionResponse(id=session.id, index=index)

    @in_any_datacenter(sessions_pb2_grpc.SessionServiceStub)
    async def DestroySession(self, request: sessions_pb2.DestroySessionRequest, context: Any) -> sessions_pb2.DestroySessionResponse:
        return sessions_pb2.DestroySessionResponse(index=await self._writes.write(DestroySession(request.id), request.header))

    @in_any_datacenter(sessions_pb2_grpc.SessionServiceStub)
    async def RenewSession(self, request: sessions_pb2.RenewSessionRequest, context: Any) -> sessions_pb2.RenewSessionResponse:
        equivalent_command, header = DestroySession(request.id), request.header  # renewing needs the same permission as destroying
        # Go's client gives its session up if a renewal fails after more than half the TTL, by default 7.5 s. So no attempt may run over.
        clock = asyncio.get_running_loop().time
        deadline = clock() + min(timeout_s(header) or HOLD_S, HOLD_S)
        # If a follower's own state permits the renewal, the final check is left to the leader. That saves the follower a round trip for a
        # fresh read.
        leader_authorizes = not self._leader.is_here and self._writes.permits_now(equivalent_command)
        if not leader_authorizes:
            await self._writes.check(equivalent_command, header)

        async def renew_locally() -> tuple[Session, float | None]:
            if leader_authorizes:  # this server has become the leader meanwhile
                await self._writes.check(equivalent_command, header)
            return await self._expiry.renew(request.id)

        def renew_remotely(channel: aio.Channel) -> Awaitable[tuple[Session, float | None]]:
            return self._renew_remotely(request.id, channel, max(MIN_RENEW_TIMEOUT_S, min(RENEW_TIMEOUT_S, deadline - clock())))

        session, ends_in_s = await self._leader.run_on_leader(renew_locally, renew_remotely, deadline - clock())
        ends_in_ms = 0 if ends_in_s is None else milliseconds(ends_in_s)
        return sessions_pb2.RenewSessionResponse(session=session_to_proto(session), ends_in_ms=ends_in_ms)

    @in_any_datacenter(sessions_pb2_grpc.SessionServiceStub)
    async def RenewSessions(self, request: sessions_pb2.RenewSessionsRequest, context: Any) -> sessions_pb2.RenewSessionsResponse:
        if len(request.ids) > MAX_RENEWED:
            raise BadRequest(f"the request exceeds the limit of {MAX_RENEWED} sessions", field="ids")
        if self._access.is_on:
            caller = await self._reads.caller(request.header)
            for session_id in request.ids:
                check_command(DestroySession(session_id), caller, self._state.store)

        def renew_remotely(channel: aio.Channel) -> Any:
            return SessionClient(channel).renew_all(request.ids, RENEW_TIMEOUT_S)

        ended = await self._leader.run_on_leader(lambda: self._expiry.renew_all(request.ids), renew_remotely, timeout_s(request.header))
        return sessions_pb2.RenewSessionsResponse(ended=sorted(ended))

    @in_any_datacenter(sessions_pb2_grpc.SessionServiceStub)
    async def ListSessions(self, request: sessions_pb2.ListSessionsRequest, context: Any) -> sessions_pb2.ListSessionsResponse:
        meta = await self._reads.wait_for_change(
            request.options, timeout_s(request.header), lambda: (SESSIONS_TOPIC,), lambda: self._state.topics.of(SESSIONS_TOPIC)
        )
        caller, node = await self._access.caller(), fold(request.node)
        page = NamedPage(request, f"sessions/{node}", max_bytes=RAISED_BYTES)
        found: Iterable[tuple[str, Session | None]]
        if key := fold(request.id):
            found = [(key, self._state.store.sessions.get(key))]
        else:
            found = Entries(lambda: self._state.store, page).sessions(node)

        def to_visible_proto(session: Session) -> sessions_pb2.Session | None:
            is_listed = node in ("", fold(session.node)) and sees_session(caller, session, self._state.store)
            return session_to_proto(session) if is_listed else None

        response = sessions_pb2.ListSessionsResponse(meta=meta)
        await page.fill(response.sessions, found, to_visible_proto, await start_request())
        response.meta.may_hide = not (key and response.sessions) and may_hide(caller, Resource.SESSION, request.node)
        response.next = page.next
        return response

    async def Elect(self, requests: AsyncIterator[sessions_pb2.ElectRequest], context: Any) -> AsyncIterator[sessions_pb2.ElectResponse]:
        first = await anext(aiter(requests), None)
        if first is None:
            return
        if self.datacenters.is_remote(first.header.datacenter):
            async with aclosing(self.datacenters.forward_stream(_elect, first.header.datacenter, first, requests)) as responses:
                async for response in responses:
                    yield response
            return
        access = CatalogElectionAccess(self._parts, first, self._create, self._renew_for_candidate)
        async with aclosing(self.elections.serve(access, first, requests)) as responses:
            async for response in responses:
                yield response

    def new_session(self, session: Session, request_id: bytes) -> Session:
        """Validates the TTL, and returns the session with an ID that is derived from the request ID."""
        self._check_ttl(session.ttl)
        new_id = uuid.uuid5(uuid.NAMESPACE_OID, request_id.hex()) if request_id else uuid.uuid4()
        return replace(with_bound_checks(session), id=str(new_id), create_index=0, modify_index=0)

    async def _create(self, session: Session, header: common_pb2.RequestHeader) -> tuple[Session, int]:
        """Creates a session with a new ID, and returns it with its log index.

        A repeated request gets the same ID. A session that names no node is bound to this server, on which the caller depends anyway.
        """
        session = self.new_session(session, header.request_id)
        if not session.node:
            session = on_node(session, self._node)
        if self._awaits_member(session):
            with self._audit.record_denial(CreateSession(session), header.request_id):
                await self._writes.check(CreateSession(session), header)
            await self._reads.wait(Consistency.DEFAULT, timeout_s(header))
            with suppress(TimeoutError):  # the write then fails with an error that names the missing record
                async with asyncio.timeout(NEW_MEMBER_WAIT_S):
                    while self._awaits_member(session):
                        await self._driver.publications.changed((Topic(TopicKind.NODE, session.node),))
        return session, await self._writes.write(CreateSession(session), header)

    def _awaits_member(self, session: Session) -> bool:
        """Whether the session needs a record that the leader is about to write: the node or its ``serfHealth`` check is missing, and the
        node is this server or a live gossip member."""
        node, store = fold(session.node), self._state.store
        lacks_check = SERF_HEALTH in session.node_checks and (node, fold(SERF_HEALTH)) not in store.checks
        if node in store.nodes and not lacks_check:
            return False
        return node == fold(self._node) or any(member.status is MemberStatus.ALIVE for member in self._members.trusted_named(node))

    def _check_ttl(self, ttl: str) -> None:
        try:
            ttl_s = parse_duration(ttl or "0")
        except ValueError as error:
            raise BadRequest(f"Invalid Session TTL: {error}", field="ttl") from None
        if ttl_s and not self._min_ttl_s <= ttl_s <= MAX_TTL_S:
            limits = f"[{format_go_duration(self._min_ttl_s)}={format_go_duration(MAX_TTL_S)}]"
            raise BadRequest(f"Invalid Session TTL '{round(ttl_s * 1e9)}', must be between {limits}", field="ttl")

    def _renew_remotely(
        self, session_id: str, channel: aio.Channel, limit_s: float = RENEW_TIMEOUT_S
    ) -> Awaitable[tuple[Session, float | None]]:
        return SessionClient(OneServer(channel, self._leader_batches)).renew(session_id, limit_s)

    async def _renew_for_candidate(self, session_id: str) -> Session:
        renew_locally, renew_remotely = partial(self._expiry.renew, session_id), partial(self._renew_remotely, session_id)
        return (await self._leader.run_on_leader(renew_locally, renew_remotely, 0.0))[0]


def _elect(channel: aio.Channel) -> Any:
    return sessions_pb2_grpc.SessionServiceStub(channel).Elect
