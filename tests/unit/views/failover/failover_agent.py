"""Drives a ``Failover`` on a clock that the test moves."""

import math
import random

from rostra.common.model.consistency import Contact
from rostra.views.failover.core import Demand, Failover
from rostra.views.limits import HubLimits

FRESH = Contact(known_leader=True, applied_index=10)
LEADERLESS = Contact(applied_index=10)
IDLE, ACTIVE = Demand(is_idle=True), Demand()
TICK_S = 0.01


class Agent:
    """It has a fresh server, ``home``. That reports ``report`` each second, unless it is None."""

    def __init__(self, servers="abc", seed=0, population=0, **limits) -> None:
        self.failover = Failover(HubLimits(**limits), random.Random(seed))
        self.servers, self.population = list(servers), population
        self.now, self.demand, self.report = 100.0, ACTIVE, FRESH
        self.step()
        self.home = self.answer(FRESH)
        self.hear()

    def step(self) -> None:
        while self.failover.step(self.now, self.servers, self.population, self.demand) <= self.now:
            pass

    def hear(self) -> None:
        self.failover.on_message(self.now)
        self.failover.on_report(self.report, self.now)
        self.step()

    def wait(self, seconds: float, until=lambda: False) -> float:
        began = self.now
        while self.now < began + seconds and not until():
            self.now += TICK_S
            if self.report and self.failover.server and self.now >= self.failover.heard_at + 1.0:
                self.hear()
            self.step()
        return self.now - began

    def next_attempt_s(self) -> float:
        """Infinite if none begins within a minute."""
        before = set(self.failover.attempts)
        waited_s = self.wait(60.0, lambda: self.failover.attempts.keys() - before)
        return waited_s if waited_s < 60.0 else math.inf

    def answer(self, report: Contact | None) -> str:
        """Ends the newest attempt; None: with a failure."""
        *_, address = self.failover.attempts
        if report is None:
            self.failover.on_stream_failed(address, self.now)
        else:
            self.failover.on_first_report(address, report)
        self.step()
        return address

    def ask_in_vain(self) -> None:
        self.report, self.demand = None, Demand(has_waiters=True, barrier_sent_at=self.now, oldest_request_at=self.now)

    def lose(self) -> None:
        self.failover.on_stream_failed(self.failover.server, self.now)
        self.step()
