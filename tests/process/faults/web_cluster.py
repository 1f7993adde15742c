"""A cluster as an operator sees it: default settings, real HTTP services, the real ``dig``, and no need for root."""

import json
import subprocess
import sys
import time
from collections.abc import Callable, Generator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Final

from tests.support.ports import free_port
from tests.support.pressure import extra_s
from tests.support.waiting import NOT_YET, Stopwatch, eventually

from ..harness.defaults import SOON_S, STABLE_LEADER
from ..harness.hardware import Hardware
from ..harness.machines import Machine, Site
from ..harness.program import Program
from ..harness.running import Running
from .comparison import LIMIT_S, WORK_S
from .subject import other_rostra
from .truth import instance_at, instances_in

PAUSE_S: Final = 0.5


@contextmanager
def running(directory: Path) -> Generator[Site]:
    """Yields three servers and two clients, once every agent knows both instances and all servers vote."""
    with Site(directory, network="127.0.35") as site:
        site.flags.remove(STABLE_LEADER)
        site.program = other_rostra() or site.program
        servers = [site.machine(f"server-{number}") for number in (1, 2, 3)]
        clients = [site.machine(f"client-{number}") for number in (1, 2)]
        for machine in site.machines:
            switch_on(machine, servers)
        eventually(lambda: dig_names(site.machines, clients), SOON_S, "all know both instances")
        eventually(lambda: len(clients[0].voters()) == 3, SOON_S, "all servers vote")
        yield site


@cache
def hardware_of(machine: Machine) -> Hardware:
    return Hardware(machine.data.with_suffix(".hardware"))


def switch_on(machine: Machine, servers: Sequence[Machine]) -> None:
    """Starts the agent. A client's machine also runs a web server, which its agent checks."""
    flags = [f"-retry-join={server.lan}" for server in servers]
    if machine in servers:
        flags += ["-server", "-bootstrap-expect=3"]
    else:
        check = {"http": f"http://{machine.host}:{web_port(machine)}/", "interval": "2s"}
        file = machine.data.with_suffix(".json")
        file.write_text(json.dumps({"service": {"name": "web", "port": web_port(machine), "check": check}}))
        flags.append(f"-config-file={file}")
        web_server = ["-m", "http.server", "--bind", machine.host, str(web_port(machine))]
        machine.processes.append(Running(Program([sys.executable]), machine.site.directory, web_server))
    machine.start(*flags, program=hardware_of(machine).under(machine.site.program))


@cache
def web_port(machine: Machine) -> int:
    """Returns a port that identifies the machine's instance at any address."""
    return free_port()


def dig(machine: Machine, qtype: str) -> list[str]:
    command = ["dig", f"@{machine.host}", "-p", str(machine.ports.dns), "web.service.consul", qtype, "+tries=1", "+time=2"]
    done = subprocess.run([*command, "+noall", "+answer", "+additional"], capture_output=True, text=True, timeout=60, check=False)
    records = [line.split() for line in done.stdout.splitlines()]
    return sorted(" ".join([name, *rest]) for name, _, _, *rest in (each for each in records if each[3:4] in (["A"], ["SRV"])))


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
    instances = [f"web.service.consul. SRV 1 1 {web_port(each)} {each.name}.node.dc1.consul." for each in clients]
    nodes = [f"{each.name}.node.dc1.consul. A {each.host}" for each in clients]
    for machine in machines:
        assert (seen := dig(machine, "SRV")) == sorted(instances + nodes), f"{machine.name}: {seen}"
        assert (seen := dig(machine, "A")) == sorted(f"web.service.consul. A {each.host}" for each in clients), f"{machine.name}: {seen}"
    return True


def health_names(machines: Sequence[Machine], clients: Sequence[Machine]) -> bool:
    """The same for ``/v1/health/service``."""
    expected = " ".join(sorted(instance_at(each.name, web_port(each), each.host) for each in clients))
    for machine in machines:
        response = machine.api.get("/v1/health/service/web?passing")
        assert response.status_code == 200, f"{machine.name}: {response.text}"
        assert (seen := instances_in(response.json())) == expected, f"{machine.name}: {seen}"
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
