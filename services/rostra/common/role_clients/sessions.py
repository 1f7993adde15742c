"""Client of ``SessionService``, except for its election methods. Takes and returns domain values."""

from collections.abc import Sequence
from typing import Final

from rostra.common.model.proto_keys import session_from_proto, session_to_proto
from rostra.common.model.sessions import Session
from rostra.common.role_clients.calls import RetryPolicy, ServerClient
from rostra.v1 import common_pb2, sessions_pb2
from rostra.v1.sessions_pb2_grpc import SessionServiceStub

MAX_RENEWED: Final = 1024
"""The most sessions that one request can renew."""


class SessionClient(ServerClient):
    """Creates, renews and destroys sessions."""

    stub = SessionServiceStub

    async def create(self, session: Session, *, request_id: bytes = b"") -> tuple[str, int]:
        """Creates a session. Returns its ID, and the log index. Raises ``BadRequest`` or ``Conflict`` if its node or checks do not permit
        it."""
        request = sessions_pb2.CreateSessionRequest(session=session_to_proto(session))
        response = await self._call("CreateSession", request, RetryPolicy.WITH_ID, request_id=request_id)
        return response.id, response.index

    async def destroy(self, session_id: str) -> int:
        """Destroys a session, and returns the log index. An unknown session is not an error."""
        return int((await self._call("DestroySession", sessions_pb2.DestroySessionRequest(id=session_id))).index)

    async def renew(self, session_id: str, timeout_s: float = 0.0) -> tuple[Session, float | None]:
        """Restarts the session's TTL. Returns the session, and the seconds until it expires (None without a TTL). Raises ``NotFound``."""
        response = await self._call("RenewSession", sessions_pb2.RenewSessionRequest(id=session_id), timeout_s=timeout_s)
        return session_from_proto(response.session), response.ends_in_ms / 1000 or None

    async def renew_all(self, session_ids: Sequence[str], timeout_s: float = 0.0) -> set[str]:
        """Renews at most ``MAX_RENEWED`` sessions. Returns the IDs of those that no longer exist."""
        return set((await self._call("RenewSessions", sessions_pb2.RenewSessionsRequest(ids=session_ids), timeout_s=timeout_s)).ended)

    async def list(
        self, options: common_pb2.ReadOptions | None = None, *, session_id: str = "", node: str = ""
    ) -> tuple[Sequence[Session], common_pb2.ReadMeta]:
        """Returns the session with this ID, or the sessions of a node, or all sessions, together with the freshness of the response."""
        response = await self._call("ListSessions", sessions_pb2.ListSessionsRequest(options=options, id=session_id, node=node))
        return [session_from_proto(session) for session in response.sessions], response.meta
