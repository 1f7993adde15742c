"""Opens up to 50,000 blocking queries at one replica, until it refuses one. Then changes every service, which wakes them all."""

import argparse
import asyncio
import sys
import time
from typing import Final

import psutil
import rows
import uvloop
from agentless import FIRST_ADDRESS, SERVICES, Cluster, Instances, Results, cpu_s, memory_kb, temporary_site
from fleet_data import http
from fleet_load import Connection, Response, WrongResponse

from tests.process.harness.program import this_rostra

PER_SERVICE: Final = 5
SETTLE_S: Final = 5.0


async def watch(cluster: Cluster, number: int) -> asyncio.Future[Response]:
    """Each service's watchers have their own address, because one address has too few ports."""
    listener, token, path = cluster.listeners[0], cluster.servers[0].site.token, f"/v1/health/service/app-{number % SERVICES}"
    source = (str(FIRST_ADDRESS + number % SERVICES), 0)
    _, connection = await asyncio.get_running_loop().create_connection(Connection, listener.host, listener.http, local_addr=source)
    first = await connection.ask(http("GET", path, token=token))
    return connection.exchange(http("GET", f"{path}?index={first.log_index}&wait=10m", token=token))


async def measure(cluster: Cluster, count: int) -> Results:
    results, replica, instances = Results(), cluster.replicas[0], Instances(cluster, SERVICES * PER_SERVICE)
    await instances.register(ttl_s=3600)
    empty_kb, watches = memory_kb(replica), []
    try:
        for number in range(count):
            watches += [await watch(cluster, number)]
    except (WrongResponse, OSError) as error:
        print(f"stopped: {str(error)[-200:]}")
    await asyncio.sleep(SETTLE_S)
    waiting = [each for each in watches if not each.done()]
    results.note("open file limit", psutil.Process().rlimit(psutil.RLIMIT_NOFILE)[1])
    results.note("waiting queries", len(waiting))
    results.note("memory per query", (memory_kb(replica) - empty_kb) / len(waiting), "kB")
    used_s, began = cpu_s(replica), time.monotonic()
    for number in range(SERVICES):
        await instances.put(number, "service/register", {"Name": f"app-{number}", "ID": "changed"})
    responses = await asyncio.gather(*waiting)
    results.note("time to change all services and wake all queries", time.monotonic() - began, "s")
    results.note("the replica's CPU time per woken query", (cpu_s(replica) - used_s) / len(waiting) * 1000, "ms")
    results.note("responses without the change", sum(b'"changed"' not in each.body for each in responses), limit=0)
    return results


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-watchers", type=int, default=50_000)
    rows.add_option(parser)
    options = parser.parse_args()
    with temporary_site(f"-hcl=http_config {{ max_blocked_queries = {options.watchers} }}") as site:
        return uvloop.run(measure(Cluster(site, ["replica"], servers=1, program=this_rostra()), options.watchers)).finish(options.json)


if __name__ == "__main__":
    sys.exit(main())
