"""What thousands of client agents cost three durable servers with TLS and access control.

The servers are real; ``many_agents_clients`` says what is simulated of the agents. At first none has requests. Then one in ten watches
three services, drawn by Zipf's law, and reads one, and the changes begin: the check of a random agent begins or ends to fail. In the end a
follower is killed and the others stall, while the changes go on. Then every watcher must have seen the last status of each instance. Only
the cost of one agent at rest has something subtracted. Each step has a time limit, and a run that meets one says which.

The run passes if, after the kill, all agents had a server within 30 s, there was no election, and at most 1 % of the reads failed; after
the stall, all heard of a leader within 30 s; and no watch missed a change. ``scale_run`` adds a lock and DNS, and explains the last line.
The limits of CPU time and memory depend on the machine: a row says MISSED, and the result stays.

The idle cost per agent is higher in small clusters: a server with up to 200 agents sends each of them more than twice as many status
reports.
"""

import argparse
import asyncio
import itertools
import multiprocessing
import signal
import statistics
import sys
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from multiprocessing.connection import Connection
from typing import Any, Final

import fleet_data as data
import scale_run
import uvloop
from fleet_cluster import PORTS, process_cpu_s
from fleet_load import Http, send_all
from many_agents_clients import node_name, serve
from rows import Row
from scale_run import PATIENCE_S, ROUNDS, Run, Server, Stuck, until_none

from rostra.views.limits import DEFAULT_LIMITS

PROCESSES: Final = 4
"""Of the agents."""
SETTLE_S: Final = DEFAULT_LIMITS.idle_after_s + 3.0
"""After this time new agents rest."""
FAILED_AFTER_S: Final = 10.0
"""When gossip would report the killed server."""
STALL_S: Final = 3.0
RECOVERY_S: Final = 30.0
"""Within this time after a fault, every agent must be served again."""
REGISTRATIONS: Final = 100
"""In each round, one after the other."""


class Simulation:
    """The pipes to the processes of the agents."""

    def __init__(self, run: Run, pipes: Sequence[Connection]) -> None:
        self._run = run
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
            self._run.lateness_s = PATIENCE_S
            raise Stuck(f"a process of the agents did not respond to {method!r} within {PATIENCE_S:g} s")
        return [pipe.recv() for pipe in self._pipes]

    def total(self, method: str) -> Counter[str]:
        return sum(self.ask(method), Counter())

    def grow(self, count: int) -> float:
        """Starts agents until there are ``count``. Returns the servers' CPU time for each, with its registration."""
        before, new = self._run.cpu_s(), count - self._count
        for number, pipe in enumerate(self._pipes):
            pipe.send(("start", (range(self._count + number, count, len(self._pipes)), count)))
        self._answers("start")
        self._count = count
        until_none(lambda: count - sum(self.ask("registered")), "agents are not registered", 1.0)
        used_s = self._run.cpu_s() - before
        time.sleep(SETTLE_S)
        return used_s / max(1, new)

    def new_instance_ms(self) -> list[float]:
        """The CPU time of all servers for a new instance of a service that nobody watches."""
        listener, samples = self._run.fleet.listener_at(self._run.find("Leader").host), []
        for _ in range(ROUNDS):
            before = self._run.cpu_s()
            uvloop.run(asyncio.wait_for(send_all(listener, map(_unwatched, itertools.islice(self._numbers, REGISTRATIONS)), 1), PATIENCE_S))
            samples.append((self._run.cpu_s() - before) / REGISTRATIONS * 1000)
        return samples

    def kill_follower(self, killed: Server) -> float:
        """Returns the time until every agent has another server."""
        address, is_reported = _address(killed), False
        before = self.total("servers")
        print(f"killing the server of {before[address]} agents; all have {sorted(before.values())}", flush=True)
        self._run.kill(killed)
        began = time.monotonic()

        def unmoved() -> int:
            nonlocal is_reported
            if not is_reported and time.monotonic() >= began + FAILED_AFTER_S:
                is_reported = bool(self.ask("report_failed", address))
            servers = self.total("servers")
            return servers[""] + servers[address]

        until_none(unmoved, "agents have not moved", 0.5)
        moved_s = time.monotonic() - began
        time.sleep(max(0.0, FAILED_AFTER_S - moved_s))
        unmoved()
        time.sleep(SETTLE_S)
        return moved_s

    def stall(self) -> float:
        """Stops all servers for a while. Returns the time from then until every agent has a new report that names a leader."""
        for server in self._run.servers:
            server.send_signal(signal.SIGSTOP)
        time.sleep(STALL_S)
        for server in self._run.servers:
            server.send_signal(signal.SIGCONT)
        began, began_ms = time.monotonic(), round(time.time() * 1000)
        until_none(lambda: sum(self.ask("unheard", began_ms)), "agents have not heard of a leader", 0.5)
        return time.monotonic() - began

    def check_watchers(self) -> None:
        """Ends the changes."""
        expected: dict[str, dict[str, object]] = {}
        for service, node, status in itertools.chain(*self.ask("stop_changing")):
            expected.setdefault(service, {})[node] = status
        until_none(lambda: sum(self.ask("outdated", expected)), "watches miss a change", 0.5)


