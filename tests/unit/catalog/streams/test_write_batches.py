"""A catalog without consensus in its process keeps a batch of writes whole."""

import itertools
import os

import pytest

from rostra.common.loop import time_slices
from rostra.common.loop.time_slices import BATCH_SLICE_S, BatchSlice, TimeSlice
from rostra.common.role_clients.catalog_stream import NumberedWrite, prepare_write

from .. import guarded
from ..conftest import stop
from ..helpers import op, registration

COUNT = 10


@pytest.fixture
async def with_acls(tmp_path):
    world = await guarded.start(guarded.settings(tmp_path))
    yield world
    await stop(world.task)


def use_cpu(monkeypatch, step_s):
    """Each step takes longer than an ordinary slice, and ``step_s`` of it is CPU time."""
    monkeypatch.setattr(time_slices, "SLICE_S", 0.0)
    monkeypatch.setattr(time_slices, "thread_time", itertools.count(step=step_s).__next__)


async def proposed_batches(world, monkeypatch):
    """Sends one batch, and returns the sizes of the batches that consensus gets."""
    sizes = []
    proposals = world.role.writes._proposals
    monkeypatch.setattr(world.role.writes, "_proposals", lambda batch: sizes.append(len(batch)) or proposals(batch))
    puts = [prepare_write(op("set", b"key"), os.urandom(16)) for _ in range(COUNT)]
    async with world.streams.write() as stream:
        await stream.send([NumberedWrite(number, put, 60.0, guarded.MANAGEMENT) for number, put in enumerate(puts, 1)])
        await world.until(lambda: sum(sizes) == COUNT)
    return sizes


@pytest.mark.parametrize(("step_s", "is_whole"), [(0.0, True), (BATCH_SLICE_S, False)])
async def test_only_cpu_time_cuts_a_batch_of_writes(in_process_world, monkeypatch, step_s, is_whole):
    in_process_world.consensus.lead(1)
    use_cpu(monkeypatch, step_s)
    assert (await proposed_batches(in_process_world, monkeypatch) == [COUNT]) == is_whole


async def test_a_batch_stays_whole_behind_the_barrier(with_acls, monkeypatch):
    use_cpu(monkeypatch, 0.0)
    assert await proposed_batches(with_acls, monkeypatch) == [COUNT]


@pytest.mark.parametrize(("step_s", "published"), [(0.0, {COUNT}), (BATCH_SLICE_S * 0.6, {2, 4, 6, 8, 10})])
async def test_entries_are_published_together_until_the_cpu_time_is_used(in_process_world, monkeypatch, step_s, published):
    use_cpu(monkeypatch, step_s)
    for number in range(COUNT):
        in_process_world.consensus.do(registration(f"n{number}"))
    driver, seen = in_process_world.role.driver, set()
    publish = driver._publish
    monkeypatch.setattr(driver, "_publish", lambda: seen.add(driver.state.log_index) or publish())
    await in_process_world.until(lambda: COUNT in seen)
    assert seen == published


async def test_slices_stay_short_beside_consensus(in_process_world, monkeypatch):
    driver = in_process_world.role.driver
    assert type(driver.slice_for_batch()) is BatchSlice
    with monkeypatch.context() as patch:
        patch.setattr(driver._consensus, "in_process_log", object())
        assert type(driver.slice_for_batch()) is TimeSlice
