"""How long the users of a fleet wait: requests at a fixed rate, a failed check until DNS shows it, and one change for many watchers.

- 200 requests/s: The mixed workload without blocking queries, sent to the client agent on a fixed schedule (open loop). A sample has 90
  requests for the median and 450 for the p99.
- check failure until DNS update: 12.6 ms | 91.6 ms | 0.14 (0.082 to 0.21) | 15
- 1,000 watchers: Blocking queries at the client agent, for one service with 20 instances. A sample lasts from a check update until the
  last response.
"""

import asyncio
import json
import math
import statistics
import time
from collections.abc import Sequence
from contextlib import AsyncExitStack
from typing import Final

from fleet import CONNECTIONS, ROUNDS, WARM_AFTER, Side, keep_at_leader, turns
from fleet_agent import Samples
from fleet_load import Connection, Request, Sender, WrongResponse, senders

from tests.support.consul import Agent

RATE: Final = 200
"""Requests a second."""
FIXED_RATE_ROWS: Final = {
    f"{RATE} requests/s: median latency": "ms",
    f"{RATE} requests/s: p99 latency": "ms",
    f"{RATE} requests/s: CPU time": "µs",
}
POOLED: Final = 5
"""Rounds that make one sample of the p99. A single round has too few requests."""
POLL_S: Final = 0.003
NO_SUCH_NAME: Final = 3
WATCHERS: Final = 1000
WATCHED: Final = 9
"""A service with 20 instances."""
CHANGES: Final = 3
"""Pairs of samples. Each change costs Consul seconds."""
QUIET_S: Final = 0.05
QUIET_SHARE: Final = 0.15
"""A fleet is quiet if it uses less than this share of a core above its rest, for ``QUIET_S``."""


def percentile(values: Sequence[float], share: float) -> float:
    """The least value that ``share`` of all do not exceed."""
    return sorted(values)[math.ceil(share * len(values)) - 1]


async def paced_ms(opened: Sequence[Sender], requests: Sequence[Request], rate: float) -> list[float]:
    """Sends each request when it is due, on a free connection. Its latency includes any wait for a connection, or for this loop."""
    free: asyncio.Queue[Sender] = asyncio.Queue()
    for sender in opened:
        free.put_nowait(sender)

    async def ask(request: Request, due: float) -> float:
        sender = await free.get()
        await sender.ask(request)
        free.put_nowait(sender)
        return (time.monotonic() - due) * 1000

    began, tasks = time.monotonic(), []
    async with asyncio.TaskGroup() as group:
        for number, request in enumerate(requests):
            due = began + number / rate
            if (early_s := due - time.monotonic()) > 0:
                await asyncio.sleep(early_s)
                due = time.monotonic()  # timers have a precision of 1 ms, which is no latency of the agent
            tasks.append(group.create_task(ask(request, due)))
    return [task.result() for task in tasks]


async def at_fixed_rate(sides: Sequence[Side], seconds: float) -> list[Samples]:
    """The mix at the client agent. Returns the samples of ``FIXED_RATE_ROWS``."""
    rounds: list[list[list[float]]] = [[] for _ in sides]
    costs: Samples = [[] for _ in sides]
    async with AsyncExitStack() as stack:
        opened = []
        for side in sides:
            await keep_at_leader(side)
            opened.append(await stack.enter_async_context(senders(side.fleet.listener(), CONNECTIONS)))
        for _, which in turns(len(sides)):
            side = sides[which]
            traffic = side.traffic()
            requests = [traffic.mix() for _ in range(round(RATE * seconds))]
            began, used_s = time.monotonic(), side.fleet.processor_s()
            rounds[which].append(await paced_ms(opened[which], requests, RATE))
            used_s = side.fleet.processor_s() - used_s - side.rest * (time.monotonic() - began)
            costs[which].append(used_s / len(requests) * 1e6)
    medians = [[statistics.median(each) for each in own] for own in rounds]
    tails = [[percentile([ms for each in own[at : at + POOLED] for ms in each], 0.99) for at in range(0, ROUNDS, POOLED)] for own in rounds]
    return [medians, tails, costs]


