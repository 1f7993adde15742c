"""The decisions of ``HomeFailover``, on a clock that the test moves."""

import math
import random

import pytest
from msgspec.structs import replace

from rostra.views.failover.core import Demand, Reason
from rostra.views.failover.home_failover import HomeFailover
from rostra.views.limits import HubLimits
from tests.unit.views.failover.failover_agent import ACTIVE, FRESH, IDLE, LEADERLESS, Agent


class Service(Agent):
    def __init__(self, seed=0):
        self.failover = HomeFailover(HubLimits(), random.Random(seed), "home")
        self.servers, self.population = ["b", "home", "c"], 0
        self.now, self.demand, self.report = 100.0, ACTIVE, FRESH
        self.step()
        self.answer(FRESH)
        self.hear()

    def fall_back(self):
        self.report = None
        self.next_attempt_s()
        self.answer(FRESH)
        self.report = FRESH
        self.hear()


@pytest.mark.parametrize("seed", range(8))
def test_it_starts_and_stays_at_its_own_catalog(seed):
    service = Service(seed)
    assert (service.failover.server, service.next_attempt_s()) == ("home", math.inf)


@pytest.mark.parametrize(("report", "reason"), [(None, Reason.SILENT), (LEADERLESS, Reason.BEHIND)])
def test_it_outlasts_a_short_fault_but_leaves_within_the_hold_time(report, reason):
    service = Service()
    service.demand = Demand(has_waiters=True, barrier_sent_at=service.now + 0.2, oldest_request_at=service.now)
    service.report = report
    assert 3.5 < service.next_attempt_s() < 5
    assert service.answer(FRESH) == service.failover.server != "home"
    assert service.failover.reason is reason, "a late response alone would not end the blocking calls"


def test_an_idle_service_leaves_within_ten_seconds_after_the_leaders_consensus_hangs():
    service, detection_s, interval_s = Service(), 3, 4
    service.demand, service.report = IDLE, replace(FRESH, barrier_problem="no consensus", next_within_ms=1000 * interval_s)
    service.hear()
    assert 1 < service.next_attempt_s() < 9 - detection_s - interval_s


def test_it_returns_promptly_after_a_long_outage_even_with_many_topics():
    service = Service()
    service.fall_back()
    service.demand = Demand(may_rebalance=False)
    for report in [None, LEADERLESS, replace(FRESH, applied_index=3)] * 5 + [FRESH]:
        assert service.failover.server != "home"
        assert 0.5 < service.next_attempt_s() < 2
        assert service.answer(report) == "home"
    assert (service.failover.server, service.failover.reason) == ("home", Reason.CHOICE)


def test_it_returns_to_a_shorter_log_that_has_its_own_leader():
    service = Service()
    service.fall_back()
    service.next_attempt_s()
    service.answer(replace(FRESH, applied_index=3, leader_address="recovered"))
    assert service.failover.server == "home"


def test_it_stays_away_longer_from_a_catalog_that_only_responds_late():
    service = Service()
    service.demand = Demand(has_waiters=True, oldest_request_at=service.now)
    service.next_attempt_s()
    service.answer(FRESH)
    service.demand = ACTIVE
    assert 9 < service.next_attempt_s() < 11


def test_servers_behind_a_firewall_do_not_delay_a_restarted_catalog():
    service = Service()
    service.lose()
    for _ in range(20):
        assert service.wait(5, lambda: "home" in service.failover.attempts) < 0.6
        assert service.failover.is_exhausted, "cached responses would wait"
        service.failover.on_stream_failed("home", service.now)
    assert service.failover.attempts.keys() == {"b", "c"}


def test_without_a_quorum_it_keeps_its_own_copy_and_finds_the_next_leader_soon():
    service = Service()
    service.report = LEADERLESS
    service.next_attempt_s()
    for _ in range(5):
        service.answer(replace(LEADERLESS, applied_index=99))
        service.answer(replace(LEADERLESS, applied_index=99))
        assert service.failover.server == "home"
        assert service.next_attempt_s() < 1.5


@pytest.mark.parametrize(("index", "returns"), [(10, True), (9, False)])
def test_without_a_quorum_it_returns_only_to_a_copy_that_is_as_new(index, returns):
    service = Service()
    service.fall_back()
    service.report = LEADERLESS
    service.hear()
    service.next_attempt_s()
    for _ in range(4):
        service.wait(2, lambda: service.failover.attempts)
        service.answer(replace(LEADERLESS, applied_index=index))
    assert (service.failover.server == "home") is returns
