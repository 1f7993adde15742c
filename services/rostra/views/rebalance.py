"""Moves a fair share of the fleet to a new server. Each process decides for itself, without coordination.

With ``n`` known servers, a process moves to a new one with probability ``1 / n``, after a random pause. The new server thus gets its share,
the others keep theirs, and a server that returns does not get all connections at once. Pure.
"""

from __future__ import annotations

import random
from collections.abc import Sequence


class Rebalance:
    """The decision of one process. ``spread_s`` is the longest pause before a move."""

    def __init__(self, rng: random.Random, spread_s: float) -> None:
        self._rng = rng
        self._spread_s = spread_s
        self._known: frozenset[str] = frozenset()
        self._target = ""
        self._due = 0.0

    def choose_server(self, addresses: Sequence[str], current: str, now: float) -> str:
        """Returns the address to move to now; empty: stay. ``addresses`` are the servers that are known now. Those of the first call do not
        count as new."""
        came = [address for address in addresses if address not in self._known and address != current]
        if self._known and came and self._rng.random() < len(came) / len(addresses):
            self._target, self._due = self._rng.choice(came), now + self._rng.uniform(0.0, self._spread_s)
        self._known = frozenset(addresses) or self._known
        if not self._target or now < self._due:
            return ""
        target, self._target = self._target, ""
        return target if target in self._known and target != current else ""
