"""Three servers as Raft sees them. Each message waits in the queue of its sender and of its receiver, so overload can cause an election.

Logs and votes are left out: a candidate wins if one peer has lost its leader too, and the cluster counts terms and entries.
"""

import asyncio
import random
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from rostra.common.model.consistency import Contact
from rostra.common.rpc.hold_time import HOLD_S
from rostra.consensus.core.timing import scaled_timing

from .costs import ENTRY_S, MESSAGE_S, WorkQueue

TIMING: Final = scaled_timing(5)
"""The default of ``performance.raft_multiplier``."""
TICK_S: Final = 0.1


def now() -> float:
    return asyncio.get_running_loop().time()


@dataclass(eq=False)
class Cluster:
    """``weight`` is the number of agents that a hub stands for, and ``move_cost`` is that of ``Scenario``.
    ``changed`` has the index of the last change of each name."""

    rng: random.Random
    weight: float
    move_cost: float
    nodes: list[RaftNode] = field(default_factory=list)
    term: int = 1
    index: int = 1
    changed: dict[str, int] = field(default_factory=dict)


@dataclass(eq=False)
class Request:
    """A barrier or a write. ``response`` gets its index, or 0 if no leader has answered in time."""

    response: Callable[[int], None]
    is_write: bool = False


class RaftNode:
    """One server. The first one leads at the start."""

    def __init__(self, cluster: Cluster, address: str) -> None:
        cluster.nodes.append(self)
        self.cluster, self.address = cluster, address
        self.queue = WorkQueue(cluster.weight)
        self.is_cut_off = False
        self.leader: RaftNode | None = cluster.nodes[0]
        self.term, self.applied = cluster.term, cluster.index
        self.on_leader: Callable[[], None] = lambda: None
        self.on_applied: Callable[[int], None] = lambda before: None
        self._requests: dict[Request, None] = {}
        self._is_asking = False
        self._beat_at = self._lost_at = 0.0
        self._hear()

    @property
    def is_well(self) -> bool:
        return not (self.queue.is_stopped or self.is_cut_off)

    def contact(self) -> Contact:
        age_ms = 0 if self.leader is self else round((now() - self._heard_at) * 1000)
        leader = self.leader.address if self.leader else ""
        return Contact(bool(leader), age_ms, self.applied, leader, leader, caught_up=True)

    def restart(self) -> None:
        self.queue.resume(forget=True)
        self._requests.clear()
        self._follow(None, self.term)
        self._wait_for_leader()

    async def run(self) -> None:
        while True:
            await asyncio.sleep(TICK_S)
            if self.queue.is_stopped:
                continue
            if self.leader is not self:
                if now() >= self._campaign_at:
                    self._follow(None, self.term)
                    self._wait_for_leader()
                    self._broadcast(partial(RaftNode._vote, candidate=self, began=now()))
            elif now() - self._heard_at > TIMING.lease_timeout_s:
                self._follow(None, self.term)
                self._wait_for_leader()
            elif now() >= self._beat_at:
                self._beat_at = now() + TIMING.heartbeat_interval_s - TICK_S / 2
                self._broadcast(lambda peer, term=self.term, index=self.applied: peer._heartbeat(self, term, index))

    def ask(self, request: Request, timeout_s: float) -> None:
        """Holds a request as ``LeadershipWatch.patience_s`` does, and repeats it with each new leader."""
        self._requests[request] = None
        self._forward(request)
        if request in self._requests:
            patience_s = HOLD_S if self.leader else max(0.0, self._lost_at + HOLD_S - now())
            asyncio.get_running_loop().call_later(min(timeout_s, patience_s), self.queue.add, 0.0, partial(self._answer, [request], 0))

    def commit(self, *names: str) -> int:
        """Commits an entry that changes these names."""
        index = self.cluster.index = self.cluster.index + 1
        self.cluster.changed.update(dict.fromkeys(names, index))
        self._apply(index)
        self._broadcast(lambda peer: peer._apply(index), 0.0)
        return index

    def _send(self, peer: RaftNode, arrived: Callable[[], object], cost_s: float = MESSAGE_S) -> None:
        """The default is a message of Raft itself, whose number does not grow with the fleet."""
        cost_s /= self.cluster.weight
        if peer is self:
            arrived()
        elif not (self.is_cut_off or peer.is_cut_off):
            self.queue.add(cost_s, partial(peer.queue.add, cost_s, arrived))

    def _broadcast(self, arrived: Callable[[RaftNode], object], cost_s: float = MESSAGE_S) -> None:
        for peer in self.cluster.nodes:
            if peer is not self:
                self._send(peer, partial(arrived, peer), cost_s)

    def _hear(self) -> None:
        self._heard_at = now()
        self._wait_for_leader()

    def _wait_for_leader(self) -> None:
        self._campaign_at = now() + TIMING.heartbeat_timeout_s * self.cluster.rng.uniform(1, 2)

    def _heartbeat(self, leader: RaftNode, term: int, index: int) -> None:
        if term >= self.term:
            self._hear()
            self._apply(index)
            self._follow(leader, term)
            self._send(leader, lambda: leader.leader is leader and leader._hear())

    def _vote(self, candidate: RaftNode, began: float) -> None:
        if self.leader is None or now() - self._heard_at > TIMING.heartbeat_timeout_s:
            self._send(candidate, partial(candidate._win, began))

    def _win(self, began: float) -> None:
        if self.leader is None and now() - began < TIMING.election_timeout_s and self.term == self.cluster.term:  # one winner in a term
            self.cluster.term += 1
            self._hear()
            self._apply(self.cluster.index)
            self._broadcast(lambda peer, term=self.cluster.term: peer._heartbeat(self, term, self.applied))
            self._follow(self, self.cluster.term)

    def _follow(self, leader: RaftNode | None, term: int) -> None:
        if (leader, term) != (self.leader, self.term):
            self.leader, self.term, self._lost_at, self._is_asking = leader, term, now(), False
            self.on_leader()
            for request in tuple(self._requests):
                self._forward(request)

    def _apply(self, index: int) -> None:
        if index > self.applied:
            before, self.applied = self.applied, index
            self.on_applied(before)

    def _forward(self, request: Request) -> None:
        if (leader := self.leader) is None:
            return
        if request.is_write:
            self._send(leader, partial(leader._replicate, self, request))
        elif not self._is_asking:  # the waiting barriers share one request to the leader, as in ``ReadRounds``
            self._is_asking = True
            barriers = [each for each in self._requests if not each.is_write]
            self._send(leader, partial(leader._read_index, self, barriers), MESSAGE_S * self.cluster.weight)

    def _read_index(self, asker: RaftNode, barriers: list[Request]) -> None:
        if self.leader is self and now() - self._heard_at <= TIMING.lease_timeout_s:
            self._send(asker, partial(asker._end_round, barriers, self.applied), MESSAGE_S * self.cluster.weight)

    def _end_round(self, barriers: list[Request], index: int) -> None:
        self._is_asking = False
        self._answer(barriers, index)
        if waiting := next((each for each in self._requests if not each.is_write), None):
            self._forward(waiting)

    def _replicate(self, asker: RaftNode, write: Request) -> None:
        uncommitted = [write]

        def acknowledged() -> None:
            if uncommitted and self.leader is self:
                self._send(asker, partial(asker._answer, [uncommitted.pop()], self.commit()))

        if self.leader is self:
            self.queue.add(ENTRY_S)
            self._broadcast(lambda peer: peer.queue.add(ENTRY_S, partial(peer._send, self, acknowledged)))

    def _answer(self, requests: list[Request], index: int) -> None:
        self._apply(index)
        for request in requests:
            if request in self._requests:
                del self._requests[request]
                request.response(index)
