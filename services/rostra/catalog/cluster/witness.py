"""Tracks what a leader observes without gossip: how long it has served, and whether the local role of its own node is connected.

A node's silence counts against it only once the leader is *established*: it has served for so long, without a break, that every agent could
have connected. An outage of the servers or an election therefore removes no healthy instance from DNS.
"""

import asyncio
import math
from collections.abc import Callable
from typing import Final

from rostra.catalog.cluster.member_tracker import MemberTracker
from rostra.catalog.cluster.trust import Trust
from rostra.catalog.driver.leadership import LeadershipWatch
from rostra.common.loop.beats import next_beat
from rostra.common.model.troubles import troubles_in

INTERVAL_S: Final = 1.0
MAX_STALL_S: Final = 5.0
"""A longer gap between two observations is a break: this process was stalled, and served no agent."""
ESTABLISHED_S: Final = 60.0
"""How long a leader must serve. An agent may have cached the former address of a server for 30 s."""
ESTABLISHED_S_PER_MEMBER: Final = 0.01
"""The servers accept returning agents one at a time. In simulation, 5,000 agents need up to 36 s (``tests/simulation/fleet``)."""
SILENCE_S: Final = 20.0
"""How long the leader's gossip and local role may both be absent. Gossip gives a local role the same time to restart."""
SYNC_S: Final = 60.0
"""A local role that has been connected for this long has replaced its results."""


class Witness:
    """Observes once a second, and makes the leader compare everything when a conclusion changes.

    ``has_own_local`` returns whether the local role of ``node``, this server, has a stream to this catalog.
    """

    def __init__(self, node: str, members: MemberTracker, leadership: LeadershipWatch, has_own_local: Callable[[], bool]) -> None:
        self._node = node
        self._members = members
        self._leadership = leadership
        self._has_own_local = has_own_local
        self._observed_at = -math.inf
        self._term: int | None = None
        """The term in which this server served as the leader at the last observation."""
        self._serving_since = math.inf
        self._heard_at = math.inf
        """When this server last had its gossip or its local role."""
        self._local_since = math.inf
        """Since when the local role has been connected without a break."""

    @property
    def is_established(self) -> bool:
        """Whether this server leads, and every agent has had time to connect."""
        needed_s = ESTABLISHED_S + ESTABLISHED_S_PER_MEMBER * len(self._members.members)
        return self._serves_without_break() and self._observed_at - self._serving_since >= needed_s

    @property
    def own_trust(self) -> Trust:
        """The trust in this server's own node. It applies only while gossip is down, when no tag describes the node."""
        if not self.is_established:
            return Trust.PENDING
        if self._observed_at - self._heard_at >= SILENCE_S:
            return Trust.OUTDATED
        return Trust.TRUSTED if self._observed_at - self._local_since >= SYNC_S else Trust.PENDING

    async def run(self) -> None:
        """Runs until cancelled."""
        before = False, Trust.PENDING
        while True:
            self._observe(asyncio.get_running_loop().time())
            if (conclusions := (self.is_established, self.own_trust)) != before:
                before = conclusions
                self._members.compare_all()
            await next_beat(INTERVAL_S)

    def _observe(self, now: float) -> None:
        if not self._serves_without_break():
            self._serving_since = self._heard_at = now
        self._observed_at, self._term = now, self._serving_term()
        has_local = self._has_own_local()
        self._local_since = min(self._local_since, now) if has_local else math.inf
        if has_local or self._members.is_current:
            self._heard_at = now

    def _serves_without_break(self) -> bool:
        """Whether this server has served as the leader since the last observation."""
        is_recent = asyncio.get_running_loop().time() - self._observed_at <= MAX_STALL_S
        return is_recent and self._term is not None and self._term == self._serving_term()

    def _serving_term(self) -> int | None:
        """Returns the current term if this server is the leader and its port works, and otherwise None."""
        current, own = self._leadership.current, self._members.members.get(self._node) if self._members.is_current else None
        is_unreachable = own is not None and any(each.kind == "unreachable" for each in troubles_in(own.tags))
        return current.term if current.is_leader and not is_unreachable else None
