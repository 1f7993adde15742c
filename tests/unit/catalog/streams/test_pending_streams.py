"""New Watch streams enter one by one, when the event loop has time."""

import asyncio

import pytest

from rostra.catalog.streams import pending_streams
from rostra.catalog.streams.pending_streams import MAX_GAP_S, PAUSE_S, PendingStreams
from rostra.errors import Busy
from tests.support.virtual_time import in_virtual_time, slow_turns


async def entered_after_s(line: PendingStreams) -> float:
    clock = asyncio.get_running_loop().time
    began = clock()
    await line.enter()
    return clock() - began


@in_virtual_time
async def test_a_lone_pending_stream_does_not_wait_and_others_enter_in_their_order() -> None:
    line = PendingStreams()
    for _ in range(2):
        waited_s = await asyncio.gather(*(entered_after_s(line) for _ in range(5)))
        assert waited_s == pytest.approx([PAUSE_S * rank for rank in range(5)])
        await asyncio.sleep(2 * PAUSE_S)


@in_virtual_time
async def test_a_busy_server_lets_few_in_but_not_none() -> None:
    line = PendingStreams()
    with slow_turns(2 * PAUSE_S):
        waited_s = await asyncio.gather(*(entered_after_s(line) for _ in range(11)))
    assert 10 * MAX_GAP_S <= waited_s[-1] <= 15 * MAX_GAP_S


@in_virtual_time
async def test_a_full_line_refuses_and_those_who_give_up_make_room(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pending_streams, "MAX_WAITING", 3)
    line = PendingStreams()
    _, *waiting = (asyncio.create_task(entered_after_s(line)) for _ in range(4))
    await asyncio.sleep(0)
    with pytest.raises(Busy, match=r"too many agents are waiting .*\(limit: 3\)"):
        await line.enter()
    for task in waiting:
        task.cancel()
    await asyncio.wait(waiting)
    assert await entered_after_s(line) == pytest.approx(PAUSE_S)
