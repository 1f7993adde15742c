"""Waiting for a log index."""

import asyncio

import pytest

from rostra.views.applied_index import AppliedIndex


async def test_each_is_woken_when_its_index_is_reached_and_not_before() -> None:
    applied = AppliedIndex()
    waiting = {index: asyncio.create_task(applied.wait_for(index)) for index in (3, 1, 2)}
    await asyncio.sleep(0)
    applied.advance(2)
    await asyncio.sleep(0)
    assert {index for index, task in waiting.items() if task.done()} == {1, 2}
    applied.restart(1)
    applied.advance(3)
    await asyncio.sleep(0)
    assert waiting[3].done()
    assert not len(applied)


async def test_those_who_gave_up_are_forgotten_though_nothing_is_applied() -> None:
    """As where the catalog has lost its log and is asked on and on."""
    applied = AppliedIndex()
    patient = asyncio.create_task(applied.wait_for(1))
    for _ in range(1000):
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0):
                await applied.wait_for(2)
    assert len(applied) < 50
    applied.advance(1)
    await patient
