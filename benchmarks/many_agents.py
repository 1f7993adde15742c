"""What thousands of client agents cost three durable servers with TLS and access control.

The servers are real; ``many_agents_clients`` says what is simulated of the agents. One in ten watches three services, drawn by Zipf's law.
The others have no requests. A change is a check of a random agent that begins or ends to fail. In the end a follower is killed and the
others stall, while the changes go on. Then every watcher must have seen the last status of each instance. Nothing is subtracted from the
processor times. Each step has a time limit, and a run that meets one says which.
"""

from __future__ import annotations

import argparse
import asyncio
import itertools
import math
import multiprocessing
import resource
import signal
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from functools import partial
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any, Final

import fleet_data as data
import psutil
import rows
import uvloop
from fleet_cluster import PORTS, Fleet, running_fleet
from fleet_load import Http, send_all
from http_agents import Program
from many_agents_clients import node_name, serve
from rows import Row

from rostra.views.limits import DEFAULT_LIMITS
from tests.support.consul import Agent

CHANGES_A_SECOND: Final = 50
PROCESSES: Final = 4
"""Of the agents."""
SETTLE_S: Final = DEFAULT_LIMITS.idle_after_s + 3.0
"""After this time new agents rest."""
FAILED_AFTER_S: Final = 10.0
"""When gossip would report the killed server."""
STALL_S: Final = 3.0
PATIENCE_S: Final = 120.0
"""How long a step may go on without getting nearer to its end. A resting agent pauses for up to 90 s."""
PROGRESS_S: Final = 15.0
ROUNDS: Final = 3
REGISTRATIONS: Final = 100
"""In each round, one after the other."""


