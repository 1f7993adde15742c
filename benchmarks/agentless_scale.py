"""100,000 instances without an agent on three secure servers: steady heartbeats, a snapshot, a redeployment and the loss of the leader.

Two cores cannot run enough replicas. So a real one serves every twentieth instance, and the others use simulated ones in this process.
Those are the product's own reports, outbox and failover, without HTTP. The exit status is 1 if a limit is exceeded.
"""

import argparse
import asyncio
import gc
import itertools
import random
import re
import statistics
import sys
import time
import uuid
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager, closing
from typing import Any, Final

import grpc
import rows
import uvloop
from agentless import (
    EXPIRY_S,
    FIRST_ADDRESS,
    INTERVAL_S,
    LIMIT_S,
    TTL_S,
    Cluster,
    Instances,
    Results,
    accepted,
    cpu_s,
    memory_kb,
    temporary_site,
)
from fleet_data import http
from fleet_load import Connection, WrongResponse

from rostra.agent.replica.reports import Reports
from rostra.common.admission.directory import AdmissionDirectory
from rostra.common.model.identity import Identity
from rostra.common.role_clients.agentless import AgentlessClient
from rostra.common.rpc.caller import TOKEN
from rostra.common.rpc.channels import connect
from rostra.common.rpc.hold_time import HOLD_S
from rostra.errors import RostraError
from rostra.v1.agentless_pb2 import SendHeartbeatRequest
from rostra.v1.catalog_pb2 import HEALTH_STATUS_PASSING
from rostra.v1.common_pb2 import ConnectedReplica
from rostra.views.access.callers import DownPolicy
from rostra.views.failover.upstreams import FixedUpstreams, Upstream
from rostra.views.hub import Hub
from rostra.views.servers import Servers

SIMULATED: Final = 4
REAL_EVERY: Final = 20
PER_SERVICE: Final = 50
"""Each service has its own token and policy."""
DEPLOYERS: Final = 600
STOPPED: Final = 100
BURST: Final = 200
FAILURES: Final = (RostraError, WrongResponse, OSError)


