"""Batches the read barriers of a hub, so that many linearizable reads share one round trip to the leader (docs/architecture.md, "A read").

A *barrier* is the leader's confirmation that this process's copy of the catalog misses no write acknowledged before it. A barrier serves
exactly the requests that arrived before it was sent. Requests therefore gather in a batch while the barrier of the previous batch is in
flight. For each consistency, there is one batch in flight and one that fills.

If a barrier fails, or its stream breaks, it is sent again, and also serves the requests that arrived meanwhile. When the oldest request has
waited for the hold time (the longest wait for a leader), all requests fail. That is an *outage*: the caller refuses new requests
until a leader is seen.

This module has no clock and does no I/O: the caller passes ``now``, sends the barriers that ``take`` returns, and resolves the futures. The
requests of a batch share one future.
"""

import math
import random
from collections.abc import Callable, Iterator, Sequence

import msgspec

from rostra.common.loop.back_off import BackOff
from rostra.common.model.consistency import Consistency
from rostra.common.role_clients.messages import BarrierRequest
from rostra.common.rpc.hold_time import MAX_READ_HOLD_S


class Barrier(msgspec.Struct, frozen=True):
    """Proof of freshness: the server had applied ``index``, and no write that was acknowledged before the barrier was sent has a higher
    index.

    ``sent_seq`` and ``reached_seq`` are the sequence numbers of the request and of its response. They are not times: they only order the
    events on the hub's streams.
    """

    consistency: Consistency
    index: int
    sent_seq: int
    reached_seq: int


class Batch[T](msgspec.Struct):
    """Requests that share a barrier and its result."""

    future: T
    deadline: float
    requests: int = 0


class _Lane[T](msgspec.Struct):
    """The batches of one consistency."""

    consistency: Consistency
    back_off: BackOff
    waiting: list[Batch[T]] = msgspec.field(default_factory=list)
    """The batches whose barrier has not been sent yet. Only the last one can still accept requests."""
    filling: Batch[T] | None = None
    """The batch that new requests join."""
    in_flight: list[Batch[T]] = msgspec.field(default_factory=list)
    number: int = 0
    """The number of the barrier in flight, or 0 if there is none."""
    sent_seq: int = 0
    in_flight_since: float = 0.0
    """The time at which that barrier was sent."""
    retry_at: float = 0.0

    def close_batch(self) -> None:
        self.in_flight, self.waiting, self.filling = self.waiting, [], None

    def requeue_in_flight(self) -> None:
        self.waiting, self.in_flight, self.number = self.in_flight + self.waiting, [], 0


