"""Instances without an agent send heartbeats through two gateway replicas, to three durable servers of a secure cluster.

Each instance has its own client address, and so its own virtual node. Like Spring, it sends at two thirds of its TTL and does not retry.
The phases are steady heartbeats, a restore, and a killed leader. One instance stops in the last phase, to show that expiries are detected.
The exit status is 1 if a limit is exceeded.
"""

import argparse
import asyncio
import itertools
import re
import ssl
import sys
import tempfile
import time
from collections import deque
from collections.abc import Generator, Sequence
from contextlib import contextmanager
from ipaddress import IPv4Address
from pathlib import Path
from typing import Final

import psutil
import rows
import uvloop
from fleet_data import http
from fleet_load import Connection, Listener, WrongResponse
from rows import Row
from timed_agent import Clock

sys.path.insert(0, str(Path(__file__).parents[1]))

from tests.process.harness.defaults import STABLE_LEADER
from tests.process.harness.machines import Machine, Site, site_in
from tests.process.harness.program import Program, this_rostra
from tests.process.harness.running import Running
from tests.support.waiting import eventually

INTERVAL_S: Final = 10.0
TTL_S: Final = 15
EXPIRY_S: Final = 35.0
"""Longer than a new leader waits for a heartbeat: 1.5 times the TTL, and 7 s."""
LIMIT_S: Final = 120.0
SERVICES: Final = 100
REGISTRARS: Final = 32
FIRST_ADDRESS: Final = IPv4Address("127.64.0.1")


class Cluster:
    """Servers with the default timing, and the named replicas. The servers are timed unless they run ``program``."""

    def __init__(self, site: Site, replicas: Sequence[str] = ("a", "b"), *, servers: int = 3, program: Program | None = None) -> None:
        self._site = site
        site.flags = [flag for flag in site.flags if flag != STABLE_LEADER]
        self.servers: list[Machine] = []
        for name in (f"server-{number + 1}" for number in range(servers)):
            site.program = program or Program([sys.executable, str(Path(__file__).with_name("timed_agent.py")), str(site.directory / name)])
            if self.servers:
                self.servers.append(site.machine(name).start("-server", f"-invite={self._invite('-server')}").serves())
            else:
                self.servers.append(site.first(name))
        site.program = program or this_rostra()
        self.replicas = [self._start_replica(name) for name in replicas]
        self.listeners = [self.listener(each) for each in self.replicas]
        eventually(lambda: len(self.servers[0].voters()) == len(self.servers), LIMIT_S, "all servers vote")
        rules = 'service_prefix "app-" { policy = "write" }'
        api = self.servers[0].api
        api.put("/v1/acl/policy", {"Name": "apps", "Rules": rules}).raise_for_status()
        self.token: str = api.put("/v1/acl/token", {"Policies": [{"Name": "apps"}]}).json()["SecretID"]

    def _invite(self, kind: str) -> str:
        return self.servers[0].cli("invite", kind).strip()

    def _start_replica(self, name: str) -> Machine:
        site = self._site
        replica = site.machine(name)
        words = ["gateway", f"-client={replica.host}", f"-data-dir={replica.data}", f"-invite={self._invite('-edge')}", *site.flags]
        words += [f"-servers={each.host}:{site.ports.server}" for each in self.servers]
        words.append('-hcl=agentless { client_address = "X-Forwarded-For" } limits { http_max_conns_per_client = 10000 }')
        replica.processes.append(Running(site.program, site.directory, words))
        eventually(lambda: replica.api.get("/v1/status/leader").json(), LIMIT_S, f"replica {name} serves")
        return replica

    def listener(self, machine: Machine) -> Listener:
        return Listener(machine.host, self._site.ports.http, 0, 0, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))

    def leader(self) -> Machine:
        running = [each for each in self.servers if each.processes[-1].is_running]
        return eventually(lambda: [each for each in running if raft(each)["state"] == "Leader"], LIMIT_S, "a server leads")[0]

    def clock(self, server: Machine) -> Clock:
        return Clock(server.processes[-1].pid, self._site.directory / server.name)

    def expired(self) -> list[int]:
        """Returns the instance number of each expiry in the servers' logs."""
        return [int(number) for each in self.servers for number in re.findall(r"check expired.*service:i(\d+)", each.output)]

    async def restore(self) -> None:
        """Takes a backup and restores it."""
        connection = await Connection.open(self.listener(self.leader()))
        backup = await connection.ask(http("GET", "/v1/snapshot?format=rostra", token=self._site.token))
        await connection.ask(http("PUT", "/v1/snapshot", backup.body, token=self._site.token))
        connection.transport.close()


