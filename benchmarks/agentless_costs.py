"""The CPU time of a heartbeat and of an idle server. The secure cluster has one durable server and one replica."""

import argparse
import asyncio
import statistics
import sys
import time
from typing import Final

import rows
import uvloop
from agentless import INTERVAL_S, Cluster, Instances, Results, cpu_s, temporary_site

from tests.process.harness.program import this_rostra

FEW, MANY = 40, 12_000
IDLE_S: Final = 40.0
SETTLE_S: Final = 15.0
TTL_S: Final = 3600
ROUNDS: Final = 3
OTHERS_RATE: Final = 250
FIGURES: Final = (("a heartbeat at the leader", "ms"), ("a heartbeat at the replica", "ms"), ("a sequential sender", "a second"))


async def idle_ms(cluster: Cluster, count: int) -> float:
    """Registers instances, and returns the server's CPU time per second."""
    await Instances(cluster, count).register(TTL_S)
    await asyncio.sleep(SETTLE_S)
    before_s = cpu_s(cluster.servers[0])
    await asyncio.sleep(IDLE_S)
    return (cpu_s(cluster.servers[0]) - before_s) / IDLE_S * 1000


async def heartbeat_ms(cluster: Cluster, idle: float) -> tuple[float, float]:
    """Returns the CPU time of a heartbeat at the leader, less its idle use, and at the replica."""
    instances, leader, replica = Instances(cluster, MANY), cluster.servers[0], cluster.replicas[0]
    instances.alive.update(range(MANY))
    leader_s, replica_s = cpu_s(leader), cpu_s(replica)
    sending = asyncio.create_task(instances.send_heartbeats())
    await asyncio.sleep(INTERVAL_S)
    sending.cancel()
    count = instances.acknowledged
    return ((cpu_s(leader) - leader_s) * 1000 - idle * INTERVAL_S) / count, (cpu_s(replica) - replica_s) * 1000 / count


async def sequential_rate(cluster: Cluster) -> float:
    """Returns the heartbeats a second of a client that waits for each response, while other clients send too."""
    others, sender, count = Instances(cluster, int(OTHERS_RATE * INTERVAL_S)), Instances(cluster, MANY), 0
    others.alive.update(range(others.count))
    sending, end = asyncio.create_task(others.send_heartbeats()), time.monotonic() + INTERVAL_S
    while time.monotonic() < end:
        await sender.put(MANY - 1, f"check/pass/service:i{MANY - 1}?note={count}")
        count += 1
    sending.cancel()
    return count / INTERVAL_S


async def measure(cluster: Cluster) -> Results:
    results = Results()
    few, many = await idle_ms(cluster, FEW), await idle_ms(cluster, MANY)
    rounds = [(*await heartbeat_ms(cluster, many), await sequential_rate(cluster)) for _ in range(ROUNDS)]
    results.note(f"idle with {FEW} instances", few, "ms/s")
    results.note(f"idle with {MANY:,}, relative to that", many / few, limit=2)
    for (figure, unit), samples in zip(FIGURES, zip(*rounds, strict=True), strict=True):
        results.note(figure, statistics.median(samples), unit)
    return results


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    rows.add_option(parser)
    options = parser.parse_args()
    with temporary_site(f"-hcl=agentless {{ max_instances = {2 * MANY} max_nodes = {2 * MANY} }}") as site:
        return uvloop.run(measure(Cluster(site, ["replica"], servers=1, program=this_rostra()))).finish(options.json)


if __name__ == "__main__":
    sys.exit(main())
