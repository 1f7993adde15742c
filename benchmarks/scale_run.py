"""What the scale benchmarks share: three durable servers with TLS and ACLs in one of two layouts, a bystander, and the result.

A run fails if the bystander (``scale_probe``) loses a lock, or misses a healthy instance in DNS. The last line is the result: PASSED (exit
code 0), FAILED (1), or STARVED (2). A starved run has failed while the load generator lacked CPU time, so it says nothing about rostra.
"""

import argparse
import math
import multiprocessing
import os
import re
import resource
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import machine
import pages
import report
import rows
import scale_page
import scale_probe
from fleet_cluster import Fleet, Stages, memory_mb, processor_s, running_fleet
from http_agents import Program
from rows import Row

from tests.support.consul import Agent
from tests.support.waiting import eventually

LAYOUTS: Final = dict(zip(("one", "five"), scale_page.LAYOUTS, strict=True))
PATIENCE_S: Final = 60.0
"""How long a step may go on without getting nearer to its end."""
PROGRESS_S: Final = 15.0
ROUNDS: Final = 3
LATE_S: Final = 0.5
"""A load generator whose event loop is later than this is starved: its clients may take their own delay for silence of the servers."""
VERDICTS: Final = ("PASSED", "FAILED", "STARVED")
"""By exit code."""


class Stuck(Exception):
    """A step has not come to its end."""


@dataclass(frozen=True)
class Server:
    """The running processes of a server, by role. A server of one process has only ``agent``."""

    gateway: Agent
    processes: dict[str, Agent]

    @property
    def host(self) -> str:
        return self.gateway.host

    def cpu_s(self) -> float:
        return sum(map(processor_s, self.processes.values()))

    def raft(self, name: str) -> str:
        return str(eventually(lambda: self.gateway.get("/v1/agent/self")["Stats"]["raft"][name], PATIENCE_S, f"{self.host} responds"))

    def send_signal(self, number: int) -> None:
        for each in self.processes.values():
            each.process.send_signal(number)


class Run:
    """``found`` are the results, and ``failures`` those that fail the run. ``servers`` omits those that were killed. ``lateness_s`` is the
    longest delay of an event loop of the load generator."""

    def __init__(self, fleet: Fleet) -> None:
        self.fleet = fleet
        self.servers = [Server(gateway, dict(each)) for gateway, each in zip(fleet.agents, fleet.server_processes, strict=False)]
        self.found: list[Row] = []
        self.failures: list[str] = []
        self.lateness_s = 0.0
        self._highest_load = 0.0
        self._log_offsets = {log: log.stat().st_size for log in fleet.directory.glob("*.log")}
        self._killed: list[str] = []
        """The CPU usage of each killed process."""

    def add(self, row: Row) -> None:
        self._highest_load = max(self._highest_load, os.getloadavg()[0])
        self.found.append(row)
        beside = f", {row.ratio:.2f} times that {row.peer}" if row.ratio else ""
        print(f"{row.name:75} {row.value:7.2f} {row.unit}{beside}{'  MISSED' if row.is_reached is False else ''}", flush=True)

    def note(self, name: str, unit: str, ours: Sequence[float], limit: float | None = None) -> None:
        self.add(Row(name=name, unit=unit, ours=ours, more_is_better=False, limit=limit))

    def require(self, name: str, unit: str, value: float, limit: float) -> None:
        """``note`` for a figure that decides whether the run passes."""
        self.note(name, unit, [value], limit)
        if value > limit:
            self.failures.append(f"{name}: {value:.3g} {unit} (limit: {limit:g})")

    def note_usage(self, phase: str, seconds: float, *, core_limit: float | None = None, mb_limit: float | None = None) -> None:
        """Measures the CPU usage and the anonymous resident memory of the servers."""
        loads = self.loads(seconds)
        self.note(f"{phase}: all servers", "% of a core", [sum(each) * 100 for each in loads])
        self.note(f"{phase}: busiest server", "% of a core", [max(each) * 100 for each in loads], core_limit)
        self.note(f"{phase}: largest server", "MB", [max(sum(map(memory_mb, each.processes.values())) for each in self.servers)], mb_limit)

    def cpu_s(self) -> float:
        return sum(server.cpu_s() for server in self.servers)

    def loads(self, seconds: float) -> list[list[float]]:
        """For each round, the share of a core that each server uses."""
        samples = []
        for _ in range(ROUNDS):
            began, before = time.monotonic(), [server.cpu_s() for server in self.servers]
            time.sleep(seconds / ROUNDS)
            samples.append(
                [(each.cpu_s() - used_s) / (time.monotonic() - began) for each, used_s in zip(self.servers, before, strict=True)]
            )
        return samples

    def find(self, state: str) -> Server:
        """Returns a server that is ``Leader`` or ``Follower``."""
        return eventually(lambda: [each for each in self.servers if each.raft("state") == state], PATIENCE_S, f"there is a {state}")[0]

    def term(self) -> int:
        return max(int(server.raft("term")) for server in self.servers)

    def kill(self, server: Server, role: str = "") -> None:
        """Kills one process of the server, or all of them."""
        roles = [role] if role else list(server.processes)
        self._killed += [_cpu_usage(name, server.processes[name]) for name in roles]
        for name in roles:
            server.processes.pop(name).process.kill()
        if not server.processes:
            self.servers.remove(server)

    @contextmanager
    def probing(self, servers: Sequence[Server]) -> Generator[Callable[[Mapping[str, str]], None]]:
        """Runs the bystander at these servers and at the client agent. Yields a function that gives it further services to poll."""
        context = multiprocessing.get_context("spawn")
        pipe, theirs = context.Pipe()
        hosts = [*(server.host for server in servers), self.fleet.agents[-1].host]
        process = context.Process(target=scale_probe.serve, args=(theirs, hosts))
        process.start()
        theirs.close()
        try:
            pipe.recv()
            try:
                yield pipe.send
            except Stuck as error:
                self.failures.append(str(error))
            pipe.send(None)
            self._judge(pipe.recv())
        finally:
            process.kill()

    def _judge(self, findings: scale_probe.Findings) -> None:
        self.require("lost locks", "", len(findings.lost_locks), 0)
        self.note("failed renewals", "", [findings.failed_renewals])
        self.note("slowest renewal, including retries", "s", [findings.slowest_renewal_s])
        self.require("healthy instances that were missing in DNS", "", len(findings.missing), 0)
        self.note("DNS lookups with SERVFAIL or no response", "%", [100 * findings.failed_lookups / max(1, findings.lookups)])

    def finish(self, load: str) -> int:
        """Prints the CPU usage of each process, the most frequent warnings and the result. Returns the exit code."""
        self.note("highest load average", "", [max(self._highest_load, os.getloadavg()[0])])
        self.note("longest delay of the load generator", "s", [self.lateness_s])
        print(*self._killed, *(_cpu_usage(*each) for server in self.servers for each in server.processes.items()), sep="\n")
        warnings = Counter(
            f"{log.stem}: {re.sub(r'\d+', 'N', line.partition('] ')[2] or line)[:200]}"
            for log, offset in self._log_offsets.items()
            for line in log.read_bytes()[offset:].decode(errors="replace").splitlines()
        )
        for text, count in warnings.most_common(20):
            print(f"{count} times in {text}")
        code = 0 if not self.failures else 2 if self.lateness_s > LATE_S else 1
        print(f"{VERDICTS[code]}: {'; '.join(self.failures) or load}")
        return code