def measure(run: Run, simulation: Simulation, options: argparse.Namespace) -> None:
    simulation.new_instance_ms()  # the first calls cost more
    without = simulation.new_instance_ms()
    own_load = statistics.median(map(sum, run.loads(options.seconds)))
    simulation.grow(options.few)
    name, ours = f"CPU time to register an unwatched instance, with {options.few:,} agents", simulation.new_instance_ms()
    run.add(Row(name=name, unit="ms", ours=ours, peers=without, peer="without agents", more_is_better=False, wanted=2))
    killed = run.find("Follower")
    with run.probing([server for server in run.servers if server is not killed]):
        run.note("CPU time of all servers to connect and register one agent", "ms", [simulation.grow(options.agents) * 1000])
        loads = run.loads(options.seconds)
        run.note("idle: busiest server", "% of a core", [max(each) * 100 for each in loads])
        run.note("idle: server CPU time per agent", "ms/s", [(sum(each) - own_load) / options.agents * 1000 for each in loads], limit=0.15)
        simulation.ask("lateness_s")  # it does not matter how late the start was
        term = run.term()
        simulation.ask("start_watching")
        simulation.ask("keep_changing", PROCESSES / options.changes)
        time.sleep(DEFAULT_LIMITS.idle_after_s)  # as many agents begin to rest as are woken
        run.note_usage(f"{options.changes} changes/s", options.seconds, core_limit=50, mb_limit=500)
        before = simulation.total("reads")
        run.require("killed follower: until all its agents have reconnected", "s", simulation.kill_follower(killed), RECOVERY_S)
        reads = simulation.total("reads") - before
        print(f"{reads['failed']} of {reads['all']} reads failed", flush=True)
        run.require("killed follower: failed reads", "%", 100 * reads["failed"] / max(1, reads["all"]), 1)
        run.note_usage("two remaining servers", options.seconds, core_limit=50, mb_limit=500)
        run.require("elections so far", "", run.term() - term, 0)
        run.require(f"both frozen for {STALL_S:g} s: until every agent knows the leader", "s", simulation.stall(), RECOVERY_S)
        simulation.check_watchers()


def simulate(run: Run, options: argparse.Namespace) -> None:
    context, pipes = multiprocessing.get_context("spawn"), []
    with ExitStack() as stack:
        for _ in range(PROCESSES):
            ours, theirs = context.Pipe()
            process = context.Process(target=serve, args=(theirs, list(map(_address, run.servers)), run.fleet.directory, options.nice))
            process.start()
            stack.callback(process.kill)
            theirs.close()
            pipes.append(ours)
        simulation = Simulation(run, pipes)
        try:
            measure(run, simulation, options)
        except Stuck as error:
            run.failures.append(str(error))
        if run.lateness_s < PATIENCE_S:  # otherwise a process does not answer
            with suppress(Stuck):
                run.lateness_s = max(simulation.ask("lateness_s"))
                for text, count in simulation.total("troubles").most_common(20):
                    print(f"{count} times in the agents: {text}")
        print(f"the agents used {sum(process_cpu_s(each.pid or 0) for each in multiprocessing.active_children()):.0f} s of CPU time")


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


def _address(server: Server) -> str:
    return f"{server.host}:{PORTS.server}"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-agents", type=int, default=2000)
    parser.add_argument("-few", type=int, default=100, help="agents while the cost of a new instance is measured")
    parser.add_argument("-changes", type=int, default=50, help="a second")
    parser.add_argument("-seconds", type=float, default=10.0, help="of each measurement of the servers' load")
    parser.add_argument("-nice", type=int, default=10, help="of the agents: real ones take no cores from the servers. 0 on a busy machine")
    scale_run.add_options(parser)
    options = parser.parse_args()
    options.few = min(options.few, options.agents)
    return scale_run.run(
        f"{options.agents:,} agents, {options.changes} changes/s",
        options,
        partial(stages, options.agents),
        partial(simulate, options=options),
        files=2 * options.agents,
    )


if __name__ == "__main__":
    sys.exit(main())
