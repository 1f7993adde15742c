"""The CPU time of DNS queries for node names that an agent has not resolved before.

Each rostra sample uses a new process and queries as many names as there are nodes. It therefore includes the cost of loading the node
list, which the median of short samples would hide. Consul keeps no state between these queries.

Each node has about 35 instances; Consul's lookups are cheaper with fewer. Consul has no replicas, so the replica row compares with its
servers' CPU time for queries through a client agent.
"""

import asyncio
import random
import socket
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import AsyncExitStack
from functools import partial
from typing import Final

import fleet_data as data
import grpc_cluster as cluster
from fleet import CONNECTIONS, Side, keep_at_leader
from fleet_agent import Samples
from fleet_delays import NO_SUCH_NAME
from fleet_load import Dns, Resolver
from grpc_load import Benchmark, Cost, Meter, alternate, cpu_us, expect, new_marker, send

ROUNDS: Final = 3

type Query = Callable[[Resolver, Iterator[int]], Awaitable[None]]


def benchmarks(sides: Sequence[Side]) -> Iterator[Benchmark]:
    yield Benchmark({"first node lookup, via client": "µs"}, "Consul", partial(_via_client, sides, _existing))
    yield Benchmark({"unknown node lookup, via client": "µs"}, "Consul", partial(_via_client, sides, _unknown))
    yield Benchmark({"first node lookup, replica: server CPU time": "µs"}, "Consul, via client", partial(_via_replica, sides))


async def _existing(resolver: Resolver, nodes: Iterator[int]) -> None:
    node = next(nodes)
    await resolver.ask(Dns(f"node-{node}.node.consul", frozenset([socket.inet_aton(data.address(node))])))


async def _unknown(resolver: Resolver, nodes: Iterator[int]) -> None:
    response = await resolver.exchange(f"{new_marker()[:8]}-{next(nodes)}.node.consul")
    expect(response[3] & 15 == NO_SUCH_NAME, response)


async def _sample(side: Side, host: str, query: Query, cpu_s: Callable[[], float]) -> Cost:
    nodes = iter(random.sample(range(data.NODES), data.NODES))
    async with AsyncExitStack() as stack:
        opened = [await Resolver.open(side.fleet.listener_at(host), stack) for _ in range(CONNECTIONS)]
        await opened[0].ask(side.traffic().dns(100))  # resolves the agent's token
        meter = await Meter.calibrate(cpu_s)
        clients = [partial(query, resolver, nodes) for resolver in opened]
        return await meter.measure(send(clients, data.NODES), data.NODES, settle=True)


async def _via_client(sides: Sequence[Side], query: Query) -> list[Samples]:
    async def sample(side: Side) -> Cost:
        if not side.is_consul:
            await asyncio.to_thread(side.fleet.restart_client, {})
        return await _sample(side, cluster.client(side), query, side.fleet.processor_s)

    await keep_at_leader(sides[1])
    return [cpu_us(await alternate([partial(sample, side) for side in sides], ROUNDS, warm_up=False))]


async def _via_replica(sides: Sequence[Side]) -> list[Samples]:
    """Consul has no replicas, so its queries go through its client agent."""

    async def sample(side: Side) -> Cost:
        cpu_s = partial(cluster.server_cpu_s, side.fleet)
        if side.is_consul:
            return await _sample(side, cluster.client(side), _existing, cpu_s)
        async with cluster.running_replica(side.fleet, "dns") as replica:
            return await _sample(side, replica.host, _existing, cpu_s)

    await keep_at_leader(sides[1])
    return [cpu_us(await alternate([partial(sample, side) for side in sides], ROUNDS, warm_up=False))]
