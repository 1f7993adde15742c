"""Runs one server of the etcd backend: follows the log, appends commands, serves reads and tracks the leader (implements ``Engine``).

A command is forwarded to the leader while a stream to the leader is open, because concurrent appends from two servers make each other's
transactions fail. Otherwise this server appends the command itself. So writes continue when the leader dies.

A server may use the log only after it is *admitted*, that is, once it has checked that the log does not belong to another cluster. The
proof is that it has *met* one of the log's servers, that is, seen it in gossip.

A *state machine* is a catalog that applies the log; a server's *primary* one takes snapshots and does the leader's work. A *command level*
is a version of the command set. etcd is *stuck* if requests for keys time out, although it may still renew leases. ``HOLD_S`` is how long a
request waits by default.
"""

import asyncio
import contextlib
import logging
import math
import random
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Final

from rostra.common.rpc.hold_time import HOLD_S
from rostra.consensus.core.model import PeerId, ReadMode
from rostra.consensus.etcd.access import Access
from rostra.consensus.etcd.clocks import Clocks
from rostra.consensus.etcd.follow import Follower
from rostra.consensus.etcd.keys import Server
from rostra.consensus.etcd.lease import LeaseHolder
from rostra.consensus.etcd.levels import raise_level
from rostra.consensus.etcd.machines import StateMachines
from rostra.consensus.etcd.reads import ATTEMPT_S, Reads
from rostra.consensus.etcd.servers.cluster_guard import ClusterGuard
from rostra.consensus.etcd.servers.contacts import Contacts
from rostra.consensus.etcd.servers.pool import Pool
from rostra.consensus.etcd.snapshots import Snapshots
from rostra.consensus.etcd.state import State
from rostra.consensus.etcd.write import Writer
from rostra.consensus.peers.peers import Peers
from rostra.consensus.service.limits import Limits
from rostra.consensus.service.proposals import Outcome
from rostra.consensus.service.report import describe_configuration
from rostra.consensus.service.view import Leadership
from rostra.consensus.service.watch import Watched
from rostra.errors import Conflict, NoLeader, NotLeader, RostraError, Timeout, UnknownOutcome

log = logging.getLogger("rostra.consensus")

CHECK_INTERVAL_S: Final = 0.5
"""Interval of the periodic checks, such as whether a snapshot is due and whether etcd still responds."""
UNKNOWN_END: Final = 2**63
"""The ``needed_index`` while the end of the log is unknown. No state machine ever reaches it."""
NO_LEADER: Final = Leadership(0, None, "", "", is_leader=False)


