"""Chooses the server that a hub prefers while all servers are healthy.

Each process has one hub, which receives catalog data from one server. Each hub decides alone, and this module does no I/O. A few randomly
chosen hubs prefer the leader, where reads and writes take one hop less. The others rank the servers by rendezvous hashing, so a new server
gets its share of the hubs, and no other hub moves.
"""

import random
from collections.abc import Sequence

from rostra.common.model.rendezvous import rank
from rostra.views.limits import HubLimits


class Preference:
    """The preferred server of one hub, and the time from which the hub should use it."""

    def __init__(self, limits: HubLimits, rng: random.Random) -> None:
        self._limits = limits
        self._rng = rng
        self._leader_draw = rng.random()
        """A random number from 0 to 1. The hubs with the lowest numbers prefer the leader."""
        self._hash_key = rng.randbytes(8)
        """This hub's key for rendezvous hashing."""
        self._preferred = ""
        self._losses = 0
        """How often the hub has lost the preferred server; at most 3."""
        self._move_at = 0.0
        """When the hub should move to the preferred server. Randomized, so that the hubs do not all move together."""

    def rank(self, address: str) -> bytes:
        return rank(self._hash_key, address)

    def preferred_server(self, now: float, addresses: Sequence[str], leader: str, population: int) -> str:
        """Returns the address of the preferred server, or an empty string if any server will do for now. ``population`` is roughly the
        number of hubs in the cluster."""
        prefers_leader = leader in addresses and population and self._leader_draw * population < self._limits.leader_connections
        if (preferred := leader if prefers_leader else min(addresses, key=self.rank, default="")) != self._preferred:
            self._preferred, self._losses, self._move_at = preferred, 0, now + self._rng.uniform(0.0, self._limits.rebalance_s)
        return preferred if now >= self._move_at else ""

    def on_server_lost(self, address: str, now: float) -> None:
        """Delays the return to the preferred server, longer after each loss: the server may be unreachable only from this process."""
        if address == self._preferred:
            self._losses = min(self._losses + 1, 3)
            self._move_at = now + self._limits.rebalance_s * 4**self._losses * self._rng.uniform(0.5, 1.0)
