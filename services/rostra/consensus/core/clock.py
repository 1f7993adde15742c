"""The timestamps of log entries (docs/design/consensus.md#time), and the comparison of the servers' wall clocks.

The log has two notions of time. An entry's *time* works like a stopwatch: it is the time of the previous entry, plus what has elapsed since
on a monotonic clock. Only a new log takes it from the wall clock. The *date* is the leader's wall clock. A no-op entry records the date,
which then advances with the time until the next no-op.

Entries have no individual dates, because that would require a new log format.
"""

from typing import Final

from rostra.consensus.core.model import PeerId

STEP_NS: Final = 10**9
"""A wall clock that has shifted by this much relative to the log's time is considered to have been set."""
COMPARE_S: Final = 1.0
FRESH_S: Final = 3.0
"""How long a peer's clock reading stays valid."""


class LogClock:
    """The source of the time for new entries. It never runs ahead of real time, so no duration expires early: time that this server has not
    observed, such as its own downtime, is left out."""

    def __init__(self, time_ns: int, now: float) -> None:
        self._time_ns = time_ns
        self._at = now
        self._date_lead_ns: int | None = None

    def set(self, time_ns: int, now: float) -> None:
        """Continues from the time of the log's last entry. Call it only for entries from other servers: appending an own entry takes time,
        which would be lost."""
        self._time_ns, self._at = time_ns, now

    def time_ns(self, now: float) -> int:
        """Returns the time for an entry that is created ``now``."""
        return self._time_ns + max(0, round((now - self._at) * 1e9))

    def state_date(self, wall_ns: int, now: float) -> int:
        """Returns the time for a no-op that records the date ``wall_ns``."""
        if not self._time_ns:
            self.set(wall_ns, now)
        time_ns = self.time_ns(now)
        self._date_lead_ns = wall_ns - time_ns
        return time_ns

    def forget_date(self) -> None:
        """Forgets the recorded date, because the last no-op may not be in the log."""
        self._date_lead_ns = None

    def needs_date(self, wall_ns: int, now: float) -> bool:
        """Whether the date of the log may differ from this wall clock."""
        return self._date_lead_ns is None or abs(wall_ns - self.time_ns(now) - self._date_lead_ns) > STEP_NS


class WallClocks:
    """This server's wall clock, and how it compares with those of the other servers.

    Followers report their clocks to the leader, which sends back the median. So only a server whose clock is the outlier finds a
    difference.

    ``wall_ns`` is 0 until the first ``read``. ``lead_s`` is how far this clock is ahead of the median, or None if that is unknown.
    """

    def __init__(self) -> None:
        self.wall_ns = 0
        self.lead_s: float | None = None
        self._peer_leads: dict[PeerId, tuple[float, float]] = {}
        self._compare_at = 0.0

    @property
    def own_ms(self) -> int:
        """This server's wall clock, which a follower reports to the leader."""
        return max(0, self.wall_ns // 10**6)

    @property
    def agreed_ms(self) -> int:
        """The median clock, which the leader sends to the followers."""
        return max(0, self.own_ms - round((self.lead_s or 0.0) * 1000))

    def on_peer_clock(self, peer: PeerId, clock_ms: int, now: float) -> None:
        """Records the clock in a peer's message. 0 means that the peer's version does not send its clock."""
        self._peer_leads[peer] = (self.wall_ns / 1e9 - clock_ms / 1e3 if clock_ms else 0.0, now)

    def read(self, wall_ns: int, now: float, leader: PeerId | None, *, leads: bool) -> None:
        """Records the current wall clock, and updates ``lead_s`` once every ``COMPARE_S``."""
        self.wall_ns = wall_ns
        if now < self._compare_at:
            return
        self._compare_at = now + COMPARE_S
        self._peer_leads = {peer: (lead_s, at) for peer, (lead_s, at) in self._peer_leads.items() if now - at < FRESH_S}
        if leads:
            leads_s = sorted([0.0, *(lead_s for lead_s, _ in self._peer_leads.values())])
            self.lead_s = min(leads_s[(len(leads_s) - 1) // 2], leads_s[len(leads_s) // 2], key=abs)
        else:
            self.lead_s = self._peer_leads[leader][0] if leader in self._peer_leads else None
