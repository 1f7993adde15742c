"""Batches the linearizable reads that wait for a Raft read index. All readers that arrive within one iteration (a *turn*) of the Raft
driver share one request to the core."""

import asyncio
import secrets
from collections.abc import Callable, Iterable

from rostra.consensus.core.model import ReadMode, ReadResult
from rostra.consensus.core.raft import Core
from rostra.consensus.service.metrics import RAFT
from rostra.errors import Busy


class ReadBatches:
    """The read batches of one server. Each read mode has one open batch that readers can join. Closed batches wait for the core's
    result."""

    def __init__(self, max_pending: int) -> None:
        self._max_pending = max_pending
        self._open: dict[ReadMode, asyncio.Future[int]] = {}
        self._in_flight: dict[int, asyncio.Future[int]] = {}
        self._last_request_id = secrets.randbits(48)
        """The ID of the last request. It starts at a random value, so that after a restart no late reply to an old request matches a new
        one."""

    def join(self, mode: ReadMode) -> asyncio.Future[int]:
        """Returns the future of the open batch. Its result is the read index, or 0 if there is no response. Other callers share the future:
        do not cancel it."""
        future = self._open.get(mode)
        if future is None:
            if len(self._in_flight) >= self._max_pending:
                raise Busy("too many pending reads")
            future = self._open[mode] = asyncio.get_running_loop().create_future()
        return future

    def submit(self, core: Core, clock: Callable[[], float]) -> None:
        """Closes the batches, then reads the clock, then requests a read index from the core. This order matters (docs/architecture.md,
        "A read")."""
        if not self._open:
            return
        closed, self._open = self._open, {}
        now = clock()
        for mode, future in closed.items():
            self._last_request_id += 1
            self._in_flight[self._last_request_id] = future
            core.read_index(self._last_request_id, mode, now)
            if mode is ReadMode.QUORUM:
                RAFT.count("raft.verify_leader")

    def deliver_results(self, results: Iterable[ReadResult]) -> None:
        """Passes the responses of the core to the readers."""
        for result in results:
            future = self._in_flight.pop(result.context, None)
            if future is not None and not future.done():
                future.set_result(result.index)

    def forget(self, core: Core, future: asyncio.Future[int]) -> None:
        """Abandons a batch whose response may be lost. Its readers get 0 and retry, which is safe because a later index is equally
        valid."""
        for context, pending in list(self._in_flight.items()):
            if pending is future:
                del self._in_flight[context]
                core.forget_read(context)
                if not future.done():
                    future.set_result(0)

    def give_up(self) -> None:
        """Gives all readers the result 0, because the server is stopping."""
        for future in [*self._open.values(), *self._in_flight.values()]:
            if not future.done():
                future.set_result(0)
        self._open.clear()
        self._in_flight.clear()
