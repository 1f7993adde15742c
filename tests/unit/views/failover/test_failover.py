"""The decisions of ``Failover``, on a clock that the test moves. ``tests/simulation/fleet`` shows what they do to a large fleet."""

import math
from collections import Counter

import pytest

from rostra.common.model.consistency import Contact
from rostra.views.failover.core import Demand, Reason, State
from tests.unit.views.failover.failover_agent import ACTIVE, FRESH, IDLE, LEADERLESS, TICK_S, Agent


def about(seconds: float):
    return pytest.approx(seconds, abs=3 * TICK_S)


@pytest.mark.ci
def test_a_fresh_server_is_kept() -> None:
    assert Agent().next_attempt_s() == math.inf


def test_a_silent_server_is_kept_until_another_has_answered() -> None:
    agent = Agent()
    agent.ask_in_vain()
    assert agent.next_attempt_s() == about(0.5)
    assert agent.failover.server == agent.home
    assert agent.answer(FRESH) == agent.failover.server != agent.home
    assert (agent.failover.reason, agent.failover.attempts) == (Reason.SILENT, {})


def test_without_a_request_a_report_may_be_a_second_late() -> None:
    agent = Agent()
    agent.report = None
    assert agent.next_attempt_s() == about(2.0)


def test_the_time_in_which_this_process_did_not_run_is_no_silence() -> None:
    agent = Agent()
    agent.report = None
    agent.now += 60.0
    agent.failover.on_stall(agent.now - 59.5, agent.now)
    assert agent.next_attempt_s() == about(1.5)


def test_a_server_that_speaks_again_is_kept_and_gets_more_time_for_a_while() -> None:
    agent, waited_s = Agent(), []
    for pause_s in (0, 0, 0, 9, 0):
        agent.ask_in_vain()
        waited_s.append(agent.next_attempt_s())
        agent.report, agent.demand = FRESH, ACTIVE
        agent.hear()
        assert (agent.failover.server, agent.failover.attempts) == (agent.home, {})
        agent.wait(pause_s)
    assert waited_s == [about(each) for each in (0.5, 1.0, 2.0, 2.0, 0.5)]


@pytest.mark.parametrize(
    ("demand", "beside_s"),
    [
        (Demand(has_waiters=True), 0.5),
        pytest.param(ACTIVE, 10.0, marks=pytest.mark.ci),
        pytest.param(Demand(is_idle=True, has_waiters=True), 10.0, marks=pytest.mark.ci),
    ],
)
def test_no_timer_ends_an_attempt_and_only_a_request_hurries_a_second(demand: Demand, beside_s: float) -> None:
    agent = Agent()
    agent.demand = demand
    agent.lose()
    assert agent.next_attempt_s() < 0.05
    assert agent.next_attempt_s() == about(beside_s)
    agent.wait(60.0)
    assert sorted(agent.failover.attempts) == agent.servers
    agent.servers.remove("b")
    agent.step()
    assert sorted(agent.failover.attempts) == ["a", "c"], "gossip ends it"


def test_the_state_names_what_the_hub_does() -> None:
    agent = Agent()
    states = [agent.failover.state]
    for event in (agent.ask_in_vain, agent.next_attempt_s, lambda: agent.answer(FRESH), agent.lose):
        event()
        states.append(agent.failover.state)
    assert states == [State.STAYING, State.STAYING, State.SUSPECTING, State.STAYING, State.SEARCHING]


@pytest.mark.ci
def test_the_only_server_is_kept_through_a_pause_but_not_counted_on() -> None:
    agent = Agent("a")
    agent.report = None
    assert agent.wait(60.0, lambda: agent.failover.is_lost) == about(3.0)
    assert agent.next_attempt_s() == math.inf
    agent.report = FRESH
    agent.hear()
    assert (agent.failover.server, agent.failover.is_lost) == ("a", False)


@pytest.mark.parametrize(("report", "after_s"), [(LEADERLESS, 1.0), (Contact(known_leader=True, last_contact_ms=2100), 1.9)])
def test_a_server_that_is_behind_is_left_without_any_request_and_loses_the_race(report: Contact, after_s: float) -> None:
    agent = Agent()
    agent.report = report
    agent.hear()
    assert agent.next_attempt_s() == about(after_s)
    agent.answer(Contact(applied_index=99))
    assert agent.failover.server == agent.home
    assert agent.answer(FRESH) == agent.failover.server
    assert (agent.failover.reason, agent.failover.is_exhausted) == (Reason.BEHIND, False)


