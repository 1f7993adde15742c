"""Raft (Ongaro's thesis, 2014): every transition of the protocol, and nothing else.

All inputs are method calls: messages, the time, proposals and completed writes. The *driver*, which does all I/O, works in *turns*: it
passes in the pending inputs, then collects the effects with ``ready()``. The core reads no clock, does not access the disk, and gets its
random numbers from the caller, so that one seed replays a whole cluster.

Three rules make the protocol safe, and each is enforced in one place here:

- *A server claims nothing before it is on disk.* Votes, vote requests and acknowledgements go through ``_send_when_durable``. They are sent
  when every earlier write has completed. Messages that claim nothing durable (heartbeats and their responses, appends of a leader,
  pre-votes) are sent immediately, so a slow fsync delays only acknowledgements.
- *A leader counts replicas only to commit entries of its own term* (section 3.6.2): ``_advance_commit``.
- *A lease consists of the promises of a quorum not to vote* (section 6.4.1): ``_is_bound_by_promise`` keeps the promise, ``lease_holds``
  relies on it.

These terms are not in the thesis. A *store* is a server's log on disk; a wiped disk makes a new store, and so a new member. *Pacing* delays
the messages that no request waits for, in order to batch them. An entry's *time* advances with a monotonic clock; the *date* is the
leader's wall clock, which no-op entries record. A *round* numbers the appends of one turn, so that a response identifies their send time. A
*read grant* is a short lease with which a follower serves reads locally (``grants``). A *command level* is a version of the command set,
which all members must understand before it is used.
"""

import enum
import math
from collections import deque
from collections.abc import Collection, Sequence
from random import Random
from typing import assert_never

from msgspec import Struct

from rostra.common.model.consensus import encode_date
from rostra.consensus.core import events, messages
from rostra.consensus.core.clock import LogClock, WallClocks
from rostra.consensus.core.configuration import Configuration, ConfigurationHistory, check_configuration, decode_configuration
from rostra.consensus.core.grants import GivenGrants, HeldGrant
from rostra.consensus.core.lease import CLOCK_RATE_MARGIN, SendTimes
from rostra.consensus.core.log import Log, LogReader, size_of
from rostra.consensus.core.messages import NO_RESPONSE, Message
from rostra.consensus.core.model import (
    ChangeAction,
    Entry,
    EntryKind,
    HardState,
    Member,
    PeerId,
    ReadMode,
    ReadResult,
    Recovered,
    SnapshotMeta,
    Write,
)
from rostra.consensus.core.pacing import Pacing
from rostra.consensus.core.progress import PeerState, Progress
from rostra.consensus.core.quorum import majority, quorum_value
from rostra.consensus.core.read_index import ReadContext, ReadQueue
from rostra.consensus.core.ready import Options, Ready
from rostra.consensus.core.retention import compaction_index
from rostra.consensus.core.timing import LEARNER_TIMEOUT_S, READ_FALLBACK_S, Timing
from rostra.errors import Busy, Conflict, NotFound, NotLeader, NotReady, Unsupported
from rostra.version import OLDEST_LEVEL


class Role(enum.Enum):
    """The states of thesis figure 3.3, and the pre-candidate of section 9.6."""

    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


class _Transfer(Struct):
    """A leadership transfer in progress. It is given up at the time ``until``."""

    target: PeerId
    until: float
    timeout_now_sent: bool = False


