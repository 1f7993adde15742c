"""Whether this server reaches the other servers (docs/design/etcd.md#partitioned-servers).

A lease proves only that a server reaches etcd. So each server asks the others for their status, in rounds. It *reaches* one that answers,
that says that it gets answers too, and that is alive in gossip. Only servers with a lease count: the others are dead, or of no use.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from typing import Final, TypeAlias

from rostra.consensus.core.model import PeerId
from rostra.consensus.etcd.keys import Server
from rostra.consensus.etcd.servers.pool import Pool, Sight
from rostra.consensus.etcd.state import State
from rostra.errors import NotLeader, RostraError
from rostra.v1 import consensus_pb2

ROUND_S: Final = 1.0
"""Interval of the rounds, and the time that a server has for its response."""
PATIENCE_S: Final = 3.0
"""Longer than the lease of a server that has died."""
AGAIN_S: Final = 0.1
"""Pause between two rounds while commands wait for one."""

Ask: TypeAlias = Callable[[PeerId, float], Awaitable[consensus_pb2.ConsensusServiceGetStatusResponse]]
Responses: TypeAlias = Mapping[str, consensus_pb2.ServerContacts]
"""What the servers that answered in a round say of their contacts, by process."""


def isolation(own: str, others: Sequence[Server], responses: Responses, sight: Sight) -> str:
    """Why the process ``own`` must not do the work of a leader; empty if it may. It must reach most servers, as with Raft. Half of them are
    enough if the rest of the pool is on its side too."""
    if not others:
        return ""
    if sight.is_deaf:
        return "no member answers its gossip"
    reasons = {server: reason for server in others if (reason := _why_unreached(own, server, responses, sight))}
    half = (len(others) + 1) / 2
    is_preferred = sight.has_most and not any(server.node_id in sight.alive for server in reasons)
    if len(reasons) < half or (len(reasons) == half and is_preferred):
        return ""
    return "; ".join(f"{server.name} at {server.address} {reason}" for server, reason in reasons.items())


def _why_unreached(own: str, server: Server, responses: Responses, sight: Sight) -> str:
    if server.process not in responses:
        return "does not answer"
    if own in responses[server.process].silent:
        return "gets no answer from this server"
    return "" if server.node_id in sight.alive or server.node_id in sight.left else "is not alive in gossip"


class Steady:
    """A finding that changes only when the rounds have contradicted it for ``PATIENCE_S``. One round is never enough: this process may have
    stood still in it."""

    def __init__(self) -> None:
        self.holds = False
        self._contradicted_since: float | None = None

    def take(self, began: float, now: float, *, found: bool) -> None:
        """Takes the result of a round."""
        if found is self.holds:
            self._contradicted_since = None
        elif self._contradicted_since is None:
            self._contradicted_since = began
        elif now - self._contradicted_since >= PATIENCE_S:
            self.holds, self._contradicted_since = found, None


class Contacts:
    """Makes the rounds while ``run`` is running."""

    def __init__(self, state: State, pool: Pool, ask: Ask) -> None:
        self.responses: Responses = {}
        """Those of the last round."""
        self.reason = ""
        """The ``isolation`` of this server in the last round."""
        self._state = state
        self._pool = pool
        self._ask = ask
        self._isolated = Steady()
        self._lost: dict[str, Steady] = {}
        """For each process that was asked in the last round, whether it does not answer."""
        self._confirming = asyncio.Lock()
        self._confirmed_from = -math.inf
        """When the last successful round of ``confirm`` began."""

    @property
    def others(self) -> list[Server]:
        """The other servers with a lease."""
        return [server for server in self._state.servers.values() if server.node_id != self._state.id.node_id]

    @property
    def is_cut_off(self) -> bool:
        """Whether this server is steadily isolated."""
        return self._isolated.holds

    def has_lost(self, process: str) -> bool:
        """Whether that server has not answered for some time."""
        return process in self._lost and self._lost[process].holds and process not in self.responses

    def describe(self) -> consensus_pb2.ServerContacts:
        """For the rounds of the other servers."""
        sight = self._pool.sight
        return consensus_pb2.ServerContacts(silent=self._lost.keys() - self.responses.keys(), met=sight.met, joining=sight.is_joining)

    async def run(self) -> None:
        """Runs until cancelled."""
        clock = asyncio.get_running_loop().time
        while True:
            began, asked = clock(), self.others
            self.responses = responses = await self._round(asked)
            self._lost = {server.process: self._lost.get(server.process) or Steady() for server in asked}
            for process, lost in self._lost.items():
                lost.take(began, clock(), found=process not in responses)
            others = [server for server in self.others if server in asked]  # one that has just come was not asked
            self.reason = self._isolation(others, responses) if self._state.is_admitted else ""
            self._isolated.take(began, clock(), found=bool(self.reason))
            await asyncio.sleep(began + ROUND_S - clock())

    async def confirm(self, leads: Callable[[], bool]) -> None:
        """Returns after a round that began after this call, and in which this server was not isolated. Raises ``NotLeader`` as soon as
        ``leads`` is false. Calls return in their order."""
        clock = asyncio.get_running_loop().time
        called_at = clock()
        async with self._confirming:
            while leads():
                if self._confirmed_from > called_at:
                    return
                began = clock()
                responses = await self._round(self.others, is_enough=lambda so_far: not self._isolation(self.others, so_far))
                if self.is_cut_off or self._isolation(self.others, responses):
                    await asyncio.sleep(AGAIN_S)
                else:
                    self._confirmed_from, called_at = began, -math.inf
            raise NotLeader

    def _isolation(self, others: Sequence[Server], responses: Responses) -> str:
        return isolation(self._state.id.store_id, others, responses, self._pool.sight)

    async def _round(self, servers: Collection[Server], is_enough: Callable[[Responses], bool] = lambda _: False) -> Responses:
        """Asks gossip and all servers at once. With ``is_enough``, a server that hangs delays nothing."""
        responses: dict[str, consensus_pb2.ServerContacts] = {}
        if not servers:
            return responses
        async with asyncio.TaskGroup() as tasks:
            waiting = {tasks.create_task(self._note_response(server, responses), name="etcd: ask a server") for server in servers}
            await self._pool.refresh(ROUND_S)
            while waiting and not is_enough(responses):
                _, waiting = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            for task in waiting:
                task.cancel()
        return responses

    async def _note_response(self, server: Server, responses: dict[str, consensus_pb2.ServerContacts]) -> None:
        """A server before version 0.5 tells nothing of its contacts, so it complains of none."""
        with contextlib.suppress(RostraError):
            status = await self._ask(PeerId(server.node_id, server.process), ROUND_S)
            if status.id.store_id == server.process:
                responses[server.process] = status.contacts
