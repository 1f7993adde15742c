"""Holds requests to change a node's maintenance mode ("orders") on the leader until the node's agent has executed them.

The leader notifies the agent with a gossip event. The agent then fetches its orders and reports the results. Orders are kept only in
memory, and are dropped when their request returns.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from rostra.catalog.store.store import fold
from rostra.common.model.maintenance import FETCH_S, NOTICE, REPORT_S, MaintenanceOrder, notice_for
from rostra.errors import Busy, Conflict, NotLeader, RostraError, UnknownOutcome

MAX_PENDING: Final = 256
NOTICE_EVERY_S: Final = 1.0
"""Gossip may lose an event, so the notice is repeated."""


class _PendingOrder:
    def __init__(self, node: str, order: MaintenanceOrder) -> None:
        self.node = fold(node)
        self.order = order
        self.fetched = asyncio.Event()
        self.reported = asyncio.Event()
        self.refusal = ""


class MaintenanceOrders:
    """The pending orders. ``send_event`` broadcasts a gossip event with a name and a payload."""

    def __init__(self, send_event: Callable[[str, bytes], Awaitable[object]], is_leader: Callable[[], bool]) -> None:
        self._send_event = send_event
        self._is_leader = is_leader
        self._pending: dict[bytes, _PendingOrder] = {}

    async def deliver(self, node: str, order: MaintenanceOrder) -> None:
        """Delivers an order, and returns when the node's agent has stored the change.

        Raises ``UnknownOutcome`` if the agent has fetched the order but does not report. After any other error nothing has changed, and the
        agent can no longer fetch the order.
        """
        if len(self._pending) >= MAX_PENDING:
            raise Busy(f"too many pending maintenance requests (limit: {MAX_PENDING})", retry_after_s=NOTICE_EVERY_S)
        waiting = self._pending[order.id] = _PendingOrder(node, order)
        try:
            await self._wait_for_fetch(node, waiting)
            if not await _is_set_within(waiting.reported, REPORT_S):
                raise UnknownOutcome(
                    f'the agent of node "{node}" received the request, but did not report in time: it may or may not have taken effect'
                )
        finally:
            del self._pending[order.id]
        if waiting.refusal:
            raise Conflict(f'the agent of node "{node}" changed nothing: {waiting.refusal}')

    def fetch(self, node: str) -> Sequence[MaintenanceOrder]:
        """Returns the node's orders that have no result yet, including those fetched before, because a response may be lost."""
        key = fold(node)
        found = [each for each in self._pending.values() if each.node == key and not each.reported.is_set()]
        for each in found:
            each.fetched.set()
        return [each.order for each in found]

    def report(self, node: str, order_id: bytes, refusal: str) -> None:
        """Records an order's result; ``refusal`` is empty on success. Ignores an unknown order, and one for another node."""
        waiting = self._pending.get(order_id)
        if waiting is not None and waiting.node == fold(node):
            waiting.refusal = refusal
            waiting.reported.set()

    async def _wait_for_fetch(self, node: str, waiting: _PendingOrder) -> None:
        cause = "it may be down, or its token may lack node:write"
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(FETCH_S):
                while self._is_leader():
                    try:
                        await self._send_event(NOTICE, notice_for(node))
                    except RostraError as error:
                        cause = f"the leader cannot notify it through gossip: {error}"
                    if await _is_set_within(waiting.fetched, NOTICE_EVERY_S):
                        return
        if waiting.fetched.is_set():
            return
        if not self._is_leader():  # the agent will fetch from the new leader
            raise NotLeader
        raise Conflict(f'the agent of node "{node}" did not fetch the request within {FETCH_S:g} s, so nothing was changed: {cause}')


async def _is_set_within(event: asyncio.Event, limit_s: float) -> bool:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(limit_s):
            await event.wait()
    return event.is_set()
