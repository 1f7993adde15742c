"""Detects whether this server is partitioned from the other servers of the etcd backend (docs/design/etcd.md#partitioned-servers).

Each server holds an etcd lease while it runs, but that proves only that it reaches etcd. So each server polls the status of the others, in
rounds. Another server counts as *reached* if it responds, reports that it also gets responses from this one, and is alive in gossip. Only
servers with a lease count: the others are dead, or cannot do any work. A server that reaches too few of the others is *isolated*, and must
not lead. If that lasts for ``DEBOUNCE_S``, it counts as *partitioned*.
"""

import asyncio
import contextlib
import math
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from typing import Final

from rostra.consensus.core.model import PeerId
from rostra.consensus.etcd.keys import Server
from rostra.consensus.etcd.servers.pool import Pool, PoolState
from rostra.consensus.etcd.state import State
from rostra.errors import NotLeader, RostraError
from rostra.v1 import consensus_pb2

ROUND_S: Final = 1.0
"""Interval of the polling rounds, and the timeout for each response."""
DEBOUNCE_S: Final = 3.0
"""How long a changed result must persist before it counts. It is longer than the lease of a server that has died."""
RETRY_S: Final = 0.1
"""Pause between two rounds while commands are waiting for a successful one."""

type GetStatus = Callable[[PeerId, float], Awaitable[consensus_pb2.ConsensusServiceGetStatusResponse]]
type Responses = Mapping[str, consensus_pb2.ServerContacts]
"""The responses of one round, by process ID (with etcd, a server's ``store_id`` is the ID of its process). In each, ``silent`` lists the
processes that did not respond to the responder's last poll, and ``met`` the servers that are or were in its gossip pool."""


def isolation_reason(own: str, others: Sequence[Server], responses: Responses, pool_state: PoolState) -> str:
    """Returns the reason why the process ``own`` must not act as the leader, or an empty string if it may.

    It must reach a majority of the servers, as with Raft. Exactly half is enough if most gossip members are on its side of the partition
    too.
    """
    if not others:
        return ""
    if pool_state.is_isolated:
        return "no gossip member responds"
    reasons = {server: reason for server in others if (reason := _why_unreached(own, server, responses, pool_state))}
    half = (len(others) + 1) / 2
    is_preferred = pool_state.has_majority and not any(server.node_id in pool_state.alive for server in reasons)
    if len(reasons) < half or (len(reasons) == half and is_preferred):
        return ""
    return "; ".join(f"{server.name} at {server.address} {reason}" for server, reason in reasons.items())


def _why_unreached(own: str, server: Server, responses: Responses, pool_state: PoolState) -> str:
    if server.process not in responses:
        return "is not responding"
    if own in responses[server.process].silent:
        return "gets no response from this server"
    return "" if server.node_id in pool_state.alive or server.node_id in pool_state.left else "is not alive in gossip"


class DebouncedFlag:
    """A boolean that changes only after the polling rounds have contradicted it for ``DEBOUNCE_S``. One round is never enough, because this
    process may have been paused during it."""

    def __init__(self) -> None:
        self.is_set = False
        self._contradicted_since: float | None = None

    def update(self, started: float, now: float, *, observed: bool) -> None:
        """Records the result of a round that started at ``started``."""
        if observed is self.is_set:
            self._contradicted_since = None
        elif self._contradicted_since is None:
            self._contradicted_since = started
        elif now - self._contradicted_since >= DEBOUNCE_S:
            self.is_set, self._contradicted_since = observed, None


