"""A hub with two catalogs that send heartbeats at the real interval."""

import asyncio
import random
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

import pytest

from rostra.common.model.topics import NODES
from rostra.views.access.callers import DownPolicy
from rostra.views.failover.upstreams import FixedUpstreams
from rostra.views.hub import Hub

from .conftest import World, subscribed
from .fake_catalog import IDENTITY, FakeCatalog


@pytest.fixture(autouse=True)
def _real_pace(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.unit.views.fake_catalog.CONTACT_S", 1.0)


@asynccontextmanager
async def running(*, down_policy: DownPolicy | None = None) -> AsyncGenerator[tuple[World, Hub, FakeCatalog]]:
    """A hub, and the catalog that it does not use. The service web has an instance on n1."""
    world = World("in-process")
    for _ in range(2):
        await world.add_catalog()
    world.cluster.register("n1", "web")
    hub = Hub(FixedUpstreams(world.upstreams), IDENTITY, down_policy=down_policy, rng=random.Random(1))
    task = asyncio.create_task(hub.run())
    try:
        await subscribed(hub, NODES)
        yield world, hub, world.other()
    finally:
        task.cancel()
        await asyncio.wait([task])
        await world.close()
