"""Ends the calls that wait at a former leader. A leader that hangs keeps its connections open, so they would wait for their timeouts."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

from rostra.errors import Unavailable


class LeaderCalls[L]:
    """The forwarded calls in progress that are safe to repeat. ``L`` identifies a server."""

    def __init__(self) -> None:
        self._calls: dict[asyncio.Timeout, L] = {}
        """The timeout that cancels each call, and the leader at which the call waits."""

    @asynccontextmanager
    async def until_replaced(self, leader: L) -> AsyncGenerator[None]:
        """Interrupts the block with ``Unavailable`` when a server other than ``leader`` is elected. The call may have taken effect."""
        interruption = asyncio.timeout(None)
        try:
            async with interruption:
                self._calls[interruption] = leader
                yield
        except TimeoutError:
            if not interruption.expired():
                raise
            raise Unavailable("another server has become leader") from None
        finally:
            self._calls.pop(interruption, None)

    def on_leader(self, leader: L) -> None:
        """Interrupts the calls that wait at any other server."""
        for interruption, called in tuple(self._calls.items()):
            if called != leader:
                del self._calls[interruption]
                interruption.reschedule(0)
