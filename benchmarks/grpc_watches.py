"""The cost of one change to a service or key that many clients watch, at a client agent and at a gateway replica.

- 400 watchers: ``WatchServiceInstances`` streams or blocking queries for a service with 20 instances, at the client agent. Each watcher
  has its own connection and one of ten tokens. Delivery time lasts from a check update until the last watcher has it, and includes the
  load generator's work. CPU time continues for another 60 ms.
- 400 watchers, replica: The servers' CPU time for one change with 400 watchers at a gateway replica, compared with one watcher there.
- 5,000 watchers: Ten streams on each of 500 connections to a new gateway replica. Memory is its growth after four changes, including the
  connections.
- key watchers: ``WatchKeys`` streams for a prefix with 20 keys, with one token. Otherwise as the two above.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import AsyncExitStack
from functools import partial
from typing import Final

import fleet_data as data
import grpc
import grpc_cluster as cluster
from fleet import Side, keep_at_leader
from fleet_agent import Samples
from fleet_cluster import memory_mb
from fleet_load import Connection
from grpc_load import WATCHERS, Benchmark, Meter, alternate, averaged, cpu_ms, elapsed_ms, expect, metadata, new_marker, watching

from rostra.v1 import catalog_pb2, keys_pb2

TOKENS: Final = 10
"""Consul's agent cache shares a query only among clients with the same token."""
ROUNDS: Final = 7
SERVICE: Final = 0
OTHER_SERVICE: Final = 1
"""Both services have 20 instances."""
CAPACITY: Final = 5000
STREAMS_PER_CONNECTION: Final = 10
"""In the capacity benchmark only. gRPC connections may use 15 % of an agent's open file limit."""

type Watch = Callable[..., Awaitable[Callable[[], Awaitable[None]]]]