class Contacts:
    """Polls the other servers while ``run`` is running, and tracks which of them this server can reach."""

    def __init__(self, state: State, pool: Pool, get_status: GetStatus) -> None:
        self.responses: Responses = {}
        """The responses of the last round."""
        self.reason = ""
        """Why this server was isolated in the last round, or an empty string if it was not."""
        self._state = state
        self._pool = pool
        self._get_status = get_status
        self._isolated = DebouncedFlag()
        self._lost: dict[str, DebouncedFlag] = {}
        """For each process that was polled in the last round, whether it has stopped responding."""
        self._confirming = asyncio.Lock()
        self._confirmed_from = -math.inf
        """The start time of the last successful round of ``confirm``."""

    @property
    def others(self) -> list[Server]:
        """The other servers with a lease."""
        return [server for server in self._state.servers.values() if server.node_id != self._state.id.node_id]

    @property
    def is_partitioned(self) -> bool:
        """Whether this server has been isolated for at least ``DEBOUNCE_S``."""
        return self._isolated.is_set

    def has_lost(self, process: str) -> bool:
        """Whether that server has not responded for at least ``DEBOUNCE_S``."""
        return process in self._lost and self._lost[process].is_set and process not in self.responses

    def describe(self) -> consensus_pb2.ServerContacts:
        """Returns this server's response to a poll: the servers that it has met, those that it cannot reach, and whether it is still
        joining."""
        pool_state = self._pool.pool_state
        return consensus_pb2.ServerContacts(
            silent=self._lost.keys() - self.responses.keys(), met=pool_state.met, joining=pool_state.is_joining
        )

    async def run(self) -> None:
        """Runs until cancelled."""
        clock = asyncio.get_running_loop().time
        while True:
            started, polled = clock(), self.others
            self.responses = responses = await self._round(polled)
            self._lost = {server.process: self._lost.get(server.process) or DebouncedFlag() for server in polled}
            for process, lost in self._lost.items():
                lost.update(started, clock(), observed=process not in responses)
            others = [server for server in self.others if server in polled]  # a server that has just registered was not polled
            # ``is_admitted``: this server has verified that the log in etcd does not belong to another cluster.
            self.reason = self._isolation(others, responses) if self._state.is_admitted else ""
            self._isolated.update(started, clock(), observed=bool(self.reason))
            await asyncio.sleep(started + ROUND_S - clock())

    async def confirm(self, leads: Callable[[], bool]) -> None:
        """Waits for a round that started after this call and in which this server was not isolated. Raises ``NotLeader`` as soon as
        ``leads`` returns false. Concurrent calls return in the order in which they were made."""
        clock = asyncio.get_running_loop().time
        called_at = clock()
        async with self._confirming:
            while leads():
                if self._confirmed_from > called_at:
                    return
                started = clock()
                responses = await self._round(self.others, is_enough=lambda so_far: not self._isolation(self.others, so_far))
                if self.is_partitioned or self._isolation(self.others, responses):
                    await asyncio.sleep(RETRY_S)
                else:
                    self._confirmed_from, called_at = started, -math.inf
            raise NotLeader

    def _isolation(self, others: Sequence[Server], responses: Responses) -> str:
        return isolation_reason(self._state.id.store_id, others, responses, self._pool.pool_state)

    async def _round(self, servers: Collection[Server], is_enough: Callable[[Responses], bool] = lambda _: False) -> Responses:
        """Polls gossip and all servers concurrently. Returns early once ``is_enough`` accepts the responses, so that a hanging server
        causes no delay."""
        responses: dict[str, consensus_pb2.ServerContacts] = {}
        if not servers:
            return responses
        async with asyncio.TaskGroup() as tasks:
            waiting = {tasks.create_task(self._note_response(server, responses), name="etcd: poll a server") for server in servers}
            await self._pool.refresh(ROUND_S)
            while waiting and not is_enough(responses):
                _, waiting = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            tasks.cancel()
        return responses

    async def _note_response(self, server: Server, responses: dict[str, consensus_pb2.ServerContacts]) -> None:
        """Polls one server and stores its response."""
        with contextlib.suppress(RostraError):
            status = await self._get_status(PeerId(server.node_id, server.process), ROUND_S)
            if status.id.store_id == server.process:
                responses[server.process] = status.contacts
