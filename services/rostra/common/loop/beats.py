"""Aligns periodic work to multiples of its period on the clock ("beats"), so that tasks wake up together. A wake-up costs an idle process
more than the work that follows it."""

import asyncio


async def next_beat(period_s: float) -> None:
    """Waits until the loop's clock is at the next multiple of the period. The wait may thus be much shorter than the period."""
    await asyncio.sleep(until_beat_s(period_s))


def until_beat_s(period_s: float) -> float:
    """Returns the time that ``next_beat`` would wait, for timeouts."""
    now = asyncio.get_running_loop().time()
    return beat_after(now, period_s) - now


def beat_after(now: float, period_s: float) -> float:
    """Returns the next multiple of the period after ``now``. A timer may fire a millisecond early, so a small margin prevents returning the
    same beat again."""
    return ((now + 0.002) // period_s + 1) * period_s
