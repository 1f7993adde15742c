"""The requests of the part "process layouts". This version, the last release and Consul get the same ones in turn."""

from __future__ import annotations

import asyncio
import socket
import statistics
import time
import uuid
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

import fleet_data as data
from fleet import CONNECTIONS, turns
from fleet_load import Dns, Http, Request, Sender, senders, store_all
from layout_nodes import Node
from rows import CONSUL, Row
from targets import CPU_TIME, FOOTPRINT, LATENCY, RATE, RELEASE, layout_row

NODES: Final = 20
KEYS: Final = 1000
HOT_SERVICES: Final = 100
NEW_NAMES: Final = 400
"""In each round."""
ROUNDS: Final = 11
SETTLE_S: Final = 2.0
IDLE_S: Final = 30.0
"""An agent reduces its traffic only after some time without requests. So it rests for half of this time before it is measured."""


class Case(NamedTuple):
    """``request`` takes a number that never repeats. A round has ``size`` requests."""

    name: str
    request: Callable[[int], Request]
    size: int
    connections: int = CONNECTIONS


class Sample(NamedTuple):
    rate: float
    cpu_us: float
    p99_ms: float


def _http(target: str, expected: str, body: bytes = b"") -> Http:
    """A unique trace header keeps the gateway from recognising the request by its bytes."""
    trace = uuid.uuid4().hex
    header = f"traceparent: 00-{trace}-{trace[:16]}-01\r\n"
    return data.http("PUT" if body else "GET", target, body, expected.encode(), token="", headers=header)


def _nodes_of(service: int) -> list[int]:
    return [(service + each) % NODES for each in range(1 + service % 3)]


def _dns(name: str, nodes: Sequence[int]) -> Dns:
    return Dns(f"{name}.consul", frozenset(socket.inet_aton(data.address(node)) for node in nodes))


def _list_nodes(number: int) -> Http:
    return _http("/v1/catalog/nodes", f"node-{number % NODES}")


def _health(number: int) -> Http:
    name = data.service(number % HOT_SERVICES)
    return _http(f"/v1/health/service/{name}?passing", name)


def _new_name(number: int) -> Dns:
    return _dns(f"{data.service(HOT_SERVICES + number)}.service", _nodes_of(HOT_SERVICES + number))


CASES: Final = (
    Case("`/v1/catalog/nodes`", _list_nodes, 1000),
    Case("`/v1/catalog/nodes`, one connection", _list_nodes, 200, connections=1),
    Case("health", _health, 1000),
    Case("KV read", lambda number: _http(f"/v1/kv/{data.key(number % KEYS)}", data.key(number % KEYS)), 1000),
    Case("KV write", lambda number: _http(f"/v1/kv/{data.key(number % KEYS)}", "true", b"%48d" % number), 400),
    Case("KV write, one connection", lambda number: _http(f"/v1/kv/{data.key(number % KEYS)}", "true", b"%48d" % number), 50, 1),
    Case("`NAME.node.consul`", lambda number: _dns(f"node-{number % NODES}.node", [number % NODES]), 1000),
    Case("leader status", lambda number: _http("/v1/status/leader", ":8300"), 1000),
    Case("DNS, new service names", _new_name, NEW_NAMES),  # last, because its services would slow down Consul's node lookups
)


async def fill(node: Node) -> None:
    hosts = ({"Node": {"Verb": "set", "Node": {"Node": f"node-{each}", "Address": data.address(each)}}} for each in range(NODES))
    for operations in (hosts, map(data.set_key, range(KEYS))):
        await store_all(node.door, data.transactions(operations), 4)
    await store_services(node, range(HOT_SERVICES))


async def store_services(node: Node, numbers: range) -> None:
    instances = (operation for each in numbers for host in _nodes_of(each) for operation in data.instance(data.service(each), host))
    await store_all(node.door, data.transactions(instances), 4)


async def sample(node: Node, case: Case, round_number: int) -> Sample:
    requests = iter([case.request(round_number * case.size + number) for number in range(case.size)])
    latencies_s: list[float] = []

    async def send(sender: Sender) -> None:
        for request in requests:
            sent = time.perf_counter()
            await sender.ask(request)
            latencies_s.append(time.perf_counter() - sent)

    async with senders(node.door, case.connections) as opened:
        await asyncio.gather(*(sender.ask(_http("/v1/status/leader", ":8300")) for sender in opened))  # each connection is accepted
        started, before_s = time.perf_counter(), node.cpu_s()
        await asyncio.gather(*map(send, opened))
        elapsed_s, cpu_s = time.perf_counter() - started, node.cpu_s() - before_s
    return Sample(case.size / elapsed_s, cpu_s / case.size * 1e6, statistics.quantiles(latencies_s, n=100, method="inclusive")[-1] * 1e3)


async def compare(layout: str, case: Case, nodes: Sequence[Node], rounds: int) -> list[Row]:
    """``nodes`` run this version, the last release and Consul. The first round is a warm-up."""
    if case.request is _new_name:
        await asyncio.gather(*(store_services(node, range(HOT_SERVICES, HOT_SERVICES + (rounds + 1) * case.size)) for node in nodes))
        await asyncio.sleep(SETTLE_S)
    samples: list[list[Sample]] = [[] for _ in nodes]
    for number, which in turns(len(nodes), rounds + 1):
        samples[which].append(await sample(nodes[which], case, number))
    rates, cpu_us, p99_ms = ([[each[field] for each in own[1:]] for own in samples] for field in range(len(Sample._fields)))
    return [
        *_rows(layout, case.name, RATE, "requests/s", rates),
        *_rows(layout, case.name, CPU_TIME, "µs", cpu_us),
        *_rows(layout, case.name, LATENCY, "ms", p99_ms),
    ]


async def at_rest(layout: str, nodes: Sequence[Node], seconds: float) -> list[Row]:
    """Measures all nodes during the same period, before they have data."""
    await asyncio.sleep(seconds / 2)
    before_s = [node.cpu_s() for node in nodes]
    await asyncio.sleep(seconds)
    cpu_ms = [[(node.cpu_s() - used_s) / seconds * 1e3] for node, used_s in zip(nodes, before_s, strict=True)]
    memory_mb = [[node.memory_mb()] for node in nodes]
    return [*_rows(layout, "CPU time", FOOTPRINT, "ms/s", cpu_ms), *_rows(layout, "anonymous memory", FOOTPRINT, "MB", memory_mb)]


def _rows(layout: str, name: str, measure: str, unit: str, samples: Sequence[Sequence[float]]) -> list[Row]:
    ours, *others = samples
    return [
        Row(name=layout_row(layout, name, measure, peer), unit=unit, ours=ours, peers=theirs, peer=peer, more_is_better=measure == RATE)
        for peer, theirs in zip((RELEASE, CONSUL), others, strict=True)
    ]
