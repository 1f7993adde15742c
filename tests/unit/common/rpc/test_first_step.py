"""The first step of a coroutine runs without a task. The coroutine cannot tell, except that it is quicker."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from contextvars import Context, ContextVar
from typing import Any

import pytest

from rostra.common.rpc.first_step import run_first_step

WHO: ContextVar[str] = ContextVar("who", default="nobody")


def spawn(work: Coroutine[Any, Any, None], context: Context | None = None) -> asyncio.Task[None]:
    return asyncio.get_running_loop().create_task(work, context=context)


async def begun(work: Coroutine[Any, Any, None]) -> asyncio.Task[None] | None:
    """Begins the work outside of any task, as the callback of a socket does."""
    loop, ready = asyncio.get_running_loop(), asyncio.get_running_loop().create_future()
    loop.call_soon(lambda: ready.set_result(run_first_step(work, spawn)))
    return await ready


async def test_work_that_does_not_wait_needs_no_task() -> None:
    done: list[str] = []

    async def work() -> None:
        done.append("all")

    assert await begun(work()) is None
    assert done == ["all"]


async def test_work_that_waits_goes_on_in_a_task_with_its_context() -> None:
    seen: list[object] = []
    first, second = (asyncio.get_running_loop().create_future() for _ in range(2))

    async def work() -> None:
        WHO.set("me")
        seen.append(await first)
        await asyncio.sleep(0)
        seen.append(await second)
        seen.append((WHO.get(), asyncio.current_task()))

    task = await begun(work())
    assert task is not None
    assert not seen
    first.set_result(1)
    second.set_result(2)
    await task
    assert seen == [1, 2, ("me", task)]
    assert WHO.get() == "nobody"


async def test_errors_and_cancellations_arrive_where_the_work_waits() -> None:
    seen: list[BaseException] = []
    fails, moved_on = asyncio.get_running_loop().create_future(), asyncio.Event()

    async def work() -> None:
        try:
            await fails
        except ValueError as error:
            seen.append(error)
        moved_on.set()
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError as error:
            seen.append(error)
            raise

    task = await begun(work())
    assert task is not None
    fails.set_exception(ValueError("no"))
    await asyncio.wait_for(moved_on.wait(), 10)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert [type(each) for each in seen] == [ValueError, asyncio.CancelledError]


async def test_a_cancellation_before_the_task_has_run_arrives_too() -> None:
    seen: list[str] = []

    async def work() -> None:
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            seen.append("cancelled")
        await asyncio.sleep(0)
        seen.append("went on")

    def begin() -> None:
        task = run_first_step(work(), spawn)
        assert task is not None
        task.cancel()
        done.set_result(task)

    done: asyncio.Future[asyncio.Task[None]] = asyncio.get_running_loop().create_future()
    asyncio.get_running_loop().call_soon(begin)
    await asyncio.wait_for(await done, 10)
    assert seen == ["cancelled", "went on"]


async def test_a_timeout_that_begins_in_the_first_step_ends_the_wait() -> None:
    seen: list[str] = []

    async def work() -> None:
        try:
            async with asyncio.timeout(0.01):
                await asyncio.Event().wait()
        except TimeoutError:
            seen.append("time is up")

    task = await begun(work())
    assert task is not None
    await task
    assert seen == ["time is up"]


async def test_an_error_in_the_first_step_is_the_callers() -> None:
    async def work() -> None:
        raise ValueError("no")

    def begin() -> None:
        with pytest.raises(ValueError, match="no"):
            run_first_step(work(), spawn)
        done.set_result(None)

    done = asyncio.get_running_loop().create_future()
    asyncio.get_running_loop().call_soon(begin)
    await asyncio.wait_for(done, 10)


async def test_within_a_task_all_of_the_work_runs_in_a_new_one() -> None:
    seen: list[asyncio.Task[Any] | None] = []

    async def work() -> None:
        seen.append(asyncio.current_task())

    task = run_first_step(work(), spawn)
    assert task is not None
    assert not seen
    await task
    assert seen == [task]
