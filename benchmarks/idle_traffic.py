"""The packets and bytes that idle agents send, beside Consul's. Needs root.

Both clusters run at the same time, with default settings: three servers and two clients, each agent in its own network namespace. Every
agent has a service, and has answered a write and a read. The figures are the counters of its interface, so they include all headers.
"""

import argparse
import os
import shutil
import sys
import tempfile
import time
from collections.abc import Generator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

import httpx
import machine
import rows
from rows import Row

sys.path.insert(0, str(Path(__file__).parents[1]))

from tests.process.harness.lan import Host, Lan, reason_against
from tests.process.harness.program import Program, this_rostra
from tests.process.harness.running import Running

SERVERS: Final = ("s1", "s2", "s3")
CLIENTS: Final = ("c1", "c2")
COLUMNS: Final = {"packets": 9, "bytes": 8}
"""Where /proc/net/dev has what an interface has sent."""
START_S: Final = 120.0


class Cluster:
    """The agents of one program."""

    def __init__(self, lan: Lan, agents: dict[str, Running]) -> None:
        self._lan = lan
        self._agents = agents

    def roles(self) -> dict[str, list[str]]:
        """Returns the names of the agents in each role."""
        address = _ask(self._lan.hosts[SERVERS[0]], "GET", "status/leader").json().partition(":")[0]
        leader = [name for name in SERVERS if self._lan.hosts[name].address == address]
        return {"client": list(CLIENTS), "follower": [name for name in SERVERS if name not in leader], "leader": leader}

    def sent(self) -> dict[tuple[str, str], int]:
        """Returns the counters by agent and unit."""
        found = {}
        for name, agent in self._agents.items():
            fields = Path(f"/proc/{agent.pid}/net/dev").read_text().partition("eth0:")[2].split()
            found.update({(name, unit): int(fields[column]) for unit, column in COLUMNS.items()})
        return found


@contextmanager
def started(program: Program) -> Generator[Cluster]:
    """Runs a cluster in which each agent has been used once."""
    with tempfile.TemporaryDirectory() as directory, Lan([*SERVERS, *CLIENTS]).running() as lan, ExitStack() as stack:
        agents = {}
        for name, host in lan.hosts.items():
            words = ["agent", f"-node={name}", f"-bind={host.address}", f"-client={host.client_address}", f"-data-dir={directory}/{name}"]
            words += [f"-retry-join={lan.hosts[SERVERS[0]].address}", "-retry-interval=1s", "-hcl=disable_update_check = true"]
            if name in SERVERS:
                words += ["-server", f"-bootstrap-expect={len(SERVERS)}"]
            agents[name] = Running(host.program(program), Path(directory), words)
            stack.callback(agents[name].kill)
        for host in lan.hosts.values():
            _ask(host, "PUT", "kv/used")
            _ask(host, "PUT", "agent/service/register", {"Name": "web", "Port": 80})
            _ask(host, "GET", "health/service/web")
        yield Cluster(lan, agents)


def _ask(host: Host, method: str, path: str, body: object = None) -> httpx.Response:
    end = time.monotonic() + START_S
    while time.monotonic() < end:
        with suppress(httpx.HTTPError):
            return httpx.request(method, f"http://{host.client_address}:8500/v1/{path}", json=body, trust_env=False).raise_for_status()
        time.sleep(0.5)
    raise SystemExit(f"{host.name} does not respond to {method} /v1/{path}")


def measure(consul: str, rest_s: float, seconds: float) -> list[Row]:
    """Returns a row for each role and unit, with a sample for each agent."""
    with started(this_rostra()) as ours, started(Program([consul], {})) as theirs:
        roles = {cluster: cluster.roles() for cluster in (ours, theirs)}
        time.sleep(rest_s)
        before = {cluster: cluster.sent() for cluster in roles}
        time.sleep(seconds)
        after = {cluster: cluster.sent() for cluster in roles}
        if any(cluster.roles() != roles[cluster] for cluster in roles):
            raise SystemExit("a leader has changed: run it again")

    def rates(cluster: Cluster, role: str, unit: str) -> list[float]:
        return [(after[cluster][name, unit] - before[cluster][name, unit]) / seconds for name in roles[cluster][role]]

    return [
        rows.cost_row(role, f"{unit} a second", rates(ours, role, unit), rates(theirs, role, unit))
        for role in roles[ours]
        for unit in COLUMNS
    ]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-rest", type=float, default=60.0, metavar="SECONDS", help="from the last request until the count begins")
    parser.add_argument("-seconds", type=float, default=120.0, help="length of the count")
    rows.add_option(parser)
    options = parser.parse_args()
    if options.rest < 0 or options.seconds <= 0:
        parser.error("-rest must be 0 or more, and -seconds above 0")
    if (consul := shutil.which("consul")) is None:
        parser.error("needs consul on PATH")
    if reason := reason_against():
        parser.error(reason)
    print(*(f"{what}: {value}" for what, value in machine.describe(os.environ["PATH"]).items()), "", sep="\n")
    found = measure(consul, options.rest, options.seconds)
    print("| an idle agent sends | rostra | Consul | rostra ÷ Consul |", "| --- | ---: | ---: | ---: |", sep="\n")
    for row in found:
        print(f"| {row.name}, {row.unit} | {row.value:,.1f} | {row.peer_value:,.1f} | {row.ratio:.2f} |")
    rows.write(options.json, found)
    return 0


if __name__ == "__main__":
    sys.exit(main())
