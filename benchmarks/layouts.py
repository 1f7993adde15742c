"""The requests of the part "process layouts". rostra and Consul get the same ones in turn.

- Requests use the default consistency mode and 16 connections, unless the row says otherwise. Each has a unique trace header. The systems
  alternate for 11 rounds of 50 to 5,000 requests, or three rounds with new services. A round is short, so its p99 latency is noisy. The
  Python load generator shares the two cores, which lowers the highest ratios.
- New service names have not been looked up before. A server's separate DNS has preloaded them, at a cost to their registration.
- CPU time covers all processes of the layout, including their background work.
- Idle usage is measured for 30 s, before any data is stored.
"""

import asyncio
import itertools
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
from row_names import CPU_TIME, FOOTPRINT, LATENCY, RATE, layout_row
from rows import Row

NODES: Final = 20
KEYS: Final = 1000
HOT_SERVICES: Final = 100
NEW_NAMES: Final = 400
"""In each round."""
ROUNDS: Final = 11
COLD_SERVICES: Final = 1000
FIRST_COLD: Final = HOT_SERVICES + (ROUNDS + 1) * NEW_NAMES
SETTLE_S: Final = 2.0
QUIET_SHARE: Final = 0.1
"""Of a core. On a slow machine, five idle services use more than half of this."""
IDLE_S: Final = 30.0
"""An agent reduces its traffic only after some time without requests. So it rests for half of this time before it is measured."""


class Case(NamedTuple):
    """``request`` takes a number that never repeats. A round has ``size`` requests."""

    name: str
    request: Callable[[int], Request]
    size: int
    connections: int = CONNECTIONS
    writes_per_s: int = 0
    """The rate of KV writes beside the requests."""
    new_services: tuple[int, int] | None = None
    """The first service to store for this case, and how many each round needs."""
    max_rounds: int = ROUNDS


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


def new_name(number: int) -> Dns:
    return _dns(f"{data.service(HOT_SERVICES + number)}.service", _nodes_of(HOT_SERVICES + number))