def _cpu_usage(role: str, agent: Agent) -> str:
    """A long wait shows that the machine, not the process, was the bottleneck."""
    waited_s = int(Path(f"/proc/{agent.process.pid}/schedstat").read_text().split()[1]) / 1e9
    return f"{agent.node} {role:10} used {processor_s(agent):6.1f} s of CPU time, and its event loop waited {waited_s:6.1f} s for a CPU"


def until_none(count: Callable[[], int], what: str, every_s: float) -> None:
    """Waits until the count is 0. Raises ``Stuck`` if it has not reached a new low for ``PATIENCE_S``."""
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


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("-layout", choices=LAYOUTS, default="one", help="the processes of each server; five are those of compose-five.yaml")
    parser.add_argument("-rostra", type=Path, metavar="FILE", help="the executable; default: the one beside this interpreter")
    parser.add_argument("-network", default="127.31.1", help="the first three bytes of the servers' addresses")
    parser.add_argument("-directory", type=Path, help="a new directory in which the servers' data and logs are kept")
    parser.add_argument("-publish", action="store_true", help=f"replace this run's row in {scale_page.PAGE}")
    rows.add_option(parser)


def run(load: str, options: argparse.Namespace, stages: Stages, measure: Callable[[Run], None], *, files: int) -> int:
    """Starts the servers, stores ``stages`` and calls ``measure``, which opens up to ``files`` descriptors. Returns the exit code."""
    if options.publish and options.rostra:
        raise SystemExit("The results of another executable cannot be published.")
    if options.directory and options.directory.exists():
        raise SystemExit(f"{options.directory} exists already.")
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    if 0 <= most_files < files + 100:
        raise SystemExit(f"{load} need {files + 100} open files; the limit is {most_files}")
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    program, layout = Program("rostra", [str(options.rostra or Path(sys.executable).with_name("rostra"))], 81), LAYOUTS[options.layout]
    about = machine.describe(os.environ["PATH"])
    with (
        tempfile.TemporaryDirectory() as temporary,
        running_fleet(program, options.directory or Path(temporary) / program.name, options.network, stages, layout=layout) as fleet,
    ):
        current = Run(fleet)
        try:
            measure(current)
        except Stuck as error:
            current.failures.append(str(error))
        code = current.finish(load)
        rows.write(options.json, current.found)
    if options.publish:
        scale_page.store(report.ROOT, scale_page.Result(load, layout, VERDICTS[code].lower(), about, current.found))
        report.write(pages.read(report.ROOT), report.ROOT)
    return code
