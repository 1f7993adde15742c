"""A timeout in steps ends when its iterator does."""

import asyncio
from collections.abc import Iterator
from itertools import repeat

import pytest

from rostra.common.loop.timeouts import timeout_in_steps
from tests.support.virtual_time import START_S, in_virtual_time, slow_turns


@pytest.mark.parametrize(("steps_s", "taken_at"), [((), [0.0]), ((1.0, 2.0, 4.0), [0.0, 1.0, 3.0, 7.0])])
@in_virtual_time
async def test_each_step_is_taken_when_the_one_before_has_passed(steps_s: tuple[float, ...], taken_at: list[float]) -> None:
    clock, times = asyncio.get_running_loop().time, list[float]()

    def steps() -> Iterator[float]:
        for step_s in steps_s:
            times.append(clock() - START_S)
            yield step_s

    with pytest.raises(TimeoutError):
        async with timeout_in_steps(steps()):
            await asyncio.Event().wait()
    assert [*times, clock() - START_S] == taken_at


@in_virtual_time
async def test_no_step_is_taken_after_the_block_has_ended() -> None:
    steps_s = repeat(1.0, 10)
    async with timeout_in_steps(steps_s):
        await asyncio.sleep(2.5)
    await asyncio.sleep(60.0)
    assert len(list(steps_s)) == 7


@in_virtual_time
async def test_a_slow_loop_has_at_least_one_turn_for_each_step() -> None:
    turns = 0
    with slow_turns(5.0), pytest.raises(TimeoutError):  # noqa: PT012
        async with timeout_in_steps(repeat(0.1, 10)):
            while True:
                turns += 1
                await asyncio.sleep(0)
    assert 10 <= turns < 15
