"""Collects the results of a Write stream, and sends all that are ready as one batch.

A pending write is a small object here, not a task. So a thousand pending writes cost a thousand small objects and one wake-up of the
stream.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, Final

from rostra.catalog.core.results import CommandOutcome
from rostra.catalog.driver.command_writer import Waiter
from rostra.catalog.streams.backlog import Backlog
from rostra.common.loop.gathering import gather
from rostra.common.rpc.status import detail_from_error
from rostra.v1 import catalog_stream_pb2

MAX_WRITES: Final = 4096
"""The maximum number of pending writes on one stream. At the limit, the stream is not read until some complete, and flow control stops the
client."""


class StreamWrite:
    """A pending write of the stream."""

    __slots__ = ("_results", "_sequence", "on_end", "waiter")

    def __init__(self, results: StreamResults, sequence: int) -> None:
        self._results = results
        self._sequence = sequence
        self.waiter: Waiter | None = None
        self.on_end: Callable[[], None] | None = None
        """Frees this write's slot in the write queue, if it has one."""

    def release(self) -> None:
        """Calls ``on_end``, at most once."""
        on_end, self.on_end = self.on_end, None
        if on_end is not None:
            on_end()

    def waits_in(self, task: asyncio.Task[Any], write: catalog_stream_pb2.Write) -> None:
        """Counts a write that waits in a task toward the stream's backlog, because the limits of the command writer do not cover it."""
        self._results.backlog.add_task(task, write.ByteSize())

    def end(self, outcome: CommandOutcome) -> None:
        """Completes the write with its log index, or with an error."""
        if outcome.error is None:
            result = catalog_stream_pb2.WriteResult(sequence=self._sequence, index=outcome.index)
        else:
            result = catalog_stream_pb2.WriteResult(sequence=self._sequence, error=detail_from_error(outcome.error))
        self._results.end(self, result, 0 if outcome.error is None else result.ByteSize())


class StreamResults:
    """The pending writes and results of one stream. Calls ``leave`` for every write that is still pending when the stream closes."""

    def __init__(self, leave: Callable[[Waiter], None]) -> None:
        self._leave = leave
        self.backlog = Backlog()
        self.queued = 0
        """The number of writes that wait in the write queue, or have just left it. Later writes must not overtake them."""
        self.order = asyncio.Lock()
        """Held while a queued write is being started, so that queued writes keep their order."""
        self._under_way: dict[StreamWrite, None] = {}
        self._results: list[catalog_stream_pb2.WriteResult] = []
        self._changed = asyncio.Event()
        self._has_room = asyncio.Event()
        self._no_more = False

    @property
    def is_full(self) -> bool:
        """Whether the stream has ``MAX_WRITES`` pending writes, or a full backlog."""
        return len(self._under_way) >= MAX_WRITES or self.backlog.is_full

    async def room(self) -> None:
        """Waits until the backlog has room, or else until a write completes."""
        if self.backlog.is_full:
            await self.backlog.room()
            return
        self._has_room.clear()
        await self._has_room.wait()

    def add(self, sequence: int) -> StreamWrite:
        """Adds a pending write."""
        write = StreamWrite(self, sequence)
        self._under_way[write] = None
        return write

    def end(self, write: StreamWrite, result: catalog_stream_pb2.WriteResult, text_bytes: int) -> None:
        """Removes a pending write, and queues its result. ``text_bytes`` is the size of its error."""
        self._under_way.pop(write, None)  # a cancelled task may complete its write after ``leave``
        write.release()
        self._results.append(result)
        self.backlog.add_response(text_bytes)
        self._changed.set()
        self._has_room.set()

    def no_more(self) -> None:
        """Records that the client has sent its last write."""
        self._no_more = True
        self._changed.set()

    async def take(self) -> list[catalog_stream_pb2.WriteResult] | None:
        """Waits for results, and returns all since the last call. Returns None after the result of the last write has been returned."""
        while not self._results:
            if self._no_more and not self._under_way:
                return None
            self._changed.clear()
            await self._changed.wait()
        if len(self._results) > 1 and self._under_way:  # the rest of their batch may be applied in the next time slice
            await gather(self._results.__len__, len(self._results) + len(self._under_way), quiet_turns=2)
        results, self._results = self._results, []
        self.backlog.sent()
        return results

    def leave(self) -> None:
        """Abandons all pending writes after the stream has closed."""
        for write in self._under_way:
            write.release()
            if write.waiter is not None:
                self._leave(write.waiter)
        self._under_way.clear()