class Simulation:
    """The servers, and the pipes to the processes of the agents. ``found`` are the results."""

    def __init__(self, fleet: Fleet, pipes: Sequence[Connection]) -> None:
        self.found: list[Row] = []
        self.servers = fleet.agents[:3]
        self._fleet = fleet
        self._pipes = pipes
        self._count = 0
        self._numbers = itertools.count()

    def ask(self, method: str, *arguments: object) -> list[Any]:
        """The results of a method of ``Group`` in all processes."""
        for pipe in self._pipes:
            pipe.send((method, arguments))
        return self._answers(method)

    def _answers(self, method: str) -> list[Any]:
        if not all(pipe.poll(PATIENCE_S) for pipe in self._pipes):
            raise SystemExit(f"FAILED: a process of the agents did not answer {method!r} within {PATIENCE_S:g} s")
        return [pipe.recv() for pipe in self._pipes]

    def total(self, method: str) -> Counter[str]:
        return sum(self.ask(method), Counter())

    def note(self, name: str, unit: str, ours: Sequence[float], limit: float | None = None) -> None:
        self.add(Row(name=name, unit=unit, ours=ours, more_is_better=False, limit=limit))

    def add(self, row: Row) -> None:
        self.found.append(row)
        beside = f", {row.ratio:.2f} times that {row.peer}" if row.ratio else ""
        print(f"{row.name:75} {row.value:7.1f} {row.unit}{beside}{'  MISSED' if row.is_reached is False else ''}", flush=True)

    def grow(self, count: int) -> float:
        """Starts agents until there are ``count``. Returns the servers' processor time for each, with its registration."""
        before, new = sum(self._processor_s()), count - self._count
        for number, pipe in enumerate(self._pipes):
            pipe.send(("start", (range(self._count + number, count, len(self._pipes)), count)))
        self._answers("start")
        self._count = count
        _until_none(lambda: count - sum(self.ask("registered")), "agents are not registered", 1.0)
        used_s = sum(self._processor_s()) - before
        time.sleep(SETTLE_S)
        return used_s / max(1, new)

    def new_instance_ms(self) -> list[float]:
        """The processor time of all servers for a new instance of a service that nobody watches."""
        door, samples = self._fleet.door(of_leader=True), []
        for _ in range(ROUNDS):
            before = sum(self._processor_s())
            uvloop.run(asyncio.wait_for(send_all(door, map(_unwatched, itertools.islice(self._numbers, REGISTRATIONS)), 1), PATIENCE_S))
            samples.append((sum(self._processor_s()) - before) / REGISTRATIONS * 1000)
        return samples

    def busiest(self, seconds: float) -> list[float]:
        """The share of a core that the busiest server uses, in percent."""
        samples = []
        for _ in range(ROUNDS):
            began, before = time.monotonic(), self._processor_s()
            time.sleep(seconds / ROUNDS)
            samples.append(max(map(float.__sub__, self._processor_s(), before)) / (time.monotonic() - began) * 100)
        return samples

    def most_mb(self) -> list[float]:
        """Anonymous resident memory of the largest server."""
        return [
            max((memory.rss - memory.shared) / 1e6 for memory in (psutil.Process(each.process.pid).memory_info() for each in self.servers))
        ]

    def kill_follower(self) -> float:
        """Returns the time until every agent has another server."""
        killed = self.servers.pop([_raft(server, "state") for server in self.servers].index("Follower"))
        address, is_reported = _address(killed), False
        print(f"killing the server of {self.total('servers')[address]} agents", flush=True)
        killed.process.kill()
        began = time.monotonic()

        def unmoved() -> int:
            nonlocal is_reported
            if not is_reported and time.monotonic() >= began + FAILED_AFTER_S:
                is_reported = bool(self.ask("report_failed", address))
            servers = self.total("servers")
            return servers[""] + servers[address]

        _until_none(unmoved, "agents have not moved", 0.5)
        moved_s = time.monotonic() - began
        time.sleep(max(0.0, FAILED_AFTER_S - moved_s))
        unmoved()
        time.sleep(SETTLE_S)
        return moved_s

    def stall(self) -> float:
        """Stops all servers for a while. Returns the time from then until every agent has a server."""
        for server in self.servers:
            server.process.send_signal(signal.SIGSTOP)
        time.sleep(STALL_S)
        for server in self.servers:
            server.process.send_signal(signal.SIGCONT)
        began = time.monotonic()
        _until_none(lambda: self.total("servers")[""], "agents have no server", 0.5)
        return time.monotonic() - began

    def term(self) -> int:
        return max(int(_raft(server, "term")) for server in self.servers)

    def check_watchers(self) -> None:
        """Ends the changes."""
        expected: dict[str, dict[str, object]] = {}
        for service, node, status in itertools.chain(*self.ask("stop_changing")):
            expected.setdefault(service, {})[node] = status
        _until_none(lambda: sum(self.ask("outdated", expected)), "watches miss a change", 0.5)

    def _processor_s(self) -> list[float]:
        return [time.clock_gettime(~server.process.pid << 3 | 2) for server in self.servers]  # as Fleet.processor_s


def measure(simulation: Simulation, options: argparse.Namespace) -> None:
    simulation.new_instance_ms()  # the first calls cost more
    without = simulation.new_instance_ms()
    simulation.grow(options.few)
    name, ours = f"a new instance that nobody watches, {options.few:,} agents", simulation.new_instance_ms()
    simulation.add(Row(name=name, unit="ms", ours=ours, peers=without, peer="without agents", more_is_better=False, wanted=2))
    simulation.note(
        f"a new agent with its registration, up to {options.agents:,}, all servers", "ms", [simulation.grow(options.agents) * 1000]
    )
    many = f"{options.agents:,} agents"
    simulation.note(f"{many} at rest, the busiest server", "% of a core", simulation.busiest(options.seconds))
    term = simulation.term()
    simulation.ask("keep_changing", PROCESSES / CHANGES_A_SECOND)
    many += f", {CHANGES_A_SECOND} changes a second"
    time.sleep(DEFAULT_LIMITS.idle_after_s)  # as many agents begin to rest as are woken
    simulation.note(f"{many}, the busiest server", "% of a core", simulation.busiest(options.seconds), limit=50)
    simulation.note(f"{many}, the largest server", "MB", simulation.most_mb(), limit=500)
    simulation.note(f"{options.agents:,} agents, a follower is killed: until its last agent has moved", "s", [simulation.kill_follower()])
    simulation.note("then the busier of two servers", "% of a core", simulation.busiest(options.seconds), limit=50)
    simulation.note("then the larger of two servers", "MB", simulation.most_mb(), limit=500)
    simulation.note("elections during the changes and the move", "elections", [simulation.term() - term], limit=0)
    simulation.note(f"both are stopped for {STALL_S:g} s: until every agent has a server again", "s", [simulation.stall()])
    simulation.check_watchers()


