"""Orders, groups and limits the heartbeats that a replica sends as single calls. Each call runs in the task of a request."""

from __future__ import annotations

import asyncio
from collections.abc import Hashable
from typing import Final

from msgspec import Struct

from rostra.common.role_clients.agentless import AgentlessClient
from rostra.errors import Busy, RostraError
from rostra.v1.agentless_pb2 import SendHeartbeatRequest, SendHeartbeatResponse

GATHER_S: Final = 0.02
"""Calls that follow another within this time share a message, because a message costs more CPU time than a heartbeat."""
MAX_SINGLE_CALLS: Final = 128
"""More would overflow the batch stream into direct calls, which cost so much CPU time that the backlog never clears."""


class _Waiter(Struct, eq=False):
    request: SendHeartbeatRequest
    limit: asyncio.Timeout
    """Runs until a call starts for this request."""
    result: SendHeartbeatResponse | RostraError | None = None


class _Pending(Struct):
    """The unanswered requests of one check."""

    order: asyncio.Lock
    waiters: dict[_Waiter, None] = {}
    """In order of arrival."""


class HeartbeatCalls:
    """A check has one call at a time, because a client may send its next heartbeat without waiting for the response."""

    def __init__(self, client: AgentlessClient) -> None:
        self._client = client
        self._pending: dict[Hashable, _Pending] = {}
        self._slots = asyncio.Semaphore(MAX_SINGLE_CALLS)
        self._gathered: asyncio.Event | None = None

    def may_change(self, check: Hashable, status: int) -> bool:
        """Whether a pending call could give the check another status than this one."""
        pending = self._pending.get(check)
        return pending is not None and any(each.request.update_ttl.status != status for each in pending.waiters)

    async def send(self, check: Hashable, request: SendHeartbeatRequest, end: float) -> SendHeartbeatResponse:
        """Returns the response to this heartbeat, or to a newer one of the check. Raises ``Busy`` if no call starts by ``end``."""
        pending = self._pending.setdefault(check, _Pending(asyncio.Lock()))
        waiter = _Waiter(request, asyncio.timeout_at(end))
        pending.waiters[waiter] = None
        try:
            async with waiter.limit, pending.order:
                result = waiter.result or await self._send_newest(pending)
        except TimeoutError:
            result = Busy("too many heartbeats are waiting for the leader", retry_after_s=1.0)
        finally:
            del pending.waiters[waiter]
            if not pending.waiters:
                del self._pending[check]
        if isinstance(result, RostraError):
            raise result.with_traceback(None)
        return result

    async def _send_newest(self, pending: _Pending) -> SendHeartbeatResponse | RostraError:
        """Makes one call for all waiters of the check."""
        await self._gather()
        async with self._slots:
            waiters = [each for each in pending.waiters if not each.limit.expired()]
            for each in waiters:
                each.limit.reschedule(None)
            result: SendHeartbeatResponse | RostraError
            try:
                result = await self._client.send_heartbeat(waiters[-1].request)
            except RostraError as error:
                result = error
        for each in waiters:
            each.result = result
        return result

    async def _gather(self) -> None:
        if self._gathered is None or self._gathered.is_set():
            self._gathered = asyncio.Event()
            asyncio.get_running_loop().call_later(GATHER_S, self._gathered.set)
            await asyncio.sleep(0)  # for the other requests that the same report has woken
        else:
            await self._gathered.wait()
