"""Cycles that lived long before they died are collected: soon where the process is idle, late where it is not, and those set aside too."""

import asyncio
import contextlib
import gc
import weakref
from collections.abc import Iterator

import pytest

from rostra.agent import housekeeping
from rostra.common.telemetry import garbage
from rostra.common.telemetry.garbage import BUSY_FACTOR, FULL_INTERVAL_S, UNFREEZE_INTERVAL_S, YOUNG_INTERVAL_S, CollectionScheduler
from tests.support.waiting import until

pytestmark = pytest.mark.ci


class Cycle:
    """One that only a collector finds."""

    def __init__(self) -> None:
        self.itself = self


@pytest.fixture(autouse=True)
def _collector() -> Iterator[None]:
    """Nothing collects but what is under test."""
    gc.disable()
    yield
    gc.unfreeze()
    gc.enable()


def dead_in_the_oldest_generation() -> weakref.ref[Cycle]:
    cycle = Cycle()
    for _ in range(3):
        gc.collect(1)
    return weakref.ref(cycle)


def dead_among_those_set_aside() -> weakref.ref[Cycle]:
    cycle = Cycle()
    gc.collect()
    gc.freeze()
    return weakref.ref(cycle)


def test_an_idle_process_collects_the_oldest_generation_every_minute() -> None:
    dead, minder = dead_in_the_oldest_generation(), CollectionScheduler(0.0)
    minder.collect_due(YOUNG_INTERVAL_S, 0.0)
    assert dead() is not None
    minder.collect_due(FULL_INTERVAL_S, 0.0)
    assert dead() is None


def test_a_busy_one_is_not_held_up_but_not_spared_for_ever() -> None:
    dead, minder = dead_in_the_oldest_generation(), CollectionScheduler(0.0)
    minder.collect_due(FULL_INTERVAL_S, 1.0)
    assert dead() is not None
    minder.collect_due(FULL_INTERVAL_S * BUSY_FACTOR, 1.0)
    assert dead() is None


def test_one_that_grows_collects_it_early_so_that_no_collection_has_all_new_objects() -> None:
    minder, dead = CollectionScheduler(0.0), dead_in_the_oldest_generation()
    minder.collect_due(1.0, 1.0)
    assert dead() is None


def test_what_was_set_aside_has_its_turn() -> None:
    minder, dead = CollectionScheduler(0.0), dead_among_those_set_aside()
    minder.collect_due(FULL_INTERVAL_S, 0.0)
    assert dead() is not None
    minder.collect_due(UNFREEZE_INTERVAL_S, 0.0)
    assert dead() is None


def test_much_that_lives_is_set_aside_and_little_is_not(monkeypatch: pytest.MonkeyPatch) -> None:
    def is_frozen():
        return not any(each is living for each in gc.get_objects())

    living = Cycle()
    minder = CollectionScheduler(0.0)
    monkeypatch.setattr(garbage, "LONG_S", 1e9)
    minder.collect_due(FULL_INTERVAL_S, 0.0)
    assert not is_frozen()
    monkeypatch.setattr(garbage, "LONG_S", 0.0)
    minder.collect_due(2 * FULL_INTERVAL_S, 0.0)
    assert is_frozen()


async def test_a_running_process_does_so(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(housekeeping, "LAG_PERIOD_S", 0.001)
    monkeypatch.setattr(garbage, "FULL_INTERVAL_S", 0.0)
    dead = dead_in_the_oldest_generation()
    watching = asyncio.create_task(housekeeping.run_housekeeping(dict))
    await until(lambda: dead() is None)
    watching.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await watching