class Barriers[T]:
    """The barriers of a hub. ``sequence`` yields the sequence numbers of events, and is shared with the hub's subscriptions."""

    def __init__(self, sequence: Iterator[int], rng: random.Random, hold_s: float, new_future: Callable[[], T]) -> None:
        self._sequence = sequence
        self.hold_s = hold_s
        """The hold time of a read."""
        self._new_future = new_future
        self._last_number = 0
        self._lanes = {mode: _Lane[T](mode, BackOff(rng)) for mode in (Consistency.DEFAULT, Consistency.CONSISTENT)}
        self.outage_since = math.inf
        """Since when the request that found the current outage had waited; infinite if there is no outage."""

    @property
    def leaderless(self) -> bool:
        """Whether requests have timed out, and no leader was seen since."""
        return self.outage_since < math.inf

    def join(self, consistency: Consistency, now: float) -> T:
        """Adds a request to the batch that fills, and returns its future."""
        lane = self._lanes[consistency]
        if lane.filling is None:
            lane.filling = Batch(self._new_future(), now + self.hold_s)
            lane.waiting.append(lane.filling)
        lane.filling.requests += 1
        return lane.filling.future

    def join_in_flight(self, consistency: Consistency) -> T:
        """Adds a request to the barrier in flight, and returns its future. The caller must know that nothing was committed since that
        barrier was sent."""
        batch = self._lanes[consistency].in_flight[-1]
        batch.requests += 1
        return batch.future

    def in_flight(self, consistency: Consistency) -> bool:
        """Whether a barrier of this consistency is in flight, so that the next one has to wait."""
        return self._lanes[consistency].number != 0

    def take(self, now: float) -> tuple[BarrierRequest, int] | None:
        """Closes a batch, if one is due. Returns the barrier, which the caller sends immediately, and the number of requests that it
        serves."""
        for lane in self._lanes.values():
            if lane.waiting and not lane.number and lane.retry_at <= now:
                lane.close_batch()
                self._last_number += 1
                lane.number, lane.sent_seq = self._last_number, next(self._sequence)
                lane.in_flight_since, timeout_s = now, max(0.0, lane.in_flight[-1].deadline - now)
                served = sum(batch.requests for batch in lane.in_flight)
                return BarrierRequest(lane.number, lane.consistency, timeout_s), served
        return None

    def reach_immediately(self, consistency: Consistency, get_index: Callable[[Consistency], int]) -> Barrier | None:
        """Returns a barrier for requests that have already arrived, without sending a message.

        ``get_index`` is called synchronously. It returns the index that the server has reached, or 0 if the server must contact other
        servers first. In that case this method returns None, and the caller must use ``join``.
        """
        sent_seq = next(self._sequence)
        index = get_index(consistency)
        if not index:
            return None
        self.leader_seen()
        return Barrier(consistency, index, sent_seq, next(self._sequence))

    def on_response(self, number: int, index: int) -> tuple[Barrier, list[T]] | None:
        """Handles the response to a barrier. Returns the proof and the futures that it resolves, or None if the barrier was abandoned."""
        self.leader_seen()
        lane = self._find(number)
        if lane is None:
            return None
        barrier = Barrier(lane.consistency, index, lane.sent_seq, next(self._sequence))
        futures = [batch.future for batch in lane.in_flight]
        lane.in_flight, lane.number = [], 0
        lane.back_off.reset()
        return barrier, futures

    def on_failure(self, number: int, now: float) -> float:
        """Handles the failure of a barrier, which will be sent again. Returns the delay in seconds."""
        lane = self._find(number)
        if lane is None:
            return 0.0
        lane.requeue_in_flight()
        delay_s = lane.back_off.next_delay_s()
        lane.retry_at = now + delay_s
        return delay_s

    def on_stream_lost(self) -> None:
        """Requeues the barriers in flight, so that they are sent again on the next stream."""
        for lane in self._lanes.values():
            lane.requeue_in_flight()
            lane.retry_at = 0.0

    def leader_seen(self) -> None:
        """Ends an outage. Only the wait for the first leader may exceed ``MAX_READ_HOLD_S``, because no lock can depend on it."""
        self.outage_since, self.hold_s = math.inf, min(self.hold_s, MAX_READ_HOLD_S)

    def expire(self, now: float) -> Sequence[T]:
        """Returns all futures if one of them has waited for the hold time. The caller fails them with ``NoLeader``."""
        deadline = self.deadline
        if deadline is None or deadline > now:
            return ()
        self.outage_since = min(self.outage_since, deadline - self.hold_s)
        return self.remove_all()

    def remove_all(self) -> Sequence[T]:
        """Removes all batches and returns their futures."""
        futures: list[T] = []
        for lane in self._lanes.values():
            futures += [batch.future for batch in (*lane.in_flight, *lane.waiting)]
            lane.in_flight, lane.waiting, lane.filling = [], [], None
        return futures

    @property
    def deadline(self) -> float | None:
        """Time at which ``expire`` is due."""
        batches = (batch for lane in self._lanes.values() for batch in (*lane.in_flight, *lane.waiting))
        return min((batch.deadline for batch in batches), default=None)

    @property
    def in_flight_since(self) -> float | None:
        """Time at which the older of the barriers in flight was sent."""
        return min((lane.in_flight_since for lane in self._lanes.values() if lane.number), default=None)

    @property
    def depth(self) -> int:
        """Number of waiting requests."""
        return sum(batch.requests for lane in self._lanes.values() for batch in (*lane.in_flight, *lane.waiting))

    @property
    def unsent(self) -> int:
        """Number of requests whose barrier can be sent now."""
        return sum([lane.filling.requests for lane in self._lanes.values() if lane.filling is not None and not lane.number])

    def _find(self, number: int) -> _Lane[T] | None:
        return next((lane for lane in self._lanes.values() if lane.number and lane.number == number), None)
