"""The line in which new Watch streams wait for their Hello (docs/design/failover.md).

When a server is lost, all its agents come to the others. Each costs a few milliseconds on the event loop that also runs Raft. So they enter
one by one, whenever the loop has time. A busy server says Hello late, and so loses the agents that have a choice.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from collections.abc import Awaitable, Callable
from typing import Final

from rostra.errors import Busy

MAX_WAITING: Final = 8192
"""Each takes about 100 KB. A further one is refused, and tries another server."""
STEP_S: Final = 0.002
"""The pause after each pending stream. The loop has time if it ends such a pause less than ``STEP_S`` late."""
LONGEST_GAP_S: Final = 0.05
"""After this time the next one enters even if the loop has no time."""


async def _lateness(seconds: float) -> float:
    clock = asyncio.get_running_loop().time
    due = clock() + seconds
    await asyncio.sleep(seconds)
    return clock() - due


class PendingStreams:
    """``pause`` waits for some seconds, and returns by how many it was late."""

    def __init__(self, pause: Callable[[float], Awaitable[float]] = _lateness) -> None:
        self._pause = pause
        self._line: OrderedDict[asyncio.Future[None], None] = OrderedDict()
        self._usher: asyncio.Task[None] | None = None

    def __len__(self) -> int:
        return len(self._line)

    async def enter(self) -> None:
        """Returns when it is the caller's turn; at once if nobody has just entered. Raises ``Busy`` if the line is full."""
        if self._usher is None:
            self._usher = asyncio.create_task(self._let_in(), name="catalog: newcomers")
            return
        if len(self) >= MAX_WAITING:
            raise Busy(f"{MAX_WAITING} agents are waiting for this server")
        turn = asyncio.get_running_loop().create_future()
        self._line[turn] = None
        try:
            await turn
        finally:
            self._line.pop(turn, None)

    async def _let_in(self) -> None:
        try:
            while True:
                waited_s = 0.0
                while waited_s < LONGEST_GAP_S and (late_s := await self._pause(STEP_S)) >= STEP_S:
                    waited_s += STEP_S + late_s
                if not self:
                    return
                turn, _ = self._line.popitem(last=False)
                if not turn.cancelled():
                    turn.set_result(None)
        finally:
            self._usher = None