class EtcdConsensus:
    """One server of the log in etcd. Any task of the same event loop may call any method except ``run``."""

    def __init__(
        self,
        own: Server,
        state: State,
        access: Access,
        peers: Peers,
        pool: Pool,
        *,
        first_index: int,
        limits: Limits,
        trailing: int,
        compact: bool,
        rng: random.Random,
    ) -> None:
        self.view = state
        """This server's copy of the state in etcd: the log, the leader and the servers."""
        state.is_admitted = False
        self.command_level = own.level
        self._own = own
        self._access = access
        self._peers = peers
        self._limits = limits
        self._follower = Follower(state, access, level=own.level, first_index=first_index, rng=rng)
        self._follower.on_change = self._on_state_changed
        self._clocks = Clocks(state)
        self._writer = Writer(self._follower, access, limits, self._clocks)
        self._reads = Reads(self._follower)
        self.state_machines = StateMachines(state, Snapshots(state, access, trailing=trailing, compact=compact), limits)
        self.contacts = Contacts(state, pool, peers.get_status_of)
        """Polls the other servers, and tracks which of them this one can reach."""
        self._cluster_guard = ClusterGuard(own, pool, self.contacts)
        self._lease_holder = LeaseHolder(own, self._follower, self._writer, access, self._cluster_guard, self._is_fit_to_lead, rng)
        self.admitted = asyncio.Event()
        """Set once this server has read the log and may use it."""
        self._started_at = math.inf
        self._end_known_at = -math.inf
        """When a periodic check last found that this server knew the end of the log."""
        self._leadership = Watched(NO_LEADER)
        self._leaderless_since = -math.inf
        self._seen_history = ("", 0)
        """Identifies the log that the state machines have applied: the cluster ID, and how often the local log was reset with a gap."""

    async def run(self) -> None:
        """Serves until cancelled. Raises a group with ``Unsupported`` or ``Conflict`` if this server must stop."""
        self._started_at = asyncio.get_running_loop().time()
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._follower.run(), name="etcd: follow the log")
                tasks.create_task(self._writer.run(), name="etcd: group commit")
                tasks.create_task(self._reads.run(), name="etcd: reads")
                tasks.create_task(self._lease_holder.run(), name="etcd: lease")
                tasks.create_task(self.contacts.run(), name="etcd: contacts")
                tasks.create_task(self._resign_when_partitioned(), name="etcd: resign")
                tasks.create_task(self._run_periodic_checks(), name="etcd: duties")
                tasks.create_task(self._record_date_changes(), name="etcd: clock changes")
        finally:
            self._clocks.close()
            self.state_machines.close()

    def _on_state_changed(self) -> None:
        """Reacts to a change of the state that was read from etcd. It is called after each batch, so it must be cheap."""
        state = self.view
        if (history := (state.cluster_id, state.gaps)) != self._seen_history:
            if self._seen_history[0]:
                self.state_machines.detach_all()  # they attach again, which rechecks their cluster and log position
            self._seen_history = history
            if state.is_admitted:
                self.admitted.set()
        self._clocks.follow()
        self.state_machines.wake()
        self._lease_holder.on_state_changed()
        self._update_leadership()
        self.state_machines.check(asyncio.get_running_loop().time(), leads=self.leadership.is_leader)

    def restart_watch(self) -> None:
        """Closes the watch on etcd without logging a warning, and starts a new one."""
        self._follower.catch_up_again()

    def _update_leadership(self) -> None:
        """Recomputes and publishes the current leader. A server that cannot use etcd or cannot reach the leader reports no leader, so that
        its clients move to a better server."""
        state, leader, leads = self.view, self.view.leader, self._lease_holder.leads
        if leader is not None:
            self._leaderless_since = asyncio.get_running_loop().time()
        has_etcd = not (self._access.refusal or self._access.is_stuck) and self.last_contact_s <= HOLD_S
        serves = has_etcd and bool(state.cluster_id) and not state.is_restored
        if leader is not None and self.contacts.has_lost(leader.process):
            leader = None
        if leader is None or (leader.process == self._own.process and not leads) or not serves:
            new = Leadership(state.log.last_term, None, "", "", is_leader=False, needs_no_leader=serves and leader is None)
        else:
            new = Leadership(leader.term, PeerId(leader.node_id, leader.process), leader.name, leader.address, leads)
        former = self._leadership.value
        if new == former:
            return
        self._leadership.set(new)
        if new.leader is not None and new.leader != former.leader:
            self._peers.leader_changed(new.leader)
        if new.is_leader != former.is_leader:
            log.info("entering leader state" if new.is_leader else "entering follower state", extra={"term": new.term})

    async def _run_periodic_checks(self) -> None:
        clock = asyncio.get_running_loop().time
        while True:
            await asyncio.sleep(CHECK_INTERVAL_S)
            if self._knows_end:
                self._end_known_at = clock()
            self._update_leadership()
            self._cluster_guard.update(is_admitted=self.view.is_admitted)
            self.state_machines.check(clock(), leads=self._lease_holder.leads)

    async def _resign_when_partitioned(self) -> None:
        while True:
            await asyncio.sleep(CHECK_INTERVAL_S)
            if self.contacts.is_partitioned and self._lease_holder.leads:
                log.warning("leader is partitioned from the other servers: stepping down", extra={"reason": self.contacts.reason})
                with contextlib.suppress(RostraError):
                    await self._lease_holder.resign()

    def troubles(self) -> dict[str, str]:
        """Returns this server's persistent problems (troubles), which ``rostra status`` shows, as a map from kind to details."""
        state, guard, found = self.view, self._cluster_guard, {}
        silent_s = asyncio.get_running_loop().time() - max(self._access.responded_at, self._started_at)
        if self._access.refusal:
            found["etcd_refuses"] = f"{self._access.refusal}."
        elif silent_s > HOLD_S:
            found["etcd_silent"] = f"No response for {silent_s:.0f} s."
        elif self._access.is_stuck:
            found["etcd_silent"] = "It does not respond to key-value requests."
        if state.is_restored:
            found["etcd_restored"] = f"It no longer has entry {state.log.last_index}. The key is {state.keys.cluster.decode()}."
        elif other := guard.foreign_server or guard.unmet_server:
            unmet = f"Server {other.name} at {other.address} uses the prefix {state.keys.prefix} in etcd, but has not been seen in gossip."
            waits = "" if state.is_admitted else " This server does not serve reads from that log or write to it."
            if guard.stays_out:
                waits += " It does not rejoin after rostra leave. To rejoin, keep its data, and run rostra join or restart it with -rejoin."
            found["other_cluster" if guard.foreign_server else "cut_off"] = unmet + waits
        elif self.contacts.is_partitioned and self.contacts.reason and not found:  # if etcd has a problem, the server list may be outdated
            found["cut_off"] = f"As seen from this server, {self.contacts.reason}."
        return found

    async def _record_date_changes(self) -> None:
        """On the leader, records the date (the wall clock) in a no-op entry again whenever the wall clock has jumped."""
        while True:
            await asyncio.sleep(CHECK_INTERVAL_S)
            leadership = self._leadership.value
            self._clocks.recheck_skew(leads=leadership.is_leader)
            if leadership.is_leader and self._clocks.needs_date():
                try:
                    await self._writer.record_date(leadership.term)
                except RostraError:
                    self._clocks.forget_date()

    def _is_fit_to_lead(self) -> bool:
        """Whether this server may campaign for leadership now.

        A partitioned server never may. A server that has no primary state machine, or is failing to make progress, leaves the election to
        the others for ``primary_grace_s``. If that grace period is infinite, a leader needs no state machine.
        """
        if self.contacts.is_partitioned:
            return False
        grace_s, leaderless_s = self._limits.primary_grace_s, asyncio.get_running_loop().time() - self._leaderless_since
        is_fit = self.state_machines.has_primary and self.state_machines.stalls.fault is None
        return is_fit or len(self.view.servers) < 2 or grace_s == math.inf or leaderless_s > grace_s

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
        """Commits commands in order, through the leader if it can be reached. Returns for each command its log position, a definite error,
        or ``UnknownOutcome``.

        ``only_in_term``, unless it is 0, refuses the commands in any other term. ``level`` is their command level. ``forwarded_by`` is set
        if another server has forwarded them.
        """
        self._require_log()
        await self._wait_until_admitted(timeout_s)
        size = self._writer.check(commands)
        if level > self.view.level:
            await raise_level(self.view, self._access, level, self.command_level)
        if (leader := self._reachable_leader(forwarded_by)) is not None:
            with contextlib.suppress(NotLeader):  # the stream broke before anything was sent
                return await self._peers.forward(leader, commands, only_in_term, level, timeout_s)
        try:
            async with asyncio.timeout(timeout_s):
                if only_in_term:
                    await self.contacts.confirm(lambda: self._leads_in(only_in_term))
                return await self._writer.add(commands, size, only_in_term)
        except TimeoutError:
            return [UnknownOutcome(f"commit not confirmed within {timeout_s:g} s") for _ in commands]

    def propose_if_leader(
        self, commands: Sequence[bytes], *, only_in_term: int = 0, level: int = 1, forwarded_by: str = ""
    ) -> asyncio.Future[list[Outcome]] | None:
        """Non-blocking ``propose``. Returns None if another server must be contacted or the command level must be raised; the caller then
        awaits ``propose``. Also appends the commands if this server does not lead, but has no stream to the leader.

        Commands with ``only_in_term`` need ``propose``, which first confirms that this server can reach the others.
        """
        self._require_log()
        if not self.view.cluster_id:
            raise NoLeader
        if only_in_term or level > self.view.level or self._reachable_leader(forwarded_by) is not None:
            return None
        return self._writer.add(commands, self._writer.check(commands), only_in_term)

    def _leads_in(self, term: int) -> bool:
        return self._lease_holder.leads and self.view.log.last_term == term

    async def _wait_until_admitted(self, timeout_s: float) -> None:
        if self.view.is_admitted:
            return
        try:
            async with asyncio.timeout(timeout_s):
                await self.admitted.wait()
        except TimeoutError:
            raise NoLeader from None

    def _require_log(self) -> None:
        """Raises ``NoLeader`` immediately if this server cannot use the log, so that the request does not wait for its timeout."""
        if self.view.is_restored:
            raise NoLeader("No cluster leader: etcd was restored from an older backup (see the log of the server)")
        if not self.view.is_admitted and (self._cluster_guard.foreign_server or self._cluster_guard.unmet_server):
            raise NoLeader(
                "No cluster leader: "
                "the other servers that use this log in etcd have not been seen in gossip (run rostra status on this server)"
            )

    def _reachable_leader(self, forwarded_by: str) -> PeerId | None:
        """Returns the leader to forward to, if it is another server and the stream to it is open. Returns None otherwise, and for commands
        that were already forwarded."""
        leader = self._leadership.value
        if forwarded_by or leader.is_leader or leader.leader is None:
            return None
        return leader.leader if self._peers.keep_open(leader.leader) else None

    # -- reads -------------------------------------------------------------------------------------------------------

    def try_read_index(self, mode: ReadMode) -> int:
        """Always returns 0, because a read index requires a request to etcd."""
        return 0

    async def read_index(self, mode: ReadMode, *, timeout_s: float = HOLD_S) -> int:
        """Returns an index that is not lower than that of any write acknowledged before this call. Raises ``NoLeader`` after ``timeout_s``.
        Both modes are the same here."""
        self._require_log()
        await self._wait_until_admitted(timeout_s)
        return await self._reads.read_index(timeout_s)

    def join_read(self, mode: ReadMode) -> asyncio.Future[int]:
        """Starts one non-blocking attempt of ``read_index``, whose future other callers share. Its result is 0 if the caller must try
        again."""
        self._require_log()
        return self._reads.join()

    def forget_read(self, batch: asyncio.Future[int]) -> None:
        """Abandons an attempt of ``join_read`` whose response may be lost. All its callers get 0."""
        self._reads.forget(batch)

    @property
    def read_attempt_s(self) -> float:
        """The time after which an attempt of ``join_read`` without a response counts as lost."""
        return ATTEMPT_S

    # -- leadership --------------------------------------------------------------------------------------------------

    @property
    def leadership(self) -> Leadership:
        """The current leader."""
        return self._leadership.value

    def watch_leadership(self) -> AsyncIterator[Leadership]:
        """Yields the current leader, then each new one."""
        return self._leadership.changes()

    async def transfer_leadership(self) -> Leadership:
        """Resigns, and returns when another server leads. Raises ``Conflict`` if there is no other, ``Timeout`` if none takes over."""
        term = self._leadership.value.term
        if len(self.view.servers) < 2:
            raise Conflict("there is no other server")
        await self._lease_holder.resign()
        try:
            async with asyncio.timeout(HOLD_S):
                async for leadership in self.watch_leadership():
                    if leadership.term > term and leadership.leader is not None:
                        if leadership.is_leader:
                            break
                        return leadership
        except TimeoutError:
            pass
        raise Timeout("leadership transfer timed out")

    @property
    def last_contact_s(self) -> float:
        """Seconds since etcd last responded to this server. Always 0 on the leader."""
        if self._leadership.value.is_leader:
            return 0.0
        return asyncio.get_running_loop().time() - self._access.responded_at

    @property
    def needed_index(self) -> int:
        """The index that a state machine must have applied to be as fresh as ``last_contact_s`` says.

        etcd may keep renewing leases while this server cannot read the log. The end of the log is then unknown, and the result is
        ``UNKNOWN_END``. If etcd has not responded at all since the end was last known, that end is still correct for the time of the last
        contact.
        """
        is_known = self._knows_end or self._access.responded_at <= self._end_known_at + CHECK_INTERVAL_S
        return self.view.log.last_index if is_known else UNKNOWN_END

    @property
    def _knows_end(self) -> bool:
        return self._follower.is_following and not (self._access.refusal or self._access.is_stuck)

    @property
    def state(self) -> str:
        """The state in one word: leader, follower or unconfigured."""
        if not self.view.cluster_id:
            return "unconfigured"
        return "leader" if self._leadership.value.is_leader else "follower"

    def stats(self) -> Mapping[str, str]:
        """Returns the Raft statistics for ``rostra info`` under Consul's names, plus the key ``engine``."""
        state, local_log, newest = self.view, self.view.log, self.view.newest
        applied, contact_s = self.state_machines.applied_index, self.last_contact_s
        return {
            "applied_index": str(applied),
            "commit_index": str(local_log.last_index),
            "engine": "etcd",
            "fsm_pending": str(max(0, local_log.last_index - max(applied, local_log.base_index))),
            "last_contact": "0" if not contact_s else "never" if contact_s == math.inf else f"{contact_s * 1000:.3f}ms",
            "last_log_index": str(local_log.last_index),
            "last_log_term": str(local_log.last_term),
            "last_snapshot_index": str(newest.index if newest is not None else 0),
            "last_snapshot_term": str(newest.term if newest is not None else 0),
            "latest_configuration": describe_configuration(state.configuration),
            "latest_configuration_index": "0",
            "num_peers": str(len(state.servers.keys() - {self._own.node_id})),
            "state": self.state.capitalize(),
            "term": str(local_log.last_term),
        }
