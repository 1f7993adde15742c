"""Collects the results of a Write stream, and sends all that are ready as one batch.

A pending write is a small object here, not a task. So a thousand pending writes cost a thousand small objects and one wake-up of the
stream. The *backlog* is the memory that the stream's client occupies on this server; the stream is not read while it is full. The *write
queue* holds back the writes of clients when the cluster is overloaded.
"""

import asyncio
from collections.abc import Callable
from typing import Any, Final

from rostra.catalog.core.results import CommandOutcome
from rostra.catalog.driver.command_writer import Waiter
from rostra.catalog.streams.backlog import Backlog
from rostra.common.loop.batching import wait_for_batch
from rostra.common.rpc.status import detail_from_error
from rostra.v1 import catalog_stream_pb2

MAX_WRITES: Final = 4096
"""The maximum number of pending writes on one stream. At the limit, the stream is not read until some complete, and flow control stops the
client."""


class StreamWrite:
    """A pending write of the stream."""

    __slots__ = ("_results", "_sequence", "free_slot", "waiter")

    def __init__(self, results: StreamResults, sequence: int) -> None:
        self._results = results
        self._sequence = sequence
        self.waiter: Waiter | None = None
        """The handle of the proposed command, with which the write can be abandoned. None until it is proposed."""
        self.free_slot: Callable[[], None] | None = None
        """Frees this write's slot in the write queue, if it has one."""

    def release(self) -> None:
        """Calls ``free_slot``, at most once."""
        free_slot, self.free_slot = self.free_slot, None
        if free_slot is not None:
            free_slot()

    def count_in_backlog(self, task: asyncio.Task[Any], write: catalog_stream_pb2.Write) -> None:
        """Counts a write that waits in a task toward the stream's backlog, because the limits of the command writer do not cover it."""
        self._results.backlog.add_task(task, write.ByteSize())

    def complete(self, outcome: CommandOutcome) -> None:
        """Completes the write with its log index, or with an error."""
        if outcome.error is None:
            result = catalog_stream_pb2.WriteResult(sequence=self._sequence, index=outcome.index)
        else:
            result = catalog_stream_pb2.WriteResult(sequence=self._sequence, error=detail_from_error(outcome.error))
        self._results.complete(self, result, 0 if outcome.error is None else result.ByteSize())


class StreamResults:
    """The pending writes and results of one stream. Calls ``abandon`` for every write that is still pending when the stream closes."""

    def __init__(self, abandon: Callable[[Waiter], None]) -> None:
        self._abandon = abandon
        self.backlog = Backlog()
        self.queued = 0
        """The number of writes that wait in the write queue, or have just left it. Later writes must not overtake them."""
        self.order = asyncio.Lock()
        """Held while a queued write is being started, so that queued writes keep their order."""
        self._pending: dict[StreamWrite, None] = {}
        self._results: list[catalog_stream_pb2.WriteResult] = []
        self._changed = asyncio.Event()
        self._has_room = asyncio.Event()
        self._is_input_closed = False

    @property
    def is_full(self) -> bool:
        """Whether the stream has ``MAX_WRITES`` pending writes, or a full backlog."""
        return len(self._pending) >= MAX_WRITES or self.backlog.is_full

    async def wait_for_room(self) -> None:
        """Waits until the backlog has room, or else until a write completes."""
        if self.backlog.is_full:
            await self.backlog.wait_for_room()
            return
        self._has_room.clear()
        await self._has_room.wait()

    def add(self, sequence: int) -> StreamWrite:
        """Adds a pending write."""
        write = StreamWrite(self, sequence)
        self._pending[write] = None
        return write

    def complete(self, write: StreamWrite, result: catalog_stream_pb2.WriteResult, text_bytes: int) -> None:
        """Removes a pending write, and queues its result. ``text_bytes`` is the size of its error."""
        self._pending.pop(write, None)  # a cancelled task may complete its write after ``abandon``
        write.release()
        self._results.append(result)
        self.backlog.add_response(text_bytes)
        self._changed.set()
        self._has_room.set()

    def close_input(self) -> None:
        """Records that the client has sent its last write."""
        self._is_input_closed = True
        self._changed.set()

    async def take(self) -> list[catalog_stream_pb2.WriteResult] | None:
        """Waits for results, and returns all since the last call. Returns None after the result of the last write has been returned."""
        while not self._results:
            if self._is_input_closed and not self._pending:
                return None
            self._changed.clear()
            await self._changed.wait()
        if len(self._results) > 1 and self._pending:  # the rest of their batch may be applied in the next time slice
            await wait_for_batch(self._results.__len__, len(self._results) + len(self._pending), quiet_iterations=2)
        results, self._results = self._results, []
        self.backlog.sent()
        return results

    def abandon(self) -> None:
        """Abandons all pending writes after the stream has closed."""
        for write in self._pending:
            write.release()
            if write.waiter is not None:
                self._abandon(write.waiter)
        self._pending.clear()
