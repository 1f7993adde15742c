"""A hub against fake catalogs, over a socket and within the process."""

import asyncio
import contextlib
import random
from collections.abc import AsyncIterator

import pytest

from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import NODES, SERVICES, Topic
from rostra.errors import RostraError
from rostra.views.failover.upstreams import FixedUpstreams, Upstream
from rostra.views.hub import Hub
from rostra.views.limits import HubLimits
from rostra.views.reader import CatalogWriter
from rostra.views.streams.activity import IS_BACKGROUND
from rostra.views.view import View
from tests.support.waiting import until

from .fake_catalog import IDENTITY, FakeCatalog, FakeCluster


async def subscribed(hub: Hub, topic: Topic) -> View:
    """Returns the view of a topic that is subscribed. A first read of a service or node would only be a one-shot read."""
    return (await hub.wait([topic], Consistency.STALE, lambda _: True, timeout_s=60.0)).views[0]


class World:
    """A cluster, its catalogs, and hubs that live on them."""

    def __init__(self, transport: str) -> None:
        self.transport = transport
        self.cluster = FakeCluster()
        self.catalogs: list[FakeCatalog] = []
        self.upstreams: list[Upstream] = []
        self._hubs: list[asyncio.Task[None]] = []

    async def add_catalog(self) -> FakeCatalog:
        catalog = FakeCatalog(self.cluster, f"catalog {len(self.catalogs) + 1}")
        self.catalogs.append(catalog)
        self.upstreams.append(await catalog.start(self.transport))
        return catalog

    async def add_hub(
        self, *, hold_s: float = 60.0, limits: HubLimits | None = None, in_process_writer: CatalogWriter | None = None, hint=None
    ) -> Hub:
        """A hub that is ready and has both lists, where there is a catalog to make it so."""
        hub = Hub(
            FixedUpstreams(self.upstreams),
            IDENTITY,
            hold_s=hold_s,
            limits=limits or HubLimits(),
            in_process_writer=in_process_writer,
            rng=random.Random(1),
            hint=hint,
        )
        self._hubs.append(asyncio.create_task(hub.run()))
        if self.upstreams:
            for names in (NODES, SERVICES):
                self.hold(hub, names)
            await until(lambda: hub.stream.ready and hub.contact.known_leader and hub.peek((NODES, SERVICES)) is not None)
        return hub

    def hold(self, hub: Hub, topic: Topic) -> None:
        """Keeps a topic subscribed as a role does: by a wait in the background."""

        async def wait() -> None:
            IS_BACKGROUND.set(True)
            with contextlib.suppress(RostraError):
                await hub.wait([topic], Consistency.STALE, lambda _: False, timeout_s=1e6)

        self._hubs.append(asyncio.create_task(wait()))

    async def close_hubs(self) -> None:
        for hub in self._hubs:
            hub.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await hub
        self._hubs.clear()

    async def close(self) -> None:
        await self.close_hubs()
        for upstream in self.upstreams:
            await upstream.channel.close()
        for catalog in self.catalogs:
            await catalog.stop()

    def serving(self) -> FakeCatalog:
        """The catalog that the hub lives on."""
        return next(catalog for catalog in self.catalogs if catalog.watched)

    def other(self) -> FakeCatalog:
        return next(catalog for catalog in self.catalogs if catalog is not self.serving())


@pytest.fixture(params=[pytest.param("socket", marks=pytest.mark.ci), "in-process"])
async def world(request: pytest.FixtureRequest) -> AsyncIterator[World]:
    world = World(request.param)
    yield world
    await world.close()
