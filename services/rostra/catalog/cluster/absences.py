"""Decides when gossip has had enough time to hear of a node. Pure: the caller passes the time.

Gossip forgets its members when it restarts, and does not tell a new member of those that failed long ago. So a node can be absent from the
member list without any event. It may be alive and about to rejoin, and is taken for failed only after a wait.

Every server counts for itself, so a change of leader does not start the wait again.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable
from typing import Final, Generic, TypeVar

REJOIN_S: Final = 20.0
"""The wait. Half of it must pass while a leader is known, since a server without one may have no network. The last half must pass without
a break of gossip, since a restarted gossip knows nobody at first."""
MAX_STEP_S: Final = 3.0
"""A longer time between two looks counts as this long: gossip was away, or this process stood still."""

K = TypeVar("K", bound=Hashable)


class Absences(Generic[K]):
    """The time that each absent node has left."""

    def __init__(self) -> None:
        self._left_s: dict[K, float] = {}
        self._looked_at = 0.0

    def look(self, absent: Iterable[K], now: float, *, has_leader: bool, gossip_for_s: float) -> set[K]:
        """Returns those of ``absent`` whose time is over. Call it about once a second while gossip answers. ``gossip_for_s``: how long
        gossip has answered without a break."""
        step_s, self._looked_at = min(now - self._looked_at, MAX_STEP_S), now
        least_s = 0.0 if has_leader else REJOIN_S / 2
        before, self._left_s = self._left_s, dict.fromkeys(absent, REJOIN_S)
        for key in before.keys() & self._left_s.keys():
            self._left_s[key] = max(before[key] - step_s, min(before[key], least_s))
        if gossip_for_s < REJOIN_S / 2:
            return set()
        return {key for key, left_s in self._left_s.items() if left_s <= 0}
