"""The CPU time of the first read of a large list, at a server and through a client.

rostra remembers which lists a process was asked for, and answers later reads from a view. So each of its samples asks another process:
each of the three servers, or each of three new clients. Consul makes every response anew, and is asked where that costs it least: at the
leader, or at the client that uses the leader.

- first list: CPU time until 50 ms after the response, without gzip. rostra caches lists, so each of the three samples uses a different
  server or a new client agent. Consul is queried at its leader or client agent. The "via client" rows run last, so the server has already
  served the list.
- first list, large service: The health, catalog and checks endpoints together, each for a different service with 1,000 instances.
- first list, all keys: ``?recurse`` and ``?keys`` together.
"""

import asyncio
import time
from collections.abc import Sequence
from contextlib import ExitStack
from typing import Final, NamedTuple

import fleet_data as data
from fleet import SERVERS, Side, keep_at_leader, turns
from fleet_agent import NUMBER, Samples, wait_for_response
from fleet_cluster import processor_s
from fleet_load import WrongResponse, senders

from tests.support.consul import Agent

AFTER_S: Final = 0.05
"""Work that follows a response within this time is counted too."""


class ListRead(NamedTuple):
    """The response must have ``text`` ``at_least`` so many times."""

    target: str
    text: bytes
    at_least: int


def lists() -> dict[str, list[ListRead]]:
    """The reads of a sample, by the title of its row. No two have the same service or prefix, so none profits from another."""
    services = data.SERVICE_SETS * data.SERVICES
    return {
        "nodes": [ListRead("/v1/catalog/nodes", b'"node-', data.NODES)],
        "checks": [ListRead("/v1/health/state/any", b'"CheckID"', sum(map(data.size_of, range(services))))],
        "service names": [ListRead("/v1/catalog/services", b'"service-', services)],
        "large service": [
            ListRead("/v1/health/service/wide-health", b'"Service":"wide-health"', data.NODES),
            ListRead("/v1/catalog/service/wide-catalog", b'"ServiceID"', data.NODES),
            ListRead("/v1/health/checks/wide-checks", b'"CheckID"', data.NODES),
        ],
        "all keys": [ListRead("/v1/kv/?recurse", b'"Key"', data.KEYS), ListRead("/v1/kv/team-?keys", b"/key-", data.KEYS)],
    }


class FirstLists:
    """Each list can be measured once at each agent. The new clients run until ``stack`` is closed."""

    def __init__(self, sides: Sequence[Side], stack: ExitStack) -> None:
        self._sides = sides
        self._stack = stack
        self._new_clients: list[Agent] = []

    async def at_servers(self, reads: Sequence[ListRead]) -> Samples:
        return await self._compare(reads, [_servers(side) for side in self._sides])

    async def through_clients(self, reads: Sequence[ListRead]) -> Samples:
        return await self._compare(reads, [await self._clients(side) for side in self._sides])

    async def _clients(self, side: Side) -> list[Agent]:
        if side.is_consul:
            await keep_at_leader(side)
            return side.fleet.agents[-1:] * SERVERS
        if not self._new_clients:
            self._new_clients = [self._stack.enter_context(side.fleet.start_agent(NUMBER + 2 + each)) for each in range(SERVERS)]
            for agent in self._new_clients:
                await asyncio.to_thread(wait_for_response, agent)
        return self._new_clients

    async def _compare(self, reads: Sequence[ListRead], asked: Sequence[Sequence[Agent]]) -> Samples:
        samples: Samples = [[] for _ in self._sides]
        for number, which in turns(len(self._sides), SERVERS):
            samples[which].append(await _cost_ms(self._sides[which], asked[which][number], reads))
        return samples


def _servers(side: Side) -> list[Agent]:
    servers = side.fleet.agents[:SERVERS]
    if not side.is_consul:
        return servers
    leader = side.fleet.listener(of_leader=True).host
    return [server for server in servers if server.host == leader] * SERVERS


async def _cost_ms(side: Side, asked: Agent, reads: Sequence[ListRead]) -> float:
    """Of the servers and of the agent that is asked, or else of the fleet's client."""
    fleet = side.fleet
    counted = fleet.agents if asked in fleet.agents else [*fleet.agents[:SERVERS], asked]
    async with senders(fleet.listener_at(asked.host), 1) as (sender,):
        await sender.ask(data.http("GET", "/v1/status/leader", token=asked.token))
        began, used_s = time.monotonic(), sum(map(processor_s, counted))
        responses = [await sender.kept.ask(data.http("GET", read.target, token=asked.token)) for read in reads]
        await asyncio.sleep(AFTER_S)
        took_s, used_s = time.monotonic() - began, sum(map(processor_s, counted)) - used_s
    for read, response in zip(reads, responses, strict=True):
        if (count := response.body.count(read.text)) < read.at_least:
            raise WrongResponse(f"{read.target} at {asked.host}: {count} items instead of {read.at_least}")
    return (used_s - side.rest * took_s) * 1000
