"""Appends commands to the log in etcd with group commit: all waiting commands go into one batch, and one transaction is in flight at a
time.

A batch keeps its nonce (a random ID) across all attempts, and the local log *tracks* it: every batch that this server receives is compared
with that nonce. So an attempt that succeeded but whose response was lost is recognised, and no command is appended twice. The log's
``tracked_position`` is set once the batch has arrived; ``has_skipped`` means that the log has skipped entries, which may have included it.
"""

import asyncio
import secrets
import time
from collections import deque
from collections.abc import Callable, Sequence
from typing import Final

from msgspec import Struct
from prometheus_client import Counter

from rostra.common.model.consensus import Committed
from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.rpc.inprocess import MAX_MESSAGE_BYTES
from rostra.consensus.etcd.access import Access
from rostra.consensus.etcd.clocks import Clocks
from rostra.consensus.etcd.failures import Declined, OutOfSpace, TooLarge
from rostra.consensus.etcd.follow import Follower
from rostra.consensus.etcd.keys import NONCE_BYTES, Batch
from rostra.consensus.etcd.log import Election, append_request, appended_value, next_batch, no_op
from rostra.consensus.service.limits import Limits
from rostra.consensus.service.metrics import RAFT
from rostra.consensus.service.proposals import Outcome
from rostra.errors import BadRequest, Busy, NoLeader, NotLeader, NotReady, Refused, RostraError, UnknownOutcome
from rostra.etcd import wire_pb2

BATCH_BYTES: Final = 256 * 1024
"""Maximum size of a batch with the commands of several callers. A large command is alone in its batch.
By default, etcd accepts up to 1.5 MiB. A batch that it refuses as too large is halved."""
RETRY_S: Final = 0.1
"""Pause before the next attempt if etcd refuses a batch that an earlier attempt may still append."""

ATTEMPTS: Final = Counter("rostra_etcd_append_attempts_total", "Transactions that attempted to append a batch to the log in etcd")
LOST: Final = Counter("rostra_etcd_append_lost_total", "Append transactions that failed because another server had appended a batch first")


class _PendingWrite(Struct):
    commands: Sequence[bytes]
    size: int
    only_in_term: int
    future: asyncio.Future[list[Outcome]]


