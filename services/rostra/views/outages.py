"""The rule for outages: a read that is not stale fails once its process has gone one hold time without a leader's confirmation
(docs/design/views.md#outages).

Lock clients depend on it: they wait in a blocking read of their key, and take its failure as the loss of the lock. A new read fails by
itself, because it waits for a confirmation. This module applies the rule to reads that already wait for a change. A hub and a catalog have
one ``OutageRule`` each, and every wait passes through it.
"""

import asyncio
import itertools
from collections.abc import Awaitable, Callable
from typing import Final

from rostra.common.model.consistency import Consistency
from rostra.errors import RostraError

CHECK_INTERVAL_S: Final = 1.0
"""Equal to the interval of a server's heartbeats."""
FAILURES_PER_TURN: Final = 16
"""How many waits fail in one turn of the event loop, so that thousands of error responses do not delay DNS and stale reads."""


class OutageRule:
    """Fails the waiting reads of one process in an outage.

    ``is_confirmed`` says whether recent heartbeats show a leader. If they do not, ``confirm`` performs an ordinary default read, which
    raises after the hold time. A late heartbeat, or a stall of this process, therefore costs one read and fails nothing.
    """

    def __init__(self, is_confirmed: Callable[[], bool], confirm: Callable[[], Awaitable[object]]) -> None:
        self._is_confirmed = is_confirmed
        self._confirm = confirm
        self._waits: dict[asyncio.Timeout, RostraError | None] = {}
        """The timeout that interrupts each wait, and the error once it was interrupted."""
        self._has_waits = asyncio.Event()

    async def enforce[T](self, consistency: Consistency, wait: Awaitable[T]) -> T:
        """Awaits ``wait``. Unless the read is stale, an outage cancels it, and raises the error that a new read would get."""
        if consistency is Consistency.STALE:
            return await wait
        timeout = asyncio.timeout(None)
        try:
            async with timeout:
                self._waits[timeout] = None
                self._has_waits.set()
                return await wait
        except TimeoutError:
            if (error := self._waits[timeout]) is None:
                raise
            raise error.with_traceback(None) from None  # it would collect the tracebacks of all waits
        finally:
            self._waits.pop(timeout, None)
            del timeout  # it would form a cycle with a cancelled task, which keeps this frame

    async def run(self) -> None:
        """Runs until cancelled. It sleeps while no read waits."""
        while True:
            await self._has_waits.wait()
            try:
                if not self._is_confirmed():
                    await self._confirm()
            except RostraError as error:
                await self._fail_waits(error)
            await asyncio.sleep(CHECK_INTERVAL_S)
            if not self._waits:
                self._has_waits.clear()

    async def _fail_waits(self, error: RostraError) -> None:
        for batch in itertools.batched(list(self._waits), FAILURES_PER_TURN, strict=False):
            for timeout in batch:
                if timeout in self._waits and not timeout.expired():
                    self._waits[timeout] = error
                    timeout.reschedule(0)
            await asyncio.sleep(0)
