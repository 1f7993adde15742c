"""Periodic tasks wake together."""

import asyncio

from rostra.common.loop.beats import beat_after, next_beat
from tests.support.virtual_time import in_virtual_time


@in_virtual_time
async def test_tasks_that_work_for_different_times_wake_together() -> None:
    moments = set()

    async def job(work_s: float) -> None:
        for _ in range(10):
            await asyncio.sleep(work_s)
            await next_beat(1.0)
            moments.add(round(asyncio.get_running_loop().time(), 3))

    await next_beat(1.0)
    await asyncio.gather(job(0.01), job(0.3))
    assert len(moments) == 10


def test_a_timer_that_fires_early_does_not_repeat_its_beat() -> None:
    assert beat_after(6.999, 1.0) == beat_after(7.0, 1.0) == 8.0
