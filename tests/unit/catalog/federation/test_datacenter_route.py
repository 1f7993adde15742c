"""All that a catalog forwards to another datacenter leaves a bad server there within 5 s. In virtual time, with real catalogs and hubs."""

import asyncio
import contextlib
import random

import pytest
from grpc import aio
from msgspec.structs import replace

from rostra.catalog.acl.replica import TROUBLE
from rostra.catalog.acl.replication_servicer import LEADER_TIMEOUT_S
from rostra.catalog.federation import datacenter_route
from rostra.catalog.serving.read_service import FreshReads
from rostra.common.model.catalog import Node, Registration
from rostra.common.model.consistency import Consistency
from rostra.common.model.members import MemberStatus
from rostra.common.model.queries import PreparedQuery, QueryFailover, ServiceQuery
from rostra.common.model.topics import Topic, TopicKind
from rostra.common.role_clients.calls import response_of
from rostra.common.rpc.caller import TOKEN
from rostra.common.rpc.status import error_from_rpc
from rostra.common.telemetry import troubles
from rostra.errors import NoPath, Unavailable, UnknownOutcome
from rostra.v1 import catalog_pb2, keys_pb2, queries_pb2, sessions_pb2, snapshot_pb2
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub
from rostra.v1.keys_pb2_grpc import KeyValueServiceStub
from rostra.v1.queries_pb2_grpc import QueryServiceStub
from rostra.v1.sessions_pb2_grpc import SessionServiceStub
from rostra.v1.snapshot_pb2_grpc import SnapshotServiceStub
from rostra.views.access.callers import DownPolicy
from rostra.views.failover.upstreams import FixedUpstreams, Upstream
from rostra.views.hub import Hub
from tests.support.virtual_time import in_virtual_time
from tests.support.waiting import until

from ..conftest import EVERYBODY_MANAGES, stop
from ..helpers import service
from ..two_datacenters import OTHER, two_datacenters

pytestmark = pytest.mark.ci

WITHIN_S = 5.0
FAULTS = ("lose_leader", "hang", "lose_log")
EAST = {"datacenter": "east"}
WEB = Topic(TopicKind.SERVICE, "web")


def web_at(address):
    return Registration(Node("n", address=address), service=service())


def break_source(both, fault):
    bad = both.source
    getattr(bad, fault)()
    return bad


@pytest.fixture
def unconfirmed_stream(monkeypatch):
    """The stream of tokens waits for the leader only at its start, so that only the route's own barriers detect a stale source."""
    wait = FreshReads.wait

    async def only_at_first(self, consistency, timeout_s=None):
        if timeout_s != LEADER_TIMEOUT_S:
            await wait(self, consistency, timeout_s)

    monkeypatch.setattr(FreshReads, "wait", only_at_first)


@contextlib.asynccontextmanager
async def unused_route(both):
    route = datacenter_route.DatacenterRoute(both.west[0].identity, "east", lambda at: both._connect(at, "east"), random.Random(1))
    route.is_kept = True
    route.set_servers([each.address for each in both.east])
    task = asyncio.create_task(route.run())
    try:
        await route.wait_until_open()
        yield route
    finally:
        await stop(task)


@contextlib.asynccontextmanager
async def hub_for_east(server):
    upstreams = FixedUpstreams([Upstream(server.address, server.channel)])
    hub = Hub(upstreams, server.identity, datacenter="east", down_policy=DownPolicy.KEEP, rng=random.Random(1))
    task = asyncio.create_task(hub.run())
    try:
        yield hub
    finally:
        await stop(task)


@pytest.mark.parametrize("after_s", [0.1, 1.5, 7.9])
@pytest.mark.parametrize("fault", FAULTS)
@in_virtual_time
async def test_a_deleted_token_stops_working_although_the_source_of_the_copies_misses_it(fault, after_s, unconfirmed_stream) -> None:
    async with two_datacenters() as both:
        await asyncio.sleep(after_s)
        assert both.west[0].knows(OTHER)
        both.delete(OTHER, but=break_source(both, fault))
        await until(lambda: not both.west[0].knows(OTHER), WITHIN_S)


