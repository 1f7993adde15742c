"""A power cut of a whole cluster, as an operator sees it: default settings, real HTTP services, the real ``dig``, and no need for root.

Three servers and two clients hold 100 MB of large values. All are killed. Two servers and one client return; the old leader does not.
"""

from __future__ import annotations

import json
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import httpx
import pytest

from rostra.testing.addresses import NETWORK, Ports, addresses
from tests.support.ports import free_port
from tests.support.pressure import extra_s
from tests.support.waiting import NOT_YET, Stopwatch, eventually

from ..harness.http import PLAIN, Api
from ..harness.program import Program, prepared_rostra
from ..harness.running import Running
from .comparison import LIMIT_S, WORK_S
from .subject import other_rostra
from .truth import instances_in, state_in
from .values import label_of, value_of

START_LIMIT_S = 60.0
PAUSE_S = 0.5
LABELS = {f"large/{number}": f"large/{number}/500000" for number in range(200)}

pytestmark = [pytest.mark.process, pytest.mark.interop("dig"), pytest.mark.timeout(600)]


class Machine:
    """An agent on a loopback address of its own. A client's machine also runs a web server, which its agent checks."""

    def __init__(self, program: Program, folder: Path, address: str, servers: Sequence[str]) -> None:
        self.name = folder.name
        self.address = address
        self.ports = Ports.free(address)
        self.api = Api(f"{address}:{self.ports.http}")
        self.web_port = free_port(address)
        self._folder = folder
        self._processes: list[Running] = []
        agent = ["agent", f"-node={self.name}", f"-data-dir={folder / 'data'}", f"-bind={address}", f"-client={address}"]
        agent += [*self.ports.flags(), *(f"-retry-join={server}" for server in servers)]
        self._commands = [(program, agent)]
        folder.mkdir()
        if self.name.startswith("server"):
            agent += ["-server", "-bootstrap-expect=3"]
        else:
            check = {"http": f"http://{address}:{self.web_port}/", "interval": "2s"}
            (folder / "web.json").write_text(json.dumps({"service": {"name": "web", "port": self.web_port, "check": check}}))
            agent.append(f"-config-file={folder / 'web.json'}")
            self._commands.insert(0, (Program([sys.executable]), ["-m", "http.server", "--bind", address, str(self.web_port)]))

    def switch_on(self) -> None:
        self._processes = [Running(program, self._folder, arguments) for program, arguments in self._commands]

    def switch_off(self) -> None:
        while self._processes:
            process = self._processes.pop()
            process.kill()
            with (self._folder / "output.log").open("a") as log:
                log.write(f"{process.output}\n")

    def dig(self, qtype: str) -> list[str]:
        command = ["dig", f"@{self.address}", "-p", str(self.ports.dns), "web.service.consul", qtype, "+short", "+tries=1", "+time=2"]
        return sorted(subprocess.run(command, capture_output=True, text=True, timeout=60, check=False).stdout.splitlines())


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[list[Machine]]:
    program, own = other_rostra(tmp_path / "code") or prepared_rostra(), addresses(NETWORK)
    found: list[Machine] = []
    with ExitStack() as stack:
        for name in ("server-1", "server-2", "server-3", "client-1", "client-2"):
            servers = [f"{server.address}:{server.ports.serf_lan}" for server in found[:3]]
            machine = Machine(program, tmp_path / name, next(own), servers)
            found.append(machine)
            stack.enter_context(closing(machine.api))
            stack.callback(machine.switch_off)
            machine.switch_on()
        yield found


def test_after_a_power_cut_a_majority_tells_the_truth_within_45_s(machines: list[Machine], tmp_path: Path) -> None:
    *servers, client, dead_client = machines
    for machine in machines:
        eventually(lambda machine=machine: _dig_names(machine, [client, dead_client]), START_LIMIT_S, f"{machine.name} knows both")
    eventually(lambda: _voters(client) == 3, START_LIMIT_S, "all servers vote")
    with httpx.Client(base_url=f"http://{client.api.address}", timeout=60, **PLAIN) as http:
        for key, label in LABELS.items():
            assert http.put(f"/v1/kv/{key}", content=value_of(label)).text == "true"
    leader = client.api.get("/v1/status/leader").json()
    living = [*(server for server in servers if not leader.startswith(f"{server.address}:")), client]
    assert len(living) == 3

    for machine in machines:
        machine.switch_off()
    watch = Stopwatch()
    for machine in living:
        machine.switch_on()

    promises: Mapping[str, Callable[[], bool]] = {
        "a lock can be taken": lambda: _takes_a_lock(client),
        "every value is there": lambda: _has_every_value(client),
        "the dead client is critical and listed": lambda: all(_shows_as_dead(machine, dead_client) for machine in living),
        "dig names exactly the living instance": lambda: all(_dig_names(machine, [client]) for machine in living),
        "/v1/health/service names exactly the living instance": lambda: all(_health_names(machine, client) for machine in living),
    }
    with ThreadPoolExecutor(len(promises)) as threads:
        outcomes = dict(zip(promises, threads.map(lambda holds: _wait_for(holds, watch), promises.values()), strict=True))
    for promise, (seconds, problem) in outcomes.items():
        print(f"{seconds:5.1f} s after the start: {promise}{problem and ': NO'}")
    assert {promise: problem for promise, (_, problem) in outcomes.items() if problem} == {}, f"the logs are in {tmp_path}"


def _wait_for(holds: Callable[[], bool], watch: Stopwatch) -> tuple[float, str]:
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


def _takes_a_lock(machine: Machine) -> bool:
    session = machine.api.put("/v1/session/create")
    assert session.status_code == 200, session.text
    name = session.json()["ID"]  # a key for each try, because an earlier one may have succeeded without an answer
    assert machine.api.put(f"/v1/kv/locks/{name}?acquire={name}").text == "true"
    assert machine.api.get(f"/v1/kv/locks/{name}").json()[0]["Session"] == name
    return True


def _has_every_value(machine: Machine) -> bool:
    for key, label in LABELS.items():
        assert label_of(machine.api.get(f"/v1/kv/{key}?raw").content) == label
    return True


def _shows_as_dead(machine: Machine, dead: Machine) -> bool:
    nodes, checks = (machine.api.get(path).json() for path in ("/v1/catalog/nodes", "/v1/health/state/any"))
    assert state_in(nodes, checks, dead.name) == "listed, critical", machine.name
    return True


def _dig_names(machine: Machine, clients: Sequence[Machine]) -> bool:
    assert machine.dig("SRV") == sorted(f"1 1 {each.web_port} {each.name}.node.dc1.consul." for each in clients), machine.name
    assert machine.dig("A") == sorted(each.address for each in clients), machine.name
    return True


def _health_names(machine: Machine, client: Machine) -> bool:
    assert instances_in(machine.api.get("/v1/health/service/web?passing").json()) == f"{client.name}:{client.web_port}", machine.name
    return True
