"""A real hub on a real catalog, whose consensus returns with an older copy of the log, or cannot serve it."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from rostra.catalog.driver.read_rounds import catching_up_message
from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import NODES
from rostra.errors import NoLeader
from rostra.views.failover.upstreams import FixedUpstreams, Upstream
from rostra.views.hub import Hub
from tests.support.virtual_time import pending_for

from ..conftest import World, stop
from ..fake_consensus_servicer import IDENTITY
from ..helpers import registration

LATER_NS = 10**12


@pytest.fixture
async def hub(in_process_world: World) -> AsyncIterator[Hub]:
    """It has seen the nodes ``kept``, ``lost-1`` and ``lost-2``."""
    for name in ("kept", "lost-1", "lost-2"):
        in_process_world.consensus.do(registration(name))
    hub = Hub(FixedUpstreams([Upstream("catalog", in_process_world.channel)]), IDENTITY)
    task = asyncio.create_task(hub.run())
    assert await names(hub) == ["kept", "lost-1", "lost-2"]
    yield hub
    await stop(task)


async def names(hub: Hub, consistency: Consistency = Consistency.DEFAULT) -> list[str]:
    return [node.name for node in (await hub.read([NODES], consistency)).views[0].values()]


async def lose_consensus(world: World) -> None:
    world.consensus.down = True
    world.consensus.break_streams()
    await world.until(lambda: not world.role.driver.attached)


@pytest.mark.parametrize(
    "grown",
    [pytest.param(0, marks=pytest.mark.ci), pytest.param(1, marks=pytest.mark.ci), 2, pytest.param(5, marks=pytest.mark.ci)],
    ids=["shorter", "shorter by one", "as long", "longer"],
)
@pytest.mark.parametrize(
    "later_ns", [LATER_NS, pytest.param(-1, marks=pytest.mark.ci)], ids=["later", "earlier"]
)  # the time of a log leaves out how long the servers were down
async def test_after_the_log_was_put_back_the_first_read_is_of_the_new_one_even_in_the_same_term(
    in_process_world: World, hub: Hub, grown: int, later_ns: int, caplog: pytest.LogCaptureFixture
) -> None:
    await lose_consensus(in_process_world)
    del in_process_world.consensus.log[1:]
    new = [f"new-{number}" for number in range(grown)]
    for name in new:
        in_process_world.consensus.do(registration(name))
        in_process_world.consensus.log[-1].time_ns += later_ns
    in_process_world.consensus.down = False
    assert await names(hub) == ["kept", *new]
    assert not hub.writer.is_visible(in_process_world.consensus.last_index + 1), "a write must wait for the views again"
    assert sorted(each.name for each in caplog.records if "was put back" in each.msg) == ["rostra.catalog", "rostra.views"]


@pytest.mark.ci
async def test_after_an_ordinary_restart_of_consensus_catalog_and_views_go_on(in_process_world: World, hub: Hub) -> None:
    in_process_world.consensus.lead(2)
    in_process_world.consensus.commit()  # the last entry is the first of its term
    view = (await hub.read([NODES], Consistency.DEFAULT)).views[0]
    state, loads = in_process_world.role.driver.state, view.snapshot_number
    await lose_consensus(in_process_world)
    in_process_world.role.stream_servicer.close_watches(NoLeader())
    in_process_world.consensus.down = False
    in_process_world.consensus.do(registration("next"))
    assert await names(hub) == ["kept", "lost-1", "lost-2", "next"]
    assert (in_process_world.role.driver.state, view.snapshot_number) == (state, loads)


@pytest.mark.ci
async def test_a_catalog_without_its_consensus_says_so(in_process_world: World, hub: Hub) -> None:
    await lose_consensus(in_process_world)
    expected = "rpc error getting client: the catalog cannot reach the consensus role of its server"
    await in_process_world.until(lambda: str(hub.stream.no_leader_error()) == expected)
    with pytest.raises(NoLeader, match=expected):
        await in_process_world.role.reads.wait_until_fresh(Consistency.DEFAULT, 0.01)
    with pytest.raises(NoLeader, match=expected):
        await in_process_world.role.writes.write(registration("a"), timeout_s=0.01)
    assert await names(hub, Consistency.STALE) == ["kept", "lost-1", "lost-2"]


@pytest.mark.ci
def test_a_server_without_a_state_counts_no_entries() -> None:
    assert catching_up_message(0, 6 * 10**12) == "the server is still catching up with the leader: it has not loaded the state yet"


@pytest.mark.ci
async def test_a_follower_says_that_it_catches_up_or_that_its_disk_is_full(in_process_world: World, hub: Hub) -> None:
    in_process_world.consensus.ahead = 4
    with (
        in_process_world.short_hold(0.2),
        pytest.raises(NoLeader, match=r"^rpc error getting client: the server is still catching up .* applied 3 of 7 entries$"),
    ):
        await pending_for(0.15, in_process_world.role.reads.wait_until_fresh(Consistency.DEFAULT))
    in_process_world.consensus.stats["disk_full"] = "true"
    hub.barrier(Consistency.DEFAULT)
    await in_process_world.until(lambda: str(hub.stream.no_leader_error()) == "rpc error getting client: the server's disk is full")


@pytest.mark.ci
async def test_without_a_leader_the_text_is_that_of_consul(in_process_world: World, hub: Hub) -> None:
    in_process_world.consensus.lead(0)
    await in_process_world.until(lambda: not hub.contact.known_leader)
    for request in (
        hub.read([NODES], Consistency.DEFAULT, timeout_s=0.05),
        in_process_world.role.reads.wait_until_fresh(Consistency.DEFAULT, 0.05),
    ):
        with pytest.raises(NoLeader, match=r"^No cluster leader$"):
            await request
