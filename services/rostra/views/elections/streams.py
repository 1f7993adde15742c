"""Serves the ``Elect`` streams of one process. Each stream has its own session and ``Candidate``."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Coroutine
from contextlib import suppress
from contextvars import Context, copy_context
from typing import Any, Final

from msgspec.structs import replace

from rostra.common.loop.stream_tasks import StreamTasks
from rostra.common.model.proto_keys import session_from_proto
from rostra.common.model.sessions import DEFAULT_LOCK_DELAY_NS, Session, with_bound_checks
from rostra.common.text.durations import parse_duration
from rostra.errors import BadRequest, NotReady, RostraError
from rostra.v1.sessions_pb2 import ElectRequest, ElectResponse
from rostra.views.elections.access import ElectionAccess
from rostra.views.elections.candidate import HANDOVER_GRACE_S, Candidate

DEFAULT_TTL: Final = "15s"
STOP_TIMEOUT_S: Final = HANDOVER_GRACE_S + 0.8
"""How long a stopping process waits until the locks are released."""
STOPPING: Final = "this process is shutting down"


class Elections:
    """The candidates of one process. It implements ``Listener``, so that it stops while the ports are still open."""

    name = "elections"

    def __init__(self) -> None:
        self._candidates: set[Candidate] = set()
        self._cleanup_tasks: set[asyncio.Task[None]] = set()
        """The tasks that destroy the sessions of closed streams."""
        self._is_stopping = asyncio.Event()

    async def start(self) -> None:
        pass

    async def stop(self) -> None:
        """Notifies each candidate that it does not lead, and then releases its lock. New streams are refused, because a client that came
        back here would take the lock into the shutdown."""
        self._is_stopping.set()
        for candidate in self._candidates:
            candidate.leave(NotReady(STOPPING))
        if self._candidates:
            await asyncio.wait([candidate.ended for candidate in self._candidates], timeout=STOP_TIMEOUT_S)

    async def serve(
        self, access: ElectionAccess, first: ElectRequest, others: AsyncIterator[ElectRequest]
    ) -> AsyncGenerator[ElectResponse]:
        """Yields the responses of one stream."""
        if not first.key:
            raise BadRequest("Missing key name", field="key")
        if self._is_stopping.is_set():
            raise NotReady(STOPPING)
        context = copy_context()
        creation = asyncio.ensure_future(access.create_session(_requested_session(first)))
        try:
            session = await asyncio.shield(creation)
        except asyncio.CancelledError:
            self._clean_up_in_background(_destroy(access, creation), context)
            raise
        candidate = Candidate(access, session, first.key, first.value)
        self._candidates.add(candidate)
        candidate.ended.add_done_callback(lambda _: self._candidates.discard(candidate))
        if self._is_stopping.is_set():
            candidate.leave(NotReady(STOPPING))
        try:
            async with StreamTasks() as tasks:
                tasks.start(_apply_requests(others, candidate), "election: values")
                async for status in candidate.run():
                    yield ElectResponse(leads=status.leads, session=session.id, lock_index=status.fence, leader_value=status.leader_value)
        finally:
            self._clean_up_in_background(candidate.end(), context)

    def _clean_up_in_background(self, work: Coroutine[Any, Any, None], context: Context) -> None:
        """Runs ``work`` in its own task, because the task of the stream may be cancelled. ``context`` has the token."""
        task = asyncio.get_running_loop().create_task(work, name="election: end", context=context)
        self._cleanup_tasks.add(task)
        task.add_done_callback(self._cleanup_tasks.discard)


def _requested_session(request: ElectRequest) -> Session:
    """Returns the requested session or the default one, always with a TTL and a lock delay."""
    if not request.HasField("session"):
        return Session("", "", f"election of {request.key.decode(errors='replace')}", ttl=DEFAULT_TTL)
    session = with_bound_checks(session_from_proto(request.session))
    session = replace(session, lock_delay_ns=session.lock_delay_ns or DEFAULT_LOCK_DELAY_NS)
    with suppress(ValueError):  # the catalog reports it
        if not parse_duration(session.ttl or "0"):
            return replace(session, ttl=DEFAULT_TTL)
    return session


async def _destroy(access: ElectionAccess, creation: Awaitable[Session]) -> None:
    """Destroys the session of a stream that was closed while the session was being created."""
    with suppress(RostraError):
        await access.destroy_session((await creation).id)


async def _apply_requests(requests: AsyncIterator[ElectRequest], candidate: Candidate) -> None:
    """Passes each new value from the client to the candidate, which withdraws when the client closes its side of the stream."""
    async for request in requests:
        candidate.set_value(request.value)
    candidate.leave()