async def failure_to_dns_ms(sides: Sequence[Side], others: Sequence[Agent]) -> Samples:
    """From the request that fails a TTL check at the client agent, until another client of the fleet no longer has its service in DNS."""
    samples: Samples = [[] for _ in sides]
    for side in sides:
        await keep_at_leader(side)
    for number, which in turns(len(sides)):
        fleet, traffic, service = sides[which].fleet, sides[which].traffic(), f"local-{number}"
        async with senders(fleet.listener(), 1) as (owner,), senders(fleet.listener_at(others[which].host), 1) as (asker,):
            for _ in range(WARM_AFTER):
                await _until_dns(asker, service, is_listed=True)
            began = time.monotonic()
            failing = asyncio.create_task(owner.ask(traffic.http("PUT", f"/v1/agent/check/fail/service:{service}")))
            await asyncio.gather(failing, _until_dns(asker, service, is_listed=False))
            samples[which].append((time.monotonic() - began) * 1000)
            await owner.ask(traffic.http("PUT", f"/v1/agent/check/pass/service:{service}"))
            await _until_dns(asker, service, is_listed=True)
    return samples


async def _until_dns(asker: Sender, service: str, *, is_listed: bool) -> None:
    while True:
        response = await asker.resolver.exchange(f"{service}.service.consul")
        if response[3] & 15 not in (0, NO_SUCH_NAME):
            raise WrongResponse(f"{service}: {response.hex()}")
        if any(response[6:8]) == is_listed:  # the number of records
            return
        await asyncio.sleep(POLL_S)


async def one_change(sides: Sequence[Side], query: str) -> list[Samples]:
    """Blocking queries of one service at the client agent. Returns the CPU time of a change, and the time until the last response."""
    costs: Samples = [[] for _ in sides]
    waits: Samples = [[] for _ in sides]
    async with AsyncExitStack() as stack:
        connections: list[list[Connection]] = [[] for _ in sides]
        for side, own in zip(sides, connections, strict=True):
            await keep_at_leader(side)
            listener = side.fleet.listener()
            for _ in range(WATCHERS):
                own.append(await Connection.open(listener))
                stack.callback(own[-1].transport.close)
        for _, which in turns(len(sides), CHANGES):
            cost_ms, wait_ms = await _wake(sides[which], connections[which], query)
            costs[which].append(cost_ms)
            waits[which].append(wait_ms)
    return [costs, waits]


async def _wake(side: Side, connections: Sequence[Connection], query: str) -> tuple[float, float]:
    traffic = side.traffic()
    change = traffic.change_instance(number=WATCHED)
    output = json.loads(change.data.partition(b"\r\n\r\n")[2])["Check"]["Output"]

    async def watch(connection: Connection, index: int) -> None:
        while True:
            response = await connection.ask(traffic.health(WATCHED, f"?{query}index={index}", token=0))
            if f'"Output":"{output}"'.encode() in response.body:
                return
            index = response.log_index

    async with senders(side.fleet.listener(), 1) as (writer,):
        index = (await writer.kept.ask(traffic.health(WATCHED, f"?{query}index=0", token=0))).log_index
        async with asyncio.TaskGroup() as group:
            for connection in connections:
                group.create_task(watch(connection, index))
            await asyncio.sleep(0)  # the queries are sent
            await _until_quiet(side)
            began, used_s = time.monotonic(), side.fleet.processor_s()
            await writer.ask(change)
        took_s, used_s = time.monotonic() - began, side.fleet.processor_s() - used_s
    return (used_s - side.rest * took_s) * 1000, took_s * 1000


async def _until_quiet(side: Side) -> None:
    while True:
        before = side.fleet.processor_s()
        await asyncio.sleep(QUIET_S)
        if (side.fleet.processor_s() - before) / QUIET_S < side.rest + QUIET_SHARE:
            return
