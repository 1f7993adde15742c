"""Runs the pure Raft state machine (``Core``) on asyncio, and provides the public API of one consensus server.

A single task runs a loop, and each iteration is a *turn*. Input (messages, proposals, reads, completed writes) waits for the next turn. A
turn passes all of it to the core, calls ``tick``, and performs the effects that the core returns. So all input of one turn shares one
append for each peer, one write, one fsync and one read round.

Nothing else runs between two awaits, so the core needs no lock. Only the store works in another thread; it reports the number of the last
completed write to the event loop.

The *hint* is the current read index, published in shared memory so that other processes on this host can skip a gRPC call. A server has
*diverged* if the leader lacks entries that are committed here, as after a manual recovery. It then reports no leader, refuses reads and
forwards no writes. A *trouble* is a persistent problem that ``rostra status`` shows.
"""

import asyncio
import logging
import math
import time
import uuid
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Sequence
from random import Random
from typing import Final

from rostra.common.hints import Hint, read_scope
from rostra.common.model.consensus import ApplyEntries, Committed
from rostra.common.model.troubles import DIVERGED
from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.system import uptime_s
from rostra.common.telemetry import troubles
from rostra.common.telemetry.clock_check import SERVER_GRACE_S, ClockCheck
from rostra.consensus.core.configuration import Configuration
from rostra.consensus.core.messages import Contradiction, Message
from rostra.consensus.core.model import ChangeAction, Member, PeerId, ReadMode, Suffrage, Write
from rostra.consensus.core.raft import Core, Role
from rostra.consensus.core.ready import Options, Ready
from rostra.consensus.core.timing import Timing
from rostra.consensus.peers.transport import NoTransport, Transport
from rostra.consensus.raft.key_writes import KeyWrites
from rostra.consensus.raft.proposer import Proposer
from rostra.consensus.raft.reads import ReadBatches
from rostra.consensus.raft.state_machines import StateMachines
from rostra.consensus.service import report
from rostra.consensus.service.limits import Limits
from rostra.consensus.service.metrics import HEARTBEAT_DELAY, RAFT, Elections, count_event, observe_step
from rostra.consensus.service.proposals import Outcome
from rostra.consensus.service.stalls import LOG_WRITE
from rostra.consensus.service.view import Leadership, View
from rostra.consensus.service.watch import Watched
from rostra.consensus.storage.later_start import empty_snapshot
from rostra.consensus.storage.snapshots import SnapshotStore
from rostra.consensus.storage.storage import StorageFull, Store
from rostra.consensus.storage.storage_thread import StorageThread
from rostra.errors import Busy, NoLeader, NotLeader, NotReady, Timeout, UnknownOutcome

__all__ = ["Consensus", "Leadership", "Limits", "NoTransport", "Transport"]

log = logging.getLogger("rostra.consensus")

MAX_HINT_VALIDITY_S: Final = 1.0
"""The longest time for which a published read index is valid. A limit is needed because the lease of a single voter never expires."""


