"""The date of the log in the catalog, and what the catalog does about time while nothing is written."""

import asyncio
import time
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

import pytest

from rostra.catalog.authorization.access_control import AccessSettings
from rostra.catalog.core.snapshot import Loader, Saver
from rostra.common.model.access import SetAccess, Token, digest
from rostra.common.model.catalog import Check, Node, Registration
from rostra.common.model.consensus import encode_date
from rostra.common.model.keys import KeyOperation, KeyVerb
from rostra.common.model.sessions import CreateSession, DestroySession, Session
from rostra.common.telemetry import troubles
from rostra.v1 import raft_pb2
from tests.support.virtual_time import in_virtual_time

from ..acl.acl_catalog import check_rules, start
from ..conftest import World, stop
from ..helpers import ID_1, ID_2

DAY_NS = 86_400 * 10**9


@asynccontextmanager
async def leading() -> AsyncGenerator[World]:
    world = await start(AccessSettings(check_rules=check_rules))
    try:
        yield world
    finally:
        await stop(world.task)


def state_date(world: World, date_ns: int) -> None:
    world.consensus.commit(encode_date(date_ns), kind=raft_pb2.ENTRY_KIND_NO_OP)


async def test_what_people_see_has_the_date_also_after_a_correction_and_a_snapshot() -> None:
    async with leading() as world:
        state = world.role.driver.state
        for name, day in (("before", 10), ("wrong", 20), ("after", 11)):
            state_date(world, day * DAY_NS)
            await world.role.writes.write(Registration(Node(name, address="10.0.0.1"), checks=(Check(name, "disk", "disk"),)))
            await world.role.writes.write(KeyOperation(KeyVerb.SET, name.encode()))
        assert [each.status_since_ns // DAY_NS for each in state.store.checks if each.node == "after"] == [11]
        assert [each.time_ns // DAY_NS for each in state.changes.keys] == [10, 11, 11]
        assert {each.node: each.time_ns // DAY_NS for each in state.changes.effects} == {"before": 10, "wrong": 11, "after": 11}
        loader = Loader()
        loader.feed(b"".join(Saver(state).pieces()))
        while loader.step():
            pass
        loaded = loader.finish()
        assert (loaded.time_ns, loaded.date_ns) == (state.time_ns, state.date_ns)


@in_virtual_time
async def test_a_log_that_stays_dated_ahead_is_a_trouble_until_it_is_corrected() -> None:
    async with leading() as world:
        for seconds, expected in ((3, []), (10, ["log_ahead"])):
            state_date(world, time.time_ns() + DAY_NS)
            before = world.consensus.last_index
            await asyncio.sleep(seconds)
            assert [each.kind for each in troubles.active()] == expected
            assert world.consensus.last_index > before, "consensus reads the clock only if something happens"
            state_date(world, time.time_ns())
            await asyncio.sleep(2)
            assert not troubles.active()


@pytest.mark.ci
@in_virtual_time
async def test_the_log_shows_the_end_of_a_lock_delay_so_that_a_restart_does_not_repeat_it() -> None:
    async with leading() as world:
        writes, locks = world.role.writes, world.role.driver.state.store.keys.locks
        await writes.write(Registration(Node("a", address="10.0.0.1")))
        await writes.write(CreateSession(Session(ID_1, node="a", lock_delay_ns=15 * 10**9)))
        await writes.write(KeyOperation(KeyVerb.LOCK, b"key", session=ID_1))
        index = await writes.write(DestroySession(ID_1))
        await asyncio.sleep(14)
        assert world.consensus.last_index == index
        world.consensus.first_ns += 15 * 10**9
        await asyncio.sleep(60)
        assert (world.consensus.last_index, locks.delay_end(b"key")) == (index + 1, 0)


def test_watched_tokens_are_judged_again_when_the_clock_is_set(monkeypatch: pytest.MonkeyPatch) -> None:
    @in_virtual_time
    async def test() -> None:
        async with leading() as world:
            real_s = time.time
            world.role.access.clock_ns = lambda: int(time.time() * 1e9)
            await world.role.writes.write(SetAccess(Token(ID_1, ID_2, expiration_time_ns=time.time_ns() + DAY_NS // 3), create=True))
            topic = world.role._parts.tokens.open(digest(ID_2))
            for ahead_s, is_valid in ((86_400, False), (0, True)):
                monkeypatch.setattr(time, "time", lambda ahead_s=ahead_s: real_s() + ahead_s)
                await asyncio.sleep(2)
                assert bool(len(topic)) is is_valid

    test()
