"""The slow timer: one wake-up for all chores, and none of them waits for it when there is news."""

import asyncio
import time

import pytest

from rostra.agent import housekeeping
from rostra.agent.housekeeping import LAG_PERIOD_S, ROUND_INTERVAL_S, next_round, run_housekeeping
from tests.support.virtual_time import in_virtual_time


@in_virtual_time
async def test_chores_that_began_at_different_times_wake_together() -> None:
    loop, woken = asyncio.get_running_loop(), list[float]()

    async def chore(after_s: float) -> None:
        await asyncio.sleep(after_s)
        for _ in range(5):
            await next_round()
            woken.append(round(loop.time(), 3))

    await asyncio.gather(chore(0.1), chore(0.7), chore(1.3))
    assert len(set(woken)) == 5


@in_virtual_time
async def test_news_ends_one_wait_only() -> None:
    loop, news = asyncio.get_running_loop(), asyncio.Event()
    await next_round()
    began = loop.time()
    loop.call_later(0.1, news.set)
    await next_round(news)
    assert loop.time() == pytest.approx(began + 0.1)
    await next_round(news)
    assert loop.time() == pytest.approx(began + ROUND_INTERVAL_S)


@pytest.mark.parametrize(
    ("role", "share", "period_s"), [("local", 0, ROUND_INTERVAL_S), ("local", 1, LAG_PERIOD_S), ("consensus", 0, LAG_PERIOD_S)]
)
@in_virtual_time
async def test_only_an_idle_client_polls_seldom(role: str, share: int, period_s: float, monkeypatch: pytest.MonkeyPatch) -> None:
    loop, polls = asyncio.get_running_loop(), list[float]()
    monkeypatch.setattr(time, "process_time", lambda: share * loop.time())
    monkeypatch.setattr(housekeeping, "is_at_open_files_limit", lambda: polls.append(loop.time()))
    chores = asyncio.create_task(run_housekeeping(lambda: {role: True}))
    await asyncio.sleep(9.1)
    chores.cancel()
    await asyncio.wait([chores])
    assert polls[-1] - polls[-2] == pytest.approx(period_s)
