"""The gRPC port of an agent, in front of the catalog of a site."""

import asyncio
from contextlib import asynccontextmanager

import pytest
from grpc import aio

from rostra.common.rpc.caller import TOKEN
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.common.rpc.wrapping import behaviour_of, with_behaviour
from rostra.gateway.grpc_port.view_reads import LIST, WATCH, WATCH_KEYS, with_view_reads
from rostra.v1.catalog_pb2 import ListServiceInstancesRequest, WatchServiceInstancesRequest
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub
from tests.support.virtual_time import VirtualLoop

from . import readers
from .expectations import SMALL, at_follower
from .site import SECRETS


class Port:
    """``forwarded`` counts the calls that the catalog had to serve."""

    def __init__(self, site, agent):
        self.agent, self.forwarded = agent, 0
        catalog = Handlers({path: self._counting(site._server.wiring.handlers.methods[path]) for path in (LIST, WATCH, WATCH_KEYS)})
        self.handlers = with_view_reads(catalog, agent.hub, "dc1", None)
        self.channel = InProcessChannel(self.handlers)
        self.stub = CatalogServiceStub(self.channel)

    def _counting(self, handler):
        def call(request, context):
            self.forwarded += 1
            return behaviour_of(handler)(request, context)

        return with_behaviour(handler, call, call)

    def watch(self, who, **fields):
        TOKEN.set(SECRETS[who])
        return self.stub.WatchServiceInstances(WatchServiceInstancesRequest(service="web", **fields))

    async def list(self, ask, who, **options):
        TOKEN.set(SECRETS[who])
        conditions = {"tags": ask.tags, "node_meta": ask.node_meta, "passing_only": ask.passing}
        request = ListServiceInstancesRequest(service=ask.name, options={"filter": ask.filter, **options}, **conditions)
        response = await self.stub.ListServiceInstances(request)
        assert response.meta.may_hide == (who != "management")
        return rows(response), response.meta.index


@asynccontextmanager
async def port_at(directory, agent_kind):
    async with at_follower(directory, SMALL) as site, site.agent(agent_kind) as agent:
        yield site, Port(site, agent)


def rows(response):
    return list(map(readers.FROM_PROTO["instances"], response.instances))


async def status(call):
    with pytest.raises(aio.AioRpcError) as ended:
        await call
    return ended.value.code()


async def pending(call, seconds=2):
    assert isinstance(asyncio.get_running_loop(), VirtualLoop), "the test needs @in_virtual_time"
    task = asyncio.ensure_future(call)
    await asyncio.sleep(seconds)
    assert not task.done(), task.result()
    return task


def record_id(kind, who):
    return f"{kind * 8}-0000-4000-8000-{list(SECRETS).index(who):012}"
