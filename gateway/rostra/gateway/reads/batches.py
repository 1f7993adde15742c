"""Lets reads that arrive in the same iteration of the event loop share one barrier (docs/architecture.md, "A read").

A *barrier* is the leader's confirmation that the views contain every write acknowledged before it. A batch closes at the end of the loop
iteration. Only then is the barrier requested, so it is valid for every read in the batch. If the leader is in this process, it returns the
barrier synchronously, and the whole batch is served right away, without a task or a future. Otherwise, each read waits for the barrier that
the hub shares among all reads.
"""

import asyncio
from collections.abc import Callable, Sequence
from typing import Protocol

from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import Topic
from rostra.errors import RostraError
from rostra.gateway.reads.read import Read
from rostra.views.barriers import Barrier
from rostra.views.reader import BarrierReader


class BatchedRequest(Protocol):
    """A request in a batch. ``shared_read`` is its read if all requests for that read get the same bytes, and None otherwise."""

    @property
    def shared_read(self) -> Read | None: ...

    @property
    def topics(self) -> Sequence[Topic]: ...

    def write(self, encoded: bytes) -> None: ...

    def serve_from_views(self, barrier: Barrier | None) -> None: ...

    def on_barrier(self, future: asyncio.Future[Barrier]) -> None: ...

    def fail(self, error: Exception) -> None: ...


class ReadBatch:
    """Collects the reads of one consistency level. ``cached_response`` returns the encoded response to a read, or empty bytes if it is not
    ready."""

    def __init__(self, reader: BarrierReader, cached_response: Callable[[Read, Barrier], bytes], consistency: Consistency) -> None:
        self._reader = reader
        self._cached_response = cached_response
        self._consistency = consistency
        self._open_batch: list[BatchedRequest] = []
        self._waiting: dict[asyncio.Future[Barrier], list[BatchedRequest]] = {}

    def join(self, request: BatchedRequest) -> None:
        """Adds a request. At the end of this loop iteration, it is served or waits for the shared barrier."""
        if not self._open_batch:
            asyncio.get_running_loop().call_soon(self._close)
        self._open_batch.append(request)

    def _close(self) -> None:
        batch, self._open_batch = self._open_batch, []
        barrier = self._reader.immediate_barrier(self._consistency, len(batch), (topic for request in batch for topic in request.topics))
        if barrier is None:
            self._await_barrier(batch)
        else:
            self._serve(batch, barrier)

    def _await_barrier(self, batch: list[BatchedRequest]) -> None:
        """Waits for the hub's shared barrier. The hub counts and limits requests, so the barrier is requested once for each."""
        for request in batch:
            try:
                future = self._reader.barrier(self._consistency)
            except RostraError as error:
                request.fail(error)
                continue
            if future not in self._waiting:
                self._waiting[future] = []
                future.add_done_callback(self._on_barrier)
            self._waiting[future].append(request)

    def _on_barrier(self, future: asyncio.Future[Barrier]) -> None:
        has_failed = future.cancelled() or future.exception() is not None
        sharing = []
        for request in self._waiting.pop(future):
            if has_failed or request.shared_read is None:
                future.add_done_callback(request.on_barrier)
            else:
                sharing.append(request)
        if sharing:
            self._serve(sharing, future.result())

    def _serve(self, batch: list[BatchedRequest], barrier: Barrier) -> None:
        """Serves the batch. Nothing else runs meanwhile, so equal reads get the same bytes."""
        responses: dict[Read | None, bytes] = {}
        for request in batch:
            read = request.shared_read
            try:
                encoded = responses.get(read)
                if encoded is None:
                    encoded = responses[read] = b"" if read is None else self._cached_response(read, barrier)
                if encoded:
                    request.write(encoded)
                else:
                    request.serve_from_views(barrier)
            except Exception as error:  # a bug affects only the request that hit it, not the others in the batch
                request.fail(error)