class Instances:
    """Heartbeats follow a fixed schedule, however slow the responses are."""

    def __init__(self, cluster: Cluster, count: int) -> None:
        self.count = count
        self.alive: set[int] = set()
        self.acknowledged = 0
        self.failed = 0
        self._token = cluster.token
        self._pools = itertools.cycle([(listener, deque[Connection]()) for listener in cluster.listeners])

    async def register(self, ttl_s: int = TTL_S) -> None:
        numbers = iter(range(self.count))

        async def work() -> None:
            for number in numbers:
                check = {"TTL": f"{ttl_s}s", "Status": "passing"}
                service = {"Name": f"app-{number % SERVICES}", "ID": f"i{number}", "Port": 8080, "Check": check}
                await self.put(number, "service/register", service)
                self.alive.add(number)

        await asyncio.gather(*(work() for _ in range(REGISTRARS)))

    async def send_heartbeats(self) -> None:
        began = time.monotonic()
        async with asyncio.TaskGroup() as group:
            for turn in itertools.count():
                if (wait_s := began + turn * INTERVAL_S / self.count - time.monotonic()) > 0:
                    await asyncio.sleep(wait_s)
                if turn % self.count in self.alive:
                    group.create_task(self._heartbeat(turn % self.count))

    async def _heartbeat(self, number: int) -> None:
        try:
            await self.put(number, f"check/pass/service:i{number}")
            self.acknowledged += 1
        except (WrongResponse, OSError) as error:
            if not self.failed:
                print(f"first failed heartbeat: {error}", file=sys.stderr)
            self.failed += 1

    async def put(self, number: int, path: str, body: object = b"") -> None:
        """Sends a request of an instance to the next replica."""
        request = http("PUT", f"/v1/agent/{path}", body, token=self._token, headers=f"X-Forwarded-For: {FIRST_ADDRESS + number}\r\n")
        listener, idle = next(self._pools)
        while idle and idle[-1].transport.is_closing():
            idle.pop()
        connection = idle.pop() if idle else await Connection.open(listener)
        try:
            await connection.ask(request)
        finally:
            idle.append(connection)


def raft(server: Machine) -> dict[str, str]:
    return dict(server.api.get("/v1/agent/self").json()["Stats"]["raft"])


def accepted(leader: Machine) -> float:
    """Returns the number of heartbeats that the leader has accepted."""
    return float(
        re.findall(r"\nrostra_catalog_agentless_heartbeats_total (.*)", leader.api.get("/v1/agent/metrics?format=prometheus").text)[0]
    )


def cpu_s(machine: Machine) -> float:
    return float(sum(psutil.Process(machine.processes[-1].pid).cpu_times()[:2]))


def memory_kb(machine: Machine) -> float:
    """Anonymous resident memory, which excludes the mapped Raft log."""
    memory = psutil.Process(machine.processes[-1].pid).memory_info()
    return float(memory.rss - memory.shared) / 1000


class Results:
    """Prints each row when it is measured."""

    def __init__(self) -> None:
        self._rows: list[Row] = []

    def note(self, name: str, value: float, unit: str = "", limit: float | None = None) -> None:
        self._rows.append(Row(name=name, unit=unit, ours=[value], more_is_better=False, limit=limit))
        remark = "" if limit is None else f"limit {limit:g}{', EXCEEDED' if value > limit else ''}"
        print(f"{name:56} {value:10.3f} {unit:9} {remark}", flush=True)

    def finish(self, file: Path | None) -> int:
        """Writes the rows, and returns the exit status."""
        rows.write(file, self._rows)
        return int(any(row.limit is not None and row.value > row.limit for row in self._rows))


