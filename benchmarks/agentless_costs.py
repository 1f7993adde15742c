"""The CPU time of a heartbeat and of an idle server, with ACLs, beside the last release. Both versions run at the same time.

Each has one durable server of a secure cluster and one replica.
"""

from __future__ import annotations

import argparse
import asyncio
import statistics
import sys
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


async def measure(clusters: Sequence[Cluster]) -> Results:
    results = Results()
    few, many = await idle_ms(clusters, FEW), await idle_ms(clusters, MANY)
    rounds = [[await heartbeat_ms(*each) for each in zip(clusters, many, strict=True)] for _ in range(ROUNDS)]
    for side, name in enumerate((LAST, "this version")):
        results.note(f"{name}: idle with {FEW} instances", few[side], "ms/s")
        results.note(f"{name}: idle with {MANY:,}, relative to that", many[side] / few[side], limit=2 if side else None)
    for column, (place, limit) in enumerate((("leader", 0.2), ("replica", 1.0))):
        old, new = (statistics.median(each[side][column] for each in rounds) for side in range(2))
        results.note(f"{LAST}: a heartbeat at the {place}", old, "ms")
        results.note(f"this version: a heartbeat at the {place}", new, "ms")
        results.note(f"ratio at the {place}", new / old, limit=limit)
    return results


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    rows.add_option(parser)
    options = parser.parse_args()
    with ExitStack() as stack:
        limits = f"-hcl=agentless {{ max_instances = {2 * MANY} max_nodes = {2 * MANY} }}"
        programs = (prepared_version(commit_of(LAST)), this_rostra())
        clusters = [Cluster(stack.enter_context(temporary_site(limits)), ["replica"], servers=1, program=each) for each in programs]
        return uvloop.run(measure(clusters)).finish(options.json)


if __name__ == "__main__":
    sys.exit(main())
