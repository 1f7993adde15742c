"""However much long work there is, a turn of the event loop has only a few slices of it. The clock moves only when work is done."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator

import pytest

from rostra.common.loop import time_slices
from rostra.common.loop.time_slices import TimeSlice, start_request, try_start_request


class Loop:
    """Notes in which turn each step of work ran."""

    def __init__(self) -> None:
        self.now = 0.0
        self.turn = 0
        self.steps: list[tuple[int, object]] = []

    def step(self, name: object, slices: float = 1.01) -> None:
        self.now += slices * time_slices.SLICE_S
        self.steps.append((self.turn, name))

    async def work(self, name: object, steps: int, time_slice: TimeSlice) -> None:
        self.step(name)
        for _ in range(steps - 1):
            await time_slice.next()
            self.step(name)

    async def request(self, name: object, steps: int) -> None:
        await self.work(name, steps, await start_request())

    def turns_of(self, name: object) -> list[int]:
        return [turn for turn, each in self.steps if each == name]


@pytest.fixture
async def loop(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Loop]:
    loop = Loop()
    monkeypatch.setattr(time_slices, "perf_counter", lambda: loop.now)
    monkeypatch.setattr(time_slices, "thread_time", lambda: loop.now)

    async def count() -> None:
        while True:
            loop.turn += 1
            await asyncio.sleep(0)

    counting = asyncio.create_task(count())
    yield loop
    counting.cancel()


async def test_a_turn_has_one_slice_of_each_lane_for_150_requests(loop: Loop) -> None:
    await asyncio.gather(*(loop.request(number, 10) for number in range(150)), loop.work("own", 100, TimeSlice()))
    assert len(loop.steps) == 1600
    assert max(Counter(turn for turn, _ in loop.steps).values()) <= 3


async def test_the_oldest_requests_end_first_and_hold_up_neither_own_work_nor_short_requests(loop: Loop) -> None:
    long = asyncio.gather(*(loop.request(number, 50) for number in range(20)))
    for _ in range(100):
        await asyncio.sleep(0)
    began = loop.turn
    await asyncio.gather(loop.request("short", 1), loop.work("own", 10, TimeSlice()))
    assert loop.turn - began < 25
    await long
    assert loop.turns_of(0)[-1] < loop.turns_of(5)[1], "the sixth did not go on before the first had ended"


async def test_tasks_that_need_little_time_share_a_slice(loop: Loop) -> None:
    async def send() -> None:
        await TimeSlice().next()
        loop.step("send", 0.001)

    await asyncio.gather(*(send() for _ in range(1000)))
    assert len(set(loop.turns_of("send"))) < 20


async def test_cancelled_requests_do_not_stop_the_others(loop: Loop) -> None:
    tasks = [asyncio.create_task(loop.request(number, 3)) for number in range(30)]
    for task in tasks[:-1]:
        await asyncio.sleep(0)
        task.cancel()
    await tasks[-1]
    assert len(loop.turns_of(29)) == 3


async def test_a_lane_rests_after_a_step_that_could_not_be_divided(loop: Loop, monkeypatch: pytest.MonkeyPatch) -> None:
    rests = []
    monkeypatch.setattr(asyncio.get_running_loop(), "call_later", lambda *rest: rests.append(rest))
    await start_request()
    loop.step("large", 100)
    waiting = asyncio.create_task(loop.request("next", 1))
    await loop.work("own", 20, TimeSlice())
    assert not waiting.done()
    ((rest_s, go_on),) = rests
    assert rest_s == pytest.approx(0.1, abs=0.005)
    go_on()
    await waiting


async def test_two_long_jobs_of_the_process_take_turns(loop: Loop) -> None:
    async def job(name: str) -> None:
        time_slice = TimeSlice()
        await time_slice.next()
        await loop.work(name, 50, time_slice)

    await asyncio.gather(job("a"), job("b"))
    assert [name for _, name in loop.steps] == ["a", "b"] * 50


@pytest.mark.parametrize("lane", ["own", "first", "further"])
async def test_work_that_was_alone_in_its_lane_does_not_pass_a_task_that_was_woken(loop: Loop, lane: str) -> None:
    # In the lane of further slices, the oldest request goes first: so the short one is the older.
    short = TimeSlice() if lane == "own" else await start_request()
    long = TimeSlice() if lane == "own" else await start_request()

    async def long_work() -> None:
        for _ in range(300):
            await (start_request() if lane == "first" else long.next())
            loop.step("long")

    working = asyncio.create_task(long_work())
    for _ in range(10):
        await asyncio.sleep(0)
    before = len(loop.steps)
    await (start_request() if lane == "first" else short.next())
    assert len(loop.steps) - before <= 2
    await working


async def test_a_task_that_is_cancelled_after_it_was_woken_leaves_the_lane_free(loop: Loop) -> None:
    for turns in range(8):
        tasks = [asyncio.create_task(loop.request(number, 1)) for number in range(4)]
        for _ in range(turns):
            await asyncio.sleep(0)
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        for _ in range(3):
            await asyncio.sleep(0)
        assert try_start_request()


async def test_a_request_of_a_few_slices_does_not_wait_for_the_end_of_a_large_list(loop: Loop) -> None:
    large = asyncio.create_task(loop.request("large", 1000))
    await asyncio.sleep(0)
    await loop.request("small", 5)
    assert len(loop.turns_of("large")) < 120
    began = loop.turn
    await loop.request("later", 5)
    assert loop.turn - began < 15
    await large


async def test_steady_small_requests_do_not_stop_a_large_list(loop: Loop) -> None:
    await asyncio.gather(loop.request("large", 300), *(loop.request("small", 10) for _ in range(100)))
    assert loop.turns_of("large")[-1] < loop.turns_of("small")[500]
