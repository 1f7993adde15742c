"""Queues and batches the writes that this process sends to the catalog, and decides which ones are retried.

After a broken stream, writes are sent again in order with the same request ID, and the catalog returns the first result for a repeated
write (docs/architecture.md, "A write"). This module does no I/O: the driver takes batches, passes in results, and watches the deadlines.
"""

import enum
import math
from collections.abc import Sequence
from itertools import islice
from typing import Final

from msgspec import Struct

from rostra.common.loop.batching import FULL_BATCH
from rostra.common.role_clients.messages import WriteResult
from rostra.errors import (
    Busy,
    NoLeader,
    NoPath,
    NoServers,
    NotConnected,
    NotLeader,
    NotReady,
    Overloaded,
    Refused,
    RostraError,
    Timeout,
    Unavailable,
    UnknownOutcome,
)

MAX_BATCH_COUNT: Final = 256
MAX_BATCH_BYTES: Final = 1 << 19
MANY_IN_FLIGHT: Final = 8
"""With fewer writes in flight, waiting would save few messages, and could double the latency of a write."""
LOW_LATENCY_S: Final = 0.01
"""A catalog that has never completed a write within this time is distant. Waiting for it would only add latency."""

NOT_APPLIED: Final = (NoLeader, NoPath, NoServers, NotConnected, NotLeader, NotReady)
"""Errors that guarantee that the request has changed nothing."""


class WriteState(enum.Enum):
    """The state of a write. ``FORGOTTEN`` means that it has its final result, or that its caller has given up."""

    QUEUED = "queued"
    IN_FLIGHT = "in flight"
    FORGOTTEN = "forgotten"


class PendingWrite[P, T](Struct, eq=False):
    """A write that has no final result yet.

    ``token``, ``client`` and ``trace`` are the ACL token, the client address and the trace context of the request. ``sequence`` (the number
    on the stream), ``sent_at`` and ``timeout_s`` (the time that the server may take) describe the last attempt.
    """

    payload: P
    size: int
    future: T
    started_at: float
    deadline: float
    token: str = ""
    client: str = ""
    trace: str = ""
    state: WriteState = WriteState.QUEUED
    may_be_applied: bool = False
    """Whether an earlier attempt was sent and its result is unknown."""
    sequence: int = 0
    sent_at: float = 0.0
    timeout_s: float = 0.0
    cause: str = ""
    """The last error of a server that says why the write was not done."""

    def timeout_error(self) -> RostraError:
        """Returns the error for a write whose time is up."""
        if self.may_be_applied or self.state is WriteState.IN_FLIGHT:
            cause = f" (last response: {self.cause})" if self.cause else ""
            return UnknownOutcome(f"the write was sent, but no result arrived in time; it may or may not have been applied{cause}")
        return NoLeader()


class FinalResult[T](Struct, frozen=True):
    """The final result of a write."""

    future: T
    index: int
    error: RostraError | None


