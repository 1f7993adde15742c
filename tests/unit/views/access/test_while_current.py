"""A read never has a result of permissions that have ended, and their end does not disturb its task."""

import asyncio
from collections.abc import Awaitable, Callable
from types import SimpleNamespace

import pytest

from rostra.common.access.caller import unrestricted
from rostra.errors import NotFound
from rostra.views.access.callers import Callers, TokenPermissions


async def read(work: Callable[[TokenPermissions], Awaitable[int]]) -> int:
    """Each attempt gets new permissions."""

    async def permissions(secret: str) -> TokenPermissions:
        return TokenPermissions(unrestricted(), {})

    return await Callers.while_current(SimpleNamespace(permissions=permissions), "secret", work)


@pytest.mark.parametrize("then", ["returns", "raises", "waits", "swallows"])
async def test_the_first_attempt_does_not_count_if_its_permissions_end(then: str) -> None:
    tasks = []

    async def work(permissions: TokenPermissions) -> int:
        tasks.append(asyncio.current_task())
        if len(tasks) == 1:
            permissions.invalidate()
            if then == "raises":
                raise NotFound("a name that the token may not see")
            try:
                if then != "returns":
                    await asyncio.Event().wait()
            except asyncio.CancelledError:
                if then == "waits":
                    raise
        await asyncio.sleep(0) if len(tasks) > 1 else None
        return len(tasks)

    assert await read(work) == 2
    assert tasks == [asyncio.current_task()] * 2
    assert not tasks[0].cancelling()


async def test_a_timeout_of_the_work_is_its_result() -> None:
    async def work(permissions: TokenPermissions) -> int:
        raise TimeoutError

    with pytest.raises(TimeoutError):
        await read(work)


async def test_a_read_that_is_cancelled_as_its_permissions_end_does_not_begin_again() -> None:
    attempts: asyncio.Queue[TokenPermissions] = asyncio.Queue()

    async def work(permissions: TokenPermissions) -> int:
        attempts.put_nowait(permissions)
        return await asyncio.Event().wait()

    task = asyncio.create_task(read(work))
    (await attempts.get()).invalidate()
    task.cancel()
    await asyncio.wait([task], timeout=20)
    assert task.cancelled()
    assert attempts.empty()
