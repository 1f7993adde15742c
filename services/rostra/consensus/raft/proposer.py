"""Collects proposals for the Raft driver. It enforces their limits, appends all proposals of one driver iteration (a *turn*) to the log in
one batch, and completes each caller's future when the outcome is known."""

import asyncio
import math
from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from rostra.consensus.core.raft import Core, Role
from rostra.consensus.service.limits import Limits
from rostra.consensus.service.metrics import RAFT
from rostra.consensus.service.proposals import Batch, Outcome, PendingProposals
from rostra.errors import BadRequest, Busy, NotLeader, NotReady, RostraError

BATCH_WAIT_FRACTION: Final = 0.5
"""The leader waits for further proposals for at most this fraction of the duration of an fsync."""
MAX_BATCH_WAIT_S: Final = 0.002
"""Upper limit of that wait."""


class _QueuedProposal(Struct):
    """The commands of one caller, before they are appended.

    ``only_in_term``, if not 0, is the only term in which they may be appended. ``level`` is their format version. ``forwarded_by`` is the
    node ID of the follower that forwarded them, or empty.
    """

    commands: Sequence[bytes]
    size: int
    only_in_term: int
    level: int
    forwarded_by: str
    future: asyncio.Future[list[Outcome]]


class Proposer:
    """Passes proposals from the callers of ``Consensus.propose`` to the core."""

    def __init__(self, core: Core, limits: Limits) -> None:
        self._core = core
        self._limits = limits
        self.waiting: list[_QueuedProposal] = []
        """The proposals to append to the log."""
        self._waiting_count = 0
        self._waiting_size = 0
        self._completed_count = 0
        """The number of commands completed since the last append. ``batch_deadline`` waits for as many new ones."""
        self._completed_at = -math.inf
        self._pending = PendingProposals()
        """The proposals that are in the log, and whose outcome is not known yet."""
        self._seen_commit = core.commit_index
        self._seen_term = 0

    def check(self, commands: Sequence[bytes]) -> int:
        """Returns the size of the commands. Raises ``BadRequest`` if one is too large, and ``Busy`` if too many are waiting."""
        lengths = list(map(len, commands))
        if not lengths or max(lengths) > self._limits.max_command_bytes:
            raise BadRequest(f"command must not exceed {self._limits.max_command_bytes} bytes", field="data")
        size = sum(lengths)
        if self._waiting_count + self._pending.count + len(lengths) > self._limits.max_pending_proposals:
            raise Busy("too many pending writes")
        if self._pending.size + self._waiting_size + size > self._limits.max_pending_bytes:
            raise Busy("pending writes exceed the size limit")
        return size

    def add(self, commands: Sequence[bytes], size: int, only_in_term: int, level: int, forwarded_by: str) -> asyncio.Future[list[Outcome]]:
        """Adds the commands to the next turn."""
        future: asyncio.Future[list[Outcome]] = asyncio.get_running_loop().create_future()
        self.waiting.append(_QueuedProposal(commands, size, only_in_term, level, forwarded_by, future))
        self._waiting_count += len(commands)
        self._waiting_size += size
        return future

    def track_entry(self, index: int, now: float) -> asyncio.Future[list[Outcome]]:
        """Returns a future for the outcome of one entry that is already in the log."""
        future: asyncio.Future[list[Outcome]] = asyncio.get_running_loop().create_future()
        self._pending.add(Batch(index, 1, self._core.term, 0, future, now))
        return future

    def batch_deadline(self, sync_s: float) -> float:
        """Returns the time at which to append the waiting proposals to the log. Minus infinity means now.

        Callers whose proposals have just completed are likely to propose again immediately, so the leader waits briefly for all of them,
        and one fsync serves all. Otherwise the first caller would start an fsync alone, and the others would have to wait for it. The wait
        is short compared with an fsync, and a single caller never waits.
        """
        if self._waiting_count >= self._completed_count:
            return -math.inf
        return self._completed_at + min(sync_s * BATCH_WAIT_FRACTION, MAX_BATCH_WAIT_S)

    def append_all(self, now: float) -> None:
        """Appends all waiting proposals to the log, in one batch."""
        waiting, self.waiting = self.waiting, []
        self._waiting_count = self._waiting_size = self._completed_count = 0
        core = self._core
        accepted: list[_QueuedProposal] = []
        for proposal in waiting:
            if proposal.only_in_term and proposal.only_in_term != core.term:
                _fail(proposal.future, NotLeader("" if core.leader is None else core.leader.node_id))
            elif not proposal.future.done() and self._is_understood(proposal, now):
                accepted.append(proposal)
        if not accepted:
            return
        commands = [command for proposal in accepted for command in proposal.commands]
        try:
            first = core.propose(commands, now)
        except RostraError as error:
            for proposal in accepted:
                _fail(proposal.future, error)
            return
        for proposal in accepted:
            self._pending.add(Batch(first, len(proposal.commands), core.term, proposal.size, proposal.future, now))
            first += len(proposal.commands)
            if proposal.forwarded_by:  # that server responds only once it knows of the commit, so notify it without delay
                core.expedite(proposal.forwarded_by, first - 1)
        RAFT.count("raft.apply", len(commands))
        RAFT.set("raft.leader.dispatchNumLogs", len(commands))

    def _is_understood(self, proposal: _QueuedProposal, now: float) -> bool:
        """Whether every server understands the command level (format version) of the proposal. If not, the proposal fails."""
        if proposal.level <= self._core.configuration.level:
            return True
        try:
            self._core.require_level(proposal.level, now)
        except RostraError as error:
            _fail(proposal.future, error)
            return False
        return True

    def complete_decided(self, now: float) -> None:
        """Completes the proposals whose outcome follows from the current commit index."""
        core, before = self._core, self._pending.count
        is_leader = core.role is Role.LEADER
        if not is_leader or core.term != self._seen_term:
            self._pending.leadership_lost()
            self._seen_term = core.term
        if core.commit_index != self._seen_commit:
            RAFT.set("raft.commitNumLogs", core.commit_index - self._seen_commit)
            self._seen_commit = core.commit_index
            if is_leader:
                oldest = self._pending.oldest_appended_at
                self._pending.committed_while_leading(core.commit_index)
                if oldest is not None and self._pending.count < before:
                    RAFT.observe("raft.commitTime", now - oldest)
            if self._pending.has_former:
                self._pending.committed(core.commit_index, core.log.term)
        if self._pending.count < before:
            self._completed_count += before - self._pending.count
            self._completed_at = now

    def give_up(self) -> None:
        """Fails all proposals because the server is stopping. Those that are already in the log get ``UnknownOutcome``."""
        for waiting in self.waiting:
            _fail(waiting.future, NotReady("this server is stopping"))
        self.waiting.clear()
        self._pending.give_up()


def _fail(future: asyncio.Future[list[Outcome]], error: RostraError) -> None:
    if not future.done():
        future.set_exception(error)
