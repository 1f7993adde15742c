"""Linearizable reads: an index at or above that of every write acknowledged before the question.

A round asks etcd for what comes after the end of this server's log, if that end is still there. Usually that is nothing; else the response
brings the missing entries along. A round serves every reader that came before it was sent, and only one is on its way at a time. The leader
has no part in it, and no lease: its clock, or an administrator who revokes the lease, could make such a response wrong.
"""

from __future__ import annotations

import asyncio
from typing import Final

from rostra.consensus.etcd.follow import Follower
from rostra.errors import NoLeader, RostraError

ATTEMPT_S: Final = 2.0
"""A round without a response for this long has failed. Its readers ask again."""
PAUSE_S: Final = 0.02


class Reads:
    """The rounds of one server."""

    def __init__(self, follower: Follower) -> None:
        self._follower = follower
        self._next: asyncio.Future[int] | None = None
        self._arrived = asyncio.Event()
        self._stopped = False

    def join(self) -> asyncio.Future[int]:
        """The next round. Its result is the index, or 0 after a failure. All readers share the future: do not cancel it."""
        if self._stopped:
            raise NoLeader
        if self._next is None:
            self._next = asyncio.get_running_loop().create_future()
            self._arrived.set()
        return self._next

    def forget(self, batch: asyncio.Future[int]) -> None:
        """Gives the readers of a round 0."""
        if not batch.done():
            batch.set_result(0)

    async def read_index(self, timeout_s: float) -> int:
        """Repeats rounds until one succeeds. Raises ``NoLeader`` after the timeout."""
        try:
            async with asyncio.timeout(timeout_s):
                while True:
                    if index := await asyncio.shield(self.join()):
                        return index
                    await asyncio.sleep(PAUSE_S)
        except TimeoutError:
            raise NoLeader from None

    async def run(self) -> None:
        """Answers rounds until cancelled."""
        current: asyncio.Future[int] | None = None
        try:
            while True:
                await self._arrived.wait()
                self._arrived.clear()
                current, self._next = self._next, None
                assert current is not None
                index = await self._ask()
                if not current.done():
                    current.set_result(index)
        finally:
            self._stopped = True
            for batch in (current, self._next):
                if batch is not None:
                    self.forget(batch)

    async def _ask(self) -> int:
        try:
            async with asyncio.timeout(ATTEMPT_S):
                await self._follower.caught_up()
                return self._follower.state.log.last_index if await self._follower.read_to_end(ATTEMPT_S) else 0
        except (RostraError, TimeoutError):
            return 0
