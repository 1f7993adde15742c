"""Orders, groups and limits the heartbeats that a replica sends as single calls. Each call runs in the task of its request."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Hashable
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Final

from msgspec import Struct

from rostra.errors import Busy

GATHER_S: Final = 0.02
"""Calls that follow another within this time share a message, because a message costs more CPU time than a heartbeat."""
MAX_SINGLE_CALLS: Final = 128
"""More would overflow the batch stream into direct calls, which cost so much CPU time that the backlog never clears."""


class _Pending(Struct):
    """The calls of one check."""

    order: asyncio.Lock
    statuses: Counter[int]


class HeartbeatCalls:
    """The calls of one check run in order, because a client may send its next heartbeat without waiting for the response."""

    def __init__(self) -> None:
        self._pending: dict[Hashable, _Pending] = {}
        self._slots = asyncio.Semaphore(MAX_SINGLE_CALLS)
        self._gathered: asyncio.Event | None = None

    def may_change(self, check: Hashable, status: int) -> bool:
        """Whether a pending call would give the check another status than this one."""
        pending = self._pending.get(check)
        return pending is not None and pending.statuses.total() > pending.statuses[status]

    @asynccontextmanager
    async def turn(self, check: Hashable, status: int, end: float) -> AsyncIterator[None]:
        """Make the call within the block. Raises ``Busy`` if it cannot start by ``end``."""
        pending = self._pending.setdefault(check, _Pending(asyncio.Lock(), Counter()))
        pending.statuses[status] += 1
        async with AsyncExitStack() as held:
            held.callback(self._forget, check, status)
            try:
                async with asyncio.timeout_at(end):
                    await held.enter_async_context(pending.order)
                    await self._gather()
                    await held.enter_async_context(self._slots)
            except TimeoutError:
                raise Busy("too many heartbeats are waiting for the leader", retry_after_s=1.0) from None
            yield

    async def _gather(self) -> None:
        if self._gathered is None or self._gathered.is_set():
            self._gathered = asyncio.Event()
            asyncio.get_running_loop().call_later(GATHER_S, self._gathered.set)
        else:
            await self._gathered.wait()

    def _forget(self, check: Hashable, status: int) -> None:
        statuses = self._pending[check].statuses
        statuses[status] -= 1
        if not statuses.total():
            del self._pending[check]
