"""What preloading gains and costs, and mixed traffic: a server as five services, beside a single process and Consul.

Each is one durable server without TLS or ACLs. The five services have the settings of ``compose-five.yaml``, without a container engine.
The servers take turns, and values are medians of the rounds. CPU time covers all processes.

- Lookups name 4,400 services with one to three instances, which DNS has preloaded. Nothing is written meanwhile. Without hints, a first
  lookup needs a round trip to the leader.
- Registrations include the preloading that follows them. Each new service gets two instances, and the agent ends with 2,800.
- Writes with 64 at a time fill the batches. They run in seven rounds of 1,280 different writes.
- Mixed traffic has 500 services with Zipf popularity and 200 watchers. Each second brings 200 lookups, 30 health reads and 4 writes, half
  of them check results and half deployments. It runs three times for 12 s.
- Memory is measured with the nodes and services of the large data set, before any lookup.
"""

import argparse
import asyncio
import itertools
import signal
import statistics
import sys
import tempfile
from collections.abc import Awaitable, Callable, Generator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Final

import fleet_data as data
import large_catalog
import layouts
import mixed_traffic
import rows
import uvloop
from fleet import CONNECTIONS, turns
from fleet_cluster import COMMANDS, memory_mb
from fleet_load import Http, send_all, store_all
from http_agents import Program, programs
from layout_nodes import Node, running_node
from row_names import CONTAINERS, ONE_PROCESS
from rows import CONSUL, Row

FIVE: Final = "five services"
CONTENDERS: Final = (FIVE, ONE_PROCESS, CONSUL)
NETWORK: Final = "127.31.1"
LOOKUP_ROUNDS: Final = 11
REGISTRATION_ROUNDS: Final = 7
ROUND_SIZE: Final = 200
"""The services of all rounds stay within the limits of preloading."""
BUSY_CONNECTIONS: Final = 64
BUSY_ROUND_SIZE: Final = 1280
MIXED_ROUNDS: Final = 3
MIXED_S: Final = 12.0

type Figures = dict[tuple[str, str], list[list[float]]]
"""The samples of each contender, by name and unit."""


async def first_lookups(nodes: Sequence[Node]) -> Figures:
    figures: Figures = {}
    last = layouts.HOT_SERVICES + 2 * LOOKUP_ROUNDS * ROUND_SIZE
    await asyncio.gather(*(layouts.store_services(node, range(layouts.HOT_SERVICES, last)) for node in nodes))
    await layouts.until_quiet(nodes)
    for first_round, connections in ((0, BUSY_CONNECTIONS), (LOOKUP_ROUNDS, 1)):
        case = layouts.Case("", layouts.new_name, ROUND_SIZE, connections)
        samples = figures[f"first lookup of a service, {connections} at a time", "µs"] = [[] for _ in nodes]
        for number, which in turns(len(nodes), LOOKUP_ROUNDS):
            samples[which].append((await layouts.sample(nodes[which], case, first_round + number)).cpu_us)
    return figures


async def registrations(nodes: Sequence[Node]) -> Figures:
    """Each new service gets two instances. A sample includes the work that follows the responses, without the idle usage."""
    figures: Figures = {}
    numbers = itertools.count()
    for target, registration in (("agent", _agent_registration), ("catalog", catalog_registration)):
        for connections in (CONNECTIONS, 1):
            samples = figures[f"{target} registration, {connections} at a time", "µs"] = [[] for _ in nodes]
            for _ in range(REGISTRATION_ROUNDS):
                requests = [registration(f"new-{each // 2}", each) for each in itertools.islice(numbers, ROUND_SIZE)]
                for own, cpu_s in zip(samples, await _costs_s(nodes, requests, connections), strict=True):
                    own.append(cpu_s / ROUND_SIZE * 1e6)
    return figures


async def busy_writes(nodes: Sequence[Node]) -> Figures:
    """As ``registrations``, but with enough connections to fill the batches."""
    figures: Figures = {}
    numbers = itertools.count()
    for name, write in (("put", _put), ("catalog registration", lambda number: catalog_registration(f"new-{number // 2}", number))):
        samples = figures[f"{name}, {BUSY_CONNECTIONS} at a time", "µs"] = [[] for _ in nodes]
        for _ in range(REGISTRATION_ROUNDS):
            requests = [write(each) for each in itertools.islice(numbers, BUSY_ROUND_SIZE)]
            for own, cpu_s in zip(samples, await _costs_s(nodes, requests, BUSY_CONNECTIONS), strict=True):
                own.append(cpu_s / BUSY_ROUND_SIZE * 1e6)
    return figures


def _put(number: int) -> Http:
    return data.http("PUT", f"/v1/kv/new/{number}", b"%48d" % number, b"true", token="")


def _agent_registration(service: str, number: int) -> Http:
    body = {"ID": f"id-{number}", "Name": service, "Check": {"TTL": "1h", "Status": "passing"}}
    return data.http("PUT", "/v1/agent/service/register", body, token="")


