"""The list of datacenters on the Watch stream."""

from collections.abc import AsyncIterator
from typing import Any

import pytest

from rostra.common.model.members import MemberStatus
from rostra.common.rpc.hello import make_hello
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.v1.catalog_stream_pb2 import WatchRequest
from rostra.v1.catalog_stream_pb2_grpc import CatalogStreamServiceStub
from tests.support.virtual_time import in_virtual_time
from tests.support.waiting import until

from ..conftest import World, stop
from ..fake_consensus_servicer import IDENTITY
from ..fake_gossip_servicer import FakeGossip
from ..helpers import member
from .dns_agent import agent_at, catalogs

OWN, FAR = ("dc1", []), ("far", ["10.0.0.1:8300"])


@pytest.fixture
async def wan() -> AsyncIterator[tuple[World, FakeGossip]]:
    """A catalog whose WAN pool has not answered yet."""
    world = World()
    pool = world.gossip.wan = FakeGossip()
    pool.hangs = True
    world.start(InProcessChannel(world.handlers, verify=True))
    await world.until(lambda: world.role.ready)
    yield world, pool
    await stop(world.task)


async def opened(world: World, *, datacenters: bool) -> Any:
    call = CatalogStreamServiceStub(world.channel).Watch()
    await call.write(WatchRequest(hello=make_hello(IDENTITY, "dns"), datacenters=datacenters))
    return call


async def next_list(call: Any) -> list[tuple[str, list[str]]]:
    while not (message := await call.read()).HasField("datacenters"):
        pass
    return [(each.name, list(each.servers)) for each in message.datacenters.known]


async def test_the_list_comes_at_the_start_and_only_when_it_changes(wan: tuple[World, FakeGossip]) -> None:
    world, pool = wan
    call, unasked = await opened(world, datacenters=True), await opened(world, datacenters=False)
    assert await next_list(call) == [], "an unknown list is not shown as one with a single datacenter"
    pool.hangs = False
    assert await next_list(call) == [OWN]
    pool.change(member("a.far", server=True, dc="far"))
    assert await next_list(call) == [OWN, FAR]
    pool.change(member("a.far", server=True, dc="far", other="tag"))
    world.role.stream_servicer.report_to_all()
    assert not (await call.read()).HasField("datacenters")
    pool.change(member("a.far", MemberStatus.FAILED, server=True, dc="far"))
    assert await next_list(call) == [OWN, ("far", [])]
    pool.change(member("a.far", MemberStatus.LEFT, server=True, dc="far"))
    assert await next_list(call) == [OWN]
    pool.restart(member("a.far", server=True, dc="far"), settled=True)
    assert await next_list(call) == [OWN, FAR]
    assert [(await unasked.read()).HasField("datacenters") for _ in range(2)] == [False, False]
    for each in (call, unasked):
        each.cancel()


async def test_a_server_without_a_wan_pool_lists_its_own_datacenter_with_the_hello(world: World) -> None:
    async with world.streams.watch() as stream:
        assert stream.datacenters is not None
        while not stream.datacenters:
            await stream.receive()
        assert [each.name for each in stream.datacenters] == ["dc1"]


@in_virtual_time
async def test_a_hub_passes_the_list_on() -> None:
    async with catalogs() as both, agent_at(both, "client") as agent:
        names: set[str] = set()
        agent.hub.stream.on_datacenters = lambda known: names.update(each.name for each in known or ())
        agent.server.role.stream_servicer.report_to_all()
        await until(lambda: names == {"east", "west"})
