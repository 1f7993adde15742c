"""The first read of a service at the gateway of a client agent, with a real hub."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from rostra.common.model.catalog import Node, Registration, Service
from rostra.common.model.consistency import Consistency
from rostra.gateway.server.cycle import RequestCycle
from rostra.views.failover.upstreams import FixedUpstreams, Upstream
from rostra.views.hub import Hub
from tests.support.virtual_time import stopped_clock
from tests.unit.catalog.conftest import stop
from tests.unit.catalog.fake_consensus_servicer import IDENTITY

from ..conftest import World


@pytest.fixture
async def client(world: World, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[World]:
    hub = Hub(FixedUpstreams([Upstream("server", world.hub.channel)]), IDENTITY, hold_s=60.0)
    task = asyncio.create_task(hub.run())
    await hub.read((), Consistency.DEFAULT)
    for method in ("barrier", "immediate_barrier", "peek", "read_once", "read"):
        monkeypatch.setattr(world.hub, method, getattr(hub, method))
    yield world
    await stop(task)


@pytest.mark.parametrize("query", ["", "?stale", "?consistent&passing"])
async def test_a_first_read_has_no_task_and_the_answer_of_a_view(client: World, query: str, monkeypatch: pytest.MonkeyPatch) -> None:
    index = await client.hub.catalog.role.writes.write(Registration(Node("n1", "10.0.0.1"), service=Service("web", "web")))
    monkeypatch.setattr(RequestCycle, "serve_in_task", None)
    with stopped_clock():  # the server is never too late
        first, *later = [await client.get(f"/v1/health/service/web{query}") for _ in range(4)]
    assert (first.status, first.index, [each["Node"]["Node"] for each in first.json]) == (200, index, ["n1"])
    assert {(each.index, each.body) for each in later} == {(index, first.body)}