class Writes[P, T]:
    """All pending writes, at most ``max_pending``."""

    def __init__(self, max_pending: int) -> None:
        self._max_pending = max_pending
        self._queue: dict[PendingWrite[P, T], None] = {}  # a dict keeps the order and removes one write quickly
        self._in_flight: dict[int, PendingWrite[P, T]] = {}
        self._last_sequence = 0
        self._has_low_latency = False
        """Whether the current stream has completed a write within ``LOW_LATENCY_S``."""

    def __len__(self) -> int:
        return len(self._queue) + len(self._in_flight)

    @property
    def queued(self) -> int:
        """The number of writes to send."""
        return len(self._queue)

    @property
    def should_wait(self) -> bool:
        """Whether the next batch should wait for the results of earlier ones, and grow meanwhile."""
        return self._has_low_latency and 0 < len(self._queue) < FULL_BATCH and len(self._in_flight) >= MANY_IN_FLIGHT

    def add(
        self, payload: P, size: int, future: T, now: float, deadline: float, token: str = "", client: str = "", trace: str = ""
    ) -> PendingWrite[P, T]:
        """Adds a write to the queue. Raises ``Busy`` if there are too many."""
        if len(self) >= self._max_pending:
            raise Busy(f"too many pending writes (limit: {self._max_pending})")
        write = PendingWrite(payload, size, future, now, deadline, token, client, trace)
        self._queue[write] = None
        return write

    def take(self, now: float) -> Sequence[PendingWrite[P, T]]:
        """Returns the next batch, which is in flight from now on."""
        batch: list[PendingWrite[P, T]] = []
        size = 0
        for write in self._queue:
            size += write.size
            if batch and (len(batch) >= MAX_BATCH_COUNT or size > MAX_BATCH_BYTES):
                break
            batch.append(write)
        for write in batch:
            del self._queue[write]
            self._last_sequence += 1
            write.sequence, write.state = self._last_sequence, WriteState.IN_FLIGHT
            write.sent_at = now
            write.timeout_s = max(0.0, write.deadline - now)
            self._in_flight[write.sequence] = write
        return batch

    def time_round_trip(self, result: WriteResult, now: float) -> None:
        """Notes how long a write took. Call it before ``on_result``. Errors do not count, because they may need no commit."""
        if result.error is None and (write := self._in_flight.get(result.sequence)) is not None:
            self._has_low_latency |= now - write.sent_at < LOW_LATENCY_S

    def on_result(self, result: WriteResult) -> FinalResult[T] | PendingWrite[P, T] | None:
        """Handles a result from the server. Returns the final result, or the write if it has to be sent again, or None if its caller has
        given up."""
        write = self._in_flight.pop(result.sequence, None)
        if write is None:
            return None
        error = result.error
        # a retry would reset the stream, and make the outcome of all other writes in flight unknown
        if isinstance(error, Overloaded) and write.may_be_applied:
            write.state = WriteState.FORGOTTEN
            return FinalResult(
                write.future, 0, UnknownOutcome("the write was sent, and the server is overloaded; it may or may not have been applied")
            )
        # A refusal is final only if no earlier attempt may have been applied, because it says nothing about such an attempt.
        is_final = isinstance(error, (Busy, Refused)) and not write.may_be_applied
        not_applied = isinstance(error, (*NOT_APPLIED, Busy, Refused))
        if not is_final and (not_applied or isinstance(error, (Unavailable, Timeout))):
            write.may_be_applied |= not not_applied
            if not isinstance(error, (NotLeader, UnknownOutcome, Timeout)):
                write.cause = str(error)
            self._queue_again([write])
            return write
        write.state = WriteState.FORGOTTEN
        return FinalResult(write.future, result.index, error)

    def on_stream_lost(self) -> None:
        """Requeues the writes in flight. They may have been applied, and are sent again before all others."""
        writes = sorted(self._in_flight.values(), key=lambda write: write.sequence)
        self._in_flight.clear()
        self._has_low_latency = False
        for write in writes:
            write.may_be_applied = True
        self._queue_again(writes)

    @property
    def oldest_at(self) -> float:
        """Since when the oldest write waits; infinite if none does."""
        return min((write.started_at for write in (*islice(self._in_flight.values(), 1), *islice(self._queue, 1))), default=math.inf)

    def forget(self, write: PendingWrite[P, T]) -> None:
        """Removes a write, because its caller has its result or has given up."""
        self._queue.pop(write, None)
        self._in_flight.pop(write.sequence, None)
        write.state = WriteState.FORGOTTEN

    def remove_all(self) -> Sequence[PendingWrite[P, T]]:
        """Removes all writes and returns them."""
        writes = [*self._in_flight.values(), *self._queue]
        self._in_flight.clear()
        self._queue.clear()
        return writes

    def _queue_again(self, writes: Sequence[PendingWrite[P, T]]) -> None:
        for write in writes:
            write.state = WriteState.QUEUED
        self._queue = {**dict.fromkeys(writes), **self._queue}