@in_virtual_time
async def test_during_an_election_nothing_moves_to_the_old_leader_whose_log_hangs(unconfirmed_stream) -> None:
    async with two_datacenters() as both:
        used = both.source
        old_leader, other = (each for each in both.east if each is not used)
        old_leader.lose_log()
        used.lose_leader()
        other.lose_leader()
        await asyncio.sleep(3.0)
        assert both.source is used
        used.recover()
        other.recover()
        both.delete(OTHER, but=old_leader)
        await until(lambda: not both.west[0].knows(OTHER), 1.0)


@in_virtual_time
async def test_heartbeats_of_a_primary_datacenter_without_a_leader_prove_nothing(unconfirmed_stream) -> None:
    async with two_datacenters() as both:
        replica = both.west[0].role.replica
        for server in both.east:
            server.lose_leader()
        await asyncio.sleep(3.0)
        last = replica.status.last_success_ns
        await asyncio.sleep(23.0)
        assert both.source, "the stream is still open"
        assert (replica.status.last_success_ns, replica.status.error) == (
            last,
            "no leader of datacenter east has confirmed that the replicated ACLs are up to date",
        )
        assert (TROUBLE, replica) in troubles._active


@pytest.mark.parametrize("is_idle", [False, True])
@pytest.mark.parametrize("fault", FAULTS)
@in_virtual_time
async def test_the_view_of_a_hub_with_only_one_catalog_follows_the_majority(fault, is_idle) -> None:
    async with two_datacenters() as both, hub_for_east(both.west[0]) as hub:
        both.write(EVERYBODY_MANAGES)
        both.write(web_at("10.9.0.1"))

        def shows(address):
            return lambda reading: [entry.value.node.address for entry in reading.views[0].entries()] == [address]

        assert shows("10.9.0.1")(await hub.wait([WEB], Consistency.STALE, shows("10.9.0.1"), timeout_s=1.0))
        await asyncio.sleep(30.0 if is_idle else 0.3)
        both.write(web_at("10.9.0.2"), but=break_source(both, fault))
        await asyncio.sleep(WITHIN_S)
        assert shows("10.9.0.2")(hub.peek([WEB]))


@pytest.mark.parametrize("fault", FAULTS)
@in_virtual_time
async def test_a_stale_query_with_failover_always_answers_and_soon_only_from_the_majority(fault) -> None:
    async with two_datacenters() as both:
        TOKEN.set("root")
        west = both.west[0]
        both.write(web_at("10.9.0.1"))
        await west.queries.create(PreparedQuery("", "q", service=ServiceQuery("web", QueryFailover(1))))
        request = queries_pb2.ExecuteQueryRequest(query="q", options={"consistency": Consistency.STALE.value})
        both.write(web_at("10.9.0.2"), but=break_source(both, fault))
        clock = asyncio.get_running_loop().time
        began = clock()
        while clock() < began + 3 * WITHIN_S:
            is_late = clock() >= began + WITHIN_S
            (found,) = (await QueryServiceStub(west.channel).ExecuteQuery(request)).instances
            assert found.node.address == "10.9.0.2" or not is_late
            await asyncio.sleep(0.2)


@in_virtual_time
async def test_a_query_whose_server_hangs_takes_no_answer_from_one_without_a_leader() -> None:
    async with two_datacenters(east=2) as both:
        west = both.west[0]
        TOKEN.set("root")
        both.write(web_at("10.9.0.1"))
        await west.queries.create(PreparedQuery("", "q", service=ServiceQuery("web", QueryFailover(1))))
        (behind,) = (each for each in both.east if each is not both.source)
        behind.lose_leader()
        both.source.hang()
        request = queries_pb2.ExecuteQueryRequest(query="q", options={"consistency": Consistency.STALE.value})
        assert not (await QueryServiceStub(west.channel).ExecuteQuery(request)).instances


@pytest.mark.parametrize("fault", FAULTS)
@in_virtual_time
async def test_single_calls_are_released_and_all_later_ones_go_to_a_good_server(fault) -> None:
    async with two_datacenters() as both:
        TOKEN.set("root")
        channel = both.west[0].channel
        bad = break_source(both, fault)
        bad.consensus.deaf = True

        def read():
            return response_of(SessionServiceStub(channel).ListSessions(sessions_pb2.ListSessionsRequest(header=EAST), timeout=10.0))

        def write():
            return response_of(KeyValueServiceStub(channel).PutKey(keys_pb2.PutKeyRequest(header=EAST, key=b"k"), timeout=10.0))

        async with asyncio.timeout(WITHIN_S):
            errors = await asyncio.gather(read(), write(), return_exceptions=True)
        assert [type(each) for each in errors] == [Unavailable, UnknownOutcome]
        assert "may or may not have been applied" in str(errors[1])
        for _ in range(10):
            async with asyncio.timeout(0.1):
                await read()
                await write()
            await asyncio.sleep(5.0)


