"""The server that a hub prefers while nothing is wrong (docs/design/failover.md#voluntary-server-changes). Each hub decides alone. Pure.

Some hubs have a seat on the leader, where reads and writes take one hop less. The others rank the servers by rendezvous hashing, so a new
server gets its share of the fleet, and nobody else moves.
"""

from __future__ import annotations

import random
from collections.abc import Sequence

from rostra.common.model.rendezvous import rank
from rostra.views.limits import HubLimits


class Preference:
    def __init__(self, limits: HubLimits, rng: random.Random) -> None:
        self._limits, self._rng, self._lot, self._key = limits, rng, rng.random(), rng.randbytes(8)
        self._preferred, self._losses, self._due = "", 0, 0.0

    def rank(self, address: str) -> bytes:
        return rank(self._key, address)

    def wanted(self, now: float, addresses: Sequence[str], leader: str, population: int) -> str:
        """Returns the server that the hub should have by now; empty: any."""
        has_seat = leader in addresses and population and self._lot * population < self._limits.leader_seats
        if (preferred := leader if has_seat else min(addresses, key=self.rank, default="")) != self._preferred:
            self._preferred, self._losses, self._due = preferred, 0, now + self._rng.uniform(0.0, self._limits.rebalance_s)
        return preferred if now >= self._due else ""

    def lost(self, address: str, now: float) -> None:
        """The hub returns later each time: the server may be out of reach for this process only."""
        if address == self._preferred:
            self._losses = min(self._losses + 1, 3)
            self._due = now + self._limits.rebalance_s * 4**self._losses * self._rng.uniform(0.5, 1.0)
