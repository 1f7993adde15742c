"""A fair queue that decides when a gRPC port may read a request from a caller without a valid token.

A call needs a turn, one of the port's few slots, to read its request. This bounds the memory that such callers can use. ``intake`` applies
this to the calls.
"""

import asyncio
from collections.abc import Hashable, Sequence
from contextlib import suppress
from typing import Final, Protocol
from weakref import WeakValueDictionary

from rostra.common.loop.until_first_ends import run_until_first_ends
from rostra.errors import RostraError

PORT_TURNS: Final = 2
"""The number of requests that a port reads concurrently. The largest request takes about 50 MB while it is decoded."""


class ExemptionCheck(Protocol):
    """Determines from a call's token whether the call is exempt from waiting for a turn."""

    def is_exempt(self, secret: str) -> bool:
        """Whether the token is exempt, according to the token cache alone."""

    async def look_up(self, secret: str) -> bool:
        """Whether the token is exempt, after looking it up in a catalog. Raises ``RostraError``."""


class Turn:
    """The permission to read one request: the semaphores that a call holds. An exempt caller holds none."""

    def __init__(self) -> None:
        self.held: list[asyncio.Semaphore] = []
        self._timer: asyncio.TimerHandle | None = None

    def release(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        while self.held:
            self.held.pop().release()

    def release_after(self, seconds: float) -> None:
        """Releases the turn after this time. Replaces any earlier time limit."""
        if self._timer is not None:
            self._timer.cancel()
        if self.held:
            self._timer = asyncio.get_running_loop().call_later(seconds, self.release)


class Turns:
    """The turns of one port. A call queues for its connection, then for its host, then for the port, so that each level is fair."""

    def __init__(self, senders: ExemptionCheck) -> None:
        self.waiting = 0
        self._senders = senders
        self._port = asyncio.Semaphore(PORT_TURNS)
        self._semaphores: WeakValueDictionary[Hashable, asyncio.Semaphore] = WeakValueDictionary()

    async def take(self, turn: Turn, secret: str, peer: str) -> None:
        """Waits for a turn, or until the token proves exempt. The caller must release ``turn``, even if it is cancelled."""
        owners = (peer, peer.rpartition(":")[0])
        levels = [*(self._semaphores.setdefault(owner, asyncio.Semaphore()) for owner in owners), self._port]
        if not any(each.locked() for each in levels):
            await self._acquire(turn, levels)
            return
        await run_until_first_ends(turn=self._acquire(turn, levels), token=self._until_exempt(secret))
        if len(turn.held) < len(levels):
            turn.release()

    async def _acquire(self, turn: Turn, levels: Sequence[asyncio.Semaphore]) -> None:
        self.waiting += 1
        try:
            for semaphore in levels:
                await semaphore.acquire()
                turn.held.append(semaphore)
        finally:
            self.waiting -= 1

    async def _until_exempt(self, secret: str) -> None:
        with suppress(RostraError):
            if await self._senders.look_up(secret):
                return
        await asyncio.Future()
