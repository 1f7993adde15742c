"""The age of a state, from the reports of consensus and the applied index."""

import math
import random

import pytest

from rostra.catalog.driver.state_age import MAX_PENDING, StateAge

each_layout = pytest.mark.parametrize("is_remote", [False, True], ids=["one process", "separate processes"])


@each_layout
@pytest.mark.parametrize("writes", [0, 1000], ids=["idle", "busy"])
def test_a_state_that_keeps_up_stays_young(writes: int, *, is_remote: bool) -> None:
    age = StateAge(is_remote=is_remote)
    age.add_report(1, 0.25, 1, 0.0)
    for second in range(1, 200):
        index = 1 + second * writes
        age.add_report(index, 0.25, index - writes // 10, second)
        assert age.age_s(index - writes // 10, second, leads=True) == 0
        assert age.age_s(index - writes // 10, second, leads=False) <= 1.25
        assert age.age_s(index, second + 0.25, leads=False) == 0.5


@each_layout
@pytest.mark.parametrize("leads", [False, True])
@pytest.mark.parametrize("writes", [0, 1], ids=["one write", "more writes"])
def test_a_state_that_applies_nothing_ages_despite_heartbeats(writes: int, *, leads: bool, is_remote: bool) -> None:
    age = StateAge(is_remote=is_remote)
    age.add_report(5, 0.0, 5, 0.0)
    for second in range(1, 200):
        age.add_report(6 + writes * second, 0.0, 5, second)
        assert age.age_s(5, second, leads=leads) == second or (leads and second <= 2)
    assert len(age._pending) <= MAX_PENDING
    assert age.age_s(6 + writes * 199, 199.5, leads=False) == 0.5


@pytest.mark.parametrize("seed", range(3))
def test_a_state_that_catches_up_is_never_older_than_it_says(seed: int) -> None:
    """The leader commits entry N at second N."""
    rng, age, applied = random.Random(seed), StateAge(is_remote=True), 0
    for second in range(1, 300):
        age.add_report(second, 0.0, applied, second)
        applied = min(second, applied + (rng.randrange(6) if second > 150 else rng.randrange(2)))
        assert age.age_s(applied, second, leads=False) >= second - applied
    assert age.age_s(299, 299, leads=False) == 0


def test_the_age_is_unknown_until_the_state_has_caught_up_and_after_it_was_dropped() -> None:
    age = StateAge(is_remote=False)
    age.add_report(100, 0.0, 0, 0.0)
    assert [age.age_s(applied, 0.5, leads=False) for applied in (99, 100, 0)] == [math.inf, 0.5, math.inf]
    age.add_report(101, 0.0, 0, 1.0)
    age.add_report(3, 0.0, 0, 2.0)  # of another log
    assert age.age_s(3, 2.0, leads=False) == 0


def test_reports_that_waited_for_a_stopped_catalog_count_from_when_they_were_sent() -> None:
    age = StateAge(is_remote=True)
    age.add_report(5, 0.0, 5, 0.0)
    for second in range(1, 31):
        age.add_report(5 if second <= 10 else 6, 0.0, 5, 30.0)
    assert age.age_s(5, 30.0, leads=False) == 20
    assert age.age_s(6, 30.0, leads=False) == 0


def test_a_leader_ages_while_its_consensus_process_is_stopped() -> None:
    age = StateAge(is_remote=True)
    age.add_report(5, 0.0, 5, 0.0)
    assert age.age_s(5, 30.0, leads=True) == 30
    for now in (30.0, 31.0):
        age.add_report(5, 0.0, 5, now)
    assert age.age_s(5, 31.0, leads=False) == 0
