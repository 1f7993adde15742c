"""Sends TTL heartbeats from a replica (a stateless gateway that is not part of a node) to the leader as individual calls.

``heartbeat_outbox`` uses this for heartbeats that cannot be sent in its periodic report. The calls are ordered per check, batched and
limited in number. Each call runs in the task of an application's request.
"""

import asyncio
from collections.abc import Hashable
from typing import Final

from msgspec import Struct

from rostra.common.role_clients.agentless import AgentlessClient
from rostra.errors import Busy, RostraError
from rostra.v1.agentless_pb2 import SendHeartbeatRequest, SendHeartbeatResponse

BATCH_WINDOW_S: Final = 0.02
"""Calls that follow another within this time share a message, because a message costs more CPU time than a heartbeat."""
MAX_SINGLE_CALLS: Final = 128
"""The most concurrent calls. More would overflow the batch stream into direct calls, which cost so much CPU time that the backlog never
clears."""


class _Waiter(Struct, eq=False):
    request: SendHeartbeatRequest
    limit: asyncio.Timeout
    """The request's timeout. It is disabled once a call starts for this request."""
    result: SendHeartbeatResponse | RostraError | None = None


class _Pending(Struct):
    """The requests of one check that still wait for a response."""

    order: asyncio.Lock
    waiters: dict[_Waiter, None] = {}
    """In order of arrival."""


class HeartbeatCalls:
    """Sends at most one call at a time for each check, to keep its heartbeats in order: a client may send the next one without waiting for
    the response."""

    def __init__(self, client: AgentlessClient) -> None:
        self._client = client
        self._pending: dict[Hashable, _Pending] = {}
        self._slots = asyncio.Semaphore(MAX_SINGLE_CALLS)
        self._window_closed: asyncio.Event | None = None

    def may_change(self, check: Hashable, status: int) -> bool:
        """Whether a pending call could give the check a status other than ``status``."""
        pending = self._pending.get(check)
        return pending is not None and any(each.request.update_ttl.status != status for each in pending.waiters)

    async def send(self, check: Hashable, request: SendHeartbeatRequest, deadline: float) -> SendHeartbeatResponse:
        """Returns the response to this heartbeat, or to a newer one of the check. Raises ``Busy`` if no call starts by ``deadline``."""
        pending = self._pending.setdefault(check, _Pending(asyncio.Lock()))
        waiter = _Waiter(request, asyncio.timeout_at(deadline))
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
        """Sends the check's newest heartbeat, and gives the result to all of its waiters."""
        await self._wait_for_batch()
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

    async def _wait_for_batch(self) -> None:
        """Waits until the current batch window closes. If none is open, opens one and returns in the next iteration of the event loop."""
        if self._window_closed is None or self._window_closed.is_set():
            self._window_closed = asyncio.Event()
            asyncio.get_running_loop().call_later(BATCH_WINDOW_S, self._window_closed.set)
            await asyncio.sleep(0)  # lets the other requests that the same report has woken join this batch
        else:
            await self._window_closed.wait()