def _cold_health(reads: int, first: int) -> Case:
    """Each round has its own services, and reads each of them ``reads`` times."""
    size = reads * COLD_SERVICES

    def request(number: int) -> Http:
        name = data.service(first + number // size * COLD_SERVICES + number % COLD_SERVICES)
        return _http(f"/v1/health/service/{name}?passing", name)

    return Case(f"health, 1,000 new services, {reads} reads each", request, size, new_services=(first, COLD_SERVICES), max_rounds=3)


def _write(number: int, first: int = KEYS) -> Http:
    return _http(f"/v1/kv/{data.key(first + number % KEYS)}", "true", uuid.uuid4().hex.encode())


CASES: Final = (
    Case("`/v1/catalog/nodes`", _list_nodes, 1000),
    Case("`/v1/catalog/nodes`, one connection", _list_nodes, 200, connections=1),
    Case("`/v1/catalog/nodes`, beside 10 writes/s", _list_nodes, 5000, writes_per_s=10),
    Case("`/v1/catalog/nodes`, beside 200 writes/s", _list_nodes, 3000, writes_per_s=200),
    Case("health", _health, 1000),
    Case("KV read", lambda number: _http(f"/v1/kv/{data.key(number % KEYS)}", data.key(number % KEYS)), 1000),
    Case("KV write", _write, 400),
    Case("KV write, recently read keys", lambda number: _write(number, 0), 400),
    Case("KV write, one connection", _write, 50, 1),
    Case("`NAME.node.consul`", lambda number: _dns(f"node-{number % NODES}.node", [number % NODES]), 1000),
    Case("leader status", lambda number: _http("/v1/status/leader", ":8300"), 1000),
    Case("members", lambda number: _http("/v1/agent/members", "server"), 1000),
    Case("the agent's services", lambda number: _http("/v1/agent/services", "{"), 1000),
    # These come last, because their services would slow down Consul's node lookups.
    Case("DNS, new service names", new_name, NEW_NAMES, new_services=(HOT_SERVICES, NEW_NAMES)),
    _cold_health(10, FIRST_COLD),
    _cold_health(3, FIRST_COLD + 4 * COLD_SERVICES),
)


async def fill(node: Node) -> None:
    hosts = ({"Node": {"Verb": "set", "Node": {"Node": f"node-{each}", "Address": data.address(each)}}} for each in range(NODES))
    for operations in (hosts, map(data.set_key, range(KEYS))):
        await store_all(node.listener, data.transactions(operations), 4)
    await store_services(node, range(HOT_SERVICES))
    async with senders(node.listener, 1) as (sender,):
        await sender.ask(_http("/v1/agent/service/register", "", b'{"Name": "own", "Address": "10.0.0.1", "Port": 80}'))


async def store_services(node: Node, numbers: range) -> None:
    instances = (operation for each in numbers for host in _nodes_of(each) for operation in data.instance(data.service(each), host))
    await store_all(node.listener, data.transactions(instances), 4)


async def until_quiet(nodes: Sequence[Node]) -> None:
    """Waits for the work that follows writes, such as the preloading of DNS."""
    while True:
        before_s = [node.cpu_s() for node in nodes]
        await asyncio.sleep(SETTLE_S)
        if all(node.cpu_s() - used_s < QUIET_SHARE * SETTLE_S for node, used_s in zip(nodes, before_s, strict=True)):
            return


async def sample(node: Node, case: Case, round_number: int) -> Sample:
    requests = iter([case.request(round_number * case.size + number) for number in range(case.size)])
    latencies_s: list[float] = []

    async def send(sender: Sender) -> None:
        for request in requests:
            sent = time.perf_counter()
            await sender.ask(request)
            latencies_s.append(time.perf_counter() - sent)

    async def write(sender: Sender) -> None:
        for number in write_numbers:
            if (await asyncio.wait([reading], timeout=started + number / case.writes_per_s - time.perf_counter()))[0]:
                return
            await sender.ask(_write(number))

    write_numbers = itertools.count()
    async with (
        senders(node.listener, case.connections) as opened,
        senders(node.listener, CONNECTIONS if case.writes_per_s else 0) as writers,
    ):
        await asyncio.gather(*(sender.ask(_http("/v1/status/leader", ":8300")) for sender in opened))  # each connection is accepted
        started, before_s = time.perf_counter(), node.cpu_s()
        reading, writing = asyncio.gather(*map(send, opened)), asyncio.gather(*map(write, writers))
        await reading
        elapsed_s, cpu_s = time.perf_counter() - started, node.cpu_s() - before_s
        await writing
    return Sample(case.size / elapsed_s, cpu_s / case.size * 1e6, statistics.quantiles(latencies_s, n=100, method="inclusive")[-1] * 1e3)


async def compare(layout: str, case: Case, nodes: Sequence[Node], rounds: int) -> list[Row]:
    """``nodes`` run rostra and Consul. The first round is a warm-up."""
    rounds = min(rounds, case.max_rounds)
    if case.new_services:
        first, count = case.new_services
        await asyncio.gather(*(store_services(node, range(first, first + (rounds + 1) * count)) for node in nodes))
        await until_quiet(nodes)
    samples: list[list[Sample]] = [[] for _ in nodes]
    for number, which in turns(len(nodes), rounds + 1):
        samples[which].append(await sample(nodes[which], case, number))
    rates, cpu_us, p99_ms = ([[each[field] for each in own[1:]] for own in samples] for field in range(len(Sample._fields)))
    return [
        _row(layout, case.name, RATE, "requests/s", rates),
        _row(layout, case.name, CPU_TIME, "µs", cpu_us),
        _row(layout, case.name, LATENCY, "ms", p99_ms),
    ]


async def at_rest(layout: str, nodes: Sequence[Node], seconds: float) -> list[Row]:
    """Measures all nodes during the same period, before they have data."""
    await asyncio.sleep(seconds / 2)
    before_s = [node.cpu_s() for node in nodes]
    await asyncio.sleep(seconds)
    cpu_ms = [[(node.cpu_s() - used_s) / seconds * 1e3] for node, used_s in zip(nodes, before_s, strict=True)]
    memory_mb = [[node.memory_mb()] for node in nodes]
    return [_row(layout, "CPU time", FOOTPRINT, "ms/s", cpu_ms), _row(layout, "anonymous memory", FOOTPRINT, "MB", memory_mb)]


def _row(layout: str, name: str, measure: str, unit: str, samples: Sequence[Sequence[float]]) -> Row:
    ours, peers = samples
    return Row(name=layout_row(layout, name, measure), unit=unit, ours=ours, peers=peers, more_is_better=measure == RATE)
