"""Decides when a registered node that is missing from gossip's member list counts as failed. Pure: the caller passes the time.

Gossip forgets its members when it restarts, and a new member is not notified of those that failed long ago. A node can therefore be missing
from the list without any event. It may be alive and about to rejoin, so it counts as failed only after a grace period.

Every server keeps its own countdown, so a change of leader does not restart it.
"""

from collections.abc import Hashable, Iterable
from typing import Final

REJOIN_S: Final = 20.0
"""The grace period. Half of it must pass while a leader is known, because a server without one may have no network. The last half must pass
while gossip is continuously available, because a restarted gossip role knows no members at first."""
MAX_STEP_S: Final = 3.0
"""A longer gap between two ticks counts as only this long, because gossip was unavailable or this process was stalled."""


class Absences[K: Hashable]:
    """The remaining grace period of each missing node."""

    def __init__(self) -> None:
        self._left_s: dict[K, float] = {}
        self._last_tick_at = 0.0

    def tick(self, absent: Iterable[K], now: float, *, has_leader: bool, gossip_for_s: float) -> set[K]:
        """Advances the countdowns, and returns the nodes of ``absent`` whose grace period is over.

        Call it about once a second while gossip is responding. ``gossip_for_s`` is how long gossip has been continuously available.
        """
        step_s, self._last_tick_at = min(now - self._last_tick_at, MAX_STEP_S), now
        floor_s = 0.0 if has_leader else REJOIN_S / 2
        before, self._left_s = self._left_s, dict.fromkeys(absent, REJOIN_S)
        for key in before.keys() & self._left_s.keys():
            self._left_s[key] = max(before[key] - step_s, min(before[key], floor_s))
        if gossip_for_s < REJOIN_S / 2:
            return set()
        return {key for key, left_s in self._left_s.items() if left_s <= 0}