class Measurement:
    """Runs in a thread, so that it does not delay the heartbeats."""

    def __init__(self, cluster: Cluster, instances: Instances) -> None:
        self.results = Results()
        self._note = self.results.note
        self._cluster = cluster
        self._instances = instances
        self._empty_kb = {each: memory_kb(each) for each in cluster.servers}

    def run(self) -> None:
        cluster = self._cluster
        with self._phase("steady"):
            self._steady(cluster.leader())
        with self._phase("restore"):
            asyncio.run(cluster.restore())
            time.sleep(EXPIRY_S)
        self._instances.alive.remove(0)
        with self._phase("killed leader"):
            cluster.leader().kill()
            killed = time.monotonic()
            while 0 not in cluster.expired() and time.monotonic() - killed < LIMIT_S:
                time.sleep(0.5)
            self._note("killed leader: a stopped instance expires after", time.monotonic() - killed, "s", 2 * EXPIRY_S)
            time.sleep(INTERVAL_S / 2)
        passing = cluster.leader().api.get("/v1/health/state/passing", within_s=LIMIT_S).json()
        healthy = {int(check["ServiceID"][1:]) for check in passing if check["ServiceName"].startswith("app-")}
        self._note("instances with a wrong status at the end", len(healthy ^ self._instances.alive), "", 0)

    def _steady(self, leader: Machine) -> None:
        """The CPU figure includes the cost of timing the event loop. Each replica's own report is one Raft entry per minute."""
        instances, replica = self._instances, self._cluster.replicas[0]
        index = int(raft(leader)["last_log_index"])
        before = (cpu_s(leader), cpu_s(replica), instances.acknowledged)
        seconds = 2 * INTERVAL_S
        time.sleep(seconds)
        self._note("steady: leader's CPU", (cpu_s(leader) - before[0]) / seconds, "cores", 0.5)
        self._note("steady: one replica's CPU", (cpu_s(replica) - before[1]) / seconds, "cores")
        self._note("steady: heartbeats", (instances.acknowledged - before[2]) / seconds, "a second")
        self._note("steady: Raft entries", int(raft(leader)["last_log_index"]) - index, "", len(self._cluster.replicas))
        self._note("steady: leader's memory per instance", (memory_kb(leader) - self._empty_kb[leader]) / instances.count, "kB", 10)

    @contextmanager
    def _phase(self, name: str) -> Generator[None]:
        cluster, instances = self._cluster, self._instances
        for server in cluster.servers:
            cluster.clock(server).start()
        yield
        longest = [cluster.clock(each).stop() for each in cluster.servers if each.processes[-1].is_running]
        self._note(f"{name}: longest turn at any server", max(each.turn_ms for each in longest), "ms", 150)
        self._note(f"{name}: longest garbage collection", max(each.collection_ms for each in longest), "ms", 150)
        self._note(f"{name}: failed heartbeats so far", instances.failed, "")
        self._note(f"{name}: false expiries so far", sum(number in instances.alive for number in cluster.expired()), "", 0)


async def measure(cluster: Cluster, count: int) -> Results:
    instances = Instances(cluster, count)
    measurement = Measurement(cluster, instances)
    async with asyncio.TaskGroup() as group:
        heartbeats = group.create_task(instances.send_heartbeats())
        await instances.register()
        await asyncio.to_thread(measurement.run)
        heartbeats.cancel()
    return measurement.results


@contextmanager
def temporary_site(*flags: str) -> Generator[Site]:
    """Also raises the limit of open files, because each request that waits has a connection."""
    _, most_files = psutil.Process().rlimit(psutil.RLIMIT_NOFILE)
    psutil.Process().rlimit(psutil.RLIMIT_NOFILE, (most_files, most_files))
    with tempfile.TemporaryDirectory() as directory, site_in(Path(directory), *flags) as site:
        try:
            yield site
        except Exception as error:
            for machine in site.machines:
                error.add_note(f"--- {machine.name}\n{machine.output[-1000:]}")
            raise


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-instances", type=int, default=10_000)
    rows.add_option(parser)
    options = parser.parse_args()
    with temporary_site() as site:
        return uvloop.run(measure(Cluster(site), options.instances)).finish(options.json)


if __name__ == "__main__":
    sys.exit(main())
