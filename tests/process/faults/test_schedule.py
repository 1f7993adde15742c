"""The seed decides the faults, and thirty short runs have all of them."""

from __future__ import annotations

from collections import Counter

from .schedule import ALL, BESIDE_INTRUDERS, ETCD, INTRUDERS, MOVES, SOME_STAY_OFF, has_access_control, rounds_of


def test_a_seed_repeats_its_faults() -> None:
    assert rounds_of(7, 60) == rounds_of(7, 60) != rounds_of(8, 60)


def test_thirty_runs_of_a_minute_have_every_fault_and_many_pairs() -> None:
    runs = [rounds_of(seed, 60) for seed in range(1, 31)]
    rounds = [names for run in runs for names in run]
    counts = Counter(name for names in rounds for name in names)
    assert min(counts[name] for name in ALL) >= 3
    assert len({frozenset(names) for names in rounds if len(names) == 2}) >= 70
    assert sum(SOME_STAY_OFF in run[-1] for run in runs) >= 10


def test_thirty_runs_of_a_minute_on_etcd_have_every_fault() -> None:
    assert {name for seed in range(1, 31) for names in rounds_of(seed, 60, ALL + ETCD) for name in names} == set(ALL + ETCD)


def test_servers_swap_addresses_with_and_without_access_control() -> None:
    seeds = [seed for seed in range(1, 31) if any("servers swap addresses" in names for names in rounds_of(seed, 60))]
    assert set(map(has_access_control, seeds)) == {True, False}


def test_no_round_has_two_moves_or_gives_an_intruder_a_right_to_the_name() -> None:
    for names in rounds_of(1, 20_000, ALL + ETCD):
        assert len(set(names) & set(MOVES)) <= 1
        assert not set(names) & set(INTRUDERS) or len(set(names) - set(BESIDE_INTRUDERS)) == 1


def test_one_long_run_has_every_fault() -> None:
    assert {name for names in rounds_of(1, 600) for name in names} == set(ALL)
    assert {name for names in rounds_of(1, 600, ALL + ETCD) for name in names} == set(ALL + ETCD)
