"""The lines of all streams share one slice in each turn of the event loop."""

import asyncio
from functools import partial

import pytest

from rostra.catalog.streams.key_subscription_queue import MAX_WAITING, KeySubscriptionQueue
from rostra.common.loop import time_slices
from rostra.common.loop.time_slices import TurnLimit


@pytest.fixture(autouse=True)
def one_subscription_in_a_slice(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(time_slices, "SLICE_S", 0.0)


async def test_a_short_line_does_not_wait_for_the_end_of_a_long_one() -> None:
    turns, subscribed = TurnLimit(1), list[str]()
    for names in ("abcde", "XY"):
        line = KeySubscriptionQueue(turns)
        for name in names:
            await line.add(partial(subscribed.append, name))
    for turn in range(1, 7):
        assert "".join(subscribed) == "abXcYde"[:turn]
        await asyncio.sleep(0)


async def test_a_full_line_makes_its_stream_wait_and_loses_nothing() -> None:
    line, subscribed, last = KeySubscriptionQueue(TurnLimit(1)), list[int](), asyncio.Event()
    for number in range(2 * MAX_WAITING):
        await line.add(partial(subscribed.append, number))
        assert number - len(subscribed) < MAX_WAITING
    await line.add(last.set)
    await last.wait()
    assert subscribed == list(range(2 * MAX_WAITING))
