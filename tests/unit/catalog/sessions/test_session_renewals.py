"""Renewals of many sessions go to the leader together."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import pytest

from rostra.catalog.sessions.renewals import SessionRenewals
from rostra.common.rpc.caller import TOKEN, acting_for
from rostra.errors import NoLeader, NotFound


class Leader:
    """Another server, which answers with ``ended`` or an error."""

    is_here = False

    def __init__(self) -> None:
        self.asked: list[tuple[str, list[str]]] = []
        self.ended: set[str] = set()
        self.error: Exception | None = None

    async def run_on_leader(self, here: Callable[[], Awaitable[set[str]]], there: Any) -> set[str]:
        return await here()

    async def renew_all(self, session_ids: list[str]) -> set[str]:
        self.asked.append((TOKEN.get(), session_ids))
        if self.error is not None:
            raise self.error
        return self.ended


@pytest.fixture
async def leader() -> Leader:
    return Leader()


@pytest.fixture
async def renewals(leader: Leader) -> AsyncIterator[SessionRenewals]:
    renewals = SessionRenewals(leader, leader)
    running = asyncio.create_task(renewals.run())
    yield renewals
    running.cancel()


async def test_those_of_a_moment_are_one_request_for_each_token(leader: Leader, renewals: SessionRenewals) -> None:
    leader.ended = {"b"}
    with acting_for("one"):
        own = asyncio.gather(*map(renewals.renew, ["a", "b", "a"]), return_exceptions=True)
    with acting_for("two"):
        await renewals.renew("c")
    assert [type(result) for result in await own] == [type(None), NotFound, type(None)]
    assert sorted(leader.asked) == [("one", ["a", "b"]), ("two", ["c"])]
    await renewals.renew("a")
    assert len(leader.asked) == 3


async def test_all_hear_that_there_is_no_leader(leader: Leader, renewals: SessionRenewals) -> None:
    leader.error = NoLeader()
    results = await asyncio.gather(*map(renewals.renew, "ab"), return_exceptions=True)
    assert results == [leader.error] * 2


async def test_who_no_longer_waits_does_not_harm_the_others(leader: Leader, renewals: SessionRenewals) -> None:
    gone, stays = asyncio.create_task(renewals.renew("a")), asyncio.create_task(renewals.renew("a"))
    await asyncio.sleep(0)
    gone.cancel()
    await stays