class Consensus:
    """One server of a replicated log (implements ``Engine``). Any task of the same event loop may call any method except ``run``."""

    def __init__(
        self,
        *,
        node_id: str,
        store: Store,
        snapshots: SnapshotStore,
        timing: Timing,
        transport: Transport | None = None,
        options: Options | None = None,
        limits: Limits | None = None,
        random: Random | None = None,
        clock: Callable[[], float] = uptime_s,
        wall_ns: Callable[[], int] = time.time_ns,
        hint: Hint | None = None,
        is_key_write: Callable[[bytes], bool] = lambda _: False,
    ) -> None:
        self._store = store
        self._snapshots = snapshots
        self._transport = transport or NoTransport()
        self._limits = limits or Limits()
        self._clock = clock
        self._wall_ns = wall_ns
        self._clock_check = ClockCheck(SERVER_GRACE_S)
        """Reports a trouble if this server's wall clock differs from that of the other servers."""
        self.core = Core(
            recovered=store.recover(),
            node_id=node_id,
            reader=store,
            timing=timing,
            random=random or Random(),
            now=clock(),
            options=options,
        )
        self._thread: StorageThread | None = None
        self._tasks: asyncio.TaskGroup | None = None
        self._waiter: asyncio.Future[None] | None = None
        self._woken = True
        """Whether there is input for another turn."""
        self._timer: asyncio.TimerHandle | None = None
        self._failure: BaseException | None = None
        self._stopped = False

        self._inbox: list[Message] = []
        self.last_submitted_write = 0
        self._last_completed_write = 0
        """The number of the newest completed write that the core does not know of yet, or 0."""
        self._disk_full: StorageFull | None = None
        self._proposer = Proposer(self.core, self._limits)
        self._reads = ReadBatches(self._limits.max_pending_reads)

        self.state_machines = StateMachines(self, self._transport, store, snapshots, self._limits, clock)
        self._elections = Elections()
        self._leadership = Watched(self._leadership_now())
        self._last_leadership: object = None
        """The core's values at the last ``_update_leadership``, to detect a change."""
        self._last_contradiction = ""
        self._hint = hint
        self._key_writes = KeyWrites(is_key_write)

    # -- start and stop ----------------------------------------------------------------------------------------------

    async def run(self) -> None:
        """Serves until cancelled. Raises ``StorageFailed`` if the disk fails: the process must then exit."""
        assert self._tasks is None
        if self._store.blocks:
            self._thread = self._start_thread(asyncio.get_running_loop())
        try:
            async with asyncio.TaskGroup() as tasks:
                self._tasks = tasks
                while True:
                    await self._wait()
                    self._turn()
        except BaseExceptionGroup:
            if self._failure is not None:
                raise self._failure from None
            raise
        finally:
            self._stop()

    def _start_thread(self, loop: asyncio.AbstractEventLoop) -> StorageThread:
        def call_in_loop(call: Callable[..., None], *values: object) -> None:
            try:
                loop.call_soon_threadsafe(call, *values)
            except RuntimeError:
                log.debug("write completed after the loop had closed")

        thread = StorageThread(
            self._store,
            on_completed=lambda number, seconds: call_in_loop(self._on_completed, number, seconds),
            on_full=lambda error: call_in_loop(self._on_full, error),
            on_failed=lambda error: call_in_loop(self._on_failed, error),
        )
        thread.start()
        return thread

    def _stop(self) -> None:
        self._stopped = True
        self.publish_hint()
        self._clock_check.clear()
        troubles.clear(DIVERGED, source=self)
        if self._timer is not None:
            self._timer.cancel()
        self._proposer.give_up()
        self._reads.give_up()
        self.state_machines.close()
        if self._thread is None or self._thread.stop(timeout_s=5.0):
            self._store.close()

    def _on_completed(self, number: int, seconds: float) -> None:
        self._last_completed_write = max(self._last_completed_write, number)
        RAFT.observe("raft.leader.dispatchLog" if self.core.role is Role.LEADER else "raft.rpc.appendEntries.storeLogs", seconds)
        self.wake()

    def _on_full(self, error: StorageFull | None) -> None:
        self._disk_full = error
        self.core.cannot_write = error is not None
        self.state_machines.check_now()
        if error is None:
            log.info("disk has room again")
        else:
            log.error("disk full: nothing is acknowledged until there is room", extra={"error": str(error)})
        self.wake()

    def _on_failed(self, error: BaseException) -> None:
        self._failure = error
        self.wake()

    # -- turns -------------------------------------------------------------------------------------------------------

    def wake(self) -> None:
        """Schedules another turn, because there is new work."""
        self._woken = True
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    async def _wait(self) -> None:
        if self._woken:
            await asyncio.sleep(0)  # lets every task that can run add its input to this turn
        else:
            loop = asyncio.get_running_loop()
            self._arm_timer(loop)
            self._waiter = loop.create_future()
            await self._waiter
            self._waiter = None
        self._woken = False
        if self._failure is not None:
            raise self._failure

    def _arm_timer(self, loop: asyncio.AbstractEventLoop) -> None:
        """Sets the timer for the next deadline. Each message from the leader moves a follower's deadline, so to save work an existing timer
        is kept if it is not late and covers at least half of the wait."""
        deadline = min(self.core.deadline, self.state_machines.deadline, self._batch_deadline() if self._proposer.waiting else math.inf)
        if deadline == math.inf:
            return
        now, wait_s = loop.time(), max(0.0, deadline - self._clock())
        if self._timer is None or not wait_s / 2 <= self._timer.when() - now <= wait_s + 0.0005:
            if self._timer is not None:
                self._timer.cancel()
            self._timer = loop.call_at(now + wait_s, self._on_timer)

    def _batch_deadline(self) -> float:
        """Returns the time at which to append the waiting proposals. The leader waits briefly for more, so that they share an fsync."""
        return self._proposer.batch_deadline(0.0 if self._thread is None else self._thread.sync_s)

    def _on_timer(self) -> None:
        self._timer = None
        self.wake()

    def _turn(self) -> None:
        now = self._clock()
        core = self.core
        core.read_wall(self._wall_ns(), now)
        self._clock_check.compare(core.wall.lead_s, now)
        if self._inbox:
            inbox, self._inbox = self._inbox, []
            started = time.perf_counter()
            for message in inbox:
                try:
                    core.step(message, now)
                except Contradiction as error:
                    self._report_contradiction(message, str(error))
                finished = time.perf_counter()
                observe_step(message, finished - started)
                started = finished
        if self._last_completed_write:
            number, self._last_completed_write = self._last_completed_write, 0
            core.persisted(number, now)
        if self._proposer.waiting and now >= self._batch_deadline():
            self._proposer.append_all(now)
        self._reads.submit(core, self._clock)
        if (late_s := now - core.heartbeat_at) >= 0:
            HEARTBEAT_DELAY.observe(late_s)
        core.tick(now)
        if core.has_diverged != self.leadership.has_diverged:
            self._report_divergence()
        self.publish_hint()
        self.state_machines.run_maintenance(now)
        while (ready := core.ready(now)) is not None:
            self._perform(ready, now)
            if self._thread is not None and not ready.again:
                break

    def _report_contradiction(self, message: Message, text: str) -> None:
        if text != self._last_contradiction:  # a server may repeat it with every heartbeat
            self._last_contradiction = text
            log.error(
                "dropped a Raft message that conflicts with this server's state", extra={"peer": message.sender.node_id, "reason": text}
            )

    def _report_divergence(self) -> None:
        if self.core.has_diverged:
            troubles.report(DIVERGED, "", source=self)
        else:
            troubles.clear(DIVERGED, source=self)
        self._publish_leadership()

    def publish_hint(self) -> None:
        """Publishes the hint. Call it after the core has changed, and before a message or a delivered entry reveals the change. Otherwise
        another process could read at an index from before an acknowledged write."""
        if self._hint is not None:
            now, reads = self._clock(), self._hint.take_reads()
            index, deadline = self.core.read_hint(reads)
            scope = read_scope(self.core.cluster_id, self._hint.process_id)
            only_keys_after = self._key_writes.start_of_run(self.core.log, index, now, has_readers=bool(reads))
            self._hint.publish(0 if self._stopped else index, min(deadline, now + MAX_HINT_VALIDITY_S), scope, only_keys_after)

    def _perform(self, ready: Ready, now: float) -> None:
        self.publish_hint()
        for message in ready.messages:
            self._transport.send(message)
        if ready.write is not None:
            self._write(ready.write, now)
        for peer, meta in ready.snapshots:
            self.state_machines.send_snapshot(peer, meta)
        for event in ready.events:
            self._elections.record(event, now)
            count_event(event)
            report.log_event(log, event, self.core.configuration)
        self._proposer.complete_decided(now)
        self._update_leadership()
        if ready.reads:
            self._reads.deliver_results(ready.reads)
        self.state_machines.wake()

    def _write(self, write: Write, now: float) -> None:
        self.last_submitted_write = write.number
        if self._thread is not None:
            self._thread.submit(write)
        else:
            self._store.perform([write])
            self.core.persisted(write.number, now)
            self.publish_hint()
            if write.snapshot is not None or self.state_machines.is_snapshot_due:
                self.wake()  # as the storage thread does after each write

    # -- messages ----------------------------------------------------------------------------------------------------

    def deliver(self, batch: Iterable[Message]) -> None:
        """Queues messages from other servers for the next turn, in order. Drops those that exceed ``max_inbox``."""
        self._inbox.extend(batch)
        if len(self._inbox) > self._limits.max_inbox:
            del self._inbox[self._limits.max_inbox :]
        self.wake()

    # -- proposals ---------------------------------------------------------------------------------------------------

    async def propose(
        self,
        commands: Sequence[bytes],
        *,
        only_in_term: int = 0,
        level: int = 1,
        forwarded_by: str = "",
        timeout_s: float = HOLD_S,
    ) -> list[Outcome]:
        """Commits commands in order. Returns for each command its log position, a definite error, or ``UnknownOutcome``.

        Raises ``Busy``, ``NotLeader``, ``NoLeader``, ``NotReady`` or ``BadRequest`` (too large) if nothing was done. A follower forwards
        the commands to the leader, but a command is forwarded only once.

        With ``only_in_term``, the commands are refused in any other term; this is for work that only the leader of that term may do.
        ``level`` is the format version of the commands (docs/design/versions.md); they fail with ``Unsupported`` until every server
        understands it.
        """
        future = self.propose_if_leader(commands, only_in_term=only_in_term, level=level, forwarded_by=forwarded_by)
        if future is None:
            return await self._forward(commands, only_in_term, level, forwarded_by, timeout_s)
        try:
            async with asyncio.timeout(timeout_s):
                return await future
        except TimeoutError:
            return [UnknownOutcome(f"commit not confirmed within {timeout_s:g} s") for _ in commands]

    def propose_if_leader(
        self, commands: Sequence[bytes], *, only_in_term: int = 0, level: int = 1, forwarded_by: str = ""
    ) -> asyncio.Future[list[Outcome]] | None:
        """Non-blocking ``propose``. Returns None if this server is not the leader. The caller enforces the timeout."""
        self._require_writable()
        size = self._proposer.check(commands)
        if self.core.role is not Role.LEADER:
            return None
        future = self._proposer.add(commands, size, only_in_term, level, forwarded_by)
        self.wake()
        return future

    def deliver_directly(self, apply: ApplyEntries) -> None:
        """Registers a callback through which the in-process catalog receives committed entries directly (implements ``InProcessLog``)."""
        if self.state_machines.in_process is not None:
            self.state_machines.in_process.deliver_directly = apply

    def _require_writable(self) -> None:
        if self._stopped:
            raise NotReady("this server is stopping")
        if self._disk_full is not None:
            raise Busy(str(self._disk_full), retry_after_s=1.0)
        stalls = self.state_machines.stalls
        if stalls.stalled is LOG_WRITE and stalls.stalled_s > HOLD_S:  # the disk hangs, so this server would not apply the write in time
            raise Busy(LOG_WRITE.text, retry_after_s=1.0)

    async def _forward(
        self, commands: Sequence[bytes], only_in_term: int, level: int, forwarded_by: str, timeout_s: float
    ) -> list[Outcome]:
        leader = self.core.leader
        if leader is None or self.core.has_diverged:
            raise NoLeader()
        if forwarded_by:
            raise NotLeader(leader.node_id)
        return await self._transport.forward(leader, commands, only_in_term, level, timeout_s)

    # -- reads -------------------------------------------------------------------------------------------------------

    def try_read_index(self, mode: ReadMode) -> int:
        """Returns the result of ``read_index`` if it is known without waiting, and 0 otherwise."""
        return 0 if self._stopped else self.core.read_immediately(mode, self._clock())

    def fresh_index(self, *, by_quorum: bool) -> int:
        """Returns the read index for the in-process catalog if it is known without waiting, and 0 otherwise (implements
        ``InProcessLog``)."""
        return self.try_read_index(ReadMode.QUORUM if by_quorum else ReadMode.LEASE)

    async def read_index(self, mode: ReadMode, *, timeout_s: float = HOLD_S) -> int:
        """Returns an index that is not lower than that of any write acknowledged before this call. A state machine that has applied it
        gives linearizable reads. Repeats the request if a response is lost: a later index is as good. Raises ``NoLeader`` if there is
        no leader within ``timeout_s``."""
        clock = asyncio.get_running_loop().time
        until = clock() + timeout_s
        while (left := until - clock()) > 0 and not self._stopped:
            batch = self.join_read(mode)
            try:
                async with asyncio.timeout(min(left, self.read_attempt_s)):
                    index = await asyncio.shield(batch)
            except TimeoutError:
                self.forget_read(batch)
                index = 0
            except asyncio.CancelledError:
                self.forget_read(batch)
                raise
            if index:
                return index
            await self._leadership.wait_for_change(min(until - clock(), self.core.timing.heartbeat_interval_s))
        raise NoLeader()

    def join_read(self, mode: ReadMode) -> asyncio.Future[int]:
        """Starts one non-blocking attempt of ``read_index``. The result is the index, or 0 if the caller must try again. Other callers
        share the future: do not cancel it, but call ``forget_read`` after ``read_attempt_s``."""
        if self._stopped or self.core.has_diverged:
            raise NoLeader()
        if mode is ReadMode.LEASE and (index := self.core.read_immediately(mode, self._clock())):
            known = asyncio.get_running_loop().create_future()
            known.set_result(index)
            return known
        batch = self._reads.join(mode)
        self.wake()
        return batch

    def forget_read(self, batch: asyncio.Future[int]) -> None:
        """Abandons an attempt whose response may be lost. All its callers get 0."""
        self._reads.forget(self.core, batch)

    @property
    def read_attempt_s(self) -> float:
        """An attempt without a response for this long counts as lost."""
        return self.core.timing.heartbeat_timeout_s * 2

    # -- leadership and membership -----------------------------------------------------------------------------------

    def _leadership_now(self) -> Leadership:
        core = self.core
        if core.has_diverged:
            return Leadership(term=core.term, leader=None, leader_name="", leader_address="", is_leader=False, has_diverged=True)
        member = None if core.leader is None else core.configuration.by_id.get(core.leader)
        return Leadership(
            term=core.term,
            leader=core.leader,
            leader_name=report.name_of(core.leader, core.configuration),
            leader_address="" if member is None else member.address,
            is_leader=core.term_confirmed,
        )

    def _update_leadership(self) -> None:
        core = self.core
        seen = core.term, core.leader, core.term_confirmed, core.configuration
        if seen != self._last_leadership:
            self._last_leadership = seen
            if core.leader not in (None, self._leadership.value.leader):
                self._transport.leader_changed(core.leader)
            self._publish_leadership()

    def _publish_leadership(self) -> None:
        """Call it after each change of the leader or the configuration, which the hint counts."""
        if self._hint is not None:
            self._hint.count_change()
        self._leadership.set(self._leadership_now())

    @property
    def view(self) -> View:
        """What this server knows of the cluster and its log. It is the Raft core itself, not a view of the catalog."""
        return self.core

    @property
    def command_level(self) -> int:
        """The newest version of the command format that this server understands."""
        return self.core.options.command_level

    @property
    def state(self) -> str:
        """The state in one word: leader, follower, candidate, learner or unconfigured."""
        return report.state_of(self.core)

    @property
    def leadership(self) -> Leadership:
        """The current leader."""
        return self._leadership.value

    def watch_leadership(self) -> AsyncIterator[Leadership]:
        """Yields the current leader, then each new one. A slow reader may miss intermediate changes, but never the last one."""
        return self._leadership.changes()

    @property
    def last_contact_s(self) -> float:
        """Seconds since the last message from the leader: 0 on the leader, infinity if there was none."""
        return 0.0 if self.core.role is Role.LEADER else self._clock() - self.core.leader_contact_at

    @property
    def needed_index(self) -> int:
        """The index that a state machine must have applied to be at most ``last_contact_s`` old. This server may not have that entry
        yet."""
        return self.core.needed_index

    def contact_ages_s(self) -> dict[PeerId, float]:
        """On the leader: seconds since the last response of each peer."""
        now = self._clock()
        return {peer: max(0.0, now - progress.contact_at) for peer, progress in self.core.progress.items()}

    def quorum_contact_s(self) -> float | None:
        """On the leader of several voters: seconds since a quorum last responded. None on other servers."""
        if self.core.role is not Role.LEADER or len(self.core.configuration.voters) < 2:
            return None
        return max(0.0, self._clock() - self.core.quorum_contact_at())

    def oldest_entry_age_s(self) -> float:
        """On the leader: seconds since the oldest entry of the log was written. 0 before the first snapshot has replaced older entries."""
        oldest_ns = self.core.log.base_time_ns
        if self.core.role is not Role.LEADER or not oldest_ns:
            return 0.0
        return max(0.0, (self.core.clock.time_ns(self._clock()) - oldest_ns) / 1e9)

    def bootstrap(self, *, members: Sequence[Member] = (), node_name: str = "", address: str = "") -> str:
        """Starts a new cluster on an empty store, with ``members`` or with this server alone. Returns the cluster ID."""
        if not members:
            members = (Member(self.core.id, Suffrage.VOTER, node_name, address),)
        return self.bootstrap_as(Configuration(str(uuid.uuid4()), tuple(sorted(members, key=lambda member: member.id))))

    def prepare_bootstrap(self, configuration: Configuration, first_index: int) -> None:
        """Stores the snapshot after which the log will start. Call it in a thread. Raises ``OSError``."""
        if first_index > 1:
            self._snapshots.create(empty_snapshot(configuration, first_index)).finish()

    def bootstrap_as(self, configuration: Configuration, common_level: int = 0, *, first_index: int = 1) -> str:
        """Writes an agreed first configuration (see ``Core.bootstrap``), and returns the cluster ID.

        The configuration and ``first_index`` must be the same on every server in it. If ``first_index`` is above 1, call
        ``prepare_bootstrap`` first. ``common_level`` is the newest command format that all those servers understand, or 0 if unknown.
        """
        self.core.bootstrap(configuration, common_level, after=empty_snapshot(configuration, first_index) if first_index > 1 else None)
        self.wake()
        return configuration.cluster_id

    async def change_membership(self, action: ChangeAction, member: Member, *, only_at_index: int = 0, timeout_s: float = HOLD_S) -> int:
        """Makes one single-server change, and returns its index when it is committed. Raises ``UnknownOutcome`` after ``timeout_s``."""
        until = self._clock() + timeout_s / 2  # the caller must still get the reason for a refusal
        # A new leader may not have heard from all voters yet, so it cannot know whether a quorum remains after the removal.
        while action is ChangeAction.REMOVE and self.core.is_removal_undecided(member.id, self._clock()) and self._clock() < until:
            await self._leadership.wait_for_change(self.core.timing.heartbeat_interval_s)
        if self.core.role is Role.LEADER and not self.core.term_confirmed:
            await self.read_index(ReadMode.QUORUM, timeout_s=timeout_s)  # returns once the new leader has committed an entry of its term
        index = self.core.change_membership(action, member, self._clock(), only_at_index=only_at_index)
        self.publish_hint()  # a smaller quorum can commit entries
        future = self._proposer.track_entry(index, self._clock())
        self.wake()
        if index <= self.core.commit_index:
            return index
        try:
            async with asyncio.timeout(timeout_s):
                (outcome,) = await future
        except TimeoutError:
            raise UnknownOutcome(f"the membership change was not confirmed within {timeout_s:g} s") from None
        if isinstance(outcome, Committed):
            return index
        raise outcome

    async def transfer_leadership(self, to: PeerId | None = None, *, timeout_s: float = HOLD_S) -> Leadership:
        """Transfers leadership. Returns when another server leads. Raises ``Timeout`` if the transfer fails."""
        term = self.core.term
        self.core.transfer(to, self._clock())
        self.wake()
        try:
            async with asyncio.timeout(timeout_s):
                async for leadership in self.watch_leadership():
                    if leadership.term > term and leadership.leader is not None:
                        if leadership.leader == self.core.id or to not in (None, leadership.leader):
                            raise Timeout(f"the target did not take over leadership in time: {leadership.leader_name} was elected")
                        return leadership
                    if self.core.role is Role.LEADER and self.core.term == term and self.core.transfer_target is None:
                        break
        except TimeoutError:
            pass
        raise Timeout("leadership transfer timed out")

    def stats(self) -> dict[str, str]:
        """The ``raft`` block of ``rostra info``."""
        stats = report.stats_of(self.core, self.state_machines.applied_index, self._clock())
        if self._disk_full is not None:
            stats["disk_full"] = "true"
        if self.state_machines.stalls.stalled is LOG_WRITE:
            stats["disk_hangs"] = "true"
        return stats

    def spawn(self, work: Coroutine[object, object, None], name: str) -> None:
        """Runs ``work`` in a task that is cancelled together with ``run``."""
        assert self._tasks is not None
        self._tasks.create_task(work, name=name)
