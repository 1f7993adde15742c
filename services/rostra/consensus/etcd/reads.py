"""Linearizable reads on etcd: finds a log index at or above that of every write acknowledged before the read.

Reads are served in rounds. A round requests from etcd the entries after the end of this server's log, on the condition that etcd still has
that end. Usually there are none; otherwise the response contains them. One round serves every reader that arrived before it was sent, and
only one round is in flight at a time.

Neither the leader nor its lease is involved. A wrong clock, or an administrator who revokes the lease, could make a lease-based read stale.
"""

import asyncio
from typing import Final

from rostra.consensus.etcd.follow import Follower
from rostra.errors import NoLeader, RostraError

ATTEMPT_S: Final = 2.0
"""A round without a response for this long has failed. Its readers retry."""
RETRY_S: Final = 0.02


class Reads:
    """Runs the read rounds of one server."""

    def __init__(self, follower: Follower) -> None:
        self._follower = follower
        self._next: asyncio.Future[int] | None = None
        self._arrived = asyncio.Event()
        self._stopped = False

    def join(self) -> asyncio.Future[int]:
        """Returns the future of the next round. Its result is the index, or 0 after a failure. All readers share the future: do not cancel
        it."""
        if self._stopped:
            raise NoLeader
        if self._next is None:
            self._next = asyncio.get_running_loop().create_future()
            self._arrived.set()
        return self._next

    def forget(self, batch: asyncio.Future[int]) -> None:
        """Abandons a round: its readers get the result 0, and must retry."""
        if not batch.done():
            batch.set_result(0)

    async def read_index(self, timeout_s: float) -> int:
        """Repeats rounds until one succeeds. Raises ``NoLeader`` after the timeout."""
        try:
            async with asyncio.timeout(timeout_s):
                while True:
                    if index := await asyncio.shield(self.join()):
                        return index
                    await asyncio.sleep(RETRY_S)
        except TimeoutError:
            raise NoLeader from None

    async def run(self) -> None:
        """Runs rounds until cancelled."""
        current: asyncio.Future[int] | None = None
        try:
            while True:
                await self._arrived.wait()
                self._arrived.clear()
                current, self._next = self._next, None
                assert current is not None
                index = await self._run_round()
                if not current.done():
                    current.set_result(index)
        finally:
            self._stopped = True
            for batch in (current, self._next):
                if batch is not None:
                    self.forget(batch)

    async def _run_round(self) -> int:
        try:
            async with asyncio.timeout(ATTEMPT_S):
                await self._follower.wait_until_caught_up()
                return self._follower.state.log.last_index if await self._follower.read_to_end(ATTEMPT_S) else 0
        except RostraError, TimeoutError:
            return 0
