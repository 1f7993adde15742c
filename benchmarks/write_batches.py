"""Compares commits by the latency of writes, and of the reads beside them. Requires the Git history, and root to change priorities.

Each commit has three durable servers with a process for each service, and a gateway that is 30 ms away. The output has the first commit's
median of alternating rounds, and the geometric mean of each other commit's ratios to it. Name the first commit twice to see the noise.
"""

import argparse
import asyncio
import gc
import itertools
import operator
import os
import random
import signal
import ssl
import statistics
import sys
import tempfile
import time
from collections.abc import Awaitable, Iterator, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import Final

sys.path.insert(0, str(Path(__file__).parents[1]))

import fleet_data as data
import rows
import uvloop
from five_services import catalog_registration
from fleet import turns
from fleet_load import Http, Listener, Sender, senders, store_all

from tests.process.deploy.previous import prepared_version
from tests.process.harness.deployment import Deployment
from tests.process.harness.etcd import Etcd
from tests.process.harness.fleet import ROLES_APART, Fleet
from tests.support.ports import Ports

TARGETS: Final = ("servers", "distant")
FIGURES: Final = ("lone write, median", "moderate, write p99", "moderate, read p99", "busy, write p99", "busy, read p99")
PATIENT: Final = ("-log-level=warn", "-hcl=performance { raft_multiplier = 6 } gossip_lan { suspicion_mult = 600 }")
"""A cluster has a low priority between its rounds, which must not cause an election."""
TOKENS: Final = f'initial_management = "{data.MANAGEMENT}" agent = "{data.MANAGEMENT}"'
WITH_ACLS: Final = (f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ {TOKENS} }} }}',)
ONE_WAY_S: Final = 0.015
KEYS: Final = 2000
CONNECTIONS: Final = 64
RATE: Final = 100
"""Requests a second, at random times: reads, and the writes of the moderate load."""
LONE_WRITES: Final = 12
LONE_PAUSE_S: Final = 0.025
MODERATE_WRITES: Final = 150
BUSY_WRITES: Final = 960


class Cluster:
    """The processes of one commit, and the requests that they get. No write repeats."""

    def __init__(self, directory: Path, commit: str, block: int, flags: Sequence[str]) -> None:
        self.fleet = Fleet(directory, ROLES_APART, block=block, flags=[*PATIENT, *flags], token=data.MANAGEMENT)
        self.relay_socket = directory / "relay.sock"
        ports, first = Ports.free(), self.fleet.servers[0]
        upstreams = [f"-catalog=unix:{self.relay_socket}", f"-gossip=unix:{first.data}/gossip.sock"]
        gateway = ["gateway", *upstreams, *ports.flags("http", "grpc"), *PATIENT, *flags]
        self.distant = Deployment(directory / "distant", first.node, ports, {"gateway": gateway})
        for server in self.fleet.servers:
            server.commands = {name: words for name, words in server.commands.items() if name not in ("local", "dns")}
        self.nodes = [*self.fleet.servers, self.distant]
        for node in self.nodes:
            node.program = prepared_version(commit)
        self.numbers = itertools.count()

    def write(self) -> Http:
        """Returns a put or a registration with a check, in turn."""
        number = next(self.numbers)
        if number % 2:
            return catalog_registration(f"new-{number // 4}", number, data.MANAGEMENT)
        return data.http("PUT", f"/v1/kv/new/{number}", b"%48d" % number, b"true")

    def read(self) -> Http:
        return data.http("GET", f"/v1/kv/{data.key(next(self.numbers) % KEYS)}")

    def set_niceness(self, niceness: int) -> None:
        """The idle work of all clusters starts on the same beat of the clock, and would decide the 99th percentile."""
        for process in (process for node in self.nodes for process in node.running.values()):
            with suppress(FileNotFoundError):  # each process has its own session, which Linux may schedule as a group
                Path(f"/proc/{process.pid}/autogroup").write_text(str(niceness))
            for thread in os.listdir(f"/proc/{process.pid}/task"):
                with suppress(ProcessLookupError):
                    os.setpriority(os.PRIO_PROCESS, int(thread), niceness)


