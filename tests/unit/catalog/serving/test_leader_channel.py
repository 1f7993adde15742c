"""Requests that only the leader can answer, when it does not."""

import asyncio
from functools import partial
from types import SimpleNamespace

import pytest

from rostra.catalog.serving.leader_channel import LeaderChannel
from rostra.common.model.consensus import Leadership
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.errors import NoLeader, NotReady, Timeout

from ..fake_consensus_servicer import IDENTITY


def channel_to(leadership: Leadership, hold_s: float = 60.0) -> tuple[LeaderChannel, SimpleNamespace]:
    watch = SimpleNamespace(current=leadership)
    watch.listen = partial(setattr, watch, "notify")
    return LeaderChannel(IDENTITY, watch, lambda address, datacenter: InProcessChannel(Handlers()), hold_s), watch


async def here() -> str:
    return "answered by the new leader"


async def test_what_a_paused_leader_does_not_answer_goes_to_the_next_one() -> None:
    leader, watch = channel_to(Leadership(term=1, leader="s1", leader_address="s1:8300"))

    async def there(channel: object) -> str:
        watch.current = Leadership(term=2, leader="n1", leader_address="n1:8300", is_leader=True)
        raise Timeout("no answer")

    assert await leader.run_on_leader(here, there, 60.0) == "answered by the new leader"


@pytest.mark.parametrize("reported", [Leadership(term=2), Leadership(term=2, leader="s1", leader_address="s1:8300")])
async def test_an_attempt_continues_until_another_server_leads(reported: Leadership) -> None:
    leader, watch = channel_to(Leadership(term=1, leader="s1", leader_address="s1:8300"))

    async def there(channel: object) -> str:
        watch.current = reported
        watch.notify()
        for _ in range(3):  # enough iterations for a cancellation to arrive
            await asyncio.sleep(0)
        return "answered by the same leader"

    assert await leader.run_on_leader(here, there, 0.0) == "answered by the same leader"


async def test_calls_that_move_to_a_new_leader_together_share_one_channel() -> None:
    class SlowToClose(InProcessChannel):
        async def close(self, grace: float | None = None) -> None:
            await asyncio.sleep(0)

    watch = SimpleNamespace(current=Leadership(leader="s1", leader_address="s1:8300"), listen=lambda listener: None)
    leader = LeaderChannel(IDENTITY, watch, lambda address, datacenter: SlowToClose(Handlers()), 60.0)
    former = await leader.get()
    watch.current = Leadership(leader="s2", leader_address="s2:8300")
    first, second = await asyncio.gather(leader.get(), leader.get())
    assert first is second is not former


@pytest.mark.parametrize(
    ("leadership", "text"),
    [
        (Leadership(), "No cluster leader"),
        (
            Leadership(leader="s1", leader_address="s1:8300"),
            "rpc error getting client: the leader s1 is currently not serving requests: starting",
        ),
    ],
)
async def test_a_leader_that_is_not_ready_is_no_missing_leader(leadership: Leadership, text: str) -> None:
    async def there(channel: object) -> str:
        raise NotReady("starting")

    with pytest.raises(NoLeader, match=f"^{text}$"):
        await channel_to(leadership)[0].run_on_leader(here, there, 0.0)


@pytest.mark.parametrize("timeout_s", [None, 1000.0])
async def test_a_request_waits_no_longer_than_the_hold_time(timeout_s: float | None) -> None:
    attempts = []

    async def there(channel: object) -> str:
        attempts.append(channel)
        raise NotReady("starting")

    with pytest.raises(NoLeader):
        await channel_to(Leadership(leader="s1", leader_address="s1:8300"), hold_s=0.0)[0].run_on_leader(here, there, timeout_s)
    assert len(attempts) == 1
