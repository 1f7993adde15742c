"""A cluster as an operator sees it: default settings, real HTTP services, the real ``dig``, and no need for root."""

from __future__ import annotations

import json
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from rostra.testing.addresses import NETWORK, Ports, addresses
from tests.support.ports import free_port
from tests.support.pressure import extra_s
from tests.support.waiting import NOT_YET, Stopwatch, eventually

from ..harness.hardware import Hardware
from ..harness.http import Api
from ..harness.program import Program, prepared_rostra
from ..harness.running import Running
from .comparison import LIMIT_S, WORK_S
from .subject import other_rostra
from .truth import instance_at, instances_in

START_LIMIT_S: Final = 60.0
PAUSE_S: Final = 0.5


@dataclass(frozen=True, slots=True)
class Place:
    """A loopback address with its ports, which another machine can take over."""

    address: str
    ports: Ports
    api: Api


class Machine:
    """An agent. A client's machine also runs a web server, which its agent checks."""

    def __init__(self, program: Program, folder: Path, name: str, place: Place) -> None:
        self.name = name
        self.place = place
        self.web_port = free_port(place.address)
        self.hardware = Hardware(folder / "hardware")
        self._program = self.hardware.under(program)
        self._folder = folder
        self._processes: list[Running] = []

    @property
    def api(self) -> Api:
        return self.place.api

    def switch_on(self, servers: Sequence[Machine]) -> None:
        address, folder = self.place.address, self._folder
        agent = ["agent", f"-node={self.name}", f"-data-dir={folder / 'data'}", f"-bind={address}", f"-client={address}"]
        agent += [*self.place.ports.flags(), *(f"-retry-join={each.place.address}:{each.place.ports.serf_lan}" for each in servers)]
        if self in servers:
            agent += ["-server", "-bootstrap-expect=3"]
        else:
            check = {"http": f"http://{address}:{self.web_port}/", "interval": "2s"}
            (folder / "web.json").write_text(json.dumps({"service": {"name": "web", "port": self.web_port, "check": check}}))
            agent.append(f"-config-file={folder / 'web.json'}")
            self._processes.append(Running(Program([sys.executable]), folder, ["-m", "http.server", "--bind", address, str(self.web_port)]))
        self._processes.append(Running(self._program, folder, agent))

    def switch_off(self) -> None:
        while self._processes:
            process = self._processes.pop()
            process.kill()
            with (self._folder / "output.log").open("a") as log:
                log.write(f"{process.output}\n")

    def dig(self, qtype: str) -> list[str]:
        command = ["dig", f"@{self.place.address}", "-p", str(self.place.ports.dns), "web.service.consul", qtype, "+tries=1", "+time=2"]
        done = subprocess.run([*command, "+noall", "+answer", "+additional"], capture_output=True, text=True, timeout=60, check=False)
        records = [line.split() for line in done.stdout.splitlines()]
        return sorted(" ".join([name, *rest]) for name, _, _, *rest in (each for each in records if each[3:4] in (["A"], ["SRV"])))

    def rostra(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """A command that asks this agent."""
        return self._program.run(self._folder, *arguments, env={"CONSUL_HTTP_ADDR": self.api.address})


class Cluster:
    """Three servers and two clients, which ``running`` starts."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self._folder = folder
        self._stack = stack
        self._program = other_rostra() or prepared_rostra()
        self._addresses = addresses(NETWORK)
        self.servers = [self.new_machine(f"server-{number}") for number in (1, 2, 3)]
        self.clients = [self.new_machine(f"client-{number}") for number in (1, 2)]
        self.all = [*self.servers, *self.clients]

    def new_machine(self, name: str, folder: str = "") -> Machine:
        """It is off, and at an address of its own."""
        address = next(self._addresses)
        ports = Ports.free(address)
        machine = Machine(self._program, self._folder / (folder or name), name, Place(address, ports, Api(f"{address}:{ports.http}")))
        self._stack.callback(machine.api.close)
        self._stack.callback(machine.switch_off)
        return machine

    def leader(self) -> Machine:
        address = self.clients[0].api.get("/v1/status/leader").json()
        leaders = [server for server in self.servers if address.startswith(f"{server.place.address}:")]
        assert leaders, f"the leader is {address!r}"
        return leaders[0]


@contextmanager
def running(folder: Path) -> Iterator[Cluster]:
    """On entering, every agent knows both instances, and all servers vote."""
    with ExitStack() as stack:
        cluster = Cluster(folder, stack)
        for machine in cluster.all:
            machine.switch_on(cluster.servers)
        eventually(lambda: dig_names(cluster.all, cluster.clients), START_LIMIT_S, "all know both instances")
        eventually(lambda: _voters(cluster.clients[0]) == 3, START_LIMIT_S, "all servers vote")
        yield cluster


def broken(promises: Mapping[str, Callable[[], object]], watch: Stopwatch) -> dict[str, str]:
    """Waits for all promises at once, and prints the time of each. A promise raises an error while it does not hold. Returns what is wrong
    with those that did not hold in time."""
    with ThreadPoolExecutor(len(promises)) as threads:
        outcomes = dict(zip(promises, threads.map(lambda holds: _wait_for(holds, watch), promises.values()), strict=True))
    for promise, (seconds, problem) in outcomes.items():
        print(f"{seconds:5.1f} s after the start: {promise}{problem and ': NO'}")
    return {promise: problem for promise, (_, problem) in outcomes.items() if problem}


def dig_names(machines: Sequence[Machine], clients: Sequence[Machine]) -> bool:
    """Asserts that each machine names exactly the instances of these clients, at their present addresses."""
    instances = [f"web.service.consul. SRV 1 1 {each.web_port} {each.name}.node.dc1.consul." for each in clients]
    nodes = [f"{each.name}.node.dc1.consul. A {each.place.address}" for each in clients]
    for machine in machines:
        assert (seen := machine.dig("SRV")) == sorted(instances + nodes), f"{machine.name}: {seen}"
        assert (seen := machine.dig("A")) == sorted(f"web.service.consul. A {each.place.address}" for each in clients), (
            f"{machine.name}: {seen}"
        )
    return True


def health_names(machines: Sequence[Machine], clients: Sequence[Machine]) -> bool:
    """The same for ``/v1/health/service``."""
    expected = " ".join(sorted(instance_at(each.name, each.web_port, each.place.address) for each in clients))
    for machine in machines:
        answer = machine.api.get("/v1/health/service/web?passing")
        assert answer.status_code == 200, f"{machine.name}: {answer.text}"
        assert (seen := instances_in(answer.json())) == expected, f"{machine.name}: {seen}"
    return True


def _wait_for(holds: Callable[[], object], watch: Stopwatch) -> tuple[float, str]:
    """Returns when the promise held or its time was over, and what was wrong in that case."""
    limit_s = LIMIT_S
    while True:
        problem = ""
        try:
            holds()
        except NOT_YET as error:
            problem = f"{type(error).__name__}: {error}"
        limit_s = max(limit_s, LIMIT_S + extra_s(WORK_S))
        if watch.elapsed_s > limit_s:
            return watch.elapsed_s, f"not within {limit_s:.0f} s. {problem}"
        if not problem:
            return watch.elapsed_s, ""
        time.sleep(PAUSE_S)


def _voters(machine: Machine) -> int:
    return sum(server["Voter"] for server in machine.api.get("/v1/operator/raft/configuration").json()["Servers"])