async def relay(server: Deployment, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Carries one connection to the server's catalog, with a delay in each direction."""

    async def carry(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
        under_way: asyncio.Queue[bytes] = asyncio.Queue()

        def deliver() -> None:
            chunk = under_way.get_nowait()
            if not target.is_closing():
                target.write(chunk)

        try:
            while chunk := await source.read(65_536):
                under_way.put_nowait(chunk)  # timers of the same millisecond may fire in any order
                asyncio.get_running_loop().call_later(ONE_WAY_S, deliver)
        finally:
            target.close()

    with suppress(OSError, asyncio.CancelledError):
        far_reader, far_writer = await asyncio.open_unix_connection(f"{server.data}/catalog.sock")
        await asyncio.gather(carry(reader, far_writer), carry(far_reader, writer))


async def latency_ms(sender: Sender, request: Http) -> float:
    sent = time.perf_counter()
    await sender.ask(request)
    return (time.perf_counter() - sent) * 1e3


async def at_random_times(pool: Sequence[Sender], requests: Iterator[Http], seed: str) -> list[float]:
    """Sends ``RATE`` requests a second without waiting for responses, and returns their latencies."""
    rng, due, sent = random.Random(seed), time.perf_counter(), list[asyncio.Task[float]]()
    for sender, request in zip(itertools.cycle(pool), requests):
        if len(sent) >= len(pool):
            await sent[-len(pool)]
        due += rng.expovariate(RATE)
        await asyncio.sleep(due - time.perf_counter())
        sent.append(asyncio.create_task(latency_ms(sender, request)))
    return await asyncio.gather(*sent)


async def back_to_back(pool: Sequence[Sender], requests: Iterator[Http]) -> list[float]:
    async def send(sender: Sender) -> list[float]:
        return [await latency_ms(sender, request) for request in requests]

    return list(itertools.chain(*await asyncio.gather(*map(send, pool))))


async def sample(cluster: Cluster, listener: Listener, round_number: int) -> list[float]:
    """Returns the ``FIGURES`` of one round."""

    async def beside_reads(writes: Awaitable[list[float]]) -> list[float]:
        writing = asyncio.ensure_future(writes)
        reads = itertools.takewhile(lambda _: not writing.done(), iter(cluster.read, None))
        both = await asyncio.gather(writing, at_random_times(readers, reads, f"reads {round_number}"))
        return [statistics.quantiles(each, n=100, method="inclusive")[-1] for each in both]

    async with senders(listener, CONNECTIONS) as writers, senders(listener, CONNECTIONS) as readers:
        lone = []
        for _ in range(LONE_WRITES):
            await asyncio.sleep(LONE_PAUSE_S)
            lone.append(await latency_ms(writers[0], cluster.write()))
        figures = [statistics.median(lone)]
        moderate, busy = (iter([cluster.write() for _ in range(count)]) for count in (MODERATE_WRITES, BUSY_WRITES))
        figures += await beside_reads(at_random_times(writers, moderate, f"writes {round_number}"))
        figures += await beside_reads(back_to_back(writers, busy))
    return figures


async def listeners_at(target: str, cluster: Cluster) -> list[Listener]:
    """Returns the gateways that take turns from round to round, after a warm-up."""
    nodes: list[Deployment] = [cluster.fleet.leader(), *cluster.fleet.followers()]
    if target == "distant":
        await asyncio.start_unix_server(partial(relay, nodes[0]), cluster.relay_socket)
        await asyncio.to_thread(cluster.distant.bring_back, "gateway")
        nodes = [cluster.distant]
    no_tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    listeners = [Listener(node.http_address.partition(":")[0], node.ports.http, 0, node.ports.dns, no_tls) for node in nodes]
    await store_all(listeners[0], data.transactions(map(data.set_key, range(KEYS))), 4)
    for listener in listeners:
        await store_all(listener, (request() for _ in range(CONNECTIONS) for request in (cluster.write, cluster.read)), CONNECTIONS)
    return listeners


async def compare(target: str, clusters: Sequence[Cluster], commits: Sequence[str], rounds: int) -> list[rows.Row]:
    listeners = [await listeners_at(target, cluster) for cluster in clusters]
    samples: list[list[list[float]]] = [[] for _ in clusters]
    for cluster in clusters:
        cluster.set_niceness(19)
    for number, which in turns(len(clusters), rounds):
        clusters[which].set_niceness(0)
        samples[which].append(await sample(clusters[which], listeners[which][number % len(listeners[which])], number))
        clusters[which].set_niceness(19)
    found = []
    for field, figure in enumerate(FIGURES):
        base, *others = ([each[field] for each in own] for own in samples)
        row = partial(rows.Row, name=f"{target}: {figure}", unit="ms", peers=base, peer=commits[0], more_is_better=False)
        found += (beside := [row(ours=own) for own in others])
        ratios = (statistics.geometric_mean(map(operator.truediv, own, base, strict=False)) for own in others)
        print(f"{beside[0].name:32} {statistics.median(base):6.1f} ms", *(f"{ratio:8.2f}" for ratio in ratios), flush=True)
    return found


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commits", nargs="+", help="at least two commit IDs")
    parser.add_argument("-places", nargs="+", choices=TARGETS, default=TARGETS, help="the gateways that get the requests")
    parser.add_argument("-acl", action="store_true", help="enforce ACLs")
    parser.add_argument("-etcd", action="store_true", help="store the log in etcd")
    parser.add_argument("-rounds", type=int, default=9)
    rows.add_option(parser)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the servers are stopped
    gc.disable()  # its pauses would count as latency
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        etcd = Etcd(Path(directory, "etcd"), flags=["--unsafe-no-fsync=false"])
        if options.etcd:
            stack.callback(etcd.stop)
            etcd.start()
        clusters = []
        for number, commit in enumerate(options.commits):
            clusters.append(cluster := Cluster(Path(directory, str(number)), commit, 200 + number, WITH_ACLS if options.acl else ()))
            storage = ["-consensus-engine=etcd", f"-etcd-prefix=/{number}/", *(f"-etcd-endpoint={each.url}" for each in etcd.members)]
            stack.callback(cluster.distant.stop)
            stack.callback(cluster.fleet.stop)
            for server in cluster.fleet.servers:
                server.commands = {name: [*words, *(storage if options.etcd else ())] for name, words in server.commands.items()}
                for name in server.commands:
                    server.start_one(name)
        for cluster in clusters:
            cluster.fleet.wait_until_whole()
        found = [row for target in options.places for row in uvloop.run(compare(target, clusters, options.commits, options.rounds))]
    rows.write(options.json, found)


if __name__ == "__main__":
    main()
