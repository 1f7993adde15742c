"""Stale reads of a hub whose server fails: another one is well, the one that is left lacks some writes, or none is left."""

import asyncio
from contextlib import suppress

import pytest

from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import NODES, SERVICES, Topic
from rostra.errors import NoLeader, NotReady
from rostra.views.access.callers import DownPolicy
from rostra.views.hub import Hub
from tests.support.virtual_time import in_virtual_time
from tests.support.waiting import until

from .conftest import World
from .fake_catalog import FakeCatalog, service_topic
from .two_catalogs import _real_pace as _real_pace
from .two_catalogs import running

WEB, DB = service_topic("web"), service_topic("db")


async def lose_majority(world: World, hub: Hub, left: FakeCatalog) -> None:
    """The hub sees one more write, which ``left`` lacks. Then only that catalog is left."""
    left.frozen = True
    world.cluster.register("n9", "last")
    await hub.read([NODES], Consistency.DEFAULT)
    world.cluster.leader = False
    world.serving().die()
    await until(lambda: left.watched)


async def stale(hub: Hub, topic: Topic) -> list[str]:
    reading = await hub.read([topic], Consistency.STALE)
    return [entry.key.partition("\0")[0] for entry in reading.views[0].entries()]


@pytest.mark.parametrize("idle_s", [0.0, 10.0])
@pytest.mark.parametrize("fault", ["dead", "hangs"])
@in_virtual_time
async def test_a_kept_answer_is_not_used_while_another_server_is_well(fault: str, idle_s: float) -> None:
    async with running() as (world, hub, _):
        assert await stale(hub, WEB) == ["n1"]
        world.cluster.register("n2", "web")
        await asyncio.sleep(idle_s)
        if fault == "dead":
            world.serving().die()
        else:
            world.serving().lag_s = 1000.0
        assert await stale(hub, WEB) == ["n1", "n2"]


@pytest.mark.parametrize("lag_s", [0.35, *(pytest.param(each, marks=pytest.mark.ci) for each in (0.0, 0.2, 0.3, 0.4, 0.5))])
@in_virtual_time
async def test_a_kept_answer_is_not_used_while_a_server_without_a_leader_is_about_to_answer(lag_s: float) -> None:
    """The leader hangs, and the others are in an election."""
    async with running() as (world, hub, other):
        assert await stale(hub, WEB) == ["n1"]
        world.cluster.register("n2", "web")
        world.serving().lag_s, other.lag_s, world.cluster.leader = 1000.0, lag_s, False
        assert await stale(hub, WEB) == ["n1", "n2"]


@pytest.mark.parametrize("leaderless_s", [4.0, *(pytest.param(each, marks=pytest.mark.ci) for each in (3.0, 9.0, 10.0))])
@pytest.mark.parametrize("fault", ["dead", "hangs"])
@in_virtual_time
async def test_a_server_that_fails_while_there_is_no_leader_is_left_before_a_kept_answer_is_used(fault: str, leaderless_s: float) -> None:
    """All servers were tried before the fault, and the timeouts have grown. So the first read may fail."""
    async with running() as (world, hub, other):
        assert await stale(hub, WEB) == ["n1"]
        world.cluster.register("n2", "web")
        world.cluster.leader, other.lag_s = False, 0.2
        await asyncio.sleep(leaderless_s)
        if fault == "dead":
            world.serving().die()
        else:
            world.serving().lag_s = 1000.0
        began = asyncio.get_running_loop().time()
        while True:
            with suppress(NotReady):
                assert await stale(hub, WEB) == ["n1", "n2"]
                break
            assert asyncio.get_running_loop().time() < began + 5.0
            await asyncio.sleep(0.1)