def test_a_server_is_left_for_a_hindrance_only_if_that_lasts() -> None:
    agent, hindered = Agent(), Contact(known_leader=True, barrier_problem="it is catching up")
    for report in (hindered, hindered, FRESH) * 3:
        agent.report = report
        agent.wait(1.1, lambda: agent.failover.attempts)
        assert not agent.failover.attempts
    agent.report = hindered
    agent.hear()
    assert agent.next_attempt_s() == about(4.0)
    agent.answer(hindered)
    assert agent.failover.server == agent.home


def test_a_server_that_reports_but_does_not_answer_is_left_in_time() -> None:
    agent = Agent()
    agent.demand = Demand(has_waiters=True, oldest_request_at=agent.now)
    assert agent.next_attempt_s() == about(4.0)
    agent.answer(FRESH)
    assert (agent.failover.reason, agent.next_attempt_s()) == (Reason.LATE, about(4.0))


@pytest.mark.parametrize(("indexes", "moves_to"), [((10, 9), None), ((12, 11), 0), ((11, 12), 1)])
def test_without_a_leader_the_server_that_has_got_furthest_is_used_and_rounds_become_rare(indexes, moves_to) -> None:
    agent = Agent()
    agent.report = LEADERLESS
    agent.next_attempt_s()
    asked = [agent.answer(Contact(applied_index=index)) for index in indexes]
    assert agent.failover.server == (agent.home if moves_to is None else asked[moves_to])
    assert (agent.failover.attempts, agent.failover.is_exhausted) == ({}, True)
    for pause_s in (2.0, 4.0, 4.0):
        assert agent.next_attempt_s() == about(pause_s)
        agent.answer(LEADERLESS)
        agent.answer(LEADERLESS)


def test_the_last_server_is_used_although_it_has_no_leader_and_lags() -> None:
    agent = Agent()
    agent.lose()
    agent.next_attempt_s()
    last = agent.answer(Contact(applied_index=1))
    assert (agent.failover.server, agent.failover.is_exhausted) == ("", False)
    agent.answer(None)
    agent.wait(0.1)
    assert (agent.failover.server, agent.failover.is_exhausted) == (last, True)


@pytest.mark.ci
@pytest.mark.parametrize(("demand", "next_within_ms", "longest_s"), [(IDLE, 10_000, 18.0), (IDLE, 4000, 0.0), (ACTIVE, 10_000, 0.0)])
def test_idle_agents_of_a_busy_server_do_not_come_together(demand: Demand, next_within_ms: int, longest_s: float) -> None:
    waited_s = []
    for seed in range(20):
        agent = Agent(seed=seed)
        agent.demand, agent.report = demand, Contact(known_leader=True, next_within_ms=next_within_ms)
        agent.hear()
        agent.lose()
        waited_s.append(agent.next_attempt_s())
    assert min(waited_s) <= longest_s / 4 + 0.05
    assert longest_s * 0.75 <= max(waited_s) <= longest_s + 0.05


@pytest.mark.ci
@pytest.mark.parametrize("servers", ["abc", "abcde"])
def test_the_agents_of_a_lost_server_go_to_all_others_and_each_tries_them_all(servers: str) -> None:
    moves = Counter()
    for seed in range(200):
        agent, order = Agent(servers, seed), []
        agent.lose()
        for _ in servers:
            agent.wait(1.0, lambda agent=agent: agent.failover.attempts)
            order.append(agent.answer(None))
        assert (sorted(order), order[-1]) == (agent.servers, agent.home)
        moves[agent.home, order[0]] += 1
    assert len(moves) == len(servers) * (len(servers) - 1)


@pytest.mark.ci
@pytest.mark.parametrize("response", [FRESH, LEADERLESS, None])
def test_a_move_to_the_leader_is_made_only_when_that_has_answered(response: Contact | None) -> None:
    agent = Agent(population=3)
    leader = next(each for each in agent.servers if each != agent.home)
    agent.report = Contact(known_leader=True, leader_address=leader)
    assert agent.next_attempt_s() <= 11.0
    agent.wait(30.0)
    assert (agent.failover.server, list(agent.failover.attempts)) == (agent.home, [leader])
    agent.answer(response)
    assert (agent.failover.server, agent.failover.attempts) == (leader if response is FRESH else agent.home, {})
    assert agent.next_attempt_s() >= 20.0
