"""A hub that nobody uses rests, and the first request ends that."""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from typing import Any

import pytest

from rostra.common.model.catalog import Deregistration
from rostra.common.model.consistency import Consistency
from rostra.views.attention import IS_BACKGROUND
from rostra.views.callers import DownPolicy
from rostra.views.hub import Hub
from rostra.views.limits import DEFAULT_LIMITS
from rostra.views.upstreams import FixedUpstreams, Rotation, Upstream
from rostra.views.watch_driver import WatchDriver
from tests.support.virtual_time import in_virtual_time

from .conftest import World
from .fake_catalog import IDENTITY, FakeCatalog, service_topic

WEB = service_topic("web")
LONGEST_MS = 10_000
REST_S = DEFAULT_LIMITS.rest_after_s + 1.5


class Fleet(FixedUpstreams):
    def population(self) -> int:
        return 999


@pytest.fixture(autouse=True)
def _far_and_slow(monkeypatch: pytest.MonkeyPatch) -> None:
    """Virtual time has no sockets, so the catalogs are in this process. The hub must not notice."""
    monkeypatch.setattr("rostra.common.role_clients.catalog_stream.InProcessChannel", type("Other", (), {}))
    monkeypatch.setattr("tests.unit.views.fake_catalog.CONTACT_S", 1.0)


@asynccontextmanager
async def running(down_policy: DownPolicy | None = None) -> AsyncIterator[tuple[World, Hub, FakeCatalog]]:
    """A hub of a large fleet after a while without requests, and its catalog, which announces rare reports."""
    world = World("in-process")
    for _ in range(2):
        await world.add_catalog()
    world.cluster.register("n1", "web")
    hub = Hub(Fleet(world.upstreams), IDENTITY, down_policy=down_policy, rng=random.Random(1))
    task = asyncio.create_task(hub.run())
    try:
        await hub.read([WEB], Consistency.DEFAULT)
        await hub.write(Deregistration("none"))
        world.hold(hub, WEB)
        await hub.wait([WEB], lambda _: False, timeout_s=1.0)
        catalog = world.serving()
        catalog.next_within_ms = LONGEST_MS
        await asyncio.sleep(REST_S + 1.0)
        yield world, hub, catalog
    finally:
        task.cancel()
        await asyncio.wait([task])
        await world.close()


def pause(catalog: FakeCatalog) -> None:
    catalog.silent = True
    catalog.barrier_gate.clear()
    catalog.write_gate.clear()


def upstream(hub: Hub) -> str:
    """Does not count as a use."""
    return hub.stats()["views"]["upstream"]


@in_virtual_time
async def test_a_resting_hub_of_a_large_fleet_stays_through_a_stall_and_leaves_a_server_that_hangs() -> None:
    async with running() as (world, hub, catalog):
        assert catalog.paces == [LONGEST_MS]
        barriers = len(catalog.barriers)
        pause(catalog)
        await asyncio.sleep(20.0)
        assert (upstream(hub), len(catalog.barriers)) == (catalog.name, barriers)
        await asyncio.sleep(3.0 + 12.0)
        assert world.serving() is not catalog


@in_virtual_time
async def test_a_server_that_announces_nothing_must_report_every_second(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Fleet, "population", lambda _: 10)
    async with running() as (world, _, catalog):
        catalog.next_within_ms = 0
        await asyncio.sleep(12.0)
        pause(catalog)
        await asyncio.sleep(2.5)
        assert world.serving() is not catalog


@in_virtual_time
async def test_a_rare_report_is_shown_with_its_age_until_a_barrier_is_answered() -> None:
    async with running() as (_, hub, catalog):
        catalog.silent = True
        await asyncio.sleep(7.0)
        assert 7000 <= hub.contact.last_contact_ms <= 8000
        assert (await hub.read([WEB], Consistency.DEFAULT)).contact.last_contact_ms == 0
        assert catalog.paces == [LONGEST_MS, 0]


REQUESTS: Sequence[tuple[Callable[[Hub], Awaitable[Any]], float]] = (
    (lambda hub: hub.read([WEB], Consistency.DEFAULT), 1.0),
    (lambda hub: hub.write(Deregistration("none")), 1.0),
    (lambda hub: hub.read([WEB], Consistency.STALE), 1.5),
    (lambda hub: hub.wait([WEB], lambda _: False, timeout_s=1.5), 1.5),
)


