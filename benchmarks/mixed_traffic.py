"""The steady traffic of a small site: lookups, health reads, watchers and a few changes, for services with Zipf popularity."""

import asyncio
import itertools
import random
import socket
import statistics
import time
from collections import Counter
from contextlib import AsyncExitStack
from typing import Final

import fleet_data as data
from fleet import CONNECTIONS
from fleet_delays import POLL_S, paced_ms
from fleet_load import Connection, Dns, Http, Request, Sender, senders, store_all
from layout_nodes import Node
from layouts import NODES

SERVICES: Final = 500
INSTANCES: Final = 2
"""A deployment adds one. Consul returns at most three addresses."""
WATCHERS: Final = 200
LOOKUPS_PER_S: Final = 200
HEALTH_READS_PER_S: Final = 30
WRITES_PER_S: Final = 4
VISIBLE_WITHIN_S: Final = 10.0
FIGURES: Final = (
    ("mixed traffic: CPU time", "ms/s"),
    ("mixed traffic: median latency of reads", "ms"),
    ("mixed traffic: from a write to DNS", "ms"),
    ("mixed traffic: from a write to its last watcher", "ms"),
)

_WEIGHTS: Final = list(itertools.accumulate(1 / rank for rank in range(1, SERVICES + 1)))
_ADDRESSES: Final = frozenset(socket.inet_aton(data.address(node)) for node in range(NODES))


class Traffic:
    """Each node gets the same requests. Half of the writes change a check, and the others add or remove an instance."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._random = random.Random(1)
        self._watchers = Counter(self._draw(WATCHERS))
        self._failing: set[int] = set()
        self._scaled_up: set[int] = set()
        self._woken: asyncio.Queue[float] = asyncio.Queue()
        """The times at which watchers got a response."""

    def _draw(self, count: int) -> list[int]:
        return self._random.choices(range(SERVICES), cum_weights=_WEIGHTS, k=count)

    async def store(self) -> None:
        assigned = ((_name(service), (service + each) % NODES) for service in range(SERVICES) for each in range(INSTANCES))
        await store_all(self._node.listener, data.transactions(step for name, node in assigned for step in data.instance(name, node)), 4)

    async def run(self, seconds: float) -> tuple[float, ...]:
        """Returns the ``FIGURES``."""
        reads: list[Request] = [Dns(f"{_name(each)}.service.consul", _ADDRESSES) for each in self._draw(int(seconds * LOOKUPS_PER_S))]
        reads += map(_health, self._draw(int(seconds * HEALTH_READS_PER_S)))
        self._random.shuffle(reads)
        async with AsyncExitStack() as stack:
            writer, *readers = await stack.enter_async_context(senders(self._node.listener, 1 + CONNECTIONS))
            for service in self._watchers.elements():
                await self._start_watch(service, stack)
            began, before_s = time.monotonic(), self._node.cpu_s()
            latencies_ms, (to_dns_ms, to_watchers_ms) = await asyncio.gather(
                paced_ms(readers, reads, LOOKUPS_PER_S + HEALTH_READS_PER_S), self._write(writer, seconds)
            )
            cpu_ms = (self._node.cpu_s() - before_s) / (time.monotonic() - began) * 1000
        for service in self._watchers:  # Consul keeps the queries of closed connections until a change
            await store_all(self._node.listener, iter([self._change(service, is_deployment=False)]), 1)
        return cpu_ms, *map(statistics.median, (latencies_ms, to_dns_ms, to_watchers_ms))

    async def _start_watch(self, service: int, stack: AsyncExitStack) -> None:
        async def watch(index: int) -> None:
            while True:
                index = (await connection.ask(_health(service, f"&index={index}"))).log_index
                self._woken.put_nowait(time.monotonic())

        connection = await Connection.open(self._node.listener)
        stack.callback(connection.transport.close)
        stack.callback(asyncio.create_task(watch((await connection.ask(_health(service))).log_index)).cancel)

    async def _write(self, sender: Sender, seconds: float) -> tuple[list[float], list[float]]:
        """Returns the delays of DNS and of the watchers, from the sending of each write."""
        began, to_dns_ms, to_watchers_ms = time.monotonic(), [], []
        for number, service in enumerate(self._draw(int(seconds * WRITES_PER_S))):
            await asyncio.sleep(began + number / WRITES_PER_S - time.monotonic())
            sent = time.monotonic()
            async with asyncio.timeout(VISIBLE_WITHIN_S):
                await sender.ask(self._change(service, is_deployment=number % 2 == 1))
                await self._until_resolved(sender, service)
                to_dns_ms.append((time.monotonic() - sent) * 1000)
                if woken_at := [await self._woken.get() for _ in range(self._watchers[service])]:
                    to_watchers_ms.append((woken_at[-1] - sent) * 1000)
        return to_dns_ms, to_watchers_ms

    async def _until_resolved(self, sender: Sender, service: int) -> None:
        expected = INSTANCES + (service in self._scaled_up) - (service in self._failing)
        while int.from_bytes((await sender.resolver.exchange(f"{_name(service)}.service.consul"))[6:8]) != expected:  # noqa: ASYNC110
            await asyncio.sleep(POLL_S)

    def _change(self, service: int, *, is_deployment: bool) -> Http:
        name, extra = _name(service), (service + INSTANCES) % NODES
        if not is_deployment:
            self._failing ^= {service}
            steps = [data.check(name, service % NODES, "critical" if service in self._failing else "passing")]
        else:
            self._scaled_up ^= {service}
            removal = {"Service": {"Verb": "delete", "Node": f"node-{extra}", "Service": {"ID": name, "Service": name}}}
            steps = data.instance(name, extra) if service in self._scaled_up else [removal]
        return data.http("PUT", "/v1/txn", steps, token="")


def _name(service: int) -> str:
    return f"mixed-{service}"


def _health(service: int, options: str = "") -> Http:
    return data.http("GET", f"/v1/health/service/{_name(service)}?passing{options}", b"", _name(service).encode(), token="")
