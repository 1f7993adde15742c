"""A hub uses a catalog of 0.12, and refuses an older one with an error that names both versions."""

import asyncio
import random
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

import pytest
from grpc import aio

from rostra.common.model.catalog import Node, Registration, Service
from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import NODES
from rostra.common.role_clients.calls import RetryPolicy
from rostra.errors import Unavailable
from rostra.version import VERSION
from rostra.views.access.callers import DownPolicy
from rostra.views.failover.upstreams import FixedUpstreams
from rostra.views.hub import Hub
from rostra.views.servers import Servers
from tests.support.virtual_time import in_virtual_time

from .conftest import World
from .fake_catalog import IDENTITY, service_topic

BOTH_VERSIONS = f"before 0.12, and rostra {VERSION} works only with"
WEB = service_topic("web")
REGISTRATION = Registration(Node("n2", "127.0.0.1"), service=Service("web", "web"))


@asynccontextmanager
async def running(*releases: tuple[int, int], down_policy: DownPolicy | None = None) -> AsyncGenerator[tuple[World, Hub, Servers]]:
    world = World("in-process")
    for release in releases:
        (await world.add_catalog()).release = release
    world.cluster.register("n1", "web")
    upstreams = FixedUpstreams(world.upstreams)
    hub = Hub(upstreams, IDENTITY, down_policy=down_policy, rng=random.Random(1))
    task = asyncio.create_task(hub.run())
    try:
        yield world, hub, Servers(upstreams, hub, 5.0, random.Random(1))
    finally:
        task.cancel()
        await asyncio.wait([task])
        await world.close()


async def channel_used(channel: aio.Channel, _hold_s: float) -> aio.Channel:
    return channel


def warnings(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [record.reason for record in caplog.records if record.message == "not using a catalog"]


@pytest.mark.parametrize("release", [(0, 7), (0, 11)])
@in_virtual_time
async def test_every_request_fails_with_both_versions_and_the_cause_is_logged_once(release, caplog) -> None:
    async with running(release, down_policy=DownPolicy.KEEP) as (world, hub, servers):
        for request in (
            lambda: hub.read([NODES], Consistency.STALE),
            lambda: hub.read([WEB], Consistency.STALE),
            lambda: hub.read([WEB], Consistency.DEFAULT),
            lambda: hub.writer.write(REGISTRATION),
            lambda: hub.callers.permissions("secret"),
            lambda: servers.call_with_retries(channel_used, RetryPolicy.FREELY),
            lambda: servers.call_with_retries(channel_used, RetryPolicy.AT_EACH_SERVER),
        ):
            with pytest.raises(Unavailable, match=BOTH_VERSIONS):
                await request()
        assert (world.catalogs[0].subscribes, world.catalogs[0].writes_begun, hub.stream.ready) == ([], 0, False)
        assert warnings(caplog) == [f"the catalog of node n1 runs a rostra {BOTH_VERSIONS} 0.12 or later"]


@in_virtual_time
async def test_a_catalog_of_0_12_is_found_among_older_ones() -> None:
    async with running((0, 11), (0, 7), (0, 12), (0, 11)) as (world, hub, _):
        await hub.writer.write(REGISTRATION)
        assert len((await hub.read([WEB], Consistency.DEFAULT)).views[0]) == 2
        assert hub.stream.upstream == world.catalogs[2].name


@in_virtual_time
async def test_a_refused_catalog_is_used_after_its_upgrade() -> None:
    async with running((0, 11)) as (world, hub, servers):
        with pytest.raises(Unavailable, match=BOTH_VERSIONS):
            await hub.read([WEB], Consistency.DEFAULT)
        world.catalogs[0].release = None
        await hub.failover.connected()
        assert len((await hub.read([WEB], Consistency.STALE)).views[0]) == 1
        assert await servers.call_with_retries(channel_used, RetryPolicy.AT_EACH_SERVER) is world.upstreams[0].channel