class Core:
    """The Raft state of one server. All times are seconds of one monotonic clock, which continues while the machine is suspended."""

    def __init__(
        self,
        *,
        recovered: Recovered,
        node_id: str,
        reader: LogReader,
        timing: Timing,
        random: Random,
        now: float,
        options: Options | None = None,
    ) -> None:
        self.id = PeerId(node_id, recovered.store_id)
        self.timing = timing
        self.options = options or Options()
        self._random = random
        state = recovered.hard_state
        self.term = state.term
        self.vote = state.vote
        self.cluster_id = state.cluster_id
        self.log = Log(reader, recovered, cached_bytes=self.options.cached_bytes)
        self.clock = LogClock(self.log.last_time_ns, now)
        self.wall = WallClocks()
        self.snapshot = recovered.snapshot
        covered = self.log.base_index if self.snapshot is None else self.snapshot.index
        self.commit_index = max(min(state.commit_index, self.log.last_index), covered)
        self.history = ConfigurationHistory()
        """The membership configurations in the log."""
        self._recover_configurations(recovered)
        self.configuration.require_level(self.options.command_level)

        self.role = Role.FOLLOWER
        self.leader: PeerId | None = None
        self.leader_contact_at = -math.inf
        self._announced_index = 0
        """The leader's ``needed_index`` at the last contact."""
        self.dropped = 0
        """The number of ignored messages: for another cluster or store, or with entries that do not fit together."""
        self.cannot_write = False
        """Whether the disk is full. The driver sets it, and the responses to the leader report it."""
        self.has_diverged = False
        """Whether the leader lacks entries that are committed here. It is reset when a leader has all of them."""
        self.election_delay_s = 0.0
        """An extra delay before an election. The driver sets it while this server makes no progress, so that another one wins."""

        # A restarted server does not remember when it last promised not to vote, so it keeps the longest promise that it may have made. It
        # makes no longer promise before the length of that promise is on disk.
        self._durable_promise_s = state.promise_s
        """The length of a promise not to vote, as it is on disk. No longer promise is reported to a leader."""
        self._promise_goal_s = max(timing.heartbeat_timeout_s, state.promise_s)
        """The length that the next write stores. It falls to the heartbeat timeout once the promise from before the restart has expired."""
        self._no_vote_until = now + self._promise_goal_s
        """When the promise from before the restart expires."""
        self._promised_until = self._no_vote_until
        """When this server's current promise not to vote expires."""
        self._promise_write: int | None = None
        """The number of the write in progress that stores a new length, if there is one."""

        self._votes: dict[PeerId, bool] = {}
        self._election_at = self._election_time(now, timing.heartbeat_timeout_s)
        if self._is_alone_for_certain():
            self._election_at = now

        self._progress: dict[PeerId, Progress] = {}
        self._levels: dict[PeerId, int] = {}
        """The newest command level that each server understands, as it last reported. Kept when the leader changes."""
        self._common_level = self._written_level = state.common_level
        """The lowest command level of all members, as the leader knows them, or 0 if one is unknown. Every server stores it for the next
        leader."""
        self._term_start_index = 0
        """The index of the no-op with which this server started its term as leader."""
        self._round = 0
        self._read_peers: Collection[PeerId] = ()
        """The peers that got the last read round: a heartbeat that confirms leadership for waiting reads."""
        self._read_round = 0
        self._read_fallback_at = math.inf
        """When an unconfirmed read round is sent to all peers."""
        self._send_times = SendTimes(timing.heartbeat_timeout_s * 2)
        self._heartbeat_at = math.inf
        self._step_down_at = math.inf
        self._heartbeat_due = False
        self._pacing = Pacing(self.options.max_delay_s)
        self._delayed_until = math.inf
        """When the earliest message that pacing has delayed is due."""
        self._reads = ReadQueue()
        self._forwarded_reads: set[int] = set()
        self._held_grant = HeldGrant(now, self.options.grants_from)
        self._grants = self._no_grants()
        self._uncommitted: deque[tuple[int, int]] = deque()
        """The last index and the size of each group of entries that this leader has appended but not committed."""
        self._uncommitted_bytes = 0
        self._transfer: _Transfer | None = None
        self._lease_given_up = False
        """Whether ``TimeoutNow`` was sent in this term, after which the promises no longer exclude an election."""

        self._writes_made = 0
        self.writes_completed = 0
        """The number of the last write that is on disk."""
        self._state_write = 0
        """The number of the last write that changed ``_written_state``."""
        self._written_state = (state.term, state.vote, state.cluster_id, state.promise_s)
        self._pending_restore: SnapshotMeta | None = None
        self._pending_snapshot: SnapshotMeta | None = None
        self._pending_compaction = 0
        self._pending_shrink = False
        self._acknowledgement: messages.AppendResponse | None = None
        """The highest acknowledgement of this turn that must wait for the disk. It makes the lower ones unnecessary."""
        self._to_hold: list[Message] = []
        """The messages of this turn that must wait for the disk."""
        self._held: deque[tuple[int, Message]] = deque()
        """The messages that wait for the disk, each with the number of the write that releases it."""
        self._outbox: list[Message] = []
        self._stepped_own_message = False
        """Whether ``ready`` has handled this server's vote for itself, so that the driver must call it again."""
        self._snapshots: list[tuple[PeerId, SnapshotMeta]] = []
        self._restored: SnapshotMeta | None = None
        self._delivered_index = -1
        self._read_results: list[ReadResult] = []
        self._events: list[events.Event] = []
        if self.history.latest_index:
            self._emit(events.ConfigurationFound(self.history.latest_index, self.configuration))
        self._emit(events.BecameFollower(self.term, None, "started"))

    # -- state for the driver ----------------------------------------------------------------------------------------

    @property
    def configuration(self) -> Configuration:
        """The latest configuration in the log. It is in force whether it is committed or not (thesis section 4.1)."""
        return self.history.latest

    @property
    def deliverable_index(self) -> int:
        """The last index that is committed and on this server's disk. So the state machine is never ahead of the log on the same server."""
        return min(self.commit_index, self.log.stable_index)

    @property
    def needed_index(self) -> int:
        """An upper bound of the cluster's commit index at the last contact with the leader. A follower may not have that entry yet."""
        return max(self.commit_index, self._term_start_index if self.role is Role.LEADER else self._announced_index)

    @property
    def deadline(self) -> float:
        """When ``tick`` has something to do next; infinity if only other input can change anything."""
        if self.role is not Role.LEADER:
            return self._election_at + self.election_delay_s if self._may_campaign() else self._forget_leader_at
        if not self._progress:
            return math.inf
        transfer_at = math.inf if self._transfer is None else self._transfer.until
        return min(self._heartbeat_at, self._read_fallback_at, self._step_down_at, self._delayed_until, transfer_at)

    @property
    def _forget_leader_at(self) -> float:
        return math.inf if self.leader is None else self.leader_contact_at + LEARNER_TIMEOUT_S

    @property
    def heartbeat_at(self) -> float:
        """When this leader's next heartbeat is due; infinity if there is none."""
        return self._heartbeat_at if self._progress else math.inf

    @property
    def term_confirmed(self) -> bool:
        """Whether this leader has committed an entry of its own term. Only then does it know the commit index of the cluster."""
        return self.role is Role.LEADER and self.commit_index >= self._term_start_index

    @property
    def transfer_target(self) -> PeerId | None:
        """The target of the leadership transfer in progress, if there is one."""
        return None if self._transfer is None else self._transfer.target

    @property
    def progress(self) -> dict[PeerId, Progress]:
        """The leader's view of its peers. Callers must not change it."""
        return self._progress

    def lease_holds(self, now: float) -> bool:
        """Whether the promises of a quorum exclude that another server has been elected by ``now``."""
        return self._lease_until() > now

    def _lease_until(self) -> float:
        if self.role is not Role.LEADER or self._lease_given_up or self._transfer is not None:
            return -math.inf
        return quorum_value([self._lease_of(voter) for voter in self.configuration.voters])

    def has_read_grant(self, now: float) -> bool:
        """Whether this server is a follower that serves default reads without contacting the leader (``grants``)."""
        return self._held_grant.holds(now)

    # -- input: time -------------------------------------------------------------------------------------------------

    def read_wall(self, wall_ns: int, now: float) -> None:
        """Records the wall clock, before the other input of a turn. If a leader's wall clock has jumped, it appends a no-op with the new
        date."""
        leads = self.role is Role.LEADER
        self.wall.read(wall_ns, now, self.leader, leads=leads)
        if leads and self._transfer is None and self.clock.needs_date(wall_ns, now):
            self._append_no_op(now)

    def tick(self, now: float) -> None:
        """Handles timeouts. Must be called at ``deadline``; an earlier call is harmless."""
        if now >= self._no_vote_until:
            self._promise_goal_s = self.timing.heartbeat_timeout_s
        if self.role is Role.LEADER:
            self._tick_leader(now)
        elif now >= self._election_at + self.election_delay_s and self._may_campaign():
            if self.role is Role.FOLLOWER:
                self._emit(events.HeartbeatTimedOut(self.leader, self.term))
            self._campaign(now, pre_vote=self.configuration.voters != {self.id})
        elif now >= self._forget_leader_at and not self._may_campaign():
            self._forget_leader()
            self._emit(events.BecameFollower(self.term, None, "no contact with the leader"))

    def _tick_leader(self, now: float) -> None:
        if self._transfer is not None and now >= self._transfer.until:
            self._emit(events.TransferEnded(self._transfer.target, self.term, "the target did not take over in time"))
            self._transfer = None
        if not self._progress:
            return
        # Check-quorum (section 6.2): a leader without contact to a quorum steps down, so that its clients look for another leader.
        if now >= self._step_down_at and now >= self._update_step_down_time():
            self._become_follower(self.term, None, now, events.QUORUM_LOST)
        elif now >= min(self._heartbeat_at, self._read_fallback_at):
            self._heartbeat_due = True
            if self._grants:
                self._advance_commit(now)  # an entry may have waited for a grant that has expired
                self._grants.forget_expired(now)

    # -- input: proposals, reads, membership -------------------------------------------------------------------------

    def propose(self, commands: Sequence[bytes], now: float) -> int:
        """Appends commands in order, at consecutive indexes, and returns the first index. They are not committed yet: the caller's entry is
        committed only if the committed entry at its index has the current term."""
        self._require_active_leadership()
        if self.log.unstable_bytes > self.options.max_unstable_bytes:
            raise Busy("too many log entries are waiting to be written to disk")
        if self._uncommitted_bytes > self.options.max_uncommitted_bytes:
            raise Busy("too many log entries are waiting for a quorum")
        assert commands
        index = self.log.last_index + 1
        time_ns, term, kind = self._next_time_ns(now), self.term, int(EntryKind.COMMAND)
        self._append([Entry(each, term, kind, time_ns, data) for each, data in enumerate(commands, index)])
        self._pacing.proposed(now)
        return index

    def expedite(self, node_id: str, index: int) -> None:
        """Records that a request at that server waits for the commit of an entry. No message to it is delayed until it has that commit
        index."""
        for peer, progress in self._progress.items():
            if peer.node_id == node_id:
                progress.awaited_index = max(progress.awaited_index, index)

    def require_level(self, level: int, now: float) -> None:
        """Must be called before commands of that level are proposed. The first time, every member must have reported to this server, or to
        an earlier leader, that it understands the level, unless every supported version does. An entry before the commands then raises
        the level of the cluster, and versions that do not understand it can no longer take part."""
        self._require_active_leadership()
        if level <= self.configuration.level:
            return
        if level > self.options.command_level:
            raise Unsupported(f"command level {level} is not supported: the leader supports only level {self.options.command_level}")
        for peer in self._progress if level > OLDEST_LEVEL else ():
            member = self.configuration.by_id.get(peer)
            name = peer.node_id if member is None else member.node_name or peer.node_id
            understood = self._levels.get(peer)
            if understood is None:
                raise Unsupported(
                    f"all servers must confirm command level {level} before its first use, but server {name} is not responding"
                )
            if understood < level:
                raise Unsupported(f"command level {level} is not supported: server {name} supports only level {understood}")
        try:
            self._require_no_pending_change()
        except Conflict as error:
            raise NotReady(str(error)) from None  # this state is temporary, so the catalog proposes again
        self._append_configuration(self.configuration.with_level(level), now)

    def read_index(self, context: int, mode: ReadMode, now: float) -> None:
        """Requests an index that is not lower than that of any write acknowledged before this call (section 6.4). The response is a
        ``ReadResult`` with the same ``context`` in a later ``Ready``; its index is 0 on failure. A follower without a read grant queries
        its leader, and gets no response if a message is lost."""
        if self.role is Role.LEADER:
            self._read((None, context), mode, now)
        elif index := self.read_immediately(mode, now):
            self._read_results.append(ReadResult(context, index))
        elif self.leader is not None:
            self._forwarded_reads.add(context)
            if mode is ReadMode.LEASE:
                self._held_grant.count_read()
            self._outbox.append(messages.ReadIndexQuery(*self._header(self.leader), context=context, quorum=mode is ReadMode.QUORUM))
        else:
            self._read_results.append(ReadResult(context, 0))

    def read_immediately(self, mode: ReadMode, now: float) -> int:
        """Returns the result of ``read_index`` if it needs no message: on a leader whose lease holds, or which is the only voter, and on a
        follower with a read grant. Otherwise 0.

        It changes no state of the protocol, so it may be called between turns. Messages that were not passed to ``step`` yet cannot have
        committed an entry. While the lease holds, they cannot have elected another leader either.
        """
        if self.role is not Role.LEADER:
            return self._granted_index(now) if mode is ReadMode.LEASE else 0
        if not self.term_confirmed:
            return 0
        if mode is ReadMode.LEASE and self.lease_holds(now):
            return self.commit_index
        return self.commit_index if self.configuration.voters == {self.id} else 0

    def read_hint(self, reads: int) -> tuple[int, float]:
        """Returns a *hint*: the result of ``read_immediately`` for default reads, and the time until which it is valid if the core gets no
        input. Readers can use it without calling the core.

        ``reads`` is the number of reads that have relied on earlier hints. They count towards the read rate at which a follower requests a
        grant.
        """
        if self.role is Role.LEADER:
            return self.commit_index if self.term_confirmed else 0, self._lease_until()
        self._held_grant.count_read(reads)
        return self.log.stable_index if self.log.stable_index <= self.commit_index else 0, self._held_grant.until

    def _granted_index(self, now: float) -> int:
        """Returns the read index under a grant, or 0.

        Under a grant, no entry is committed anywhere that this server has not acknowledged, so its disk has them all. It must also know
        that these entries are committed. Until it does, it queries the leader, which is quicker than waiting.
        """
        index = self.log.stable_index
        if not self._held_grant.holds(now) or index > self.commit_index:
            return 0
        self._held_grant.count_read()
        return index

    def forget_read(self, context: int) -> None:
        """Cancels a forwarded read whose response is no longer needed."""
        self._forwarded_reads.discard(context)

    def change_membership(self, action: ChangeAction, member: Member, now: float, *, only_at_index: int = 0) -> int:
        """Appends the configuration after one single-server change, and returns its index (thesis section 4.1).

        Raises ``Conflict`` while an earlier change is not committed, and until an entry of this term is committed. Otherwise two leaders
        could make different changes to the same configuration, and their quorums might not share a server (Ongaro's correction of 2015).
        """
        self._require_leadership()
        self._require_no_pending_change()
        if only_at_index and only_at_index != self.history.latest_index:
            raise Conflict(f"the Raft configuration is at index {self.history.latest_index}, not {only_at_index}")
        configuration = self._changed_configuration(action, member, now)
        if configuration == self.configuration:
            return self.history.latest_index
        return self._append_configuration(configuration, now)

    def _require_no_pending_change(self) -> None:
        if not self.term_confirmed:
            raise Conflict("no entry of this term is committed yet")
        if self.history.latest_index > self.commit_index:
            raise Conflict("another membership change is not committed yet")
        if self._transfer is not None and self._transfer.timeout_now_sent:  # the target would lack the entry, and lose its election
            raise Conflict("leadership is being transferred")

    def _append_configuration(self, configuration: Configuration, now: float) -> int:
        index = self.log.last_index + 1
        self._append([Entry(index, self.term, int(EntryKind.CONFIGURATION), self._next_time_ns(now), configuration.encode())])
        self._use_configuration(index, configuration)
        self._synchronise_progress(now)
        self._advance_commit(now)
        return index

    def _changed_configuration(self, action: ChangeAction, member: Member, now: float) -> Configuration:
        match action:
            case ChangeAction.ADD_LEARNER:
                return self.configuration.with_learner(member)
            case ChangeAction.REMOVE:
                changed = self.configuration.without(member.id)
                responding = sum(self._is_responding(voter, now) for voter in changed.voters)
                # A configuration takes effect when it is appended, so without its quorum nothing could undo it.
                if member.id in self.configuration.voters and responding <= len(changed.voters) // 2:
                    raise Conflict(
                        f"removing {member.id.node_id} would lose the quorum: only {responding} of the {len(changed.voters)} other "
                        "voters respond and have disk space. Restart or remove the failed servers first"
                    )
                return changed
            case ChangeAction.PROMOTE:
                changed = self.configuration.with_voter(member.id)
                if not self._is_responding(member.id, now):
                    raise Conflict(f"member {member.id.node_id} has not caught up, or is not responding")
                return changed
            case _:
                assert_never(action)

    def is_removal_undecided(self, member: PeerId, now: float) -> bool:
        """Whether it is too early to determine if the other voters form a quorum without ``member``. That is so if the quorum needs voters
        that have not acknowledged anything to this leader yet, but are not overdue either."""
        if self.role is not Role.LEADER or member not in self.configuration.voters:
            return False
        others = [voter for voter in self.configuration.voters if voter != member]
        missing = [self._progress[voter] for voter in others if voter != self.id and not self._is_responding(voter, now)]
        expected = sum(not each.match_index and now - each.contact_at <= self.timing.heartbeat_timeout_s for each in missing)
        responding = len(others) - len(missing)
        return responding <= len(others) // 2 < responding + expected

    def _is_responding(self, member: PeerId, now: float) -> bool:
        """Whether the member would acknowledge a new entry. With a full disk, it responds only to heartbeats."""
        if member == self.id:
            return not self.cannot_write
        progress = self._progress[member]
        if progress.cannot_write:
            return False
        return progress.state is PeerState.REPLICATE and now - progress.contact_at <= self.timing.heartbeat_timeout_s

    def transfer(self, target: PeerId | None, now: float) -> PeerId:
        """Transfers leadership to ``target``, or to the voter with the most entries (section 3.10). Proposals are refused until the
        transfer is complete, or until an election timeout has passed. The lease is given up now, before the target starts an election."""
        self._require_leadership()
        others = [voter for voter in self.configuration.voters if voter != self.id]
        if target is None:
            if not others:
                raise Conflict("there is no other voter that could become leader")
            target = max(others, key=lambda voter: (self._progress[voter].match_index, self._progress[voter].contact_at, voter))
        elif target not in others:
            raise NotFound(f"{target.node_id} is not another voter of this cluster")
        if self._transfer is not None and self._transfer.target != target:
            raise Conflict(f"leadership is already being transferred to {self._transfer.target.node_id}")
        if self._transfer is None:
            self._transfer = _Transfer(target, now + self.timing.election_timeout_s)
            self._heartbeat_due |= bool(self._grants)  # a heartbeat revokes the grants, for which the transfer waits
            self._emit(events.TransferStarted(target, self.term))
        return target

    def bootstrap(self, configuration: Configuration, common_level: int = 0, *, after: SnapshotMeta | None = None) -> None:
        """Writes the first entry of a new cluster. Every server in the configuration must write the same entry (section 4.4).

        ``common_level`` is a command level that all of them understand. ``after``, if given, is a stored snapshot of the empty state with
        this configuration, which replaces the entry.
        """
        if self.log.last_index or self.cluster_id or self.term:
            raise Conflict("cannot bootstrap a new cluster: the Raft store is not empty")
        check_configuration(configuration.encode())
        self.cluster_id = configuration.cluster_id
        self.term, self._common_level = 1, common_level
        if after is None:
            self.log.append([Entry(1, 1, int(EntryKind.CONFIGURATION), 0, configuration.encode())])
            self._use_configuration(1, configuration)
        else:
            self.commit_index = after.index
            self._continue_after(after, configuration)
        if configuration.voters == {self.id}:
            self._election_at = -math.inf  # an empty store has made no promise, so the election can start immediately

    # -- input: snapshots --------------------------------------------------------------------------------------------

    def describe_snapshot(self, index: int, snapshot_id: str) -> SnapshotMeta:
        """Returns the description of a snapshot that covers everything up to ``index``. Raises ``Conflict`` if there is a newer
        snapshot."""
        assert index <= self.deliverable_index
        term = self.log.term(index)
        if term is None or (self.snapshot is not None and index < self.snapshot.index):
            raise Conflict(f"a snapshot newer than index {index} already exists")
        configuration_index, configuration = self.history.at(index)
        return SnapshotMeta(
            snapshot_id=snapshot_id,
            cluster_id=self.cluster_id,
            index=index,
            term=term,
            time_ns=self.log.time_ns(index),
            configuration=configuration.encode(),
            configuration_index=configuration_index,
        )

    def snapshot_saved(self, meta: SnapshotMeta, size: int = 0) -> None:
        """Records that a snapshot of this server's state machine, of ``size`` bytes, is on disk. Compacts the log before it, except for the
        entries that peers may need."""
        if self.snapshot is not None and meta.index <= self.snapshot.index:
            return
        self.snapshot = self._pending_snapshot = meta
        self._compact(compaction_index(self.log, self.options, meta.index, size, self._progress.values()))

    def make_room(self) -> None:
        """Compacts all entries that the latest snapshot covers, even if a peer needs them. Called when the disk is nearly full."""
        if self.snapshot is not None:
            self._pending_snapshot, self._pending_shrink = self.snapshot, True
            self._compact(self.snapshot.index)

    def _compact(self, to_index: int) -> None:
        to_index = min(to_index, self.log.stable_index)
        if to_index > self.log.base_index:
            self.log.compact(to_index)
            self.history.compact(to_index)
            self._pending_compaction = to_index

    def snapshot_sent(self, peer: PeerId, *, delivered: bool) -> None:
        """Records that sending a snapshot has finished. At the peer's next response, the leader probes after the snapshot if it was
        delivered, otherwise after the match index."""
        progress = self._progress.get(peer)
        if progress is not None and progress.state is PeerState.SNAPSHOT:
            covered = progress.snapshot_index if delivered else progress.match_index
            if not delivered:
                progress.snapshot_index = 0
            progress.become_probe(covered + 1, self._round, wait=True)
            self._emit(events.PeerStateChanged(peer, progress.state.value, progress.next_index))

    def unreachable(self, peer: PeerId) -> None:
        """Records that the connection to a peer broke. Appends in flight count as lost."""
        progress = self._progress.get(peer)
        if progress is not None and progress.state is PeerState.REPLICATE:
            progress.snapshot_index = 0
            progress.become_probe(progress.match_index + 1, self._round, wait=True)
            self._emit(events.PeerStateChanged(peer, progress.state.value, progress.next_index))

    # -- input: the disk ---------------------------------------------------------------------------------------------

    def persisted(self, number: int, now: float) -> None:
        """Records that every write up to ``number`` is on disk."""
        assert self.writes_completed < number <= self._writes_made
        self.writes_completed = number
        if self._promise_write is not None and self._promise_write <= number:
            self._durable_promise_s, self._promise_write = self._promise_goal_s, None
        moved = self.log.completed(number)
        while self._held and self._held[0][0] <= number:
            self._release(self._held.popleft()[1], now)
        if moved and self.role is Role.LEADER:
            self._advance_commit(now)

    def _send_when_durable(self, message: Message) -> None:
        self._to_hold.append(message)

    def _release(self, message: Message, now: float) -> None:
        """Sends a message whose writes are on disk. Drops it if its term has passed, since nobody can use it any more."""
        if message.term != self.term:
            return
        if message.to == self.id:
            self._stepped_own_message = True
            self.step(message, now)
        else:
            self._outbox.append(message)

    # -- output ------------------------------------------------------------------------------------------------------

    def ready(self, now: float) -> Ready | None:
        """Returns all effects since the last call, or None. Called at the end of each turn, so that all input of a turn shares one append
        for each peer and one write."""
        self._stepped_own_message = False
        if self.role is Role.LEADER:
            self._replicate(now)
        if self._acknowledgement is not None:
            self._to_hold.append(self._acknowledgement)
            self._acknowledgement = None
        write = self._take_write()
        if self._to_hold:
            held, self._to_hold = self._to_hold, []
            if self._writes_made > self.writes_completed:
                self._held.extend((self._writes_made, message) for message in held)
            else:
                for message in held:
                    self._release(message, now)
        deliverable = self.deliverable_index
        if (
            write is None
            and deliverable == self._delivered_index
            and not (self._outbox or self._events or self._read_results or self._snapshots or self._restored)
        ):
            return None
        ready = Ready(
            self._outbox,
            write,
            self._snapshots,
            self._restored,
            deliverable,
            self._read_results,
            self._events,
            again=self._stepped_own_message,
        )
        self._outbox, self._snapshots, self._restored, self._read_results, self._events = [], [], None, [], []
        self._delivered_index = deliverable
        return ready

    def _take_write(self) -> Write | None:
        """Returns what the disk does not have yet, as one write."""
        number = self._writes_made + 1
        entries = self.log.take_unwritten(number)
        state = (self.term, self.vote, self.cluster_id, self._promise_goal_s)
        changed = state != self._written_state
        if not (changed or entries or self._pending_restore or self._pending_snapshot or self._common_level != self._written_level):
            return None
        if self._promise_goal_s != self._written_state[3]:
            self._promise_write = number
        if changed:
            self._state_write = number
        self._writes_made, self._written_state, self._written_level = number, state, self._common_level
        restore, snapshot = self._pending_restore, self._pending_restore or self._pending_snapshot
        write = Write(
            number=number,
            hard_state=HardState(self.term, self.vote, self.commit_index, self._promise_goal_s, self.cluster_id, self._common_level),
            restore=restore is not None,
            entries=entries,
            snapshot=snapshot,
            compact_to=self._pending_compaction,
            shrink=self._pending_shrink,
        )
        self._pending_restore, self._pending_snapshot, self._pending_compaction, self._pending_shrink = None, None, 0, False
        return write

    # -- messages ----------------------------------------------------------------------------------------------------

    def step(self, message: Message, now: float) -> None:
        """Handles a message. Messages for another store or from another cluster are counted and ignored: a server with a wiped disk must
        not respond for its old store, and two clusters must not mix."""
        if message.to != self.id or not self._accepts_cluster(message):
            self.dropped += 1
            return
        if isinstance(message, messages.VoteRequest):
            if message.command_level:
                self._levels[message.sender] = message.command_level
            if message.pre_vote:
                self._handle_pre_vote(message, now)
                return
            # Section 4.2.3: within the minimum election timeout after a message from a leader, a server neither votes nor adopts the new
            # term, unless that leader itself requested the election.
            if not message.leadership_transfer and self._is_bound_by_promise(now):
                return
        if message.term > self.term:
            if isinstance(message, messages.VoteResponse) and message.pre_vote and message.granted:
                self._handle_vote_response(message, now)
                return
            from_leader = isinstance(message, messages.AppendRequest | messages.SnapshotInstalled | messages.TimeoutNow)
            self._become_follower(message.term, message.sender if from_leader else None, now, "a newer term was seen")
        elif message.term < self.term:
            if isinstance(message, messages.AppendRequest):
                # This informs a former leader of the new term. It may have missed the election because it was disconnected.
                self._outbox.append(messages.AppendResponse(*self._header(message.sender), round=0, success=False, match_index=0))
            elif isinstance(message, messages.VoteRequest):
                self._send_vote(message, False, "stale term")
            return
        self._step_in_term(message, now)

    def _step_in_term(self, message: Message, now: float) -> None:
        match message:
            case messages.AppendRequest():
                self._handle_append(message, now)
            case messages.AppendResponse():
                self._handle_append_response(message, now)
            case messages.VoteRequest():
                self._handle_vote_request(message, now)
            case messages.VoteResponse():
                self._handle_vote_response(message, now)
            case messages.SnapshotInstalled():
                self._handle_snapshot(message, now)
            case messages.TimeoutNow():
                self._handle_timeout_now(message, now)
            case messages.ReadIndexQuery():
                self._handle_read_query(message, now)
            case messages.ReadIndexReply():
                if message.context in self._forwarded_reads:
                    self._forwarded_reads.discard(message.context)
                    self._read_results.append(ReadResult(message.context, message.index))
            case _:
                assert_never(message)

    def _accepts_cluster(self, message: Message) -> bool:
        if message.cluster_id == self.cluster_id:
            return bool(self.cluster_id)
        if self.cluster_id or not message.cluster_id:
            return False
        if isinstance(message, messages.AppendRequest | messages.SnapshotInstalled):
            # An empty store joins the first cluster whose leader has exactly this store as a member.
            self.cluster_id = message.cluster_id
            return True
        return False

    def _header(self, to: PeerId, term: int | None = None) -> tuple[str, PeerId, PeerId, int]:
        return self.cluster_id, self.id, to, self.term if term is None else term

    # -- elections (sections 3.4, 4.2.3, 9.6) ------------------------------------------------------------------------

    def _may_campaign(self) -> bool:
        """Whether this server may start an election. That is true for a voter, and for a server whose removal is not committed, since it
        may be the only one with that entry (section 4.2.2)."""
        if self.id in self.configuration.voters:
            return True
        return self.history.latest_index > self.commit_index and self.id in self.history.at(self.commit_index)[1].voters

    def _is_alone_for_certain(self) -> bool:
        """Whether this server is the only voter, and that is committed, or is the first configuration.

        Then no other server has a lease that relies on a promise of this server. Every former leader was either succeeded by this server,
        or removed itself and stepped down. While that removal is not known to be committed here, the former leader may still lead.
        """
        return self.configuration.voters == {self.id} and self.history.latest_index <= max(self.commit_index, 1)

    def _is_bound_by_promise(self, now: float) -> bool:
        return self.role is Role.LEADER or now < self._promised_until

    def _campaign(self, now: float, *, pre_vote: bool, leadership_transfer: bool = False) -> None:
        if pre_vote:
            self.role = Role.PRE_CANDIDATE
        else:
            self.role = Role.CANDIDATE
            self.term += 1
            self.vote = self.id
        self._forget_leader()
        self._votes = {}
        self._election_at = self._election_time(now, self.timing.election_timeout_s)
        term = self.term + pre_vote
        voters = self.configuration.voters
        self._emit(events.BecameCandidate(term, pre_vote))
        self._emit(events.VotesNeeded(term, majority(len(voters)), pre_vote))
        for voter in sorted(voters):
            if voter != self.id:
                request = messages.VoteRequest(
                    *self._header(voter, term),
                    last_index=self.log.last_index,
                    last_term=self.log.last_term,
                    pre_vote=pre_vote,
                    leadership_transfer=leadership_transfer,
                    command_level=self.options.command_level,
                )
                if pre_vote:
                    self._outbox.append(request)
                else:
                    # The request names the last entry in memory, so that entry must be on disk before the request is sent.
                    self._send_when_durable(request)
        if self.id in voters:
            own = messages.VoteResponse(*self._header(self.id, term), granted=True, pre_vote=pre_vote)
            if pre_vote:
                self._handle_vote_response(own, now)
            else:
                self._send_when_durable(own)

    def _handle_pre_vote(self, request: messages.VoteRequest, now: float) -> None:
        """Responds whether this server would vote for the sender."""
        if self._is_bound_by_promise(now):
            self._send_vote(request, False, "a leader was in contact within the minimum election timeout")
        elif request.term <= self.term:
            self._send_vote(request, False, "stale term")
        elif not self._is_up_to_date(request):
            self._send_vote(request, False, "the candidate's log is behind")
            self._election_at = min(self._election_at, now)  # the leader is lost, and that candidate cannot win
        else:
            self._send_vote(request, True, "")

    def _handle_vote_request(self, request: messages.VoteRequest, now: float) -> None:
        if self.vote not in (None, request.sender):
            self._send_vote(request, False, "voted for another candidate")
        elif self.leader is not None:
            self._send_vote(request, False, "this term already has a leader")
        elif not self._is_up_to_date(request):
            self._send_vote(request, False, "the candidate's log is behind")
        else:
            if self.vote is None:
                self._emit(events.VoteGiven(self.term, request.sender))
            if self.role is Role.PRE_CANDIDATE:
                self._become_follower(self.term, None, now, "voted for another candidate")
            self.vote = request.sender
            self._election_at = self._election_time(now, self.timing.heartbeat_timeout_s)
            self._send_vote(request, True, "")

    def _send_vote(self, request: messages.VoteRequest, granted: bool, reason: str) -> None:
        term = request.term if granted else self.term
        response = messages.VoteResponse(*self._header(request.sender, term), granted=granted, pre_vote=request.pre_vote, reason=reason)
        if granted and not request.pre_vote:
            self._send_when_durable(response)
        else:
            self._outbox.append(response)

    def _is_up_to_date(self, request: messages.VoteRequest) -> bool:
        """Whether the candidate's log is at least as up-to-date as this one: the later last term wins, then the longer log (3.6.1)."""
        return (request.last_term, request.last_index) >= (self.log.last_term, self.log.last_index)

    def _handle_vote_response(self, response: messages.VoteResponse, now: float) -> None:
        expected_role = Role.PRE_CANDIDATE if response.pre_vote else Role.CANDIDATE
        term = self.term + response.pre_vote
        voters = self.configuration.voters
        if self.role is not expected_role or (response.granted and response.term != term) or response.sender not in voters:
            return
        if response.sender in self._votes:
            return
        self._votes[response.sender] = response.granted
        tally = sum(self._votes.values())
        self._emit(events.VoteTallied(response.sender, response.granted, term, tally, response.pre_vote, response.reason))
        needed = majority(len(voters))
        if tally >= needed:
            if response.pre_vote:
                self._campaign(now, pre_vote=False)
            else:
                self._emit(events.ElectionWon(term, tally))
                self._become_leader(now)
        elif len(self._votes) - tally > len(voters) - needed:
            self._become_follower(self.term, None, now, "a quorum rejected the vote request")

    def _handle_timeout_now(self, message: messages.TimeoutNow, now: float) -> None:
        if self.role is Role.LEADER or self.id not in self.configuration.voters:
            return
        self._emit(events.AskedToCampaign(message.sender, self.term))
        self._campaign(now, pre_vote=False, leadership_transfer=True)

    def _become_follower(self, term: int, leader: PeerId | None, now: float, reason: str) -> None:
        old_role, old_term = self.role, self.term
        if term > self.term:
            self.term, self.vote = term, None
        self.role = Role.FOLLOWER
        self._forget_leader()
        self.leader = leader
        if old_role is Role.LEADER:
            self._stop_leading(old_term, now, reason)
        if old_role is not Role.FOLLOWER:
            self._emit(events.BecameFollower(self.term, leader, reason))
        elif leader is not None:
            self._emit(events.LeaderKnown(self.term, leader))

    def _stop_leading(self, term: int, now: float, reason: str) -> None:
        for context in self._reads.fail():
            self._respond_to_read(context, 0)
        self._reads = ReadQueue()
        self._progress = {}
        self._transfer = None
        self._uncommitted.clear()
        self._uncommitted_bytes = 0
        # Its own vote belongs to the quorum that excludes another leader while grants are in force.
        granted_until = self._grants.in_force_until()
        self._grants = self._no_grants()
        self._promised_until = max(self._promised_until, granted_until)
        self._election_at = self._election_time(now, self.timing.heartbeat_timeout_s)
        self._emit(events.LeaderLost(term, reason))

    def _become_leader(self, now: float) -> None:
        self.role = Role.LEADER
        self.leader = self.id
        self._lease_given_up = False
        self._progress = {}
        self._synchronise_progress(now)
        if self._common_level:
            self._levels.update({peer: max(self._levels.get(peer, 0), self._common_level) for peer in self._progress})
        self._heartbeat_at = now
        self._heartbeat_due = True
        index = self.log.last_index + 1
        self._term_start_index = index
        # The no-op of section 6.4: a leader does not know the commit index before an entry of its own term is committed.
        self._append_no_op(now)
        self._emit(events.BecameLeader(self.term, index))

    def _forget_leader(self) -> None:
        self.leader = None
        self._held_grant.drop()
        for context in sorted(self._forwarded_reads):
            self._read_results.append(ReadResult(context, 0))
        self._forwarded_reads.clear()

    def _election_time(self, now: float, timeout_s: float) -> float:
        """Returns the end of a randomised timeout. A candidate votes for itself, so the result is never before the end of the promise."""
        return max(now + timeout_s * (1 + self._random.random()), self._promised_until)

    # -- followers (section 3.5) -------------------------------------------------------------------------------------

    def _on_leader_contact(self, sender: PeerId, now: float) -> float:
        """Handles the contact with the leader of this term. Returns the promise for the response: no vote for that long from now."""
        if self.role is Role.LEADER or self.leader not in (None, sender):
            raise messages.Contradiction(f"two leaders in term {self.term}: {self.leader} and {sender}")
        if self.role is not Role.FOLLOWER:
            self._become_follower(self.term, sender, now, "another server was elected")
        elif self.leader is None:
            self.leader = sender
            self._emit(events.LeaderKnown(self.term, sender))
        self.leader_contact_at = now
        self._election_at = self._election_time(now, self.timing.heartbeat_timeout_s)
        self._promised_until = max(self._promised_until, now + self.timing.heartbeat_timeout_s)
        return min(self.timing.heartbeat_timeout_s, self._durable_promise_s)

    def _handle_append(self, request: messages.AppendRequest, now: float) -> None:
        previous, entries = request.previous_index, request.entries
        if entries and not previous + 1 == entries[0].index == entries[-1].index + 1 - len(entries):
            self.dropped += 1
            return
        promise_s = self._on_leader_contact(request.sender, now)
        self._held_grant.on_append(request.term, request.round, request.grant, now)
        self._common_level = request.common_level
        self._announced_index = request.needed_index
        self.wall.on_peer_clock(request.sender, request.clock_ms, now)
        if entries and self.log.unstable_bytes > self.options.max_unstable_bytes:
            return  # The disk is too slow. Dropping the append is safe, since the leader repeats it.
        # The append overlaps the committed part of the log. Those entries are only compared, and never replaced.
        if previous <= self.commit_index:
            skipped = min(self.commit_index - previous, len(entries))
            previous += skipped
            self._require_same_history(previous, entries[skipped - 1].term if skipped else request.previous_term)
            entries = entries[skipped:]
        elif self.log.term(previous) != request.previous_term:
            if request.round != NO_RESPONSE:
                self._reject_append(request, promise_s)
            return
        # An append that matches at or after the commit index shows that the leader has all entries that are committed here.
        self.has_diverged &= previous < self.commit_index
        last_new = previous + len(entries)
        if entries and (last_new > self.log.last_index or self.log.term(last_new) != entries[-1].term):
            self._take_entries(entries, now)
        if request.commit_index > self.commit_index:
            self.commit_index = max(self.commit_index, min(request.commit_index, last_new))
        if request.round == NO_RESPONSE:
            return
        acknowledgement = messages.AppendResponse(
            *self._header(request.sender),
            round=request.round,
            success=True,
            match_index=last_new,
            promise_s=promise_s,
            command_level=self.options.command_level,
            grant_requested=self._held_grant.request(now),
            cannot_write=self.cannot_write,
            clock_ms=self.wall.own_ms,
        )
        waiting = self._acknowledgement
        if last_new == 0 or (last_new <= self.log.stable_index and self._is_term_durable()):
            self._outbox.append(acknowledgement)
        elif waiting is None or waiting.term != self.term or waiting.match_index <= last_new:
            self._acknowledgement = acknowledgement

    def _require_same_history(self, index: int, term: int) -> None:
        """Raises ``Contradiction`` unless the leader's entry can be the one that is committed here. A leader has all committed entries
        (section 3.6), except after a storage rollback, or after an operator has replaced the membership with a ``peers.json`` file."""
        own = self.log.term(index)
        is_possible = term <= self.log.base_term if own is None else term == own
        if not is_possible:
            self.has_diverged = True
            raise messages.Contradiction(
                "the leader lacks entries that this server has committed, as after a recovery with peers.json. Stop this server, move "
                "its data elsewhere, and start it with an empty data directory"
            )

    def _is_term_durable(self) -> bool:
        return self._written_state[0] == self.term and self.writes_completed >= self._state_write

    def _take_entries(self, entries: Sequence[Entry], now: float) -> None:
        """Appends the entries that the log does not have. Removes existing entries that conflict with them."""
        configurations = [(entry.index, decode_configuration(entry.data)) for entry in entries if entry.kind == EntryKind.CONFIGURATION]
        for _, configuration in configurations:
            configuration.require_level(self.options.command_level)
        last_index = self.log.last_index
        if entries[0].index <= last_index:
            conflict = self.log.find_conflict(entries)
            if conflict <= self.commit_index:
                raise messages.Contradiction(f"the leader of term {self.term} sent an entry that conflicts with committed entry {conflict}")
            if conflict <= last_index:
                self.log.truncate(conflict)
                self.history.truncate(conflict)
                self._emit(events.LogTruncated(conflict, self.term))
            entries = entries[conflict - entries[0].index :]
        self.log.append(entries)
        self.clock.set(self.log.last_time_ns, now)
        for index, configuration in configurations:
            if index >= entries[0].index:
                self._use_configuration(index, configuration)

    def _reject_append(self, request: messages.AppendRequest, promise_s: float) -> None:
        """Rejects an append with the first index of the conflicting term, so that the leader skips that whole term (section 3.5)."""
        previous = request.previous_index
        if previous > self.log.last_index:
            hint, term = self.log.last_index + 1, 0
        else:
            term = self.log.term(previous) or 0
            hint = max(self.log.first_index_of_term(previous), self.commit_index + 1)
        self._outbox.append(
            messages.AppendResponse(
                *self._header(request.sender),
                round=request.round,
                success=False,
                match_index=hint,
                conflict_term=term,
                promise_s=promise_s,
                command_level=self.options.command_level,
                cannot_write=self.cannot_write,
            )
        )

    def _handle_snapshot(self, message: messages.SnapshotInstalled, now: float) -> None:
        """Installs a snapshot (thesis figure 5.3). If the log already has the last entry of the snapshot, the entries after it are kept."""
        promise_s = self._on_leader_contact(message.sender, now)
        meta = message.meta
        configuration = decode_configuration(meta.configuration)
        configuration.require_level(self.options.command_level)
        if meta.index > self.commit_index:
            self.commit_index = meta.index
            if self.log.term(meta.index) != meta.term:
                self.clock.set(meta.time_ns, now)
                self._emit(events.SnapshotRestored(meta.index, meta.term))
                self._continue_after(meta, configuration)
        else:
            self._require_same_history(meta.index, meta.term)
        self._send_when_durable(
            messages.AppendResponse(
                *self._header(message.sender),
                round=0,
                success=True,
                match_index=self.commit_index,
                promise_s=promise_s,
                command_level=self.options.command_level,
            )
        )

    def _continue_after(self, meta: SnapshotMeta, configuration: Configuration) -> None:
        """Replaces the whole log by a snapshot."""
        self.log.restore(meta.index, meta.term, meta.time_ns)
        self.history.restore(meta.configuration_index, configuration)
        self._pending_restore = self.snapshot = self._restored = meta
        self._pending_snapshot = None
        self._emit(events.ConfigurationChanged(meta.configuration_index, configuration))

    # -- the leader (sections 3.5, 3.6, 10.2.1) ----------------------------------------------------------------------

    def _next_time_ns(self, now: float) -> int:
        return max(self.log.last_time_ns, self.clock.time_ns(now))

    def _append_no_op(self, now: float) -> None:
        wall_ns = self.wall.wall_ns
        time_ns = max(self.log.last_time_ns, self.clock.state_date(wall_ns, now))
        self._append([Entry(self.log.last_index + 1, self.term, int(EntryKind.NO_OP), time_ns, encode_date(wall_ns))])

    def _append(self, entries: Sequence[Entry]) -> None:
        size = size_of(entries)
        self.log.append(entries)
        self._uncommitted.append((entries[-1].index, size))
        self._uncommitted_bytes += size

    def _replicate(self, now: float) -> None:
        """Sends each peer the appends that its window allows. Called once in each turn; all appends of a turn belong to one round."""
        if not self._progress:
            return
        self._common_level = min(self.options.command_level, *[self._levels.get(peer, 0) for peer in self._progress])
        round_ = self._round + 1
        if self._grants:
            self._renew_grants(round_, now)
        sent = len(self._outbox)
        shared: dict[int, list[Entry]] = {}
        heartbeat_peers: Collection[PeerId] = ()
        if self._heartbeat_due:
            heartbeat_peers = self._progress.keys()
        elif self._reads.wants_round:
            heartbeat_peers = self._quickest_quorum()
        last_index, self._delayed_until = self.log.last_index, math.inf
        needed = self.needed_to_commit() if self.commit_index < last_index else ()
        for peer, progress in self._progress.items():
            if progress.verify:
                self._verify(peer, progress, round_)
            due_at = now if peer in heartbeat_peers else self._due_at(progress, now)
            if due_at <= now or peer in needed:
                while progress.can_send() and self._send_append(peer, progress, round_, shared):
                    pass
            if peer in heartbeat_peers:
                self._send_heartbeat(peer, progress, round_)
            elif due_at <= now and progress.sent_commit < min(progress.match_index, self.commit_index):
                self._send_heartbeat(peer, progress, NO_RESPONSE)
            if progress.next_index > last_index and progress.sent_commit >= min(progress.match_index, self.commit_index):
                progress.delayed_since = math.inf
            elif due_at > now:
                self._delayed_until = min(self._delayed_until, due_at)
        if len(self._outbox) > sent:
            self._round = round_
            self._send_times.sent(round_, now)
        if self._heartbeat_due:
            self._demote_silent_read_peers()
            self._heartbeat_due = False
            self._heartbeat_at = now + min(self.timing.heartbeat_interval_s, self._grants.renewal_s)
            self._read_fallback_at = math.inf
        elif heartbeat_peers:
            self._read_peers, self._read_round = heartbeat_peers, round_
            self._read_fallback_at = now + READ_FALLBACK_S
        if heartbeat_peers:
            self._reads.round_sent(round_)
        if self._transfer is not None:
            self._send_timeout_now(now)
        self._drop_removed_peers(now)

    def _due_at(self, progress: Progress, now: float) -> float:
        """Returns the time at which a peer must be sent the messages that pacing may delay: the commit index, and entries that can be
        committed without this peer.

        Entries wait for their commit, so that one message carries both. Nothing is delayed while a request at the peer waits, while the
        peer is not pipelining or does not know that the term's first entry and the latest configuration are committed, or during a
        transfer.
        """
        progress.delayed_since = min(progress.delayed_since, now)
        awaited = max(progress.awaited_index, self._term_start_index, self.history.latest_index)
        if progress.sent_commit < awaited or progress.state is not PeerState.REPLICATE or self._transfer is not None:
            return now
        awaits_commit = self.commit_index < progress.next_index <= self.log.last_index
        return progress.delayed_since + (self._pacing.longest_s if awaits_commit else self._pacing.delay_s)

    def _quickest_quorum(self) -> Sequence[PeerId]:
        """Returns the peers that get a read round: only as many as a quorum needs. They stay the same as before, unless others respond
        twice as fast.

        If one of them does not respond, all peers soon get a heartbeat, and each response to it also confirms this round.
        """
        voters = self.configuration.voters

        def response_time(voter: PeerId) -> tuple[float, PeerId]:
            return self._progress[voter].response_s * (0.5 if voter in self._read_peers else 1.0), voter

        others = sorted((voters & self._progress.keys()) - {self.id}, key=response_time)
        return others[: majority(len(voters)) - (self.id in voters)]

    def needed_to_commit(self) -> Collection[PeerId]:
        """Returns the peers whose responses commit the next entry: those with a read grant, and as many others as a quorum needs. Of these,
        peers that wait for an uncommitted entry come first, then those that have most of the log, then the quickest."""
        voters = self.configuration.voters
        ranks = [
            (progress.awaited_index <= self.commit_index, -progress.match_index, progress.response_s, peer)
            for peer, progress in self._progress.items()
            if peer in voters
        ]
        others = [peer for *_, peer in sorted(ranks)]
        count = majority(len(voters)) - (self.id in voters)
        return others[:count] + [peer for peer in others[count:] if self._grants.of(peer) is not None]

    def _demote_silent_read_peers(self) -> None:
        """Makes each peer that did not respond to the last read round the last choice for the next one. Called when all peers get a
        heartbeat."""
        for peer in self._read_peers:
            progress = self._progress.get(peer)
            if progress is not None and progress.acked_round < self._read_round:
                progress.response_s = math.inf

    def _send_append(self, peer: PeerId, progress: Progress, round_: int, shared: dict[int, list[Entry]]) -> bool:
        """Sends the next entries. Returns False if there is nothing more to send now."""
        next_index = progress.next_index
        if next_index > self.log.last_index and progress.state is not PeerState.PROBE:
            return False
        if self.log.term(next_index - 1) is None:
            return self._send_snapshot(peer, progress)
        entries = shared.get(next_index)
        if entries is None:
            entries = []
            if next_index <= self.log.last_index:
                options = self.options
                entries = self.log.slice(
                    next_index, self.log.last_index + 1, max_bytes=options.max_append_bytes, max_count=options.max_append_entries
                )
            shared[next_index] = entries
        # An append that is not full waits while several are in flight, so that entries that arrive one by one are sent in batches.
        is_partial = next_index + len(entries) > self.log.last_index and len(entries) < self.options.max_append_entries
        if is_partial and progress.inflight >= self.options.max_inflight_partial:
            return False
        self._send_entries(peer, progress, round_, entries)
        return progress.state is PeerState.REPLICATE

    def _verify(self, peer: PeerId, progress: Progress, round_: int) -> None:
        """Checks with an empty append whether the entries in the pipeline have arrived. If the entry at the end of the pipeline is no
        longer in the log, this is not possible, and the leader probes after the match index instead."""
        progress.verify = False
        if self.log.term(progress.next_index - 1) is not None:
            self._send_entries(peer, progress, round_, [])
        else:
            progress.become_probe(progress.match_index + 1, self._round)
            self._emit(events.PeerStateChanged(peer, progress.state.value, progress.next_index))

    def _send_entries(self, peer: PeerId, progress: Progress, round_: int, entries: Sequence[Entry]) -> None:
        previous = progress.next_index - 1
        term = self.log.term(previous)
        assert term is not None
        self._outbox.append(
            messages.AppendRequest(
                *self._header(peer),
                round=round_,
                previous_index=previous,
                previous_term=term,
                commit_index=self.commit_index,
                entries=entries,
                grant=self._grants.of(peer),
                common_level=self._common_level,
                clock_ms=self.wall.agreed_ms,
                needed_index=self.needed_index,
            )
        )
        progress.sent(round_, previous + len(entries), size_of(entries), self.commit_index)

    def _send_heartbeat(self, peer: PeerId, progress: Progress, round_: int) -> None:
        """Sends an empty append after the match index. The peer can confirm it without waiting for its disk, whatever else is in flight.
        With the round ``NO_RESPONSE`` it only announces the commit index."""
        previous, commit_index = progress.match_index, min(progress.match_index, self.commit_index)
        term = self.log.term(previous)
        progress.sent_commit = max(progress.sent_commit, commit_index)
        if term is None:
            # The entry is compacted. The heartbeat then only shows that this server leads, and announces no commit index.
            previous, term, commit_index = 0, 0, 0
        self._outbox.append(
            messages.AppendRequest(
                *self._header(peer),
                round=round_,
                previous_index=previous,
                previous_term=term,
                commit_index=commit_index,
                grant=None if round_ == NO_RESPONSE else self._grants.of(peer),
                common_level=self._common_level,
                clock_ms=self.wall.agreed_ms,
                needed_index=self.needed_index,
            )
        )

    def _send_snapshot(self, peer: PeerId, progress: Progress) -> bool:
        if progress.acked_round and self.snapshot is not None:
            progress.become_snapshot(self.snapshot.index, self._round)
            self._snapshots.append((peer, self.snapshot))
            self._emit(events.PeerStateChanged(peer, progress.state.value, progress.next_index))
        return False

    def _handle_append_response(self, response: messages.AppendResponse, now: float) -> None:
        progress = self._progress.get(response.sender)
        if self.role is not Role.LEADER or progress is None or response.match_index > self.log.last_index + 1:
            return
        self._levels[response.sender] = response.command_level
        progress.cannot_write = response.cannot_write
        self.wall.on_peer_clock(response.sender, response.clock_ms, now)
        progress.on_response(response.round, now, self._send_times.sent_at(response.round), response.promise_s)
        if not response.success:
            if progress.conflicts(response.round):
                self._backtrack(response, progress)
        elif progress.matched(min(response.match_index, self.log.last_index)):
            self._follow_match(response.sender, progress)
            self._advance_commit(now)
        else:
            if progress.state is PeerState.PROBE and response.match_index + 1 >= progress.next_index and response.round:
                self._follow_match(response.sender, progress)
            progress.on_heartbeat_response(response.round)
        requested = response.grant_requested if response.sender in self.configuration.voters else 0.0
        if self._grants.on_response(response.sender, requested, response.round, now):
            self._advance_commit(now)
        self._heartbeat_at = min(self._heartbeat_at, now + self._grants.renewal_s)
        self._confirm_reads()

    def _backtrack(self, response: messages.AppendResponse, progress: Progress) -> None:
        """Restarts probing at the index where the two logs may agree: the leader's last entry of the follower's conflicting term, if it has
        one."""
        next_index = response.match_index
        if response.conflict_term:
            candidate = self.log.last_index_of_term_up_to(response.conflict_term, progress.next_index - 1)
            if self.log.term(candidate) == response.conflict_term:
                next_index = candidate + 1
        if next_index <= progress.match_index:
            # The peer lacks entries that it had acknowledged: an older copy of its store was restored. The thesis assumes that this never
            # happens, and would repeat the same append until the next election. A lower match index undoes no commit.
            progress.match_index = 0
        progress.become_probe(min(next_index, self.log.last_index + 1), self._round)
        self._emit(events.PeerStateChanged(response.sender, progress.state.value, progress.next_index))

    def _follow_match(self, peer: PeerId, progress: Progress) -> None:
        """Starts to pipeline now that the match index is known or has moved, unless the peer still needs a snapshot."""
        if progress.state is PeerState.REPLICATE:
            return
        if progress.state is PeerState.SNAPSHOT and progress.match_index < progress.snapshot_index:
            return
        progress.become_replicate(self._round)
        self._emit(events.PeerStateChanged(peer, progress.state.value, progress.next_index))

    def _advance_commit(self, now: float) -> None:
        """Moves the commit index. Only entries of the leader's own term are committed by counting replicas (section 3.6.2). They also
        commit all entries before them. No entry is committed that a follower with a read grant lacks (``grants``)."""
        index = quorum_value([self._match_of(voter) for voter in self.configuration.voters])
        if self._grants and index > self.commit_index:
            index = self._grants.limit(index, now, self._progress)
        if index <= self.commit_index or index < self._term_start_index:
            return
        confirms_term = self.commit_index < self._term_start_index
        self.commit_index = index
        self._pacing.committed(now)
        while self._uncommitted and self._uncommitted[0][0] <= index:
            self._uncommitted_bytes -= self._uncommitted.popleft()[1]
        if confirms_term:
            self._emit(events.TermConfirmed(self.term, index))
            for context in self._reads.take_early():
                self._reads.add(context, index)
            self._confirm_reads()
        if self.history.latest_index <= index and self.id not in self.configuration.voters:
            # Section 4.2.2: a leader that removed itself leads the cluster until the removal is committed, and then steps down.
            self._replicate(now)
            self._become_follower(self.term, None, now, "removed from the configuration")

    def _no_grants(self) -> GivenGrants:
        """Returns an empty table of grants. Their length is limited so that they expire before this server could vote again after a
        restart, which is one heartbeat timeout later."""
        return GivenGrants(min(self.options.grant_s, self.timing.heartbeat_timeout_s * CLOCK_RATE_MARGIN))

    def _renew_grants(self, round_: int, now: float) -> None:
        settled = self.term_confirmed and self.history.latest_index <= self.commit_index
        voters = {peer: progress for peer, progress in self._progress.items() if peer in self.configuration.voters}
        self._grants.renew(round_, now, self._lease_until() if settled else -math.inf, voters, self.commit_index)

    def _match_of(self, voter: PeerId) -> int:
        return self.log.stable_index if voter == self.id else self._progress[voter].match_index

    def _lease_of(self, voter: PeerId) -> float:
        return math.inf if voter == self.id else self._progress[voter].promised_until

    def quorum_contact_at(self) -> float:
        """Returns the latest time at or after which a quorum of the voters has responded. This server always counts."""
        return quorum_value([math.inf if voter == self.id else self._progress[voter].contact_at for voter in self.configuration.voters])

    def _update_step_down_time(self) -> float:
        """Recalculates when this leader must step down if it gets no more responses. Each response can only move this time further away, so
        an old value may be too early, but never too late. It must be recalculated when the voters change."""
        self._step_down_at = self.quorum_contact_at() + self.timing.lease_timeout_s
        return self._step_down_at

    def _require_active_leadership(self) -> None:
        """Raises ``NotLeader`` unless this server leads and may append entries. During a leadership transfer it may not."""
        self._require_leadership()
        if self._transfer is not None:
            raise NotLeader(self._transfer.target.node_id)

    def _require_leadership(self) -> None:
        if self.role is not Role.LEADER:
            raise NotLeader("" if self.leader is None else self.leader.node_id)

    # -- reads (section 6.4) -----------------------------------------------------------------------------------------

    def _handle_read_query(self, query: messages.ReadIndexQuery, now: float) -> None:
        context: ReadContext = (query.sender, query.context)
        if self.role is Role.LEADER:
            self._read(context, ReadMode.QUORUM if query.quorum else ReadMode.LEASE, now)
        else:
            self._respond_to_read(context, 0)

    def _read(self, context: ReadContext, mode: ReadMode, now: float) -> None:
        if self.commit_index < self._term_start_index:
            self._reads.add_early(context)
        elif mode is ReadMode.LEASE and self.lease_holds(now):
            self._respond_to_read(context, self.commit_index)
        else:
            self._reads.add(context, self.commit_index)
            self._confirm_reads()

    def _confirm_reads(self) -> None:
        if self.role is not Role.LEADER:
            return
        if self.configuration.voters == {self.id}:
            self._reads.round_sent(self._round)
        if self._reads.awaits_round:
            rounds = [self._round if voter == self.id else self._progress[voter].acked_round for voter in self.configuration.voters]
            for context, index in self._reads.confirmed(quorum_value(rounds)):
                self._respond_to_read(context, index)
        if not self._reads.awaits_round:
            self._read_fallback_at = math.inf

    def _respond_to_read(self, context: ReadContext, index: int) -> None:
        reader, number = context
        if reader is None:
            self._read_results.append(ReadResult(number, index))
        else:
            self.expedite(reader.node_id, index)
            self._outbox.append(messages.ReadIndexReply(*self._header(reader), context=number, index=index))

    # -- membership (chapter 4) and transfer (section 3.10) ----------------------------------------------------------

    def _recover_configurations(self, recovered: Recovered) -> None:
        if recovered.snapshot is not None:
            self.history.restore(recovered.snapshot.configuration_index, decode_configuration(recovered.snapshot.configuration))
        for index, data in recovered.configurations:
            if index > self.history.latest_index:
                self.history.append(index, decode_configuration(data))

    def _use_configuration(self, index: int, configuration: Configuration) -> None:
        self.history.append(index, configuration)
        self._emit(events.ConfigurationChanged(index, configuration))

    def _synchronise_progress(self, now: float) -> None:
        """Creates a ``Progress`` for each other member. Removed members keep theirs for a while (``_drop_removed_peers``)."""
        options = self.options
        for peer in self.configuration.by_id:
            if peer != self.id and peer not in self._progress:
                self._progress[peer] = Progress(self.log.last_index + 1, now, options.max_inflight, options.max_inflight_bytes)
        for peer, progress in self._progress.items():
            if peer in self.configuration.by_id:
                progress.leaving_at = None
            elif progress.leaving_at is None:
                progress.leaving_at = self.history.latest_index
        self._heartbeat_at = min(self._heartbeat_at, now)
        self._update_step_down_time()

    def _drop_removed_peers(self, now: float) -> None:
        """Drops removed members once they know the commit index of their removal, or no longer respond. Informing them first keeps them
        from starting an election."""
        for peer in [peer for peer, progress in self._progress.items() if progress.leaving_at is not None]:
            progress = self._progress[peer]
            assert progress.leaving_at is not None
            is_informed = progress.sent_commit >= progress.leaving_at
            silent = now - progress.contact_at > self.timing.heartbeat_timeout_s
            if self.commit_index >= progress.leaving_at and (is_informed or silent):
                del self._progress[peer]

    def _send_timeout_now(self, now: float) -> None:
        assert self._transfer is not None
        target = self._transfer.target
        progress = self._progress.get(target)
        if progress is None or target not in self.configuration.voters:
            self._transfer = None
            self._emit(events.TransferEnded(target, self.term, "the target is no longer a voter"))
        elif progress.match_index == self.log.last_index and not self._transfer.timeout_now_sent and now >= self._grants.in_force_until():
            # From now on the target may start an election whenever this message arrives, and the others may vote for it in spite of their
            # promises. So there is no lease for the rest of this term, even if the transfer is given up.
            self._transfer.timeout_now_sent = self._lease_given_up = True
            self._outbox.append(messages.TimeoutNow(*self._header(target)))

    def _emit(self, event: events.Event) -> None:
        self._events.append(event)