class SimulatedReplica:
    """Uses the certificate and the token of the real replica."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        directory = AdmissionDirectory(next(cluster.replicas[0].data.iterdir()))
        node_credentials = directory.read_credentials()
        assert node_credentials is not None
        credentials = grpc.ssl_channel_credentials(
            *(path.read_bytes() for path in (directory.authority, directory.key, directory.certificate))
        )
        addresses = [f"{each.host}:{each.ports.server}" for each in cluster.servers]
        upstreams = FixedUpstreams([Upstream(each, connect(each, credentials, "server.dc1.consul")) for each in addresses])
        self.hub = Hub(
            upstreams, Identity(name, str(uuid.uuid4()), "dc1", "127.0.0.1"), rng=random.Random(name), down_policy=DownPolicy.KEEP
        )
        self.client = AgentlessClient(Servers(upstreams, self.hub, HOLD_S, random.Random(name)))
        self.reports = Reports(ConnectedReplica(name=name, is_gateway=True), self.client, lambda: node_credentials.token)


class Fleet:
    """Instance ``number + count`` replaces instance ``number``, and takes its slot in the fixed schedule of heartbeats."""

    def __init__(self, cluster: Cluster, count: int) -> None:
        self.count = count
        self.alive: dict[int, int] = {}
        """The running instance for each slot."""
        self.failed = 0
        self.lag_s = 0.0
        """The most by which this process was behind the schedule."""
        self.starting: dict[int, float] = {}
        """When each new instance at the real replica was registered as critical, until a heartbeat succeeds."""
        self.startup_s: list[float] = []
        self.replicas = [SimulatedReplica(cluster, f"simulated-{number}") for number in range(SIMULATED)]
        self._real = Instances(cluster, count)
        self._addresses = [str(FIRST_ADDRESS + number) for number in range(2 * count)]
        self._tokens = [_create_token(cluster, f"app-{number}") for number in range(count // PER_SERVICE)]

    async def register(self, number: int) -> None:
        name, service_id = f"app-{number % len(self._tokens)}", f"i{number}"
        if number % REAL_EVERY:
            check = {"status": HEALTH_STATUS_PASSING, "definition": {"ttl_ms": TTL_S * 1000}}
            await self._change(number, "register_service", service={"id": service_id, "name": name, "port": 8080}, checks=[check])
        else:
            status = "passing" if number < self.count else "critical"
            body = {"Name": name, "ID": service_id, "Port": 8080, "Check": {"TTL": f"{TTL_S}s", "Status": status}}
            await self._real.put(number, "service/register", body)
            if status == "critical":
                self.starting[number] = time.monotonic()
        self.alive[number % self.count] = number

    async def replace(self, number: int) -> None:
        if self.alive.get(number) == number:
            await self.register(number + self.count)
        await self._change(number, "deregister_service", service_id=f"i{number}")

    async def deploy(self, step: Callable[[int], Awaitable[None]], numbers: Iterable[int]) -> None:
        """Runs the step for each instance, with many clients that retry."""
        remaining = iter(numbers)

        async def work() -> None:
            for number in remaining:
                for _ in range(int(LIMIT_S)):
                    try:
                        await step(number)
                        break
                    except FAILURES:
                        await asyncio.sleep(1)

        await asyncio.gather(*(work() for _ in range(DEPLOYERS)))

    async def send_heartbeats(self) -> None:
        began = time.monotonic()
        async with asyncio.TaskGroup() as group:
            for turn in itertools.count():
                if turn % BURST == 0:
                    lag_s = time.monotonic() - began - turn * INTERVAL_S / self.count
                    self.lag_s = max(self.lag_s, lag_s)
                    await asyncio.sleep(max(0, -lag_s))
                if (number := self.alive.get(turn % self.count)) is None:
                    continue
                if number % REAL_EVERY:
                    self._send_and_leave(number)
                else:
                    group.create_task(self._send_over_http(number))

    def _send_and_leave(self, number: int) -> None:
        """Acts as a client that disconnects before the response. A task for each heartbeat would need a whole core."""
        request = SendHeartbeatRequest(client_address=self._addresses[number])
        request.update_ttl.check_id = f"service:i{number}"
        request.update_ttl.status = HEALTH_STATUS_PASSING
        with closing(self._act_as(number).reports.outbox.send(request)) as sending:
            sending.send(None)

    async def _send_over_http(self, number: int) -> None:
        try:
            await self._real.put(number, f"check/pass/service:i{number}")
            if number in self.starting:
                self.startup_s.append(time.monotonic() - self.starting.pop(number))
        except FAILURES:
            self.failed += self.alive.get(number % self.count) == number

    async def _change(self, number: int, kind: str, **request: Any) -> None:
        await self._act_as(number).client.call(self._addresses[number], kind, request)

    def _act_as(self, number: int) -> SimulatedReplica:
        TOKEN.set(self._tokens[number % len(self._tokens)])
        return self.replicas[number % SIMULATED]


def _create_token(cluster: Cluster, service: str) -> str:
    api = cluster.servers[0].api
    api.put("/v1/acl/policy", {"Name": service, "Rules": f'service "{service}" {{ policy = "write" }}'}).raise_for_status()
    return str(api.put("/v1/acl/token", {"Policies": [{"Name": service}]}).json()["SecretID"])


class Phases:
    def __init__(self, cluster: Cluster, fleet: Fleet) -> None:
        self.results = Results()
        self._cluster = cluster
        self._fleet = fleet
        self._stopped: set[int] = set()

    async def run(self) -> None:
        cluster, fleet, note = self._cluster, self._fleet, self.results.note
        async with self._phase("loading"):
            await fleet.deploy(fleet.register, range(fleet.count))
            await asyncio.sleep(EXPIRY_S)
        await self._steady()
        async with self._phase("snapshot"):
            leader = await asyncio.to_thread(cluster.leader)
            connection = await Connection.open(cluster.listener(leader))
            await connection.ask(http("GET", "/v1/snapshot?format=rostra", token=leader.site.token))
            await asyncio.sleep(2 * TTL_S)
        async with self._phase("redeployment"):
            await fleet.deploy(fleet.replace, random.Random(1).sample(range(fleet.count), fleet.count // 10))
            note("redeployment: new instances that pass before its end", len(fleet.startup_s))
            await asyncio.sleep(2 * TTL_S)
            note("redeployment: new instances that pass", len(fleet.startup_s))
            note("redeployment: new instances that do not", len(fleet.starting), limit=0)
            note("redeployment: median time until one passes", statistics.median(fleet.startup_s), "s")
            note("redeployment: longest time until one passes", max(fleet.startup_s), "s")
        async with self._phase("killed leader", elections=1):
            self._stopped = {fleet.alive.pop(number) for number in range(STOPPED)}
            (await asyncio.to_thread(cluster.leader)).kill()
            killed = time.monotonic()
            for _ in range(int(LIMIT_S)):
                if self._stopped <= set(cluster.expired()):
                    break
                await asyncio.sleep(1)
            note("killed leader: stopped instances expire after", time.monotonic() - killed, "s", LIMIT_S)
            await asyncio.sleep(INTERVAL_S)
        leader = await asyncio.to_thread(cluster.leader)
        passing = (await asyncio.to_thread(leader.api.get, "/v1/health/state/passing", within_s=LIMIT_S)).text
        healthy = set(map(int, re.findall(r'"service:i(\d+)"', passing)))
        note("instances with a wrong status at the end", len(healthy ^ set(fleet.alive.values())), limit=0)
        note("passing instances at the end", len(healthy))

    async def _steady(self) -> None:
        leader, note, seconds = await asyncio.to_thread(self._cluster.leader), self.results.note, 3 * INTERVAL_S
        before, acknowledged = {each: cpu_s(each) for each in (*self._cluster.servers, *self._cluster.replicas)}, accepted(leader)
        await asyncio.sleep(seconds)
        note("steady: heartbeats", (accepted(leader) - acknowledged) / seconds, "a second")
        for machine, used_s in before.items():
            name = "leader" if machine is leader else machine.name
            note(f"steady: CPU of {name}", (cpu_s(machine) - used_s) / seconds, "cores", 0.6)
            note(f"steady: memory of {name}", memory_kb(machine) / 1000, "MB", 700)

    def _logged(self, text: str) -> int:
        return sum(each.output.count(text) for each in self._cluster.servers)

    @asynccontextmanager
    async def _phase(self, name: str, elections: int = 0) -> AsyncGenerator[None]:
        cluster, note, began = self._cluster, self.results.note, time.monotonic()
        leaders, snapshots = self._logged("entering leader state"), self._logged("snapshot saved")
        self._fleet.failed, self._fleet.lag_s = 0, 0.0
        for server in cluster.servers:
            await asyncio.to_thread(cluster.clock(server).start)
        yield
        running = [each for each in cluster.servers if each.is_up]
        longest = [await asyncio.to_thread(cluster.clock(each).stop) for each in running]
        note(f"{name}: duration", time.monotonic() - began, "s")
        note(f"{name}: false expiries so far", sum(number not in self._stopped for number in cluster.expired()), limit=0)
        note(f"{name}: error responses of the real replica", self._fleet.failed)
        note(f"{name}: delay of the load generator", self._fleet.lag_s, "s")
        note(f"{name}: new leaders", self._logged("entering leader state") - leaders, limit=elections)
        note(f"{name}: Raft snapshots of all servers", self._logged("snapshot saved") - snapshots)
        note(f"{name}: longest turn at any server", max(each.turn_ms for each in longest), "ms")
        note(f"{name}: longest garbage collection", max(each.collection_ms for each in longest), "ms")
        note(f"{name}: memory of the largest server", max(map(memory_kb, running)) / 1000, "MB", 700)


async def measure(cluster: Cluster, count: int) -> Results:
    fleet = Fleet(cluster, count)
    phases = Phases(cluster, fleet)
    gc.set_threshold(100_000, 2, 1_000_000)  # full collections would delay the heartbeats before any replica has them
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(part.run()) for replica in fleet.replicas for part in (replica.hub, replica.reports)]
        tasks.append(group.create_task(fleet.send_heartbeats()))
        await phases.run()
        for task in tasks:
            task.cancel()
    return phases.results


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-instances", type=int, default=100_000)
    rows.add_option(parser)
    options = parser.parse_args()
    limit = 2 * options.instances
    with temporary_site(f"-hcl=agentless {{ max_instances = {limit} max_nodes = {limit} }}") as site:
        return uvloop.run(measure(Cluster(site, ["replica"]), options.instances)).finish(options.json)


if __name__ == "__main__":
    sys.exit(main())