def catalog_registration(service: str, number: int, token: str = "") -> Http:
    node = number % layouts.NODES
    check = {"CheckID": f"alive-{number}", "Name": "alive", "Status": "passing", "ServiceID": f"id-{number}"}
    body = {"Node": f"node-{node}", "Address": data.address(node), "Service": {"ID": f"id-{number}", "Service": service}, "Check": check}
    return data.http("PUT", "/v1/catalog/register", body, b"true", token=token)


async def _costs_s(nodes: Sequence[Node], requests: Sequence[Http], connections: int) -> list[float]:
    """Sends the requests to one node after the other, and returns the CPU time of each."""
    clock = asyncio.get_running_loop().time
    began, before_s = clock(), [node.cpu_s() for node in nodes]
    for node in nodes:
        await send_all(node.listener, iter(requests), connections)
    await asyncio.sleep(layouts.SETTLE_S)
    elapsed_s, after_s = clock() - began, [node.cpu_s() for node in nodes]
    await asyncio.sleep(layouts.SETTLE_S)
    idle = [(node.cpu_s() - used_s) / layouts.SETTLE_S for node, used_s in zip(nodes, after_s, strict=True)]
    return [after - before - share * elapsed_s for after, before, share in zip(after_s, before_s, idle, strict=True)]


async def mixed(nodes: Sequence[Node]) -> Figures:
    traffic = [mixed_traffic.Traffic(node) for node in nodes]
    await asyncio.gather(*(each.store() for each in traffic))
    await layouts.until_quiet(nodes)
    figures: Figures = {figure: [[] for _ in nodes] for figure in mixed_traffic.FIGURES}
    for _, which in turns(len(nodes), MIXED_ROUNDS):
        for samples, value in zip(figures.values(), await traffic[which].run(MIXED_S), strict=True):
            samples[which].append(value)
    return figures


async def dns_memory(nodes: Sequence[Node]) -> Figures:
    backup = large_catalog.backup_file(large_catalog.Size(keys=0))
    for node in nodes:
        await store_all(node.listener, iter([data.http("PUT", "/v1/snapshot", backup, token="")]), 1)
    await layouts.until_quiet(nodes)
    target = COMMANDS[CONTAINERS].index("dns")
    return {("memory of DNS at 100,000 instances", "MB"): [[memory_mb(node.processes[target])] for node in nodes]}


PARTS: Final[dict[str, tuple[Callable[[Sequence[Node]], Awaitable[Figures]], Sequence[str]]]] = {
    "lookups": (first_lookups, CONTENDERS),
    "registrations": (registrations, CONTENDERS),
    "writes": (busy_writes, CONTENDERS),
    "mixed": (mixed, CONTENDERS),
    "memory": (dns_memory, (FIVE,)),
}


@contextmanager
def running(names: Sequence[str]) -> Generator[list[Node]]:
    """Starts a new durable server for each contender. An unknown name is the path of another ``rostra`` command."""
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack, ThreadPoolExecutor() as pool:
        ours, consul = programs()
        commands = {FIVE: ours.command, ONE_PROCESS: ours.command}
        starts = []
        for host, name in enumerate(names, 1):
            program = consul if name == CONSUL else Program("rostra", commands.get(name, [name]), host)
            starts.append(running_node(program, ONE_PROCESS if name == ONE_PROCESS else CONTAINERS, Path(directory, str(host)), NETWORK))
        yield list(pool.map(stack.enter_context, starts))


async def measure(part: Callable[[Sequence[Node]], Awaitable[Figures]], nodes: Sequence[Node]) -> Figures:
    await asyncio.gather(*map(layouts.fill, nodes))
    await layouts.until_quiet(nodes)
    return await part(nodes)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-parts", nargs="+", choices=PARTS, default=list(PARTS))
    parser.add_argument("-beside", nargs="+", default=[], metavar="PATH", help="also run these rostra commands, as five services")
    rows.add_option(parser)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the servers are stopped
    found: list[Row] = []
    for part, contenders in map(PARTS.__getitem__, options.parts):
        names = [*contenders, *options.beside]
        with running(names) as nodes:
            figures = uvloop.run(measure(part, nodes))
        for (name, unit), (ours, *others) in figures.items():
            row_beside = partial(Row, name=name, unit=unit, ours=ours, more_is_better=False)
            beside = [row_beside(peer=peer, peers=samples) for peer, samples in zip(names[1:], others, strict=True)]
            peers = [f"{row.peer} {row.peer_value:.1f} (ratio {row.ratio:.2f})" for row in beside]
            print(f"{name}: {statistics.median(ours):.1f} {unit}", *peers, sep="; ", flush=True)
            found += beside or [row_beside()]
    rows.write(options.json, found)
    return 0


if __name__ == "__main__":
    sys.exit(main())
