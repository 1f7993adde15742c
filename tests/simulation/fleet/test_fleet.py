"""A fleet survives the loss of a server. These are a few scenarios; ``python -m tests.simulation.fleet`` runs all."""

import math
from dataclasses import replace

import pytest

from .rules import WITHOUT
from .scenarios import Outcome, Scenario, seeds, simulate

KILL, HANG, START = Scenario(5000, "kill", slowness=2), Scenario(5000, "hang", "leader", slowness=2), Scenario(5000, "start")
ONE_IS_LOST = (KILL, HANG, Scenario(900, "stall8", slowness=3), START)
ONE_IS_CUT_OFF = (Scenario(50, "cut", "leader"), Scenario(5000, "cut"))


def with_seeds(scenarios: tuple[Scenario, ...]) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("scenario", [replace(each, seed=seed) for each in scenarios for seed in seeds()], ids=str)


def is_good(outcome: Outcome) -> bool:
    return outcome.failed_reads < 0.01 and outcome.settled_s <= 30 and not outcome.needless_elections


@with_seeds(ONE_IS_LOST)
def test_reads_go_on_while_many_agents_need_a_server(scenario: Scenario) -> None:
    outcome = simulate(scenario)
    assert is_good(outcome), outcome


@with_seeds(ONE_IS_CUT_OFF)
def test_the_agents_of_a_server_that_is_cut_off_soon_see_a_change(scenario: Scenario) -> None:
    outcome = simulate(scenario)
    assert 0 < outcome.active_sees_s <= 5, outcome
    assert 0 < outcome.idle_sees_s <= 15, outcome
    assert is_good(outcome), outcome


def test_a_fleet_settles_when_its_servers_return() -> None:
    outcome = simulate(Scenario(50, "majority"))
    assert is_good(replace(outcome, failed_reads=0.0)), outcome  # reads fail until the election


def test_one_restored_server_takes_a_whole_fleet_without_losing_its_leader() -> None:
    outcome = simulate(Scenario(5000, "restore"))
    assert is_good(replace(outcome, failed_reads=0.0)), outcome


def test_a_slow_restored_server_needs_the_fleet_to_come_gradually() -> None:
    scenario = Scenario(2000, "restore", move_cost=4.5)
    assert simulate(scenario).settled_s < math.inf
    assert simulate(replace(scenario, without="gradual-switch")).settled_s == math.inf


@pytest.mark.parametrize("rule", [rule for rule in WITHOUT if rule != "gradual-switch"])
def test_a_fleet_fails_without_the_rule(rule: str) -> None:
    """With it, each of these scenarios is good."""
    scenario = {"spread": KILL, "one-attempt": START}.get(rule, HANG)
    assert not is_good(simulate(replace(scenario, without=rule)))


def test_a_seed_replays_its_run() -> None:
    scenario = Scenario(20, "hang", "leader")
    assert simulate(scenario) == simulate(scenario) != simulate(replace(scenario, seed=1))
