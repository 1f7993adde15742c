"""The queue in which new Watch streams wait until the server accepts them with its Hello.

When a server fails, all its agents connect to the other servers. Each new stream costs a few milliseconds on the event loop that also runs
Raft, so streams are accepted one at a time, whenever the loop is idle. A busy server sends its Hello late, and agents that have an
alternative then choose another server.

gRPC completes the TLS handshake before rostra sees a stream, so the queue cannot throttle handshakes. In a large fleet, idle hubs therefore
wait a random delay before failing over.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Awaitable, Callable
from typing import Final

from rostra.errors import Busy

MAX_WAITING: Final = 8192
"""The maximum number of waiting streams. Each takes about 100 KB. A further agent is refused, and tries another server."""
PAUSE_S: Final = 0.002
"""The pause after each accepted stream. The loop counts as idle if it wakes from such a pause less than ``PAUSE_S`` late."""
MAX_GAP_S: Final = 0.05
"""After this time, the next stream is accepted even if the loop is busy."""


async def _sleep_and_measure_lag(seconds: float) -> float:
    clock = asyncio.get_running_loop().time
    due = clock() + seconds
    await asyncio.sleep(seconds)
    return clock() - due


class PendingStreams:
    """Paces the acceptance of new streams. ``pause`` sleeps for the given seconds, and returns how late it woke up."""

    def __init__(self, pause: Callable[[float], Awaitable[float]] = _sleep_and_measure_lag) -> None:
        self._pause = pause
        self._queue: OrderedDict[asyncio.Future[None], None] = OrderedDict()
        self._pacing_task: asyncio.Task[None] | None = None

    def __len__(self) -> int:
        return len(self._queue)

    async def enter(self) -> None:
        """Waits until the stream may be accepted. Returns immediately if no other stream was just accepted. Raises ``Busy`` if the queue is
        full."""
        if self._pacing_task is None:
            self._pacing_task = asyncio.create_task(self._release_gradually(), name="catalog: pending streams")
            return
        if len(self) >= MAX_WAITING:
            raise Busy(f"too many agents are waiting to connect to this server (limit: {MAX_WAITING})")
        turn = asyncio.get_running_loop().create_future()
        self._queue[turn] = None
        try:
            await turn
        finally:
            self._queue.pop(turn, None)

    async def _release_gradually(self) -> None:
        try:
            while True:
                waited_s = 0.0
                while waited_s < MAX_GAP_S and (late_s := await self._pause(PAUSE_S)) >= PAUSE_S:
                    waited_s += PAUSE_S + late_s
                if not self:
                    return
                turn, _ = self._queue.popitem(last=False)
                if not turn.cancelled():
                    turn.set_result(None)
        finally:
            self._pacing_task = None
