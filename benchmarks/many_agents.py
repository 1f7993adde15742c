"""What thousands of client agents cost three durable servers with TLS and access control.

The servers are real; ``many_agents_clients`` says what is simulated of the agents. At first none has requests. Then one in ten watches
three services, drawn by Zipf's law, and reads one, and the changes begin: the check of a random agent begins or ends to fail. In the end a
follower is killed and the others stall, while the changes go on. Then every watcher must have seen the last status of each instance. Only
the cost of one agent at rest has something subtracted. Each step has a time limit, and a run that meets one says which.

The last line is the result. PASSED (exit code 0): after the kill, all agents had a server within 30 s, there was no election, and at most
1 % of the reads failed; after the stall, all heard of a leader within 30 s; no watch missed a change. FAILED (1): one of these did not
hold. STARVED (2): the same, but the simulator lacked CPU time, so the run says nothing about the product.
The limits of CPU time and memory depend on the machine: a row says MISSED, and the result stays.
"""

import argparse
import asyncio
import itertools
import math
import multiprocessing
import resource
import signal
import statistics
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, suppress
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
from many_agents_clients import LATE_S, node_name, serve
from rows import Row

from rostra.views.limits import DEFAULT_LIMITS
from tests.support.consul import Agent

PROCESSES: Final = 4
"""Of the agents."""
SETTLE_S: Final = DEFAULT_LIMITS.idle_after_s + 3.0
"""After this time new agents rest."""
FAILED_AFTER_S: Final = 10.0
"""When gossip would report the killed server."""
STALL_S: Final = 3.0
RECOVERY_S: Final = 30.0
"""Within this time after a fault, every agent must be served again."""
PATIENCE_S: Final = 60.0
"""How long a step may go on without getting nearer to its end."""
PROGRESS_S: Final = 15.0
ROUNDS: Final = 3
REGISTRATIONS: Final = 100
"""In each round, one after the other."""


class Stuck(Exception):
    """A step has not come to its end."""


class Simulation:
    """The servers, and the pipes to the processes of the agents. ``found`` are the results, and ``failures`` those that fail the run.
    ``lateness_s`` is the longest delay of an event loop of the agents since the changes began."""

    def __init__(self, fleet: Fleet, pipes: Sequence[Connection]) -> None:
        self.found: list[Row] = []
        self.failures: list[str] = []
        self.lateness_s = 0.0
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
            self.lateness_s = PATIENCE_S
            raise Stuck(f"a process of the agents did not respond to {method!r} within {PATIENCE_S:g} s")
        return [pipe.recv() for pipe in self._pipes]

    def total(self, method: str) -> Counter[str]:
        return sum(self.ask(method), Counter())

    def note(self, name: str, unit: str, ours: Sequence[float], limit: float | None = None) -> None:
        self.add(Row(name=name, unit=unit, ours=ours, more_is_better=False, limit=limit))

    def require(self, name: str, unit: str, value: float, limit: float) -> None:
        """``note`` for a figure that decides whether the run passes."""
        self.note(name, unit, [value], limit)
        if value > limit:
            self.failures.append(f"{name}: {value:.3g} {unit} (limit: {limit:g})")

    def add(self, row: Row) -> None:
        self.found.append(row)
        beside = f", {row.ratio:.2f} times that {row.peer}" if row.ratio else ""
        print(f"{row.name:75} {row.value:7.2f} {row.unit}{beside}{'  MISSED' if row.is_reached is False else ''}", flush=True)

    def grow(self, count: int) -> float:
        """Starts agents until there are ``count``. Returns the servers' CPU time for each, with its registration."""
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
        """The CPU time of all servers for a new instance of a service that nobody watches."""
        listener, samples = self._fleet.listener(of_leader=True), []
        for _ in range(ROUNDS):
            before = sum(self._processor_s())
            uvloop.run(asyncio.wait_for(send_all(listener, map(_unwatched, itertools.islice(self._numbers, REGISTRATIONS)), 1), PATIENCE_S))
            samples.append((sum(self._processor_s()) - before) / REGISTRATIONS * 1000)
        return samples

    def loads(self, seconds: float) -> list[list[float]]:
        """For each round, the share of a core that each server uses."""
        samples = []
        for _ in range(ROUNDS):
            began, before = time.monotonic(), self._processor_s()
            time.sleep(seconds / ROUNDS)
            samples.append([used_s / (time.monotonic() - began) for used_s in map(float.__sub__, self._processor_s(), before, strict=True)])
        return samples

    def busiest(self, seconds: float) -> list[float]:
        """The share of a core that the busiest server uses, in percent."""
        return [max(each) * 100 for each in self.loads(seconds)]

    def most_mb(self) -> list[float]:
        """Anonymous resident memory of the largest server."""
        return [
            max((memory.rss - memory.shared) / 1e6 for memory in (psutil.Process(each.process.pid).memory_info() for each in self.servers))
        ]

    def kill_follower(self) -> float:
        """Returns the time until every agent has another server."""
        killed = self.servers.pop([_raft(server, "state") for server in self.servers].index("Follower"))
        address, is_reported = _address(killed), False
        before = self.total("servers")
        print(f"killing the server of {before[address]} agents; all have {sorted(before.values())}", flush=True)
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
        """Stops all servers for a while. Returns the time from then until every agent has a new report that names a leader."""
        for server in self.servers:
            server.process.send_signal(signal.SIGSTOP)
        time.sleep(STALL_S)
        for server in self.servers:
            server.process.send_signal(signal.SIGCONT)
        began, began_ms = time.monotonic(), round(time.time() * 1000)
        _until_none(lambda: sum(self.ask("unheard", began_ms)), "agents have not heard of a leader", 0.5)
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
    own_load = statistics.median(map(sum, simulation.loads(options.seconds)))
    simulation.grow(options.few)
    name, ours = f"a new instance that nobody watches, {options.few:,} agents", simulation.new_instance_ms()
    simulation.add(Row(name=name, unit="ms", ours=ours, peers=without, peer="without agents", more_is_better=False, wanted=2))
    simulation.note(
        f"a new agent with its registration, up to {options.agents:,}, all servers", "ms", [simulation.grow(options.agents) * 1000]
    )
    many = f"{options.agents:,} agents"
    loads = simulation.loads(options.seconds)
    simulation.note(f"{many} at rest, the busiest server", "% of a core", [max(each) * 100 for each in loads])
    costs = [(sum(each) - own_load) / options.agents * 1000 for each in loads]
    simulation.note(f"one of {many} at rest, above the load without agents", "ms a second", costs, limit=0.15)
    simulation.ask("lateness_s")  # it does not matter how late the start was
    term = simulation.term()
    simulation.ask("start_watching")
    simulation.ask("keep_changing", PROCESSES / options.changes)
    many += f", {options.changes} changes a second"
    time.sleep(DEFAULT_LIMITS.idle_after_s)  # as many agents begin to rest as are woken
    simulation.note(f"{many}, the busiest server", "% of a core", simulation.busiest(options.seconds), limit=50)
    simulation.note(f"{many}, the largest server", "MB", simulation.most_mb(), limit=500)
    before = simulation.total("reads")
    name = f"{options.agents:,} agents, a follower is killed: until its last agent has moved"
    simulation.require(name, "s", simulation.kill_follower(), RECOVERY_S)
    reads = simulation.total("reads") - before
    print(f"{reads['failed']} of {reads['all']} reads failed", flush=True)
    simulation.require("reads that failed during the move", "%", 100 * reads["failed"] / max(1, reads["all"]), 1)
    simulation.note("then the busier of two servers", "% of a core", simulation.busiest(options.seconds), limit=50)
    simulation.note("then the larger of two servers", "MB", simulation.most_mb(), limit=500)
    simulation.require("elections during the changes and the move", "elections", simulation.term() - term, 0)
    simulation.require(f"both are stopped for {STALL_S:g} s: until every agent has heard of a leader", "s", simulation.stall(), RECOVERY_S)
    simulation.check_watchers()


