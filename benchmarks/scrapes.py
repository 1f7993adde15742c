"""Processor time of a scrape of metrics, and the wait of other callers while one route is flooded: rostra beside Consul.

Each program runs one server with a data directory, which has served some usual requests. The floods need ``wrk``.
"""

import argparse
import contextlib
import statistics
import subprocess
import time
from http.client import HTTPConnection
from pathlib import Path
from tempfile import TemporaryDirectory

from http_agents import Agent, programs, put, started, wait_until_ready

TEXT = "/v1/agent/metrics?format=prometheus"
JSON = "/v1/agent/metrics"
FLOODED = (TEXT, "/v1/agent/self", "/v1/catalog/services?node-meta=rack:a")
USUAL = ("agent/self", "agent/members", "agent/services", "catalog/services", "health/service/s0", "kv/key", "session/list", "status/peers")
FLAGS = ("-server", "-bootstrap", "-log-level=err", '-hcl=telemetry { prometheus_retention_time = "1h" }')
ROUNDS = 5
SCRAPES = 10
ON_NODE = 50


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-services", type=int, default=1000, help="services in the catalog")
    parser.add_argument("-flood", type=int, default=3, help="seconds of each flood; 0: none")
    options = parser.parse_args()
    for program in programs():
        with (
            TemporaryDirectory() as directory,
            started(program, 0, [*FLAGS, f"-data-dir={directory}"]) as agent,
            contextlib.closing(agent.connect()) as connection,
        ):
            wait_until_ready(agent)
            use(connection, options.services)
            text = get(connection, TEXT)
            print(f"{program.name}: {sum(not line.startswith(b'#') for line in text.splitlines())} series, {len(text)} bytes")
            for target in (TEXT, JSON):
                cost_ms = statistics.median(scrape_ms(agent, connection, target) for _ in range(ROUNDS))
                print(f"  {target}: {cost_ms:.2f} ms of CPU time")
            for target in FLOODED if options.flood else ():
                waits = waits_ms(agent, connection, target, options.flood)
                print(f"  flood of {target}: a write waits {statistics.median(waits):.0f} ms, at most {max(waits):.0f}")


def use(connection: HTTPConnection, services: int) -> None:
    for first in range(0, services, ON_NODE):
        node, names = f"n{first}", [f"s{number}" for number in range(services)[first : first + ON_NODE]]
        put(connection, "/v1/catalog/register", {"Node": node, "Address": "127.0.0.1", "NodeMeta": {"rack": "a"}})
        writes = [{"Service": {"Verb": "set", "Node": node, "Service": {"ID": name, "Service": name}}} for name in names]
        put(connection, "/v1/txn", writes)
    put(connection, "/v1/agent/service/register", {"Name": "web"})
    put(connection, "/v1/session/create", {})
    put(connection, "/v1/kv/key", 1)
    for path in USUAL:
        get(connection, f"/v1/{path}")


def get(connection: HTTPConnection, target: str) -> bytes:
    connection.request("GET", target)
    response = connection.getresponse()
    if response.status != 200:
        raise SystemExit(f"{target}: {response.status}")
    return response.read()


def processor_ms(agent: Agent) -> float:
    """The CPU time of all threads so far."""
    return sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{agent.process.pid}/task").glob("*/schedstat")) / 1e6


def scrape_ms(agent: Agent, connection: HTTPConnection, target: str) -> float:
    """The cost of one scrape, without what the agent uses at rest in the same time."""
    before, began = processor_ms(agent), time.perf_counter()
    for _ in range(SCRAPES):
        get(connection, target)
    after = processor_ms(agent)
    time.sleep(time.perf_counter() - began)
    at_rest = processor_ms(agent) - after
    return (after - before - at_rest) / SCRAPES


def waits_ms(agent: Agent, connection: HTTPConnection, target: str, seconds: int) -> list[float]:
    """The durations of writes while 150 connections ask for ``target``."""
    waits = []
    with subprocess.Popen(["wrk", "-t1", "-c150", f"-d{seconds}s", agent.url + target], stdout=subprocess.DEVNULL) as flood:
        while flood.poll() is None:
            time.sleep(0.05)
            began = time.perf_counter()
            put(connection, "/v1/kv/key", began)
            waits.append((time.perf_counter() - began) * 1000)
    return waits


if __name__ == "__main__":
    main()
