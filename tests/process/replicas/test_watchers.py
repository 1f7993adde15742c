"""Many gRPC watchers at one replica, one that stops reading, and a restore while they watch."""

import asyncio
import re
from collections import Counter
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
from grpc import aio

from rostra.v1.catalog_pb2 import ListServiceInstancesRequest, RegisterRequest, WatchServiceInstancesRequest, WatchServiceInstancesResponse
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub
from tests.process.harness.deployment import TRUSTING, dev_agent
from tests.process.harness.replicas import Replica
from tests.process.long_lists import add_instances

WATCHERS = 5000
PER_CHANNEL = 100


@pytest.fixture
def pair(owned, tmp_path_factory):
    """A server and its replica. The list of the service "wide" takes over 100 KB, so a copy for each watcher would show."""
    server = owned(dev_agent(tmp_path_factory.mktemp("server"), TRUSTING))
    server.start()
    server.api.register("wide", "127.0.0.33")
    add_instances(server, 0, 25)
    replica = owned(Replica(tmp_path_factory.mktemp("replica"), [server]))
    replica.start()
    return server, replica


def memory_kb(agent):
    return int(re.search(r"VmRSS:\s+(\d+)", Path(f"/proc/{agent.only.pid}/status").read_text())[1])


def connect(agent, *options):
    return aio.insecure_channel(agent.grpc_address, options=[("grpc.use_local_subchannel_pool", 1), *options])


def watch(channel, **fields):
    request = WatchServiceInstancesRequest(service="wide", **fields)
    return channel.unary_stream("/rostra.v1.CatalogService/WatchServiceInstances")(request.SerializeToString())


async def next_port(call):
    return WatchServiceInstancesResponse.FromString(await call.read()).instances[0].service.port


def change_port(server, port):
    server.api.register("wide", "127.0.0.33", Service={"ID": "wide-0000", "Service": "wide", "Port": port})


async def test_thousands_of_watchers_share_one_list(pair):
    server, replica = pair
    before, calls = memory_kb(replica), []
    async with AsyncExitStack() as stack:
        while len(calls) < WATCHERS:
            channel = await stack.enter_async_context(connect(replica))
            calls += [watch(channel) for _ in range(PER_CHANNEL)]
            assert set(await asyncio.gather(*map(next_port, calls[-PER_CHANNEL:]))) == {80}
        assert (memory_kb(replica) - before) / WATCHERS <= 100
        server.api.deregister("wide")
        for response in await asyncio.gather(*(call.read() for call in calls)):
            assert not WatchServiceInstancesResponse.FromString(response).instances


async def test_a_watcher_that_stops_reading_delays_no_other_and_gets_no_queue(pair):
    server, replica = pair
    async with connect(replica, ("grpc.http2.bdp_probe", 0)) as channel:  # otherwise the client itself buffers many megabytes
        stopped, reading = watch(channel), watch(channel)
        assert await next_port(stopped) == await next_port(reading) == 80
        before = memory_kb(replica)
        for port in range(100, 400):  # 30 MB of lists
            change_port(server, port)
            assert await next_port(reading) == port
        assert memory_kb(replica) - before < 10_000
        outdated = 0
        while await next_port(stopped) != port:
            outdated += 1
        assert outdated < 5


async def test_open_watches_and_repeated_lists_follow_a_restore(pair, tmp_path):
    server, replica = pair
    backup = str(tmp_path / "backup.snap")
    server.cli("snapshot", "save", backup)
    change_port(server, 81)
    async with connect(server) as direct, connect(replica) as relayed:

        async def listed_port():
            response = await CatalogServiceStub(relayed).ListServiceInstances(ListServiceInstancesRequest(service="wide"))
            return response.instances[0].service.port

        calls = [watch(direct), watch(relayed)]
        assert [await next_port(call) for call in calls] == [81, 81]
        assert [await listed_port() for _ in range(3)] == [81, 81, 81]
        server.cli("snapshot", "restore", backup)
        assert await listed_port() == 80
        assert [await next_port(call) for call in calls] == [80, 80]


@pytest.mark.parametrize("kind", ["watch", "write"])
async def test_a_burst_of_calls_waits_or_is_refused_but_never_cancelled(pair, kind):
    async def outcome(stub, number):
        try:
            if kind == "watch":
                await stub.WatchServiceInstances(WatchServiceInstancesRequest(service="small")).read()
            else:
                await stub.Register(RegisterRequest(registration={"node": {"name": f"n{number}", "address": "127.0.0.9"}}))
        except aio.AioRpcError as error:
            return error.code().name
        return "OK"

    for agent in pair:
        async with AsyncExitStack() as stack:
            channels = [await stack.enter_async_context(connect(agent)) for _ in range(20)]
            await asyncio.gather(*(channel.channel_ready() for channel in channels))
            stubs = [CatalogServiceStub(channel) for channel in channels]
            outcomes = Counter(await asyncio.gather(*(outcome(stubs[number % 20], number) for number in range(WATCHERS))))
        assert outcomes.keys() - {"RESOURCE_EXHAUSTED"} == {"OK"}, outcomes


async def test_calls_beyond_the_limit_of_one_connection_queue(pair):
    async with connect(pair[0]) as channel:
        await channel.channel_ready()
        stub = CatalogServiceStub(channel)
        requests = [RegisterRequest(registration={"node": {"name": f"n{number}", "address": "127.0.0.9"}}) for number in range(5000)]
        codes = await asyncio.gather(*(stub.Register(request).code() for request in requests))
    assert {code.name for code in codes} - {"RESOURCE_EXHAUSTED"} == {"OK"}


async def test_blocking_reads_notice_a_rebuilt_cluster(pair):
    server, replica = pair
    async with connect(replica) as channel:

        def read(index, consistency="CONSISTENCY_DEFAULT"):
            request = ListServiceInstancesRequest(service="wide", options={"wait_index": index, "consistency": consistency})
            return CatalogServiceStub(channel).ListServiceInstances(request, timeout=60)

        for port in range(100, 150):
            change_port(server, port)
        index = (await read(1)).meta.index
        waiting = read(index, "CONSISTENCY_STALE")
        await read(1)
        server.kill()
        await asyncio.to_thread(server.start)
        assert not (await waiting).instances
        change_port(server, 81)
        response = await read(index)
        assert (len(response.instances), response.meta.index < index) == (1, True)