def run(fleet: Fleet, folder: Path, options: argparse.Namespace) -> None:
    context, pipes = multiprocessing.get_context("spawn"), []
    with ExitStack() as stack:
        for _ in range(PROCESSES):
            ours, theirs = context.Pipe()
            process = context.Process(target=serve, args=(theirs, [_address(server) for server in fleet.agents[:3]], folder))
            process.start()
            stack.callback(process.kill)
            theirs.close()
            pipes.append(ours)
        simulation = Simulation(fleet, pipes)
        try:
            measure(simulation, options)
        finally:
            rows.write(options.json, simulation.found)
            for text, count in simulation.total("troubles").most_common(10):
                print(f"{count} times in the agents: {text}")


def stages(agents: int) -> Iterator[tuple[str, Iterator[Http]]]:
    """Each agent's token may write its node and the services, and may read all nodes."""
    rules = 'node_prefix "" { policy = "read" }\nservice_prefix "" { policy = "write" }'
    yield "a policy", iter([data.http("PUT", "/v1/acl/policy", {"Name": "agents", "Rules": rules})])
    tokens = (
        {
            "SecretID": data.token(number),
            "Policies": [{"Name": "agents"}],
            "NodeIdentities": [{"NodeName": node_name(number), "Datacenter": "dc1"}],
        }
        for number in range(agents)
    )
    yield "tokens", (data.http("PUT", "/v1/acl/token", token) for token in tokens)


def _unwatched(number: int) -> Http:
    service = {"ID": f"unwatched-{number}", "Service": f"unwatched-{number % 50}", "Port": 8000}
    return data.http("PUT", "/v1/catalog/register", {"Node": f"external-{number % 50}", "Address": "10.9.9.9", "Service": service}, b"true")


def _address(server: Agent) -> str:
    return f"{server.host}:{PORTS.server}"


def _raft(server: Agent, name: str) -> str:
    return str(server.get("/v1/agent/self")["Stats"]["raft"][name])


def _until_none(count: Callable[[], int], what: str, every_s: float) -> None:
    """Waits until the count is 0. Ends the run if it has not reached a new low for ``PATIENCE_S``."""
    lowest, lowest_at, shown_at = math.inf, 0.0, time.monotonic()
    while left := count():
        if left < lowest:
            lowest, lowest_at = left, time.monotonic()
        elif time.monotonic() > lowest_at + PATIENCE_S:
            raise SystemExit(f"FAILED: {left} {what}, and they have not become fewer for {PATIENCE_S:g} s")
        if time.monotonic() >= shown_at + PROGRESS_S:
            shown_at = time.monotonic()
            print(f"{left} {what}", flush=True)
        time.sleep(every_s)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-agents", type=int, default=5000)
    parser.add_argument("-few", type=int, default=1000, help="agents while the cost of a new instance is measured")
    parser.add_argument("-seconds", type=float, default=10.0, help="of each measurement of the servers' load")
    parser.add_argument("-network", default="127.31.1", help="the first three bytes of the servers' addresses")
    rows.add_option(parser)
    options = parser.parse_args()
    options.few = min(options.few, options.agents)
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    if 0 <= most_files < 2 * options.agents + 100:
        raise SystemExit(f"{options.agents} agents need {2 * options.agents + 100} open files; the limit is {most_files}")
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    program = Program("rostra", [str(Path(sys.executable).with_name("rostra"))], 81)
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary) / program.name
        with running_fleet(program, folder, options.network, partial(stages, options.agents)) as fleet:
            run(fleet, folder, options)
    return 0


if __name__ == "__main__":
    sys.exit(main())