def benchmarks(sides: Sequence[Side], *, is_trial: bool) -> Iterator[Benchmark]:
    for query, suffix, baseline in (("", "", "Consul"), ("cached&", " vs. `?cached`", "Consul, `?cached`")):
        title = f"{WATCHERS} gRPC watchers{suffix}"
        yield Benchmark({f"{title}: CPU time": "ms", f"{title}: delivery time": "ms"}, baseline, partial(_at_client, sides, query))
    for kind, watch in (("watchers", _watch_over_grpc), ("key watchers", _watch_keys)):
        yield Benchmark({f"{WATCHERS} gRPC {kind}, replica: server CPU time": "ms"}, "one watcher", partial(_server_cost, sides, watch))
        title = f"{CAPACITY:,} gRPC {kind}, replica"
        units = {f"{title}: memory per watcher": "kB", f"{title}: delivery time": "ms"}
        yield Benchmark(units, "", partial(_capacity, sides, watch, CAPACITY // 5 if is_trial else CAPACITY))


async def _stream(channel: grpc.aio.Channel, service: int, token: int) -> AsyncIterator[bytes]:
    request = catalog_pb2.WatchServiceInstancesRequest(service=data.service(service))
    method: grpc.aio.UnaryStreamMultiCallable[bytes, bytes] = channel.unary_stream("/rostra.v1.CatalogService/WatchServiceInstances")
    async for message in method(request.SerializeToString(), metadata=metadata(data.token(token))):
        response = catalog_pb2.WatchServiceInstancesResponse.FromString(message)
        expect(len(response.instances) == data.size_of(service), response)
        yield message


async def _blocking_queries(side: Side, connection: Connection, query: str, token: int) -> AsyncIterator[bytes]:
    traffic, index = side.traffic(), 0
    while True:
        response = await connection.ask(traffic.health(SERVICE, f"?{query}index={index}", token))
        index = response.log_index
        yield response.body


async def _writer(stack: AsyncExitStack, side: Side, service: int) -> Callable[[str], Awaitable[object]]:
    (connection,) = await cluster.https_connections(stack, side, cluster.leader(side), 1)
    return lambda marker: connection.ask(cluster.set_check_output(data.service(service), data.nodes_of(service)[0], marker))


async def _watch_over_grpc(
    stack: AsyncExitStack, side: Side, host: str, service: int, count: int, per_connection: int = 1
) -> Callable[[], Awaitable[None]]:
    channels = await cluster.channels(stack, side, host, count // per_connection)
    streams = [_stream(channel, service, number % TOKENS) for number, channel in enumerate(channels * per_connection)]
    return await stack.enter_async_context(watching(streams, await _writer(stack, side, service)))


async def _key_stream(channel: grpc.aio.Channel, prefix: str, token: str) -> AsyncIterator[bytes]:
    request = keys_pb2.WatchKeysRequest(key=prefix.encode(), with_prefix=True)
    method: grpc.aio.UnaryStreamMultiCallable[bytes, bytes] = channel.unary_stream("/rostra.v1.KeyValueService/WatchKeys")
    async for message in method(request.SerializeToString(), metadata=metadata(token)):
        yield message


async def _watch_keys(
    stack: AsyncExitStack, side: Side, host: str, team: int, count: int, per_connection: int = 1
) -> Callable[[], Awaitable[None]]:
    """Watches a prefix with 20 keys, with the token of its team."""
    prefix, token = f"team-{team:02}/watched/", data.token(team)
    (connection,) = await cluster.https_connections(stack, side, cluster.leader(side), 1)

    async def write(marker: str, number: int = 0) -> None:
        await connection.ask(data.http("PUT", f"/v1/kv/{prefix}{number}", marker.encode(), b"true", token=token))

    for number in range(20):
        await write(new_marker(), number)
    channels = await cluster.channels(stack, side, host, count // per_connection)
    return await stack.enter_async_context(watching([_key_stream(each, prefix, token) for each in channels * per_connection], write))


async def _watch_over_http(stack: AsyncExitStack, side: Side, query: str) -> Callable[[], Awaitable[None]]:
    write = await _writer(stack, side, SERVICE)
    stack.push_async_callback(write, new_marker())  # Consul keeps the query of a disconnected client until the next change
    connections = await cluster.https_connections(stack, side, cluster.client(side), WATCHERS)
    streams = [_blocking_queries(side, connection, query, number % TOKENS) for number, connection in enumerate(connections)]
    return await stack.enter_async_context(watching(streams, write))


async def _at_client(sides: Sequence[Side], query: str) -> list[Samples]:
    ours, consul = sides
    await keep_at_leader(consul)
    meters = [await Meter.calibrate(side.fleet.processor_s) for side in sides]
    async with AsyncExitStack() as stack:
        changes = [
            await _watch_over_grpc(stack, ours, cluster.client(ours), SERVICE, WATCHERS),
            await _watch_over_http(stack, consul, query),
        ]
        costs = await alternate([meter.change_sampler(change) for meter, change in zip(meters, changes, strict=True)], ROUNDS)
    return [cpu_ms(costs), elapsed_ms(costs)]


async def _server_cost(sides: Sequence[Side], watch: Watch) -> list[Samples]:
    """Compares a service or prefix that has many watchers with an equally large one that has a single watcher."""
    ours = sides[0]
    async with cluster.running_replica(ours.fleet, "gateway") as replica, AsyncExitStack() as stack:
        meter = await Meter.calibrate(partial(cluster.server_cpu_s, ours.fleet))
        changes = [
            await watch(stack, ours, replica.host, SERVICE, WATCHERS),
            await watch(stack, ours, replica.host, OTHER_SERVICE, 1),
        ]
        return [cpu_ms(await alternate([averaged(meter.change_sampler(change), 3) for change in changes], ROUNDS))]


async def _capacity(sides: Sequence[Side], watch: Watch, count: int) -> list[Samples]:
    """Measures the growth of a new replica, including the connections and the buffers of several changes."""
    ours = sides[0]
    async with cluster.running_replica(ours.fleet, "gateway") as replica, AsyncExitStack() as stack:
        await watch(stack, ours, replica.host, OTHER_SERVICE, 1)  # loads the code
        before_mb = memory_mb(replica)
        change = await watch(stack, ours, replica.host, SERVICE, count, STREAMS_PER_CONNECTION)
        costs = await alternate([Meter(ours.fleet.processor_s, ours.rest).change_sampler(change)], 3)
        return [[[(memory_mb(replica) - before_mb) * 1000 / count], []], [*elapsed_ms(costs), []]]
