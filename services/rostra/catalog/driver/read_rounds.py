"""Waits until the state is fresh enough for a read (docs/architecture.md, "A read").

A read round requests the current read index from consensus; the read then waits until that index is applied. Concurrent reads share a
round. A round serves exactly the reads that arrived before it was sent: the batch is closed first, then the round is sent. For each
consistency mode, one round is in flight while the next batch fills. The rate of rounds therefore depends on the latency of consensus, not
on the rate of reads.

Without hints, a sequential read takes four messages if consensus and the catalog are separate, because the leader's lease does not prove
that the catalog has every committed write.
"""

import asyncio
import contextlib
import random
from collections.abc import Callable
from typing import Final

from rostra.catalog import metrics
from rostra.common.hints import HintValue
from rostra.common.loop.back_off import BackOff
from rostra.common.loop.until_first_ends import run_until_first_ends
from rostra.common.model.consistency import Consistency
from rostra.common.role_clients.consensus import ConsensusClient, ReadIndexStream, RoundResult
from rostra.errors import NoLeader, NotServed, RostraError
from rostra.views.applied_index import AppliedIndex

RETRY_INTERVAL_S: Final = 0.02
"""Pause after a failed round, and between two checks of the first hold."""
DISK_POLL_INTERVAL_S: Final = 0.5
"""While reads wait, consensus is polled at this interval to find out whether its disk is full or hangs."""
NO_CONSENSUS: Final = "the catalog cannot reach the consensus role of its server"
DISK_PROBLEMS: Final = {
    "disk_full": "the server's disk is full",
    "disk_hangs": "a write to the Raft log is stalled on the server's disk",
}
"""Error messages, by the key that consensus sets in its ``stats``."""

_MODES_WITH_ROUNDS: Final = (Consistency.DEFAULT, Consistency.CONSISTENT)


def catching_up_message(applied_index: int, read_index: int) -> str:
    """Returns a message that says how far the server has caught up. Before the state is loaded it has no figures, because a log need not
    start at 1."""
    progress = f"it has applied {applied_index} of {read_index} entries" if applied_index else "it has not loaded the state yet"
    return f"the server is still catching up with the leader: {progress}"


class _Batches:
    """The waiting reads of one consistency mode. Those in ``sent`` wait for the round in flight, those in ``filling`` for the next one."""

    __slots__ = ("filling", "number", "sent")

    def __init__(self) -> None:
        self.filling: list[asyncio.Future[int]] = []
        self.sent: list[asyncio.Future[int]] = []
        self.number = 0


