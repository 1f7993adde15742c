"""What work costs a server, in seconds of its event loop, and the queue in which the work waits.

Each figure is the middle of a range of CPU time, measured at a durable server with TLS and access control on two busy cores. Change
one only after a new measurement.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Final

ON_LOOP: Final = 0.75
"""The share of the event loop's thread in the profiles of a server."""
HANDSHAKE_S: Final = 0.0014
"""TCP, TLS and HTTP/2 for one agent that moves: 1.3 to 1.5 ms, in gRPC's threads."""
CONNECTION_S: Final = HANDSHAKE_S / 2
"""What these threads take from the loop meanwhile. Assumed: one of two cores is the loop's."""
ARRIVAL_S: Final = 0.00105 * ON_LOOP
"""An opening that is refused: 0.7 to 1.4 ms. Every opening pays this."""
HELLO_S: Final = 0.0019 * ON_LOOP - ARRIVAL_S
"""An attempt that is given up after the Hello: 1.4 to 2.4 ms, with its arrival."""
VIEWS_S: Final = 0.00355 * ON_LOOP - HELLO_S - ARRIVAL_S
"""A whole Watch stream with a token and two views: 2.9 to 4.2 ms. The rest of it is paid with the first subscription."""
MESSAGE_S: Final = 0.000275 * ON_LOOP
"""An agent that gets one report a second: 0.24 to 0.31 ms. Taken for each message in or out, so a barrier or a one-shot read costs two."""
ENTRY_S: Final = 0.009 * (1 - 230 / 2000) / 3 * ON_LOOP
"""A lone write: 8.4 to 9.6 ms in all processes. The client agent makes 230 of its 2,000 calls, and three servers share the rest."""


class WorkQueue:
    """One thread. It does its work in the order of arrival, and each cost takes ``scale`` times as long."""

    def __init__(self, scale: float) -> None:
        self.scale = scale
        self.is_stopped = False
        self._work: deque[tuple[float, Callable[[], object]]] = deque()
        self._timer: asyncio.TimerHandle | None = None

    def add(self, cost_s: float, done: Callable[[], object] = lambda: None) -> None:
        self._work.append((cost_s, done))
        self._begin()

    def stop(self) -> None:
        self.is_stopped = True
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def resume(self, *, forget: bool = False) -> None:
        self.is_stopped = False
        if forget:
            self._work.clear()
        self._begin()

    async def pause(self, seconds: float) -> float:
        """A sleep on this thread. Returns by how many seconds it ended late."""
        await asyncio.sleep(seconds)
        loop = asyncio.get_running_loop()
        due, woken = loop.time(), asyncio.Event()
        self.add(0.0, woken.set)
        await woken.wait()
        return loop.time() - due

    def _begin(self) -> None:
        if self._work and self._timer is None and not self.is_stopped:
            self._timer = asyncio.get_running_loop().call_later(self._work[0][0] * self.scale, self._end)

    def _end(self) -> None:
        self._work.popleft()[1]()
        self._timer = None
        self._begin()
