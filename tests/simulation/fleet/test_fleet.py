"""A fleet survives the loss of a server. These are a few scenarios; ``python -m tests.simulation.fleet`` runs all."""

from __future__ import annotations

from dataclasses import replace

import pytest

from .scenarios import Outcome, Scenario, seeds, simulate

pytestmark = pytest.mark.long

ONE_IS_LOST = (
    Scenario(5000, "kill", slowness=2),
    Scenario(5000, "hang", "leader", slowness=2),
    Scenario(900, "stall8", slowness=3),
)
ONE_IS_CUT_OFF = (Scenario(50, "cut", "leader"), Scenario(5000, "cut"))
ALL_COME_AT_ONCE = (Scenario(5000, "start", slowness=2), Scenario(50, "majority"))


def with_seeds(scenarios: tuple[Scenario, ...]) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("scenario", [replace(each, seed=seed) for each in scenarios for seed in seeds()], ids=str)


def assert_settles(outcome: Outcome) -> None:
    assert outcome.settled_s <= 30, outcome
    assert outcome.needless_elections == 0, outcome


@with_seeds(ONE_IS_LOST)
def test_reads_go_on_while_the_agents_of_a_lost_server_move(scenario: Scenario) -> None:
    outcome = simulate(scenario)
    assert outcome.failed_reads < 0.01, outcome
    assert_settles(outcome)


@with_seeds(ONE_IS_CUT_OFF)
def test_the_agents_of_a_server_that_is_cut_off_soon_see_a_change(scenario: Scenario) -> None:
    outcome = simulate(scenario)
    assert 0 < outcome.active_sees_s <= 5, outcome
    assert 0 < outcome.idle_sees_s <= 15, outcome
    assert outcome.failed_reads < 0.01, outcome
    assert_settles(outcome)


@with_seeds(ALL_COME_AT_ONCE)
def test_a_fleet_settles_when_all_its_agents_need_a_server(scenario: Scenario) -> None:
    assert_settles(simulate(scenario))


def test_a_seed_replays_its_run() -> None:
    scenario = Scenario(20, "hang", "leader")
    assert simulate(scenario) == simulate(scenario) != simulate(replace(scenario, seed=1))


def test_the_model_shows_servers_that_are_too_slow_for_their_fleet() -> None:
    outcome = simulate(Scenario(20, "kill", slowness=5000))
    assert outcome.failed_reads > 0.5, outcome
