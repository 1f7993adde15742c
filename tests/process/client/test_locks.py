"""Locks and elections against agents of rostra and Consul."""

import asyncio
from pathlib import Path

import pytest

from rostra.client import Client, ClientError, LockLost, LockTaken

from ..harness.program import prepared_rostra
from .conftest import Server

pytestmark = [pytest.mark.ci, pytest.mark.process]


async def test_one_holder_at_a_time_and_a_fence_that_grows(client: Client) -> None:
    held, fences = 0, []

    async def work() -> None:
        nonlocal held
        async with client.lock("jobs/a") as lock:
            held += 1
            assert (held, lock.is_held) == (1, True)
            fences.append(lock.fence)
            await client.keys.put("jobs/a", b"written by somebody else")
            held -= 1
        assert not lock.is_held

    await asyncio.gather(*(work() for _ in range(5)))
    assert fences == sorted(set(fences))
    async with client.lock("jobs/a"), client.lock("jobs/b"):
        with pytest.raises(LockTaken):
            async with client.lock("jobs/a", wait=0.2):
                pass
    assert await client.keys.list("jobs/") == ()


async def test_a_lost_lock_cancels_its_block(client: Client) -> None:
    lock = client.lock("jobs/lost", lock_delay=0)

    async def work() -> None:
        async with lock:
            entry = await client.keys.get("jobs/lost")
            assert entry is not None
            await client.sessions.end(entry.session)
            await asyncio.Event().wait()

    with pytest.raises(LockLost, match="jobs/lost"):
        await work()
    assert not lock.is_held
    await lock.lost()
    task = asyncio.current_task()
    assert task is not None
    assert task.cancelling() == 0


async def test_a_loss_is_reported_to_a_block_that_goes_on_and_hides_no_other_error(client: Client) -> None:
    async def work(error: Exception | None) -> None:
        async with client.lock("jobs/late", lock_delay=0):
            deleted = asyncio.create_task(client.keys.delete("jobs/late"))  # the loss may be known before the response
            with pytest.raises(asyncio.CancelledError):
                await asyncio.Event().wait()
            await deleted
            if error is not None:
                raise error

    with pytest.raises(LockLost):
        await work(None)
    with pytest.raises(ZeroDivisionError):
        await work(ZeroDivisionError())


async def test_a_cancelled_holder_and_a_cancelled_waiter_leave_nothing(client: Client) -> None:
    holding = asyncio.Event()

    async def work() -> None:
        async with client.lock("jobs/left"):
            holding.set()
            await asyncio.Event().wait()

    holder = asyncio.create_task(work())
    await holding.wait()
    holding.clear()
    waiter = asyncio.create_task(work())
    await asyncio.sleep(0.2)
    waiter.cancel()
    holder.cancel()
    await asyncio.wait({holder, waiter})
    assert holder.cancelled()
    assert waiter.cancelled()
    assert not holding.is_set()
    async with client.lock("jobs/left", wait=1.0):  # not delayed, as it would be if a session had ended with the lock
        pass


async def test_a_lock_is_shared_with_the_command(client: Client, server: Server, tmp_path: Path) -> None:
    async def run() -> int:
        command = ("lock", "-timeout=500ms", "jobs/nightly", "true")
        done = await asyncio.to_thread(prepared_rostra().run, tmp_path, *command, env={"CONSUL_HTTP_ADDR": server.http_address})
        return done.returncode

    async with client.lock("jobs/nightly/.lock"):
        assert await run() == 1
    assert await run() == 0


async def test_the_leader_is_known_to_all(client: Client) -> None:
    election = client.election("jobs/leader", value=b"me")
    assert await election.leader() is None
    for _ in range(2):
        async with election:
            assert await client.election("jobs/leader").leader() == b"me"
    assert await election.leader() is None


async def test_a_key_with_another_purpose_is_no_lock(client: Client) -> None:
    await client.keys.put("jobs/settings", b"precious")
    with pytest.raises(ClientError, match="is no lock"):
        async with client.lock("jobs/settings"):
            pass
    entry = await client.keys.get("jobs/settings")
    assert entry is not None
    assert entry.value == b"precious"
    await client.keys.delete("jobs/settings")
