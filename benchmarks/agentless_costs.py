"""The CPU time of a heartbeat and of an idle server, with ACLs, beside two releases. All versions run at the same time.

Each has one durable server of a secure cluster and one replica.
"""

from __future__ import annotations

import argparse
import asyncio
import statistics
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from typing import Final

import rows
import uvloop
from agentless import INTERVAL_S, Cluster, Instances, Results, cpu_s, temporary_site

from tests.process.deploy.previous import LAST, commit_of, prepared_version
from tests.process.harness.program import this_rostra

FEW, MANY = 40, 12_000
IDLE_S: Final = 40.0
SETTLE_S: Final = 15.0
TTL_S: Final = 3600
ROUNDS: Final = 3
OTHERS_RATE: Final = 250
RELEASES: Final = ("0.9.0", LAST)
"""0.9 sends each heartbeat as a call."""
FIGURES: Final = (
    ("a heartbeat at the leader", "ms", 0.2),
    ("a heartbeat at the replica", "ms", 1.0),
    ("a sequential sender", "a second", None),
)


async def idle_ms(clusters: Sequence[Cluster], count: int) -> list[float]:
    """Registers instances, and returns each server's CPU time per second."""
    await asyncio.gather(*(Instances(each, count).register(TTL_S) for each in clusters))
    await asyncio.sleep(SETTLE_S)
    before = [cpu_s(each.servers[0]) for each in clusters]
    await asyncio.sleep(IDLE_S)
    return [(cpu_s(each.servers[0]) - used_s) / IDLE_S * 1000 for each, used_s in zip(clusters, before, strict=True)]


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


async def measure(clusters: Sequence[Cluster]) -> Results:
    results = Results()
    few, many = await idle_ms(clusters, FEW), await idle_ms(clusters, MANY)
    rounds = [
        [(*await heartbeat_ms(each, idle), await sequential_rate(each)) for each, idle in zip(clusters, many, strict=True)]
        for _ in range(ROUNDS)
    ]
    names = (*RELEASES, "this version")
    for side, name in enumerate(names):
        results.note(f"{name}: idle with {FEW} instances", few[side], "ms/s")
        results.note(f"{name}: idle with {MANY:,}, relative to that", many[side] / few[side], limit=2 if side else None)
    for column, (figure, unit, limit) in enumerate(FIGURES):
        medians = [statistics.median(each[side][column] for each in rounds) for side in range(len(names))]
        for name, median in zip(names, medians, strict=True):
            results.note(f"{name}: {figure}", median, unit)
        results.note(f"ratio to {names[0]}: {figure}", medians[-1] / medians[0], limit=limit)
    return results


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    rows.add_option(parser)
    options = parser.parse_args()
    with ExitStack() as stack:
        limits = f"-hcl=agentless {{ max_instances = {2 * MANY} max_nodes = {2 * MANY} }}"
        programs = (*(prepared_version(commit_of(each)) for each in RELEASES), this_rostra())
        clusters = [Cluster(stack.enter_context(temporary_site(limits)), ["replica"], servers=1, program=each) for each in programs]
        return uvloop.run(measure(clusters)).finish(options.json)


if __name__ == "__main__":
    sys.exit(main())
