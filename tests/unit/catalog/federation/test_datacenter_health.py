"""A server measures its route to each datacenter, even if nothing uses it. In virtual time, with real catalogs."""

import asyncio
import contextlib
import math

import pytest
from msgspec.structs import replace
from prometheus_client import REGISTRY

from rostra.agent.vitals import Vitals
from rostra.catalog.federation.datacenter_health import DatacenterMonitor
from rostra.common.model.catalog import Node, Registration
from rostra.common.model.members import MemberStatus
from rostra.common.model.queries import PreparedQuery, QueryFailover, ServiceQuery
from rostra.common.rpc.caller import TOKEN
from rostra.common.telemetry import troubles
from rostra.v1 import queries_pb2
from rostra.v1.queries_pb2_grpc import QueryServiceStub
from tests.support.virtual_time import in_virtual_time

from ..conftest import stop
from ..helpers import service
from ..two_datacenters import two_datacenters

pytestmark = pytest.mark.ci

KIND = "datacenter_unreachable"


def warnings():
    return [each.about for each in troubles.active() if each.kind == KIND]


def metric(name):
    return REGISTRY.get_sample_value(f"rostra_datacenter_{name}", {"datacenter": "west"})


@contextlib.asynccontextmanager
async def measured_by_east():
    async with two_datacenters(east=1) as both:
        task = asyncio.create_task(Vitals({KIND: DatacenterMonitor(both.east[0].role.datacenters).measure}).run())
        try:
            await asyncio.sleep(7.0)
            yield both
        finally:
            await stop(task)
            troubles.forget_all()


@pytest.mark.parametrize("fault", ["hang", "lose_leader", "lose_log"])
@in_virtual_time
async def test_a_datacenter_that_only_gossips_causes_a_warning_until_it_recovers(fault) -> None:
    async with measured_by_east() as both:
        for _ in range(12):
            await asyncio.sleep(2.0)
            assert (warnings(), metric("up")) == ([], 1)
        getattr(both.west[0], fault)()
        await asyncio.sleep(12.0)
        assert warnings() == []
        for _ in range(4):
            await asyncio.sleep(11.0)
            assert (warnings(), metric("up")) == (["west"], 0)
            assert math.isnan(metric("round_trip_seconds"))
        both.west[0].recover()
        await asyncio.sleep(10.0)
        assert (warnings(), metric("up")) == ([], 1)


@in_virtual_time
async def test_the_warning_and_the_metrics_last_until_the_failed_servers_have_left() -> None:
    async with measured_by_east() as both:
        both.pool.change(replace(both.west[0].member, status=MemberStatus.FAILED))
        await asyncio.sleep(120.0)
        assert (warnings(), metric("up")) == (["west"], 0)
        both.pool.change(replace(both.west[0].member, status=MemberStatus.LEFT))
        await asyncio.sleep(3.0)
        assert (warnings(), metric("up"), metric("round_trip_seconds")) == ([], None, None)


@in_virtual_time
async def test_the_first_failover_succeeds_on_a_slow_network() -> None:
    async with measured_by_east() as both:
        east, west = both.east[0], both.west[0]
        west.consensus.do(Registration(Node("n", address="10.9.0.1"), service=service()))
        west.runs.wait = lambda: asyncio.sleep(0.55)  # a call passes it twice
        await asyncio.sleep(40.0)
        assert metric("round_trip_seconds") > 0.5
        TOKEN.set("root")
        await east.queries.create(PreparedQuery("", "q", service=ServiceQuery("web", QueryFailover(1))))
        response = await QueryServiceStub(east.channel).ExecuteQuery(queries_pb2.ExecuteQueryRequest(query="q"))
        assert (response.datacenter, len(response.instances)) == ("west", 1)
