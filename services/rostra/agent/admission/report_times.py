"""When a running node asks at an admission port (docs/design/admission.md#members). Pure."""

from __future__ import annotations

import random
from collections.abc import Set
from typing import Final

SHORTEST_PAUSE_S: Final = 0.5
LONGEST_PAUSE_S: Final = 15.0
SEARCH_PAUSE_S: Final = 4.0
"""The longest pause of a client that waits for its lost servers, unless the size of the cluster demands more."""
LONGEST_DOUBT_S: Final = 60.0
REPORTS_PER_S: Final = 100
"""What one admission port takes. Clients spread their reports so that all together stay near it."""
JOINING_CLIENTS: Final = 30
"""So many clients of a cluster join the servers that they have found. Gossip tells the others."""


class ReportTimes:
    """Times are in seconds of a monotonic clock. ``members`` is the size of the cluster; 0 for a server, which need not give way."""

    def __init__(self, rng: random.Random) -> None:
        self.members = 0
        self.is_owed = True
        """A report is due until one succeeds: at the start, and to confirm new secrets."""
        self.may_be_cut_off = False
        """Gossip shows at least as many failed servers as living ones."""
        self._rng = rng
        self._living: Set[str] = frozenset()
        """The names of the living servers at the last look."""
        self._not_before = 0.0
        self._pause_s = SHORTEST_PAUSE_S
        self._news_at: float | None = None
        self._doubt_s = 0.0
        """Tags can be forged. Each report that a tag has caused in vain doubles the wait before the next."""

    def see_living(self, names: Set[str], now: float) -> None:
        """Notes the living servers, to find those that have come."""
        if names - self._living:
            self.server_came(now)
        self._living = names

    def see_servers(self, living: int, failed: int, now: float) -> None:
        """A node that may be cut off owes a report. The servers in its sight may be removed meanwhile, and then never announce the new
        secrets. One answer is enough, because only a server with a current log answers."""
        was_cut_off, self.may_be_cut_off = self.may_be_cut_off, failed >= max(living, 1)
        if self.may_be_cut_off and not was_cut_off:
            self.is_owed = True
            self._not_before = max(self._not_before, now + self._spread_s())  # all clients lose the servers together

    def is_due(self, now: float, *, has_need: bool, has_news: bool) -> bool:
        """``has_need``: the certificate is due, or no server is in sight. ``has_news``: a tag shows a later epoch."""
        if not has_news:
            self._news_at = None
        elif self._news_at is None:
            self._news_at = now + self._doubt_s + self._spread_s()
        is_wanted = self.is_owed or has_need or (self._news_at is not None and now >= self._news_at)
        if not is_wanted:
            self._pause_s = SHORTEST_PAUSE_S
        return is_wanted and now >= self._not_before

    def answered(self, now: float, *, has_learned: bool) -> None:
        """``has_learned``: the response had another epoch, which the node now confirms."""
        if has_learned:
            self._doubt_s, self._pause_s, self._not_before = 0.0, SHORTEST_PAUSE_S, now
        else:
            if self._news_at is not None and not self.is_owed:
                self._doubt_s = min(2 * self._doubt_s + 1, LONGEST_DOUBT_S)
            self._pause(now)
        self.is_owed, self._news_at = has_learned, None

    def failed(self, now: float) -> None:
        self._pause(now)

    def found_no_cluster(self, now: float) -> None:
        """Like ``failed``, for a client whose servers are lost. It is out of service until a report succeeds, so its pauses stay short."""
        pause_s = max(min(self._pause_s, SEARCH_PAUSE_S), 2 * self.members / REPORTS_PER_S)
        self._pause(now)
        self._not_before = now + pause_s * self._rng.uniform(0.5, 1.0)

    def is_chosen_to_join(self) -> bool:
        """Whether this client joins servers that have answered, but that gossip does not show. A join costs a server far more than a
        report."""
        return self._rng.random() * self.members < JOINING_CLIENTS

    def server_came(self, now: float) -> None:
        """Shortens the pause after a failure."""
        self._not_before = min(self._not_before, now + SHORTEST_PAUSE_S + self._spread_s())

    def _pause(self, now: float) -> None:
        self._not_before = now + self._pause_s * self._rng.uniform(0.5, 1.0)
        self._pause_s = min(2 * self._pause_s, max(LONGEST_PAUSE_S, 2 * self.members / REPORTS_PER_S))

    def _spread_s(self) -> float:
        return self._rng.uniform(0, self.members / REPORTS_PER_S)
