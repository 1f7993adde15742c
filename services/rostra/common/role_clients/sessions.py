"""Client of ``SessionService``, without elections. Takes and returns domain values."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from grpc import aio

from rostra.common.model.proto_keys import session_from_proto, session_to_proto
from rostra.common.model.sessions import Session
from rostra.common.role_clients.calls import TIMEOUT_S, answer_of, request_header
from rostra.v1 import common_pb2, sessions_pb2
from rostra.v1.sessions_pb2_grpc import SessionServiceStub

MAX_RENEWED: Final = 1024
"""Most sessions in one request."""


class SessionClient:
    """Calls one catalog, for its own datacenter or the named one."""

    def __init__(self, channel: aio.Channel, datacenter: str = "") -> None:
        self._stub: Any = SessionServiceStub(channel)
        self._datacenter = datacenter

    async def create(self, session: Session, *, request_id: bytes = b"", timeout_s: float = TIMEOUT_S) -> tuple[str, int]:
        """Begins a session. Returns its ID, and the log index."""
        request = sessions_pb2.CreateSessionRequest(
            header=request_header(self._datacenter, timeout_s, request_id), session=session_to_proto(session)
        )
        answer = await answer_of(self._stub.CreateSession(request, timeout=timeout_s))
        return answer.id, answer.index

    async def destroy(self, session_id: str, *, request_id: bytes = b"", timeout_s: float = TIMEOUT_S) -> int:
        """Ends a session. An unknown one is no error. Returns the log index."""
        request = sessions_pb2.DestroySessionRequest(header=request_header(self._datacenter, timeout_s, request_id), id=session_id)
        return int((await answer_of(self._stub.DestroySession(request, timeout=timeout_s))).index)

    async def renew(self, session_id: str, timeout_s: float = TIMEOUT_S) -> tuple[Session, float | None]:
        """Starts the time to live again. Returns the session, and the seconds until it ends if it has a time to live. Raises
        ``NotFound``."""
        request = sessions_pb2.RenewSessionRequest(header=request_header(self._datacenter, timeout_s), id=session_id)
        answer = await answer_of(self._stub.RenewSession(request, timeout=timeout_s))
        return session_from_proto(answer.session), answer.ends_in_ms / 1000 or None

    async def renew_all(self, session_ids: Sequence[str], timeout_s: float = TIMEOUT_S) -> set[str]:
        """Renews at most ``MAX_RENEWED`` sessions. Returns the IDs of those that have ended."""
        request = sessions_pb2.RenewSessionsRequest(header=request_header(self._datacenter, timeout_s), ids=session_ids)
        return set((await answer_of(self._stub.RenewSessions(request, timeout=timeout_s))).ended)

    async def list(
        self,
        options: common_pb2.ReadOptions | None = None,
        *,
        session_id: str = "",
        node: str = "",
        timeout_s: float = TIMEOUT_S,
    ) -> tuple[Sequence[Session], common_pb2.ReadMeta]:
        """The session with that ID, or the sessions of a node, or all, and how fresh the answer is."""
        request = sessions_pb2.ListSessionsRequest(
            header=request_header(self._datacenter, timeout_s), options=options, id=session_id, node=node
        )
        answer = await answer_of(self._stub.ListSessions(request, timeout=timeout_s))
        return [session_from_proto(session) for session in answer.sessions], answer.meta