@in_virtual_time
async def test_streams_stay_with_a_good_server_and_with_the_only_one_through_a_pause() -> None:
    for servers, pause_s in ((3, 0.9), (1, 15.0)):
        async with two_datacenters(east=servers) as both:
            source = both.source
            for _ in range(2):
                await asyncio.sleep(25.0)
                source.hang()
                await asyncio.sleep(pause_s)
                source.runs.set()
            await asyncio.sleep(WITHIN_S)
            assert (both.source, both.west[0].role.replica.status.last_error_ns) == (source, 0)


@in_virtual_time
async def test_a_backup_stays_with_its_server() -> None:
    async with two_datacenters() as both:
        TOKEN.set("root")
        slow = break_source(both, "hang")
        call = SnapshotServiceStub(both.west[0].channel).SaveSnapshot(snapshot_pb2.SaveSnapshotRequest(header=EAST))
        await asyncio.sleep(2 * WITHIN_S)
        assert (both.source is slow, slow.open["SaveSnapshot"]) == (False, 1)
        slow.runs.set()
        assert b"".join([part.data async for part in call])


@in_virtual_time
async def test_without_a_leader_there_stale_reads_are_answered() -> None:
    async with two_datacenters() as both:
        TOKEN.set("root")
        both.write(web_at("10.9.0.1"))
        for server in both.east:
            server.lose_leader()
        request = catalog_pb2.ListNodesRequest(header=EAST, options={"consistency": Consistency.STALE.value})
        for _ in range(40):
            await asyncio.sleep(0.5)
            async with asyncio.timeout(0.1):
                response = await CatalogServiceStub(both.west[0].channel).ListNodes(request)
            assert "n" in [node.name for node in response.nodes]


@pytest.mark.parametrize("after_s", [20.0, 21.3, 22.6, 23.9])
@pytest.mark.parametrize("fault", [None, *FAULTS])
@in_virtual_time
async def test_an_idle_route_keeps_a_good_server_and_leaves_a_bad_one_soon_after_a_call(fault, after_s) -> None:
    async with two_datacenters() as both, unused_route(both) as route:
        (first,) = (each for each in both.east if each.address == route.server)
        await asyncio.sleep(after_s)
        if fault:
            getattr(first, fault)()
        async with route.choose_server() as (connection, _):
            assert connection.upstream.address == first.address
            await asyncio.sleep(WITHIN_S)
        assert (route.server == first.address) == (fault is None)


@in_virtual_time
async def test_an_idle_route_stays_connected_while_no_server_has_a_leader() -> None:
    async with two_datacenters() as both, unused_route(both) as route:
        await asyncio.sleep(10.0)
        connection = route._driver.connection
        for server in both.east:
            server.lose_leader()
        await asyncio.sleep(40.0)
        assert route._driver.connection is connection
        assert "has no leader" in route.health().error


@in_virtual_time
async def test_an_unused_route_stays_open_until_its_datacenter_has_left() -> None:
    async with two_datacenters(east=1) as both:
        TOKEN.set("root")
        east, west = both.east[0], both.west[0]

        def ask():
            return CatalogServiceStub(east.channel).ListNodes(catalog_pb2.ListNodesRequest(header={"datacenter": "west"}))

        await asyncio.sleep(1.0)
        for _ in range(2):
            assert west.open["Watch"] == 1
            await ask()
            assert west.open["Watch"] == 1
            await asyncio.sleep(datacenter_route.UNUSED_S + 2.0)
        await ask()
        both.pool.change(replace(west.member, status=MemberStatus.FAILED))
        with pytest.raises(aio.AioRpcError) as refused:
            await ask()
        assert isinstance(error_from_rpc(refused.value), NoPath)
        both.pool.change(replace(west.member, status=MemberStatus.LEFT))
        await until(lambda: west.open["Watch"] == 0, 2 * datacenter_route.UNUSED_S)