def run_result(agents: int, failures: Sequence[str], lateness_s: float) -> tuple[int, str]:
    """The exit code and the last line."""
    is_starved = lateness_s > LATE_S
    simulator = f"the simulator was {'starved' if is_starved else 'not starved'}: at most {lateness_s:.2f} s late"
    if not failures:
        return 0, f"PASSED: {agents:,} agents came through the kill and the stall ({simulator})"
    code, word = (2, "STARVED") if is_starved else (1, "FAILED")
    return code, f"{word}: {'; '.join(failures)} ({simulator})"


def run(fleet: Fleet, directory: Path, options: argparse.Namespace) -> tuple[int, str]:
    """Returns the exit code and the last line."""
    context, pipes = multiprocessing.get_context("spawn"), []
    with ExitStack() as stack:
        for _ in range(PROCESSES):
            ours, theirs = context.Pipe()
            process = context.Process(
                target=serve, args=(theirs, [_address(server) for server in fleet.agents[:3]], directory, options.nice)
            )
            process.start()
            stack.callback(process.kill)
            theirs.close()
            pipes.append(ours)
        simulation = Simulation(fleet, pipes)
        try:
            measure(simulation, options)
        except Stuck as error:
            simulation.failures.append(str(error))
        finally:
            rows.write(options.json, simulation.found)
        if simulation.lateness_s < PATIENCE_S:  # otherwise a process does not answer
            with suppress(Stuck):
                simulation.lateness_s = max(simulation.ask("lateness_s"))
                for text, count in simulation.total("troubles").most_common(20):
                    print(f"{count} times in the agents: {text}")
        return run_result(options.agents, simulation.failures, simulation.lateness_s)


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
            raise Stuck(f"{left} {what}, and they have not become fewer for {PATIENCE_S:g} s")
        if time.monotonic() >= shown_at + PROGRESS_S:
            shown_at = time.monotonic()
            print(f"{left} {what}", flush=True)
        time.sleep(every_s)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-agents", type=int, default=2000)
    parser.add_argument("-few", type=int, default=100, help="agents while the cost of a new instance is measured")
    parser.add_argument("-changes", type=int, default=50, help="a second")
    parser.add_argument("-seconds", type=float, default=10.0, help="of each measurement of the servers' load")
    parser.add_argument("-network", default="127.31.1", help="the first three bytes of the servers' addresses")
    parser.add_argument("-nice", type=int, default=10, help="of the agents: real ones take no cores from the servers. 0 on a busy machine")
    rows.add_option(parser)
    options = parser.parse_args()
    options.few = min(options.few, options.agents)
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    if 0 <= most_files < 2 * options.agents + 100:
        raise SystemExit(f"{options.agents} agents need {2 * options.agents + 100} open files; the limit is {most_files}")
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    program = Program("rostra", [str(Path(sys.executable).with_name("rostra"))], 81)
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary) / program.name
        with running_fleet(program, directory, options.network, partial(stages, options.agents)) as fleet:
            code, line = run(fleet, directory, options)
    print(line)
    return code


if __name__ == "__main__":
    sys.exit(main())
