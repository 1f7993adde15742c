"""When a node that gossip does not know counts as failed, on a clock of the test's own."""

from collections.abc import Callable

import pytest

from rostra.catalog.cluster.absences import Absences


def overdue_at(
    absent: Callable[[int], bool] = lambda _: True,
    has_leader: Callable[[int], bool] = lambda _: True,
    has_gossip: Callable[[int], bool] = lambda _: True,
) -> int | None:
    """The first second at which the node is overdue, with one poll a second."""
    absences, gossip_since = Absences(), 0
    for now in range(600):
        if not has_gossip(now):
            gossip_since = now + 1
        elif absences.tick(["a"] if absent(now) else [], now, has_leader=has_leader(now), gossip_for_s=now - gossip_since):
            return now
    return None


def test_a_node_has_twenty_seconds_from_the_moment_when_it_is_missed() -> None:
    assert overdue_at() == 20
    assert overdue_at(absent=lambda now: now >= 100) == 120


def test_a_node_that_was_back_has_its_whole_time_again() -> None:
    assert overdue_at(absent=lambda now: now != 19) == 40
    assert overdue_at(absent=lambda now: now % 20 != 19) is None


@pytest.mark.ci
@pytest.mark.parametrize("lost_at", range(20))
def test_an_election_at_any_moment_does_not_start_the_wait_again(lost_at: int) -> None:
    assert 20 <= overdue_at(has_leader=lambda now: not lost_at <= now < lost_at + 8) <= 28


def test_after_a_long_time_without_leader_the_node_has_ten_seconds() -> None:
    """The network may have been down, and Raft finds its peers sooner than gossip."""
    assert overdue_at(has_leader=lambda now: now > 300) == 310


@pytest.mark.ci
@pytest.mark.parametrize("lost_at", range(20))
def test_a_gossip_that_was_away_has_ten_seconds_to_find_the_node(lost_at: int) -> None:
    back_at = lost_at + 100
    assert back_at + 10 <= overdue_at(has_gossip=lambda now: not lost_at <= now < back_at) <= back_at + 20


def test_the_time_in_which_this_process_stood_still_does_not_count() -> None:
    absences = Absences()
    absences.tick(["a"], 0.0, has_leader=True, gossip_for_s=60.0)
    assert not absences.tick(["a"], 1000.0, has_leader=True, gossip_for_s=1060.0)
