"""Tasks that end together."""

import asyncio

import pytest

from rostra.common.loop.until_first_ends import run_until_first_ends
from rostra.errors import Unavailable


async def fail(error: Exception) -> None:
    raise error


async def wait_for_ever(ended: list[str]) -> None:
    try:
        await asyncio.Event().wait()
    finally:
        ended.append("ended")


async def test_the_first_that_fails_ends_the_others_and_its_error_is_raised() -> None:
    ended: list[str] = []
    with pytest.raises(Unavailable):
        await run_until_first_ends(one=wait_for_ever(ended), two=fail(Unavailable("gone")))
    assert ended == ["ended"]


async def test_an_error_that_is_a_fault_of_ours_comes_before_one_of_the_network() -> None:
    with pytest.raises(ZeroDivisionError):
        await run_until_first_ends(one=fail(Unavailable("gone")), two=fail(ZeroDivisionError()))


@pytest.mark.parametrize("turns", range(8))
async def test_a_cancellation_is_not_lost_whenever_it_comes(turns: int) -> None:
    ended: list[str] = []

    async def for_ever() -> None:
        while True:
            try:
                await run_until_first_ends(one=wait_for_ever(ended), two=fail(Unavailable("gone")))
            except Unavailable:
                await asyncio.sleep(0)

    task = asyncio.create_task(for_ever())
    for _ in range(turns):
        await asyncio.sleep(0)
    task.cancel()
    done, _ = await asyncio.wait([task], timeout=30)
    assert task in done
    assert task.cancelled()


async def test_it_works_during_the_cleanup_of_a_cancelled_task():
    async def cleans_up():
        with pytest.raises(asyncio.CancelledError):
            await wait_for_ever([])
        await run_until_first_ends(one=wait_for_ever([]), two=asyncio.sleep(0))
        await run_until_first_ends(one=wait_for_ever([]), two=fail(Unavailable("gone")))

    task = asyncio.create_task(cleans_up())
    await asyncio.sleep(0)
    task.cancel()
    with pytest.raises(Unavailable):
        await task
