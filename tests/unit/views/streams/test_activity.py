"""A hub that nobody uses is idle, and the first request ends that."""

import asyncio
import random
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from typing import Any

import pytest

from rostra.common.model.catalog import Deregistration
from rostra.common.model.consistency import Consistency
from rostra.views.access.callers import DownPolicy
from rostra.views.failover.upstreams import FixedUpstreams
from rostra.views.hub import Hub
from rostra.views.limits import DEFAULT_LIMITS
from rostra.views.streams.activity import IS_BACKGROUND
from tests.support.virtual_time import in_virtual_time

from ..conftest import World
from ..fake_catalog import IDENTITY, FakeCatalog, service_topic

WEB = service_topic("web")
LONGEST_MS = 10_000
IDLE_S = DEFAULT_LIMITS.idle_after_s + 1.5


@pytest.fixture(autouse=True)
def _far_and_slow(monkeypatch: pytest.MonkeyPatch) -> None:
    """Virtual time has no sockets, so the catalogs are in this process. The hub must not notice."""
    monkeypatch.setattr("rostra.common.role_clients.catalog_stream.InProcessChannel", type("Other", (), {}))
    monkeypatch.setattr("tests.unit.views.fake_catalog.CONTACT_S", 1.0)


@asynccontextmanager
async def running(down_policy: DownPolicy | None = None) -> AsyncGenerator[tuple[World, Hub, FakeCatalog]]:
    """A hub after a while without requests, and its catalog, which announces rare reports."""
    world = World("in-process")
    for _ in range(2):
        await world.add_catalog()
    world.cluster.register("n1", "web")
    hub = Hub(FixedUpstreams(world.upstreams), IDENTITY, down_policy=down_policy, rng=random.Random(1))
    task = asyncio.create_task(hub.run())
    try:
        await hub.read([WEB], Consistency.DEFAULT)
        await hub.writer.write(Deregistration("none"))
        world.hold(hub, WEB)
        await hub.wait([WEB], Consistency.STALE, lambda _: False, timeout_s=1.0)
        catalog = world.serving()
        catalog.next_within_ms = LONGEST_MS
        await asyncio.sleep(IDLE_S + 1.0)
        yield world, hub, catalog
    finally:
        task.cancel()
        await asyncio.wait([task])
        await world.close()


def pause(catalog: FakeCatalog) -> None:
    catalog.silent = True
    catalog.barrier_gate.clear()
    catalog.write_gate.clear()


@in_virtual_time
async def test_an_idle_hub_stays_through_a_stall_and_leaves_a_server_whose_report_does_not_come() -> None:
    async with running() as (world, hub, catalog):
        assert catalog.paces == [LONGEST_MS]
        barriers = len(catalog.barriers)
        pause(catalog)
        await asyncio.sleep(9.5)
        assert (hub.stream.upstream, len(catalog.barriers)) == (catalog.name, barriers)
        await asyncio.sleep(12.0)
        assert world.serving() is not catalog


@in_virtual_time
async def test_a_server_that_announces_nothing_must_report_every_second() -> None:
    async with running() as (world, _, catalog):
        catalog.next_within_ms = 0
        await asyncio.sleep(12.0)
        pause(catalog)
        await asyncio.sleep(2.1)
        assert world.serving() is not catalog


@in_virtual_time
async def test_reading_a_property_is_no_request() -> None:
    async with running() as (_, hub, catalog):
        assert all((hub.stream.upstream, hub.contact, hub.stream.ready, hub.changes, hub.failover.connection, hub.health.stats()))
        await asyncio.sleep(0.1)
        assert catalog.paces == [LONGEST_MS]
        hub.mark_used()
        await asyncio.sleep(0.1)
        assert catalog.paces == [LONGEST_MS, 0]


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
    (lambda hub: hub.writer.write(Deregistration("none")), 1.0),
    (lambda hub: hub.read([WEB], Consistency.STALE), 1.5),
    (lambda hub: hub.wait([WEB], Consistency.STALE, lambda _: False, timeout_s=1.5), 1.5),
)


@pytest.mark.ci
@pytest.mark.parametrize(("ask", "within_s"), REQUESTS, ids=["read", "write", "stale read", "blocking read"])
@in_virtual_time
async def test_a_request_makes_an_idle_hub_leave_a_paused_server(ask: Callable[[Hub], Awaitable[Any]], within_s: float) -> None:
    async with running() as (world, hub, catalog):
        pause(catalog)
        await asyncio.sleep(2.0)
        asked = asyncio.ensure_future(ask(hub))
        await asyncio.sleep(within_s)
        assert world.serving() is not catalog
        await asked


@pytest.mark.parametrize("is_background", [False, True])
@in_virtual_time
async def test_a_blocking_read_keeps_the_hub_in_use_unless_it_is_in_the_background(*, is_background: bool) -> None:
    async with running() as (_, hub, catalog):
        IS_BACKGROUND.set(is_background)
        await hub.wait([WEB], Consistency.STALE, lambda _: False, timeout_s=3 * IDLE_S)
        assert catalog.paces[:3] == ([LONGEST_MS] if is_background else [LONGEST_MS, 0])


@pytest.mark.parametrize("is_paused", [False, True])
@in_virtual_time
async def test_a_write_in_the_background_leaves_the_hub_idle_but_not_with_a_paused_server(*, is_paused: bool) -> None:
    async with running() as (world, hub, catalog):
        if is_paused:
            pause(catalog)
        IS_BACKGROUND.set(True)
        writing = asyncio.create_task(hub.writer.write(Deregistration("n1", service_id="web")))
        await asyncio.sleep(5.0 if is_paused else 1.0)
        assert writing.result()
        assert world.serving() is not catalog if is_paused else catalog.paces == [LONGEST_MS]


@in_virtual_time
async def test_a_hub_whose_permissions_end_with_its_server_is_never_idle() -> None:
    async with running(DownPolicy.DENY) as (_, _, catalog):
        assert catalog.paces == []


@pytest.mark.parametrize("is_used", [False, True])
@in_virtual_time
async def test_an_idle_hub_of_a_busy_server_takes_its_time_to_reconnect_until_it_is_used(*, is_used: bool) -> None:
    async with running() as (_, hub, catalog):
        catalog.die()
        await asyncio.sleep(0.1)
        assert hub.stream.upstream == ""
        if is_used:
            hub.mark_used()
        await asyncio.sleep(0.01 if is_used else 20.0)
        assert hub.stream.upstream not in ("", catalog.name)


@in_virtual_time
async def test_a_move_to_another_server_leaves_the_hub_idle() -> None:
    async with running() as (world, hub, catalog):
        other = world.other()
        catalog.die()
        while hub.stream.upstream != other.name:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
        await asyncio.sleep(0.1)
        assert other.paces == [LONGEST_MS]
