"""Long work lets other tasks run."""

import asyncio

import pytest

from rostra.common.loop import time_slices
from rostra.common.loop.time_slices import CHECK_EVERY, TimeSlice, in_slices


async def test_other_tasks_run_between_the_items_of_long_work(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(time_slices, "SLICE_S", 0.0)
    order: list[int] = []

    async def work(first: int) -> None:
        async for item in in_slices(range(first, first + 2 * CHECK_EVERY)):
            order.append(item)

    await asyncio.gather(work(0), work(1000))
    assert sorted(order) == [*range(2 * CHECK_EVERY), *range(1000, 1000 + 2 * CHECK_EVERY)]
    assert order.index(1000) < order.index(CHECK_EVERY), "the second task did not wait for the end of the first"


async def test_a_slice_is_over_after_its_time_and_begins_anew(monkeypatch: pytest.MonkeyPatch) -> None:
    now = 5.0
    monkeypatch.setattr(time_slices, "perf_counter", lambda: now)
    time_slice = TimeSlice()
    assert not time_slice.is_over()
    now += time_slices.SLICE_S
    assert time_slice.is_over()
    await time_slice.next()
    assert not time_slice.is_over()
