"""Thousands of open calls at three durable servers with TLS and ACLs, while one of them fails.

The loads are registration streams (``streams``), blocking queries over HTTP (``queries``) and blocking reads over gRPC (``reads``). The
clients are spread over the servers, and move to another one when theirs fails. The run passes if no registered application was removed,
and every client is served again. ``scale_run`` adds a lock and DNS, and explains the last line.

- registration streams: The Python client, with a grace period of 60 s, so each sends a heartbeat every 16 s. The default of 10 s causes
  six times as many. The clients share a few connections to each server
- blocking queries over HTTP: Each has its own connection, and watches the health of one of 100 services. The gateway serves them from its
  cache
- blocking reads over gRPC: Each watches one of 100 nodes with ``ListNodeServices``. A separate gateway forwards every one to its catalog
"""

import argparse
import asyncio
import sys
import threading
import time
from functools import partial
from typing import Final

import fleet_data as data
import scale_run
import uvloop
from many_calls_clients import SERVICES, Applications, Clients, GrpcWatchers, HttpWatchers, Watchers, name, registrations
from scale_run import PATIENCE_S, Run, Server, until_none

from rostra.common.loop.wake_ups import take_all_wake_ups
from rostra.common.telemetry.garbage import disable_full_collections
from tests.support.waiting import eventually

LOADS: Final = {"streams": "registration streams", "queries": "blocking queries over HTTP", "reads": "blocking reads over gRPC"}
FAULTS: Final = {"leader": "killed leader", "follower": "killed follower", "catalog": "killed catalog of the leader", "none": "no fault"}
SETTLE_S: Final = 10.0
OBSERVE_S: Final = 40.0
"""How long the run continues after the fault: longer than a new leader waits for a lock's renewal."""


def create_indexes(run: Run) -> dict[str, int]:
    """Returns the index at which each node was created. It changes if an application expires and registers again."""
    nodes = eventually(lambda: run.servers[-1].gateway.get("/v1/catalog/nodes"), PATIENCE_S, "a server lists the nodes")
    return {node["Node"]: node["CreateIndex"] for node in nodes if node["Node"].startswith("app-")}


def inject_fault(run: Run, clients: Clients, victim: Server, loop: asyncio.AbstractEventLoop, options: argparse.Namespace) -> None:
    before, term = create_indexes(run), run.term()
    run.kill(victim, "catalog" if options.fault == "catalog" else "")
    killed_at = time.monotonic()
    if isinstance(clients, Watchers):
        time.sleep(OBSERVE_S)
        changed_at = time.monotonic()
        asyncio.run_coroutine_threadsafe(clients.change(), loop).result()
        until_none(lambda: clients.unserved(changed_at), "watchers have not seen the change", 0.05)
        run.note("after the fault: time to change all services and wake all watchers", "s", [time.monotonic() - changed_at])
    else:
        until_none(lambda: clients.unserved(killed_at), "applications have had no heartbeat confirmed", 0.2)
        run.note("after the fault: until every application has had a heartbeat confirmed", "s", [time.monotonic() - killed_at])
        time.sleep(max(0.0, killed_at + max(OBSERVE_S, 1.5 * options.grace) - time.monotonic()))
        run.require("applications that were removed from the catalog", "", len(before.items() - create_indexes(run).items()), 0)
    run.note_usage("after the fault", options.seconds)
    run.note("Raft terms since the fault", "", [run.term() - term])


def measure(run: Run, options: argparse.Namespace) -> None:
    victim = run.find("Follower" if options.fault == "follower" else "Leader")
    others = [server for server in run.servers if server is not victim]
    hosts = [server.host for server in (victim, *others)][: options.servers]
    kinds = {"streams": partial(Applications, grace_s=options.grace), "queries": HttpWatchers, "reads": GrpcWatchers}
    clients: Clients = kinds[options.load](run.fleet, hosts, options.calls)  # type: ignore[operator]
    take_all_wake_ups(loop := uvloop.new_event_loop())
    threading.Thread(target=loop.run_forever, daemon=True).start()

    def start() -> None:
        began, running = time.monotonic(), asyncio.run_coroutine_threadsafe(clients.run(), loop)
        until_none(lambda: running.result() or 1 if running.done() else options.calls - clients.started, "clients have not started", 0.2)
        run.note("time to start all clients", "s", [time.monotonic() - began])
        disable_full_collections()
        time.sleep(SETTLE_S)
        clients.lateness_s = 0.0

    try:
        if options.fault == "none":
            start()
            run.note_usage("steady", options.seconds)
            return
        with run.probing(run.servers if options.fault == "catalog" else others) as poll:
            start()
            poll({name(number): data.address(number) for number in range(min(SERVICES, options.calls))})
            run.note_usage("steady", options.seconds)
            inject_fault(run, clients, victim, loop, options)
    finally:
        run.lateness_s = clients.lateness_s
        loop.call_soon_threadsafe(loop.stop)
        for text, count in clients.errors.copy().most_common(10):
            print(f"{count} times in the clients: {text}")
        print(f"the clients used {time.process_time():.0f} s of CPU time")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-load", choices=LOADS, required=True)
    parser.add_argument("-calls", type=int, default=10_000)
    parser.add_argument("-fault", choices=FAULTS, default="leader", help="what is killed; with none, there is no bystander either")
    parser.add_argument("-servers", type=int, choices=(1, 2, 3), default=3, help="how many the clients know, starting with the failing one")
    parser.add_argument("-grace", type=float, default=60.0, help="of an application, which sends 3.75 heartbeats in this time")
    parser.add_argument("-seconds", type=float, default=16.0, help="of each measurement of the servers' load; one heartbeat period")
    scale_run.add_options(parser)
    options = parser.parse_args()
    if options.fault == "catalog" and options.layout == "one":
        parser.error("-fault catalog requires -layout five")
    if options.servers == 1 and options.fault in ("leader", "follower"):
        parser.error("-servers 1 requires -fault catalog or none")
    load = f"{options.calls:,} {LOADS[options.load]}{' at one server' if options.servers == 1 else ''}, {FAULTS[options.fault]}"
    stages = [] if options.load == "streams" else [("the services", registrations(8080))]
    return scale_run.run(
        load, options, lambda: iter(stages), partial(measure, options=options), files=options.calls if options.load == "queries" else 0
    )


if __name__ == "__main__":
    sys.exit(main())
