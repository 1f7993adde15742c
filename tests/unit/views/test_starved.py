"""A hub gets a server although its own process, or every server, has too much to do. It still leaves one that is dead."""

import asyncio
import random
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import key_topic
from rostra.common.role_clients.streams import BidiStream
from rostra.errors import RostraError, Unavailable
from rostra.views.failover.upstreams import FixedUpstreams
from rostra.views.hub import Hub
from tests.support.virtual_time import in_virtual_time, slow_turns

from .conftest import World, subscribed
from .fake_catalog import IDENTITY, service_topic

WEB = service_topic("web")


@asynccontextmanager
async def running(hold_s: float = 600.0) -> AsyncGenerator[tuple[World, Hub]]:
    world = World("in-process")
    for _ in range(2):
        await world.add_catalog()
    world.cluster.register("n1", "web")
    upstreams = FixedUpstreams(world.upstreams)
    hub = Hub(upstreams, IDENTITY, hold_s=hold_s, rng=random.Random(1))
    task = asyncio.create_task(hub.run())
    try:
        yield world, hub
    finally:
        task.cancel()
        await asyncio.wait([task])
        await world.close()


async def seconds_to_leave(world: World, hub: Hub) -> float:
    """Pauses the hub's server for one read."""
    paused = next(each for each in world.catalogs if each.name == hub.stream.upstream)
    paused.silent, began = True, asyncio.get_running_loop().time()
    paused.barrier_gate.clear()
    await hub.read([WEB], Consistency.DEFAULT)
    assert hub.stream.upstream != paused.name
    paused.silent = False
    paused.barrier_gate.set()
    return asyncio.get_running_loop().time() - began


@pytest.mark.parametrize("turn_s", [0.1, 0.5, 2.0])
@in_virtual_time
async def test_a_hub_with_a_slow_loop_gets_a_server_and_another_if_that_falls_silent(turn_s: float, monkeypatch) -> None:
    monkeypatch.setattr("rostra.views.barriers.MAX_READ_HOLD_S", 600.0)
    async with running() as (world, hub):
        with slow_turns(turn_s):
            assert len((await hub.read([WEB], Consistency.DEFAULT)).views[0]) == 1
            await seconds_to_leave(world, hub)


@pytest.mark.parametrize("lag_s", [0.7, 1.5])
@in_virtual_time
async def test_a_hub_stops_moving_between_overloaded_servers(lag_s: float, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.unit.views.fake_catalog.CONTACT_S", 4 * lag_s)
    async with running() as (world, hub):
        for catalog in world.catalogs:
            catalog.lag_s = lag_s
        for _ in range(5):
            await hub.read([WEB], Consistency.DEFAULT)
        assert int(hub.health.stats()["views"]["reconnects"]) <= 3


@in_virtual_time
async def test_the_timeout_grows_with_moves_in_a_row_and_only_for_a_while() -> None:
    async with running() as (world, hub):
        await subscribed(hub, WEB)
        assert [await seconds_to_leave(world, hub) for _ in range(4)] == pytest.approx([0.5, 1.0, 2.0, 2.0], abs=0.01)
        await asyncio.sleep(10.0)
        assert await seconds_to_leave(world, hub) == pytest.approx(0.5, abs=0.01)


@pytest.mark.parametrize("consistency", [Consistency.DEFAULT, Consistency.STALE])
@in_virtual_time
async def test_a_read_of_a_key_waits_longer_than_the_hold_time_only_in_a_line_that_moves(
    consistency: Consistency, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("rostra.views.subscriptions.outbox.MAX_KEYS_IN_FLIGHT", 1)
    async with running(hold_s=1.0) as (world, hub):
        await hub.read([WEB], Consistency.DEFAULT)
        catalog, clock = world.serving(), asyncio.get_running_loop().time
        catalog.lag_s, began = 0.02, clock()
        await asyncio.gather(*(hub.read([key_topic(b"%d" % number)], consistency) for number in range(160)))
        assert clock() - began > 3.0
        catalog.snapshot_gate.clear()
        began = clock()
        errors = await asyncio.gather(*(hub.read([key_topic(name)], consistency) for name in (b"a", b"b")), return_exceptions=True)
        assert [isinstance(error, RostraError) for error in errors] == [True, True]
        assert clock() - began < 1.5


@in_virtual_time
async def test_a_call_that_is_cancelled_while_it_sends_does_not_end_its_task() -> None:
    """gRPC raises ``CancelledError`` in a task that nobody has cancelled, for example when the channel is closed."""

    async def cancelled(_: object) -> None:
        raise asyncio.CancelledError

    stream = BidiStream[object, object](lambda: SimpleNamespace(write=cancelled, cancel=lambda: None), object())
    with pytest.raises(Unavailable, match="cancelled"):
        await stream.__aenter__()
