"""Makes a leader that has stopped making progress hand over to a healthier server, with Raft or etcd
(docs/design/consensus.md#servers-that-are-unfit-to-lead).

A *stall* is work, such as a log write, that has not advanced for too long (usually ``STALL_S``). Every server monitors its own stalls, and
reports a lasting one as the persistent problem (trouble) ``not_applying``. A stalled leader polls the status of the other voters. It hands
over to one that has no fault, and whose longest recent wait is at most half its own. So the leader stays if all servers are slow.

Writes pause until the successor has the whole log, so a server that has been behind for ``STALL_S`` is never chosen.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Final

from rostra.common.loop.beats import next_beat
from rostra.common.telemetry import troubles
from rostra.consensus.core.model import PeerId
from rostra.consensus.core.quorum import majority
from rostra.consensus.service.engine import Engine
from rostra.consensus.service.stalls import POLL_INTERVAL_S, STALL_S, StallKind
from rostra.errors import RostraError
from rostra.v1 import consensus_pb2

log = logging.getLogger("rostra.consensus")

TROUBLE: Final = "not_applying"
STATUS_TIMEOUT_S: Final = 1.0
"""Timeout of a status request to another server."""

type Status = consensus_pb2.ConsensusServiceGetStatusResponse


class Succession:
    """Monitors this server's progress, and transfers leadership away from it while it is stalled.

    ``get_status`` returns the status of another server within a timeout. ``hand_over`` returns when another server leads. ``elects`` is
    true if the servers elect the leader, so that a majority of them must be able to store a vote.
    """

    def __init__(
        self,
        engine: Engine,
        get_status: Callable[[PeerId, float], Awaitable[Status]],
        hand_over: Callable[[PeerId], Awaitable[object]],
        *,
        elects: bool,
    ) -> None:
        self._engine = engine
        self._stalls = engine.state_machines.stalls
        self._get_status = get_status
        self._hand_over = hand_over
        self._elects = elects
        self._logged: set[str] = set()
        self._committed: deque[int] = deque([0], maxlen=round(STALL_S / POLL_INTERVAL_S))
        """The commit index at each poll of the last ``STALL_S``, the oldest first."""

    async def run(self) -> None:
        """Runs until cancelled."""
        attempt: asyncio.Task[None] | None = None
        try:
            async with asyncio.TaskGroup() as tasks:
                while True:
                    await next_beat(POLL_INTERVAL_S)
                    self._engine.state_machines.update_stalls(asyncio.get_running_loop().time())
                    self._committed.append(self._engine.view.commit_index)
                    self._report_trouble()
                    if (stall := self._reason_to_hand_over()) is None:
                        self._logged.clear()
                    elif attempt is None or attempt.done():
                        attempt = tasks.create_task(self._try_hand_over(stall), name="consensus: hand over")
        finally:
            troubles.clear(TROUBLE, source=self)

    def _report_trouble(self) -> None:
        if (stall := self._stalls.trouble) is None:
            troubles.clear(TROUBLE, source=self)
        else:
            troubles.report(TROUBLE, f"{stall.text[:1].upper()}{stall.text[1:]}.", source=self)

    def _reason_to_hand_over(self) -> StallKind | None:
        """Returns the stall that calls for a transfer, if this server is the leader and not the only voter."""
        leads = self._engine.state == "leader" and len(self._engine.view.configuration.voters) > 1
        stall = self._stalls.stalled
        return stall if leads and stall is not None and stall.hinders_leader else None

    async def _try_hand_over(self, stall: StallKind) -> None:
        successor = await self._choose_successor(stall)
        if self._reason_to_hand_over() is None:
            return
        if successor is None:
            self._log_once("the leader makes no progress, and no other server can take over", stall.text)
            return
        self._log_once("the leader makes no progress: handing over leadership", stall.text)
        try:
            await self._hand_over(successor)
        except RostraError as error:
            self._log_once("failed to transfer leadership: retrying", str(error))

    async def _choose_successor(self, stall: StallKind) -> PeerId | None:
        """Returns the best voter to hand over to, or None if none qualifies or too few servers can store a vote.

        A voter qualifies if it has no fault (``hindrance``), has short waits, and knows the commit index of ``STALL_S`` ago. Those that
        also know the commit index of the previous poll come first, then the one with the shortest waits.
        """
        view = self._engine.view
        others = sorted(view.configuration.voters - {view.id})
        oldest_commit, recent_commit = self._committed[0], self._committed[max(0, len(self._committed) - 2)]
        responses = await asyncio.gather(*map(self._status_of, others))
        statuses = {peer: response for peer, response in zip(others, responses, strict=True) if response is not None}
        progress = {peer: status.progress for peer, status in statuses.items()}
        votes = sum(not response.cannot_write for response in progress.values()) + (not stall.stops_writes)
        if self._elects and votes < majority(len(others) + 1):
            return None
        limit_ms = max(self._stalls.stalled_s, STALL_S) * 1000 / 2
        fit = [peer for peer, response in progress.items() if not response.hindrance and response.longest_wait_ms <= limit_ms]
        commit_indexes = {peer: statuses[peer].leadership.commit_index for peer in fit}
        current = [peer for peer in fit if commit_indexes[peer] >= oldest_commit]
        return min(current, key=lambda peer: (commit_indexes[peer] < recent_commit, progress[peer].longest_wait_ms), default=None)

    async def _status_of(self, peer: PeerId) -> Status | None:
        """Returns the status of a server, or None if it does not respond or does not follow this leader."""
        try:
            status = await self._get_status(peer, STATUS_TIMEOUT_S)
        except RostraError:
            return None
        if status.id.store_id != peer.store_id or status.leadership.term != self._engine.leadership.term:
            return None
        return status

    def _log_once(self, message: str, reason: str) -> None:
        """Logs a message once for each stall."""
        if message not in self._logged:
            self._logged.add(message)
            log.warning(message, extra={"reason": reason})
