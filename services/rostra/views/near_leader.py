"""Decides whether this process connects to the leader. In a small cluster every process does, because default reads and writes then take
one hop instead of two.

Each process decides for itself, without coordination. With ``n`` known processes, the probability of a seat on the leader is ``seats / n``.
The leader of a large fleet therefore has its normal share of processes and about ``seats`` more. A process moves after a random pause, and
moves again when another server becomes the leader. After it lost a leader, or could not reach it, the pauses become longer and longer: the
leader may be cut off from this process only. Pure.

The leader's address is only a hint. Barriers and writes are correct on any server, because a follower asks the leader.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import Final

LONGEST_PAUSE_S: Final = 600.0


class NearLeader:
    """The seat of one process. ``spread_s`` is the longest pause before it moves to a leader that it has not lost before."""

    def __init__(self, rng: random.Random, seats: int, spread_s: float) -> None:
        self._rng = rng
        self._lot = rng.random()
        self._seats = seats
        self._spread_s = spread_s
        self._leader = ""
        self._losses = 0
        self._due = 0.0

    def has_seat(self, population: int) -> bool:
        """Whether this process has a seat on the leader, if ``population`` processes are known. 0 means unknown; then no process has
        one."""
        return population > 0 and self._lot * population < self._seats

    def choose_server(self, leader: str, addresses: Sequence[str], current: str, population: int, now: float) -> str:
        """Returns the address to move to now; empty: stay. ``leader`` is empty while none is known."""
        if not leader or leader not in addresses or not self.has_seat(population):
            return ""
        if leader != self._leader:
            self._leader, self._losses = leader, 0
            self._due = now + self._rng.uniform(0.0, self._spread_s)
        return leader if leader != current and now >= self._due else ""

    def lost(self, address: str, now: float) -> None:
        """Takes note that the server at ``address`` failed or could not be reached."""
        if address == self._leader:
            self._losses = min(self._losses + 1, 16)
            longest_s = min(LONGEST_PAUSE_S, self._spread_s * 4**self._losses)
            self._due = now + longest_s * self._rng.uniform(0.5, 1.0)
