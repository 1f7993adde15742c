"""Writes small files in a background thread, such as the states of TTL checks. If several writes of a file are pending, only the last one
is performed."""

import asyncio
from collections.abc import Callable, Hashable, Iterable
from typing import Final

from rostra.common.files.disk_threads import on_disk

STALL_TIMEOUT_S: Final = 0.5
"""A disk that takes longer than this for writes without fsync counts as stalled, and callers stop waiting for it."""

type Write = Callable[[], None]
"""A function that writes or removes one file, and handles its own errors."""
type Schedule = Callable[[Hashable, Write], None]
"""A function that schedules a ``Write``, given a key that identifies the file."""


def write_now(file: Hashable, write: Write) -> None:
    """Performs the write synchronously. This is the ``Schedule`` for callers that may block."""
    write()


class WriteBehindQueue:
    """Performs the pending writes, one batch at a time. While the disk hangs, it keeps only the latest write for each file."""

    def __init__(self) -> None:
        self._pending: dict[Hashable, Write] = {}
        self._batch: asyncio.Future[None] | None = None
        self._is_stalled = False

    def schedule(self, file: Hashable, write: Write) -> None:
        self._pending[file] = write
        if self._batch is None:
            self._start_batch()

    async def settle(self) -> None:
        """Waits for the writes scheduled so far, unless the disk is stalled."""
        for _ in range(2 if self._pending else 1):
            if (batch := self._batch) is not None and not self._is_stalled:
                await asyncio.wait([batch], timeout=STALL_TIMEOUT_S)
                self._is_stalled = not batch.done()

    async def finish(self) -> None:
        """Waits for all writes."""
        while self._batch is not None:
            await asyncio.wait([self._batch])

    def _start_batch(self, ended: object = None) -> None:
        self._batch = None
        self._is_stalled = False
        if self._pending:
            self._batch = on_disk(_write_all, self._pending.values())
            self._pending = {}
            self._batch.add_done_callback(self._start_batch)


def _write_all(writes: Iterable[Write]) -> None:
    for write in writes:
        write()
