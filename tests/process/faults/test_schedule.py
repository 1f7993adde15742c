"""The modes of the tests have every pair of values. The seed decides the faults, and thirty short runs have all of them."""

import itertools
from collections import Counter
from dataclasses import asdict

import pytest

from .mode import COVER, OFFERED, TESTED, Mode
from .schedule import (
    BESIDE_INTRUDERS,
    IN_BRIEF,
    INTRUDERS,
    MOVES,
    SOME_STAY_OFF,
    SURROUNDINGS,
    every_fault,
    faults_of,
    has_access_control,
    rounds_of,
    scenes_of,
)

pytestmark = pytest.mark.ci

PLAIN = Mode("raft", "open", 1, 1)
RICHEST = Mode("etcd", "open", 2, 6)
SCENES = {scene for mode in OFFERED.values() for scene in scenes_of(mode)}


def pairs_in(modes):
    return {pair for mode in modes for pair in itertools.combinations(list(asdict(mode).items())[:4], 2)}


def names_in(runs):
    return {name for rounds in runs for names in rounds for name in names}


def test_the_modes_of_the_tests_have_every_offered_pair_and_no_smaller_set_has() -> None:
    on_one_host = [mode for mode in OFFERED.values() if not mode.is_split and not mode.has_replicas]
    offered = pairs_in(on_one_host)
    assert len(offered) == 6 * 4 - 1, "only secure with two datacenters is not offered"
    assert pairs_in(COVER) == offered
    assert not any(pairs_in(modes) == offered for modes in itertools.combinations(on_one_host, len(COVER) - 1))


def test_the_modes_of_the_tests_have_every_offered_value() -> None:
    tested = {value for mode in TESTED for value in asdict(mode).items()}
    assert tested == {value for mode in OFFERED.values() for value in asdict(mode).items()}


def test_the_runs_of_the_tests_have_every_scene_and_only_what_their_modes_allow() -> None:
    assert set(IN_BRIEF) == set(TESTED)
    assert names_in(IN_BRIEF.values()) >= SCENES - set(SURROUNDINGS)
    for mode, rounds in IN_BRIEF.items():
        assert names_in([rounds]) <= {*faults_of(mode), *scenes_of(mode)}


def test_ten_seeds_in_each_mode_have_every_scene() -> None:
    assert names_in(rounds_of(mode, seed, 15) for mode in TESTED for seed in range(1, 11)) >= SCENES


@pytest.mark.parametrize("seed", range(1, 6))
def test_the_command_plays_each_fault_and_scene_once_in_a_mode_that_allows_it(seed: int) -> None:
    runs = every_fault(seed)
    played = [name for rounds in runs.values() for names in rounds for name in names]
    assert sorted(played) == sorted(SCENES.union(*map(faults_of, OFFERED.values())))
    for mode, rounds in runs.items():
        assert all(set(names) <= set(faults_of(mode)) or (len(names) == 1 and names[0] in scenes_of(mode)) for names in rounds)
    assert runs == every_fault(seed) != every_fault(seed + 1)


def test_a_seed_repeats_its_faults() -> None:
    assert rounds_of(PLAIN, 7, 60) == rounds_of(PLAIN, 7, 60) != rounds_of(PLAIN, 8, 60)


@pytest.mark.parametrize("mode", TESTED, ids=str)
def test_32_runs_of_a_minute_have_every_fault_and_many_pairs(mode: Mode) -> None:
    runs = [rounds_of(mode, seed, 60) for seed in range(1, 33)]
    rounds = [names for run in runs for names in run]
    counts = Counter(name for names in rounds for name in names)
    assert min(counts[name] for name in (*faults_of(mode), *scenes_of(mode))) >= 2
    assert len({frozenset(names) for names in rounds if len(names) == 2}) >= 70
    assert sum(SOME_STAY_OFF in run[-1] for run in runs) >= 10


def test_servers_swap_addresses_with_and_without_access_control() -> None:
    seeds = [seed for seed in range(1, 31) if "servers swap addresses" in names_in([rounds_of(PLAIN, seed, 60)])]
    assert {has_access_control(PLAIN, seed) for seed in seeds} == {True, False}


def test_no_round_has_two_moves_a_scene_with_another_fault_or_an_intruder_with_a_right_to_the_name() -> None:
    for names in rounds_of(RICHEST, 1, 20_000):
        assert len(set(names) & set(MOVES)) <= 1
        assert not set(names) & set(scenes_of(RICHEST)) or len(names) == 1
        assert not set(names) & set(INTRUDERS) or len(set(names) - set(BESIDE_INTRUDERS)) == 1


@pytest.mark.parametrize("mode", TESTED, ids=str)
def test_one_long_run_has_every_fault(mode: Mode) -> None:
    assert names_in([rounds_of(mode, 1, 960)]) == {*faults_of(mode), *scenes_of(mode)}