class ReadRounds:
    """The read rounds of this catalog.

    ``hold_s`` is the longest that a read waits for a leader, and ``leader_wait_s`` returns how much of that is left. ``read_hint`` returns
    a read index that a consensus process on this host has published, if there is one, as a pair of its shared page's identity and the
    index. After the start, reads also wait until ``hold_is_over`` returns true for a fresh state.
    """

    def __init__(
        self,
        consensus: ConsensusClient,
        applied: AppliedIndex,
        leader_wait_s: Callable[[float], float],
        *,
        hold_s: float,
        rng: random.Random,
        read_hint: Callable[[str], HintValue | None],
        hold_is_over: Callable[[], bool],
    ) -> None:
        self._consensus = consensus
        self._applied = applied
        self._leader_wait_s = leader_wait_s
        self._hold_s = hold_s
        self._rng = rng
        self._batches = {consistency: _Batches() for consistency in _MODES_WITH_ROUNDS}
        self._has_work = asyncio.Event()
        self._last_number = 0
        self._read_index = 0
        self._is_disconnected = False
        self._disk_problem = ""
        self._needs_disk_check = asyncio.Event()
        self._read_hint = read_hint
        self._hold_is_over = hold_is_over
        self.consensus_process = ""
        """The ID of the consensus process that serves the rounds. It is passed to ``read_hint``, because only that process's hint is
        valid."""

    async def wait_until_fresh(self, consistency: Consistency, timeout_s: float | None = None, read_index: int | None = None) -> int:
        """Waits until the state is fresh enough, and returns an index that it has reached. A stale read does not wait.

        Raises ``failure()`` after ``timeout_s``, whose default and maximum is ``hold_s``. ``read_index`` is the result of
        ``local_read_index``, if the caller already has it.
        """
        index = await self.catch_up(consistency, timeout_s, read_index)
        if consistency is Consistency.STALE or self._hold_is_over():
            return index
        while not self._hold_is_over():  # noqa: ASYNC110 - gossip, the log and the clock can each end it, once in the life of a process
            await asyncio.sleep(RETRY_INTERVAL_S)
        return self._applied.index

    async def catch_up(self, consistency: Consistency, timeout_s: float | None = None, read_index: int | None = None) -> int:
        """``wait_until_fresh`` without the first hold, for the leader's work that ends it, and for sessions."""
        if consistency is Consistency.STALE:
            return self._applied.index
        limit_s = self._hold_s if timeout_s is None else min(timeout_s, self._hold_s)
        limit_s = min(limit_s, self._leader_wait_s(self._hold_s))
        self._needs_disk_check.set()
        if limit_s <= 0:
            raise self.failure()
        try:
            async with asyncio.timeout(limit_s):
                index = (self.local_read_index(consistency) if read_index is None else read_index) or await self._round(consistency)
                self._read_index = index
                await self._applied.wait_for(index)
        except TimeoutError, NoLeader:
            raise self.failure() from None
        return index

    def failure(self) -> NoLeader:
        """Returns the error, with its cause, for a read that this server cannot make fresh now."""
        if local_problem := self.local_problem():
            return NotServed(local_problem)
        return NotServed("the leader did not respond in time") if self._knows_leader() else NoLeader()

    def local_problem(self) -> str:
        """Returns why reads are waiting if the cause is in this server, otherwise an empty string."""
        if self._is_disconnected:
            return NO_CONSENSUS
        if self._disk_problem:
            return self._disk_problem
        # The applied index is unconfirmed while it may belong to a log that has been replaced.
        if self._knows_leader() and (self._applied.index < self._read_index or self._applied.is_unconfirmed):
            return catching_up_message(self._applied.index, self._read_index)
        return ""

    def _knows_leader(self) -> bool:
        return self._leader_wait_s(self._hold_s) >= self._hold_s

    def fresh_index_now(self, consistency: Consistency) -> int:
        """Returns what ``wait_until_fresh`` would return, or 0 if that would have to wait."""
        if consistency is Consistency.STALE:
            return self._applied.index
        index = self.local_read_index(consistency)
        return index if index <= self._applied.index else 0

    def local_read_index(self, consistency: Consistency) -> int:
        """Returns the read index without a round, or 0 if a round is needed.

        Consensus on this host knows the index if it is the leader and holds its lease, or is a follower with a read grant: the leader's
        promise to commit, for a short time, only entries that this follower has stored.
        """
        if consistency not in self._batches:
            return 0
        if consistency is Consistency.DEFAULT and (mark := self._read_hint(self.consensus_process)):
            index = 0 if self._applied.is_unconfirmed else mark[1]
        else:
            index = self._consensus.read_index_in_process(consistency)
        return 0 if 0 < index <= self._applied.index and not self._hold_is_over() else index

    async def run(self) -> None:
        """Keeps a stream to consensus open, and sends the rounds on it. Runs until cancelled."""
        backoff = BackOff(self._rng)
        while True:
            try:
                async with self._consensus.read_index() as stream:
                    backoff.reset()
                    self._is_disconnected = False
                    self.consensus_process = stream.process_id
                    await run_until_first_ends(receive=self._receive(stream), send=self._send(stream), disk=self._watch_disk())
            except RostraError:
                pass  # the driver also depends on consensus, and logs the reason
            self._is_disconnected = True
            self._stream_lost()
            await asyncio.sleep(backoff.next_delay_s())

    async def _watch_disk(self) -> None:
        while True:
            if not self._disk_problem:
                await self._needs_disk_check.wait()
            await asyncio.sleep(DISK_POLL_INTERVAL_S)
            self._needs_disk_check.clear()
            with contextlib.suppress(RostraError):
                stats = (await self._consensus.get_status(DISK_POLL_INTERVAL_S)).stats
                self._disk_problem = next((text for key, text in DISK_PROBLEMS.items() if key in stats), "")

    async def _round(self, consistency: Consistency) -> int:
        future: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self._batches[consistency].filling.append(future)
        self._has_work.set()
        return await future

    async def _receive(self, stream: ReadIndexStream) -> None:
        while True:
            self._handle_result(await stream.receive())

    async def _send(self, stream: ReadIndexStream) -> None:
        while True:
            self._has_work.clear()
            for consistency, batches in self._batches.items():
                batches.filling = [future for future in batches.filling if not future.done()]
                if batches.filling and not batches.sent:
                    batches.sent, batches.filling = batches.filling, []
                    self._last_number += 1
                    batches.number = self._last_number
                    metrics.READ_ROUNDS.labels(consistency.name.lower()).inc()
                    await stream.send(batches.number, consistency, self._hold_s)
            await self._has_work.wait()

    def _handle_result(self, result: RoundResult) -> None:
        for batches in self._batches.values():
            if batches.number != result.round:
                continue
            sent, batches.sent = batches.sent, []
            for future in sent:
                if future.done():
                    continue
                if result.error is None:
                    future.set_result(result.index)
                elif isinstance(result.error, NoLeader):
                    future.set_exception(NoLeader())
                else:
                    batches.filling.append(future)  # this server could not determine the index: retry until the read times out
            if result.error is None:
                self._has_work.set()
            else:
                asyncio.get_running_loop().call_later(RETRY_INTERVAL_S, self._has_work.set)

    def _stream_lost(self) -> None:
        """Moves the reads of the lost round to the next one."""
        self.consensus_process = ""
        for batches in self._batches.values():
            batches.filling = batches.sent + batches.filling
            batches.sent = []
            batches.number = 0
        self._has_work.set()