@pytest.mark.parametrize(("ask", "within_s"), REQUESTS, ids=["read", "write", "stale read", "blocking read"])
@in_virtual_time
async def test_a_request_makes_a_resting_hub_leave_a_paused_server(ask: Callable[[Hub], Awaitable[Any]], within_s: float) -> None:
    async with running() as (world, hub, catalog):
        pause(catalog)
        await asyncio.sleep(2.0)
        asked = asyncio.ensure_future(ask(hub))
        await asyncio.sleep(within_s)
        assert world.serving() is not catalog
        await asked


@pytest.mark.parametrize("is_background", [False, True])
@in_virtual_time
async def test_a_blocking_read_keeps_the_hub_awake_unless_it_is_in_the_background(*, is_background: bool) -> None:
    async with running() as (_, hub, catalog):
        IS_BACKGROUND.set(is_background)
        await hub.wait([WEB], lambda _: False, timeout_s=3 * REST_S)
        assert catalog.paces[:3] == ([LONGEST_MS] if is_background else [LONGEST_MS, 0])


@pytest.mark.parametrize("is_paused", [False, True])
@in_virtual_time
async def test_a_write_in_the_background_ends_the_rest_only_while_it_waits(*, is_paused: bool) -> None:
    async with running() as (world, hub, catalog):
        if is_paused:
            pause(catalog)
        IS_BACKGROUND.set(True)
        writing = asyncio.create_task(hub.write(Deregistration("n1", service_id="web")))
        await asyncio.sleep(3.0 if is_paused else 1.0)
        assert writing.result()
        assert world.serving() is not catalog if is_paused else catalog.paces == [LONGEST_MS, 0, LONGEST_MS]


@in_virtual_time
async def test_a_hub_whose_rights_end_with_its_server_never_rests() -> None:
    async with running(DownPolicy.DENY) as (_, _, catalog):
        assert catalog.paces == []


@pytest.mark.parametrize("is_used", [False, True])
@in_virtual_time
async def test_a_resting_hub_of_a_large_fleet_takes_its_time_to_reconnect_until_it_is_used(*, is_used: bool) -> None:
    async with running() as (_, hub, catalog):
        catalog.die()
        await asyncio.sleep(0.1)
        assert upstream(hub) == ""
        if is_used:
            assert not hub.contact.known_leader
        await asyncio.sleep(0.01 if is_used else 6.1)
        assert upstream(hub) not in ("", catalog.name)


@pytest.mark.parametrize("is_background", [False, True])
@in_virtual_time
async def test_the_work_of_the_agent_itself_does_not_hurry_to_servers_that_do_not_answer(*, is_background: bool) -> None:
    """Each attempt costs an overloaded server more than the request would."""
    async with running() as (world, hub, _):
        for catalog in world.catalogs:
            pause(catalog)
        IS_BACKGROUND.set(is_background)
        for _ in range(480):
            assert hub.contact is not None
            await asyncio.sleep(0.25)
        attempts = int(hub.stats()["views"]["reconnects"])
        assert attempts <= 8 if is_background else attempts > 8


@in_virtual_time
async def test_a_write_of_an_idle_hub_waits_for_the_server_of_its_views(monkeypatch: pytest.MonkeyPatch) -> None:
    async with running() as (world, hub, catalog):
        other = world.other()
        monkeypatch.setattr(WatchDriver, "_pause", lambda _: asyncio.sleep(3.0))
        catalog.die()
        await asyncio.sleep(0.1)
        IS_BACKGROUND.set(True)
        writing = asyncio.create_task(hub.write(Deregistration("n1", service_id="web")))
        await asyncio.sleep(2.0)
        assert not writing.done()
        await writing
        assert upstream(hub) == other.name


@in_virtual_time
async def test_a_move_to_another_server_does_not_end_the_rest() -> None:
    async with running() as (world, hub, catalog):
        other = world.other()
        catalog.die()
        while upstream(hub) != other.name:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
        await asyncio.sleep(0.1)
        assert other.paces == [LONGEST_MS]


@pytest.mark.parametrize("count", [3, 4, 5])
def test_the_hubs_of_a_lost_server_go_to_several_others_and_each_tries_them_all(count: int) -> None:
    candidates = [Upstream(str(number), None) for number in range(count)]  # type: ignore[arg-type]
    seconds: Counter[str] = Counter()
    for seed in range(60):
        rotation = Rotation(random.Random(seed))
        order = [chosen.address for turn in range(count) if (chosen := rotation.choose(candidates, "" if turn else "0"))]
        assert len(set(order)) == count
        seconds[order[1]] += 1
    assert max(seconds.values()) < 40