class Writer:
    """Appends the commands of this server's callers, in the order of ``add``."""

    def __init__(self, follower: Follower, access: Access, limits: Limits, clocks: Clocks) -> None:
        self._follower = follower
        self._log = follower.state.log
        self._access = access
        self._limits = limits
        self._clocks = clocks
        self._waiting: deque[_PendingWrite] = deque()
        self._count = 0
        self._size = 0
        self._arrived = asyncio.Event()
        self._append_lock = asyncio.Lock()

    @property
    def _level(self) -> int:
        return self._follower.state.level

    def check(self, commands: Sequence[bytes]) -> int:
        """Returns the size of the commands. Raises ``BadRequest`` if one is too large, and ``Busy`` if too many are waiting."""
        lengths = [len(command) for command in commands]
        if not lengths or max(lengths) > self._limits.max_command_bytes:
            raise BadRequest(f"command must not exceed {self._limits.max_command_bytes} bytes", field="data")
        size = sum(lengths)
        if self._count + len(lengths) > self._limits.max_pending_proposals:
            raise Busy("too many pending writes")
        if self._size + size > self._limits.max_pending_bytes:
            raise Busy("pending writes exceed the size limit")
        return size

    def add(self, commands: Sequence[bytes], size: int, only_in_term: int = 0) -> asyncio.Future[list[Outcome]]:
        """Adds the commands to the next batch. They are dropped if the future is cancelled before that. ``only_in_term``, unless it is 0,
        makes them fail with ``NotLeader`` in any other term."""
        future: asyncio.Future[list[Outcome]] = asyncio.get_running_loop().create_future()
        self._waiting.append(_PendingWrite(commands, size, only_in_term, future))
        self._count += len(commands)
        self._size += size
        self._arrived.set()
        return future

    async def run(self) -> None:
        """Appends batches until cancelled. Commands without an outcome then fail with ``UnknownOutcome`` or ``NotReady``."""
        sent: list[_PendingWrite] = []
        try:
            while True:
                await self._arrived.wait()
                async with self._append_lock:
                    if sent := self._next_group():
                        await self._append(sent)
        finally:
            for pending in sent:
                _set_outcome(pending, UnknownOutcome("this server stopped"))
            for pending in self._waiting:
                _set_outcome(pending, NotReady("this server is stopping"))

    async def campaign(self, leader: Callable[[int], bytes], lease: int) -> int:
        """Tries to become the leader by appending the first entry of the next term together with the ``leader`` key. The callback
        ``leader`` builds the key's value for a term. Returns the term, or 0 if there is already a leader."""
        async with self._append_lock:
            nonce = secrets.token_bytes(NONCE_BYTES)
            position = await self._commit(
                nonce,
                lambda: no_op(self._log, nonce, self._log.last_term + 1, self._level, *self._clocks.for_no_op(nonce)),
                lambda: True,
                lambda batch: Election(leader(batch.term), lease),
            )
            return 0 if position is None else position[1]

    async def record_date(self, term: int) -> None:
        """Appends a no-op entry that records the wall clock, as the leader of ``term``. Raises ``RostraError``."""

        def make() -> Batch:
            if term != self._log.last_term:
                raise NotLeader
            return no_op(self._log, nonce, term, self._level, *self._clocks.for_no_op(nonce))

        async with self._append_lock:
            nonce = secrets.token_bytes(NONCE_BYTES)
            await self._commit(nonce, make, lambda: True)

    def _next_group(self) -> list[_PendingWrite]:
        """Dequeues as many waiting writes as fit into one batch. All writes of a group have the same ``only_in_term``."""
        group: list[_PendingWrite] = []
        size = 0
        while self._waiting and size < BATCH_BYTES:
            pending = self._waiting[0]
            if group and (pending.only_in_term != group[0].only_in_term or size + pending.size > BATCH_BYTES):
                break
            self._waiting.popleft()
            self._count -= len(pending.commands)
            self._size -= pending.size
            if not pending.future.done():
                group.append(pending)
                size += pending.size
        if not self._waiting:
            self._arrived.clear()
        return group

    async def _append(self, group: list[_PendingWrite]) -> None:
        commands = [command for pending in group for command in pending.commands]
        outcomes = await self._append_commands(commands, group[0].only_in_term, lambda: any(not pending.future.done() for pending in group))
        start = 0
        for pending in group:
            own = outcomes[start : start + len(pending.commands)]
            _set_outcome(pending, own[0] if isinstance(own[0], RostraError) and own[0] is own[-1] else own)
            start += len(own)

    async def _append_commands(self, commands: Sequence[bytes], only_in_term: int, is_wanted: Callable[[], bool]) -> list[Outcome]:
        """Appends the commands in order, and returns their outcomes. Uses one batch, and splits it if etcd rejects it as too large."""
        nonce, started = secrets.token_bytes(NONCE_BYTES), time.perf_counter()

        def make() -> Batch:
            if only_in_term and only_in_term != self._log.last_term:
                raise NotLeader
            return next_batch(self._log, nonce, commands, self._level, *self._clocks.for_commands(nonce))

        try:
            position = await self._commit(nonce, make, is_wanted)
        except TooLarge as error:
            if half := len(commands) // 2:
                before = await self._append_commands(commands[:half], only_in_term, is_wanted)
                return before + await self._append_commands(commands[half:], only_in_term, is_wanted)
            advice = f"raise --max-request-bytes on every etcd member to {MAX_MESSAGE_BYTES}"
            return [BadRequest(f"{error}: the write is {len(commands[0])} bytes; {advice}", field="value")]  # clients do not retry this
        except RostraError as error:
            return [error for _ in commands]
        if position is None:
            return [UnknownOutcome("the request was abandoned before it completed") for _ in commands]
        RAFT.observe("raft.commitTime", time.perf_counter() - started)
        RAFT.count("raft.apply", len(commands))
        first, term = position
        return [Committed(index, term) for index in range(first, first + len(commands))]

    async def _commit(
        self,
        nonce: bytes,
        make: Callable[[], Batch],
        is_wanted: Callable[[], bool],
        election: Callable[[Batch], Election] | None = None,
    ) -> tuple[int, int] | None:
        """Retries until the batch is in the log, and returns its first index and term. Returns None if another server is already the
        leader, or if no caller is waiting any more. Any error except ``UnknownOutcome`` means that the batch will never be appended.

        ``make`` builds the batch for each attempt. ``election``, if given, builds the ``leader`` key that is written with it.
        """
        local_log, state = self._log, self._follower.state
        undecided_index = 0  # the index at which an earlier attempt may have succeeded, or still may
        while True:
            await self._follower.wait_until_caught_up()  # until then, the last known batch may be gone, and every attempt would fail
            if undecided_index and local_log.tracked_position:
                return local_log.tracked_position
            if not is_wanted():
                return None
            if undecided_index and local_log.has_skipped:
                raise UnknownOutcome("the response from etcd was lost, and the log has since been compacted")
            if undecided_index <= local_log.last_index:
                undecided_index = 0  # another batch has that index, so the attempt has failed permanently
                local_log.track(nonce)
            batch, first = make(), local_log.last_index + 1
            request = append_request(state.keys, local_log, batch, None if election is None else election(batch))
            ATTEMPTS.inc()
            try:
                response = await self._access.txn(request)
            except OutOfSpace as error:
                if await self._is_absent() and not undecided_index:
                    raise Refused(str(error)) from None  # every server would get this error
                undecided_index = first
                await asyncio.sleep(RETRY_S)
            except UnknownOutcome:
                undecided_index = first
            except Declined, NoLeader:
                if not undecided_index:
                    raise
                await asyncio.sleep(RETRY_S)
            else:
                if response.succeeded:
                    self._follower.add_own_batch(first, batch, appended_value(request))
                    return first, batch.term
                LOST.inc()
                if await self._handle_conflict(response):
                    return None
                undecided_index = first  # the request may have been sent twice, and the first copy may have succeeded

    async def _is_absent(self) -> bool:
        """Whether it is certain that etcd does not have the batch now."""
        try:
            return await self._follower.read_to_end(HOLD_S) and not (self._log.tracked_position or self._log.has_skipped)
        except RostraError:
            return False

    async def _handle_conflict(self, response: wire_pb2.TxnResponse) -> bool:
        """Handles a failed append by adding the batches that other servers appended first. Returns True if the only obstacle was an
        existing leader."""
        found, *leader = (each.response_range.kvs for each in response.responses)
        if found:
            await self._follower.add_batches(found)
        elif leader and leader[0]:
            return True
        else:
            self._follower.catch_up_again()  # the last batch that this server knows is gone
        return False


def _set_outcome(pending: _PendingWrite, outcome: list[Outcome] | RostraError) -> None:
    if pending.future.done():
        return
    if isinstance(outcome, RostraError):
        pending.future.set_exception(outcome)
    else:
        pending.future.set_result(outcome)
