"""Schedules a running node's reports (docs/design/admission.md#members). The module performs no I/O and reads no clock.

A *report* is a request to a server's admission port for the node's current credentials. It also confirms the *epoch*, the generation number
of the cluster secrets that the node holds. Servers announce their epoch in a gossip tag. Retries back off, and clients add a random delay
that grows with the cluster, so that they do not overload the port.
"""

import random
from collections.abc import Set
from typing import Final

MIN_PAUSE_S: Final = 0.5
MAX_PAUSE_S: Final = 15.0
MAX_SEARCH_PAUSE_S: Final = 4.0
"""The longest pause of a client that has lost all servers. A large cluster raises it."""
MAX_TAG_DELAY_S: Final = 60.0
REPORTS_PER_S: Final = 100
"""The capacity of one admission port. Clients spread their reports so that their total stays near this rate."""
JOINING_CLIENTS: Final = 30
"""About how many clients join the gossip of servers that they have rediscovered. The other clients learn of them through gossip."""


class ReportSchedule:
    """Decides when the next report is due. All times are seconds on a monotonic clock."""

    def __init__(self, rng: random.Random) -> None:
        self.members = 0
        """The number of members in the cluster, which scales the delays. It stays 0 on a server, whose reports are not spread."""
        self.is_report_pending = True
        """Whether a report is due until one succeeds, for example at startup or to confirm new secrets."""
        self.may_be_partitioned = False
        """Whether gossip shows at least as many failed servers as live ones."""
        self._rng = rng
        self._live_servers: Set[str] = frozenset()
        """The names of the live servers at the last update."""
        self._not_before = 0.0
        """The earliest time for the next report."""
        self._pause_s = MIN_PAUSE_S
        """The next back-off pause."""
        self._tag_report_at: float | None = None
        """When the report that a gossip tag has triggered is due, or None."""
        self._tag_delay_s = 0.0
        """The extra delay before reacting to a gossip tag. Tags can be forged, so each needless report that a tag causes doubles it."""

    def update_live_servers(self, names: Set[str], now: float) -> None:
        """Records the names of the live servers, and shortens the current pause if one of them is new."""
        if names - self._live_servers:
            self.on_new_server(now)
        self._live_servers = names

    def update_server_counts(self, live: int, failed: int, now: float) -> None:
        """Schedules a report when the numbers of live and failed servers suggest that this node has become partitioned.

        The servers that it still sees may have been removed meanwhile, and would then never announce new secrets. One response is enough,
        because only a server with a current log responds.
        """
        was_partitioned, self.may_be_partitioned = self.may_be_partitioned, failed >= max(live, 1)
        if self.may_be_partitioned and not was_partitioned:
            self.is_report_pending = True
            self._not_before = max(self._not_before, now + self._jitter_s())  # all clients lose the servers together

    def is_due(self, now: float, *, needs_report: bool, sees_newer_epoch: bool) -> bool:
        """Whether to send a report now.

        ``needs_report`` means that the certificate is due for renewal, or that gossip shows no server. ``sees_newer_epoch`` means that a
        server's gossip tag shows a later epoch.
        """
        if not sees_newer_epoch:
            self._tag_report_at = None
        elif self._tag_report_at is None:
            self._tag_report_at = now + self._tag_delay_s + self._jitter_s()
        is_wanted = self.is_report_pending or needs_report or (self._tag_report_at is not None and now >= self._tag_report_at)
        if not is_wanted:
            self._pause_s = MIN_PAUSE_S
        return is_wanted and now >= self._not_before

    def on_success(self, now: float, *, has_new_epoch: bool) -> None:
        """Records a successful report. If the response had a new epoch (``has_new_epoch``), another report is due immediately to confirm
        it."""
        if has_new_epoch:
            self._tag_delay_s, self._pause_s, self._not_before = 0.0, MIN_PAUSE_S, now
        else:
            if self._tag_report_at is not None and not self.is_report_pending:
                self._tag_delay_s = min(2 * self._tag_delay_s + 1, MAX_TAG_DELAY_S)
            self._back_off(now)
        self.is_report_pending, self._tag_report_at = has_new_epoch, None

    def on_failure(self, now: float) -> None:
        self._back_off(now)

    def on_search_failure(self, now: float) -> None:
        """Records the failed report of a client that has lost all servers. Its pauses stay short, as it is out of service until one
        succeeds."""
        pause_s = max(min(self._pause_s, MAX_SEARCH_PAUSE_S), 2 * self.members / REPORTS_PER_S)
        self._back_off(now)
        self._not_before = now + pause_s * self._rng.uniform(0.5, 1.0)

    def is_chosen_to_join(self) -> bool:
        """Randomly decides whether this client joins servers that responded to a report, but that gossip does not show.

        Only a few clients do, because a join costs a server far more than a report.
        """
        return self._rng.random() * self.members < JOINING_CLIENTS

    def on_new_server(self, now: float) -> None:
        """Shortens the current pause, because a new server may be able to respond."""
        self._not_before = min(self._not_before, now + MIN_PAUSE_S + self._jitter_s())

    def _back_off(self, now: float) -> None:
        self._not_before = now + self._pause_s * self._rng.uniform(0.5, 1.0)
        self._pause_s = min(2 * self._pause_s, max(MAX_PAUSE_S, 2 * self.members / REPORTS_PER_S))

    def _jitter_s(self) -> float:
        return self._rng.uniform(0, self.members / REPORTS_PER_S)
