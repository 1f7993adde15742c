"""The failover rules for a dns, gateway or local role that runs as a separate process on a server
(docs/design/views.md#a-servers-own-services).

Such a process prefers its *home*, the catalog of the same server, and uses other servers only while home is faulty. This module overrides
the rules in ``core``, and does no I/O.

A *report* is the heartbeat in which a server says how fresh its state is. A server is *fresh* if it knows a leader, has heard from it
recently, and can serve reads. An *attempt* is a trial stream to another server. The server in use is *suspect* if it is silent (a report is
overdue), behind (its reports show a fault) or late (a request has waited too long). In the state ``STAYING`` it is not suspect, and the
only possible move is the return home.
"""

import math
import random
from collections.abc import Mapping, Sequence

from rostra.common.model.consistency import Contact
from rostra.common.role_clients.messages import REPORT_S
from rostra.views.failover.core import Attempt, Demand, Failover, Reason, State
from rostra.views.limits import HubLimits


class HomeFailover(Failover):
    """Uses the catalog at ``home`` whenever it is fresh.

    It fails over later than a client agent, because a move closes the streams of applications. It searches faster, because a cluster has
    too few such processes to overload a server.
    """

    def __init__(self, limits: HubLimits, rng: random.Random, home: str) -> None:
        super().__init__(limits, rng)
        self._home = home
        self._needed_index = 0
        """The applied index of ``server`` when the last attempt to return home started. Home must have reached it."""

    def on_first_report(self, address: str, report: Contact) -> None:
        super().on_first_report(address, report)
        is_returning_home = self.state is State.STAYING and report.leader_address == self._report.leader_address
        # a restarted catalog knows the leader before it has loaded the log
        if is_returning_home and report.applied_index < self._needed_index:
            self.attempts[address].is_fresh = False

    def step(self, now: float, addresses: Sequence[str], population: int, demand: Demand) -> float:
        next_at = super().step(now, addresses, population, demand)
        # Always report that no other server is left to try. A firewall may drop the packets to the other servers, so neither the use of
        # cached responses nor the return to a restarted home may wait for them.
        self.is_exhausted, self.has_alternative = True, False
        if self._home in (self.server, *self.attempts):
            return next_at
        if self.server:
            return min(next_at, now + REPORT_S)
        if now < self._pause_until:
            return min(next_at, self._pause_until)
        self.attempts[self._home] = Attempt(now)
        return next_at

    def _silence_s(self, demand: Demand) -> float:
        """Returns how long a report may be overdue: as long as a server may wait for an election."""
        return self._limits.election_s

    def _grace_s(self, report: Contact) -> float:
        """Returns how long a reported fault is tolerated. That is shorter if reports are infrequent, because the fault may be seconds old.
        Only the loss of the leader is reported immediately."""
        return 1.5 * REPORT_S if report.next_within_ms and report.known_leader else self._limits.election_s

    def _parallel_attempt_delay_s(self, demand: Demand) -> float:
        return self._timeout_s(demand)

    def _back_off(self) -> None:
        """Does nothing: the timeouts do not grow after a suspicion."""

    def _rank(self, address: str) -> bytes:
        return b"" if address == self._home else super()._rank(address)

    def _next_suspicion(self, now: float, demand: Demand) -> tuple[float, Reason]:
        """Returns when the server becomes suspect, and the most severe reason that applies, because all three reasons have the same
        timeout."""
        suspect_at, reason = super()._next_suspicion(now, demand)
        if self.is_lost:
            return suspect_at, Reason.SILENT
        return suspect_at, reason if self._behind_at is None else max(reason, Reason.BEHIND)

    def _due_rebalance_target(self, now: float, addresses: Sequence[str], population: int, demand: Demand) -> str:
        """Returns ``home`` if it is time to try it again. The pause is longer after a late response, because no report shows when that
        fault is over."""
        pause_s = self._limits.rebalance_s if self.reason is Reason.LATE else REPORT_S
        self._needed_index = self._report.applied_index
        return self._home if now >= self._used_at.get(self._home, -math.inf) + pause_s else ""

    def _least_behind(self, responses: Mapping[str, int]) -> str:
        """Returns the server to move to if none is fresh. Prefers home, because operators save and compare each server's own copy during a
        loss of quorum."""
        if self.server == self._home and self.reason is not Reason.SILENT:
            return ""
        if self._home in responses and (not self.server or responses[self._home] >= self._report.applied_index):
            return self._home
        return super()._least_behind(responses)
