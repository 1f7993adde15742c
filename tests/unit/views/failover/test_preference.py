"""A small fleet is on the leader, and a large one shares the servers."""

import random
from collections import Counter

import pytest

from rostra.views.failover.preference import Preference
from rostra.views.limits import DEFAULT_LIMITS as LIMITS

SERVERS = ["a", "b", "c"]


def fleet(size: int) -> list[Preference]:
    return [Preference(LIMITS, random.Random(seed)) for seed in range(size)]


def settled(hubs: list[Preference], now: float, servers: list[str], leader: str, population: int) -> list[str]:
    for hub in hubs:
        hub.preferred_server(now, servers, leader, population)
    return [hub.preferred_server(now + LIMITS.rebalance_s, servers, leader, population) for hub in hubs]


def test_a_small_fleet_follows_the_leader_but_not_all_at_once() -> None:
    hubs = fleet(400)
    assert set(settled(hubs, 0.0, SERVERS, "b", LIMITS.leader_connections)) == {"b"}
    assert {hub.preferred_server(20.0, SERVERS, "c", 1) for hub in hubs} == {""}
    halfway = Counter(hub.preferred_server(20.0 + LIMITS.rebalance_s / 2, SERVERS, "c", 1) for hub in hubs)
    assert 150 < halfway["c"] == 400 - halfway[""] < 250


@pytest.mark.ci
@pytest.mark.parametrize(
    ("leader", "population", "seats"), [("b", 1500, LIMITS.leader_connections), ("b", 0, 0), ("", 1, 0), ("other", 1, 0)]
)
def test_the_leader_gets_its_share_and_the_seats(leader: str, population: int, seats: int) -> None:
    plain, chosen = settled(fleet(1500), 0.0, SERVERS, "", 0), settled(fleet(1500), 0.0, SERVERS, leader, population)
    assert all(450 < count < 550 for count in Counter(plain).values())
    assert seats / 3 <= chosen.count("b") - plain.count("b") <= seats


def test_only_the_share_of_a_new_server_moves() -> None:
    hubs = fleet(1000)
    before, after = settled(hubs, 0.0, SERVERS, "", 0), settled(hubs, 20.0, [*SERVERS, "new"], "", 0)
    moved = Counter(second for first, second in zip(before, after, strict=True) if first != second)
    assert list(moved) == ["new"]
    assert 200 < moved["new"] < 300


def test_a_hub_returns_ever_later_to_a_server_that_it_lost_and_soon_goes_to_the_next_leader() -> None:
    (hub,), now = fleet(1), 10.0
    settled([hub], 0.0, SERVERS, "b", 1)
    hub.on_server_lost("a", now)
    assert hub.preferred_server(now, SERVERS, "b", 1) == "b"
    for longest_s in (40, 160, 640, 640):
        hub.on_server_lost("b", now)
        assert [hub.preferred_server(now + part * longest_s, SERVERS, "b", 1) for part in (0.49, 1.0)] == ["", "b"]
        now += longest_s
    hub.on_server_lost("b", now)
    assert settled([hub], now, SERVERS, "c", 1) == ["c"]
