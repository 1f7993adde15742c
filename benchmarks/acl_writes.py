"""Writes with ACLs over 16 connections, compared with 0.8.0, which checked tokens without a barrier. Requires the Git history.

Each version has three durable servers and a client agent. The ratios are medians of alternating rounds.
"""

from __future__ import annotations

import argparse
import asyncio
import ssl
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Final

sys.path.insert(0, str(Path(__file__).parents[1]))

import fleet_data as data
from fleet import CONNECTIONS, turns
from fleet_cluster import process_cpu_s
from fleet_load import Http, Listener, Sender, senders

from tests.process.deploy.previous import commit_of, prepared_version
from tests.process.harness.etcd import Etcd
from tests.process.harness.fleet import AGENTS, ROLES_APART, Fleet, Node

TOKENS: Final = f'initial_management = "{data.MANAGEMENT}" agent = "{data.MANAGEMENT}"'
FLAGS: Final = (f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ {TOKENS} }} }}', "-log-level=warn")
WRITES: Final = 480
"""In each round."""


def put_key(number: int) -> Http:
    return data.http("PUT", f"/v1/kv/{data.key(number % 1000)}", b"%48d" % number, b"true")


def register(number: int) -> Http:
    return data.http("PUT", "/v1/agent/service/register", {"Name": f"web-{number % 64}", "Meta": {"build": str(number)}})


async def sample(fleet: Fleet, node: Node, request: Callable[[int], Http], round_number: int) -> tuple[float, float]:
    """Returns the writes per second, and the CPU time of all of rostra's processes."""
    requests = iter([request(round_number * WRITES + number) for number in range(WRITES)])
    pids = [process.pid for each in fleet.nodes.values() for process in each.running.values()]

    async def send(sender: Sender) -> None:
        for each in requests:
            await sender.ask(each)

    listener = Listener(node.bound, node.ports.http, 0, node.ports.dns, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
    async with senders(listener, CONNECTIONS) as opened:
        started, before_s = time.perf_counter(), sum(map(process_cpu_s, pids))
        await asyncio.gather(*map(send, opened))
        return WRITES / (time.perf_counter() - started), sum(map(process_cpu_s, pids)) - before_s


def compare(name: str, fleets: Sequence[Fleet], nodes: Sequence[Node], request: Callable[[int], Http], rounds: int) -> None:
    samples: list[list[tuple[float, float]]] = [[], []]
    for number, which in turns(2, rounds + 1):
        samples[which].append(asyncio.run(sample(fleets[which], nodes[which], request, number)))
    pairs = list(zip(*samples, strict=True))[1:]  # the first round is a warm-up
    rate, cpu = (statistics.median(new[field] / old[field] for new, old in pairs) for field in range(2))
    print(f"{name:28} {statistics.median(new[0] for new, _ in pairs):6.0f}/s   rate {rate:.2f}   CPU time {cpu:.2f}", flush=True)


def distant_leader(fleet: Fleet) -> Node:
    """Returns the leader, after ensuring that the client agent is connected to a follower."""
    upstream = fleet.nodes["client"].api.get("/v1/agent/self").json()["Stats"]["views"]["upstream"]
    while (leader := fleet.leader()).server_address == upstream:
        leader.cli("operator", "raft", "transfer-leader")
    return leader


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-separate", action="store_true", help="run each role in its own process")
    parser.add_argument("-etcd", action="store_true", help="store the log in etcd")
    parser.add_argument("-rounds", type=int, default=21)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        etcd = Etcd(Path(directory, "etcd"))
        if options.etcd:
            stack.callback(etcd.stop)
            etcd.start()
        fleets = []
        for number in range(2):
            form = ROLES_APART if options.separate else AGENTS
            fleet = Fleet(Path(directory, str(number)), form, block=90 + number, flags=FLAGS, token=data.MANAGEMENT)
            for server in fleet.servers if options.etcd else ():
                storage = ["-consensus-engine=etcd", f"-etcd-prefix=/{number}/", *(f"-etcd-endpoint={each.url}" for each in etcd.members)]
                server.commands = {name: [*words, *storage] for name, words in server.commands.items()}
            fleet.add_client("client")
            for node in fleet.nodes.values() if number else ():
                node.program = prepared_version(commit_of("0.8.0"))
            fleets.append(stack.enter_context(fleet.running()))
        leaders = [distant_leader(fleet) for fleet in fleets]
        followers = [fleet.followers()[0] for fleet in fleets]
        clients = [fleet.nodes["client"] for fleet in fleets]
        for target, nodes in (("leader", leaders), ("follower", followers), ("client agent", clients)):
            compare(f"KV write, {target}", fleets, nodes, put_key, options.rounds)
        compare("registration, client agent", fleets, clients, register, options.rounds)


if __name__ == "__main__":
    main()
