"""Delays the writes of a stream until this server has caught up with the leader, if ACLs are enforced.

A write is authorized against the local state, which must therefore include every revocation that was acknowledged before the write arrived.
"""

import asyncio
from collections.abc import Callable

from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.read_service import FreshReads
from rostra.catalog.streams.backlog import Backlog
from rostra.catalog.streams.messages import detached_copy
from rostra.catalog.streams.results import StreamWrite
from rostra.common.access.modes import AccessMode
from rostra.common.loop.batching import FULL_BATCH
from rostra.common.loop.deadlines import Deadlines
from rostra.common.loop.stream_tasks import StreamTasks
from rostra.common.loop.time_slices import start_request
from rostra.common.model.consistency import Consistency
from rostra.common.rpc.request_lists import is_long_write
from rostra.errors import RostraError
from rostra.v1.catalog_stream_pb2 import Write

type Release = Callable[[Write, StreamWrite, RostraError | None], None]
"""Starts a write, or refuses it with the error."""


class WriteBarrier:
    """Releases writes in order of arrival.

    One freshness check with the leader covers all writes that arrived before it. The wait counts toward their timeouts.
    """

    def __init__(self, parts: CatalogParts, backlog: Backlog, tasks: StreamTasks, release: Release) -> None:
        self._is_enforced = parts.access.mode is AccessMode.ON
        self._reads = FreshReads(parts)
        self._driver = parts.driver
        self._backlog = backlog
        self._tasks = tasks
        self._release = release
        self._clock = asyncio.get_running_loop().time
        self._held: dict[StreamWrite, tuple[Write, float]] = {}
        """Each write with its time of arrival."""
        self._deadlines: Deadlines[StreamWrite] = Deadlines(lambda pending: self._stop_holding(pending, parts.reads.failure()))
        self._is_running = False

    def add(self, write: Write, pending: StreamWrite) -> None:
        if not self._is_enforced or (not self._held and self._reads.is_fresh(Consistency.DEFAULT)):
            self._release(write, pending, None)
            return
        now = self._clock()
        self._held[pending] = (detached_copy(write), now)
        self._backlog.add_request(write.ByteSize())
        if write.header.timeout_ms:
            self._deadlines.add(pending, now + write.header.timeout_ms / 1000)
        if not self._is_running:
            self._is_running = True
            self._tasks.start(self._run(), "catalog: barrier for writes")

    async def _run(self) -> None:
        try:
            while self._held:
                await self._release_batch()
        finally:
            self._is_running = False
            self._deadlines.clear()

    async def _release_batch(self) -> None:
        batch = tuple(self._held)
        refusal: RostraError | None = None
        try:
            await self._reads.wait(Consistency.DEFAULT)
            if len(batch) < min(len(self._held), FULL_BATCH):
                # The newer writes need another freshness check anyway. Waiting for it saves a commit, and keeps concurrent clients in one
                # batch.
                batch = tuple(self._held)
                await self._reads.wait(Consistency.DEFAULT)
        except RostraError as error:
            refusal = error
        time_slice = self._driver.slice_for_batch()
        for pending in batch:
            if pending in self._held and is_long_write(self._held[pending][0]):
                await start_request()
            if pending in self._held:  # otherwise it has timed out
                self._stop_holding(pending, refusal)
            if time_slice.is_over():
                await time_slice.next()

    def _stop_holding(self, pending: StreamWrite, refusal: RostraError | None) -> None:
        write, arrived_at = self._held.pop(pending)
        self._deadlines.discard(pending)
        self._backlog.remove_request(write.ByteSize())
        if timeout_ms := write.header.timeout_ms:
            write.header.timeout_ms = max(1, timeout_ms - int((self._clock() - arrived_at) * 1000))
        self._release(write, pending, refusal)