@in_virtual_time
async def test_the_server_that_is_left_answers_about_names_and_lists_for_as_long_as_it_is_alone() -> None:
    async with running() as (world, hub, left):
        world.cluster.register("n2", "db")
        await lose_majority(world, hub, left)
        for _ in range(30):
            assert [await stale(hub, topic) for topic in (WEB, DB, SERVICES)] == [["n1"], ["n2"], ["db", "web"]]
            assert await stale(hub, NODES) == ["n1", "n2", "n9"], "a view does not go back"
            await asyncio.sleep(0.5)
        with pytest.raises(NoLeader):
            await hub.read([WEB], Consistency.DEFAULT)


@in_virtual_time
async def test_of_a_kept_answer_and_that_of_the_server_that_is_left_the_newer_one_counts() -> None:
    async with running() as (world, hub, left):
        assert await stale(hub, WEB) == ["n1"]
        world.cluster.register("n2", "web")
        world.cluster.register("n1", "db")
        left.frozen = True
        world.cluster.register("n2", "db")
        assert await stale(hub, DB) == ["n1", "n2"]
        await lose_majority(world, hub, left)
        assert [await stale(hub, topic) for topic in (WEB, DB)] == [["n1", "n2"]] * 2


@pytest.mark.parametrize("is_known_here", [False, True], ids=["by the server", "by the hub"])
@in_virtual_time
async def test_a_removed_service_does_not_return_if_either_knows_of_it(*, is_known_here: bool) -> None:
    async with running() as (world, hub, left):
        assert await stale(hub, WEB) == ["n1"]
        left.frozen = is_known_here
        world.cluster.deregister("n1", "web")
        if is_known_here:
            assert await stale(hub, WEB) == []
        await lose_majority(world, hub, left)
        with pytest.raises(NotReady):
            await stale(hub, WEB)


@in_virtual_time
async def test_a_server_that_lags_denies_no_name_and_its_answers_have_no_leader_until_it_has_caught_up() -> None:
    async with running() as (world, hub, left):
        await lose_majority(world, hub, left)
        world.cluster.leader = True
        await until(lambda: hub.contact.known_leader)
        assert not (await hub.read([WEB], Consistency.STALE)).contact.known_leader
        with pytest.raises(NotReady):
            await stale(hub, service_topic("last"))
        waiting = asyncio.create_task(stale(hub, service_topic("last")))
        await asyncio.sleep(0.1)
        left.thaw()
        assert await waiting == ["n9"]
        assert (await hub.read([WEB], Consistency.STALE)).contact.known_leader


@in_virtual_time
async def test_the_server_that_is_left_vouches_for_a_token_and_calls_no_new_one_invalid() -> None:
    async with running(down_policy=DownPolicy.KEEP) as (world, hub, left):
        world.cluster.set_token("unused")
        left.frozen = True
        world.cluster.set_token("new")
        await lose_majority(world, hub, left)
        assert (await hub.callers.permissions("unused")).caller.accessor_id == "accessor of unused"
        with pytest.raises(NoLeader):
            await hub.callers.permissions("new")


@in_virtual_time
async def test_the_server_that_is_left_brings_back_no_token_that_the_hub_saw_deleted() -> None:
    async with running(down_policy=DownPolicy.KEEP) as (world, hub, left):
        world.cluster.set_token("deleted")
        await hub.callers.permissions("deleted")
        left.frozen = True
        world.cluster.set_token("deleted", is_valid=False)
        await lose_majority(world, hub, left)
        with pytest.raises(NoLeader):
            await hub.callers.permissions("deleted")


@in_virtual_time
async def test_only_the_answers_that_have_not_changed_serve_in_an_outage() -> None:
    async with running() as (world, hub, _):
        world.cluster.register("n2", "db")
        assert await stale(hub, DB) == ["n2"]
        assert await stale(hub, WEB) == ["n1"]
        world.cluster.register("n3", "db")
        await asyncio.sleep(20.0)
        for catalog in world.catalogs:
            catalog.die()
        await asyncio.sleep(60.0)
        assert await stale(hub, WEB) == ["n1"]
        with pytest.raises(NotReady):
            await stale(hub, DB)
