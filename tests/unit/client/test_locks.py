"""Locks while the agent misbehaves. How they work with real agents is in tests/process/client."""

import asyncio
from base64 import b64encode
from collections.abc import Callable

import pytest

from rostra.client import Client, LockLost, NotReachable
from rostra.client.locks import LOCK_FLAGS
from tests.support.waiting import until

from .small_agent import Hangup, Request, SmallAgent, answer


class Keeper:
    """One session and one key, as an agent has them. ``fails`` says which requests get no response."""

    def __init__(self, agent: SmallAgent) -> None:
        self.holder = ""
        self.index = 5
        self.fails: Callable[[Request], bool] = lambda request: False
        agent.reply = self._reply

    async def _reply(self, request: Request) -> bytes:
        if self.fails(request):
            raise Hangup
        match request.path.split("/")[2:]:
            case ["session", "create"]:
                return answer({"ID": "s1"})
            case ["session", *_]:
                return answer(True)
        match request.method:
            case "GET" if request.query.get("index") == str(self.index):
                await asyncio.Event().wait()
            case "PUT" if "acquire" in request.query:
                self._hold("s1")
            case "PUT" | "DELETE":
                self._hold("")
            case _:
                entry = {
                    "Key": "a",
                    "Value": b64encode(b"").decode(),
                    "Flags": LOCK_FLAGS,
                    "ModifyIndex": self.index,
                    "Session": self.holder,
                }
                return answer([entry] if self.holder else b"", 200 if self.holder else 404, index=self.index)
        return answer(True)

    def _hold(self, holder: str) -> None:
        self.holder = holder
        self.index += 1


@pytest.fixture
def keeper(agent: SmallAgent) -> Keeper:
    return Keeper(agent)


@pytest.mark.ci
async def test_a_lock_whose_session_cannot_be_renewed_is_lost_after_its_ttl(keeper: Keeper, client: Client) -> None:
    async def work() -> None:
        async with client.lock("a", ttl=0.3):
            keeper.fails = lambda request: True
            await asyncio.Event().wait()

    with pytest.raises(LockLost):
        async with asyncio.timeout(60):
            await work()


async def test_a_short_loss_of_the_agent_does_no_harm(agent: SmallAgent, keeper: Keeper, client: Client) -> None:
    async with client.lock("a", ttl=10.0) as lock:
        await until(lambda: agent.requests[-1].query.get("index") == "6")
        agent.hang_up()
        await until(lambda: len(agent.requests) >= 7)
        assert lock.is_held
    assert keeper.holder == ""


async def test_a_lock_that_is_cancelled_while_it_is_taken_is_given_back(agent: SmallAgent, keeper: Keeper, client: Client) -> None:
    async def work() -> None:
        async with client.lock("a"):
            raise AssertionError

    keeper.fails = lambda request: bool(keeper.holder) and request.method == "GET"  # so that it does not learn that it has the lock
    task = asyncio.create_task(work())
    await until(lambda: keeper.holder == "s1")
    task.cancel()
    await asyncio.wait({task})
    assert task.cancelled()
    assert keeper.holder == ""
    assert agent.requests[-1].path == "/v1/session/destroy/s1"


async def test_without_an_agent_there_is_an_error_and_no_endless_wait(keeper: Keeper, agent: SmallAgent) -> None:
    keeper.fails = lambda request: True
    async with Client(agent.address, timeout=0.1) as client:
        with pytest.raises(NotReachable):
            await client.lock("a").__aenter__()


async def test_a_lock_with_a_long_ttl_stays_below_the_proxy_timeout(agent: SmallAgent, keeper: Keeper, client: Client) -> None:
    async with client.lock("a", ttl=600.0, lock_delay=1.0):
        await until(lambda: agent.requests[-1].query.get("index") == "6")
        assert agent.requests[-1].query["wait"] == "45000ms"


async def test_tasks_that_share_a_lock_object_never_hold_it_together(agent: SmallAgent, client: Client) -> None:
    Keeper(agent)
    lock = client.lock("a")
    first, second = await asyncio.gather(lock.__aenter__(), lock.__aenter__(), return_exceptions=True)
    assert first is lock
    assert "in use" in str(second)
    assert lock.is_held
    await lock.__aexit__(None, None, None)
    async with lock:
        assert lock.is_held


async def test_a_lock_can_be_used_again_after_its_cleanup_was_cancelled(keeper: Keeper, client: Client) -> None:
    lock = client.lock("a")
    entering = asyncio.create_task(lock.__aenter__())
    await asyncio.sleep(0)
    entering.cancel()
    while not (cleanups := [task for task in asyncio.all_tasks() if "_release" in repr(task.get_coro())]):
        assert not entering.done()
        await asyncio.sleep(0)
    cleanups[0].cancel()  # as at the end of asyncio.run
    await asyncio.wait([entering])
    async with lock:
        assert lock.is_held
