"""Plays the same seeded life of several applications through agents and through replicas, on one real catalog in virtual time.

The agents are real ``local`` roles. The replica is its client and its reports; consensus and gossip are fakes. Both sides must agree with
each other and with the model, except for these differences:

1. An agent detects a crash after one TTL; a replica after 1.5 TTLs, or later after a leader change or a delay.
2. While all replicas are down, TTL checks expire, which invalidates the sessions that depend on them.
3. After a restore, an agent corrects its instances within seconds. Restored agentless instances are in maintenance mode.
4. If a host fails, gossip fails an agent's instances and default sessions. With a replica, only checks and TTLs detect it.
5. If a live instance's ID or ``CheckID`` is registered again from elsewhere, an agent accepts it, and a replica returns 409.
"""

import asyncio
import itertools
import random
import uuid
from contextlib import suppress
from dataclasses import dataclass, field

import pytest
from msgspec.structs import replace

from rostra.common.model.catalog import HealthStatus, Node
from rostra.common.model.keys import KeyOperation, KeyVerb
from rostra.common.model.sessions import Session
from rostra.common.model.virtual_nodes import is_unconfirmed
from rostra.common.role_clients.catalog import ReadOptions
from rostra.common.role_clients.gossip import GossipClient
from rostra.errors import Conflict
from rostra.gateway.status.runners import agentless_verdict
from rostra.gateway.status.verdicts import State
from rostra.local.role import LocalRole, LocalSettings
from rostra.v1 import agent_pb2
from rostra.v1.maintenance_pb2 import OrderMaintenanceRequest
from rostra.v1.maintenance_pb2_grpc import MaintenanceServiceStub
from rostra.views.failover.upstreams import FixedUpstreams, Upstream
from rostra.views.hub import Hub
from tests.support.virtual_time import in_virtual_time
from tests.unit.catalog.agentless.leader import leading
from tests.unit.catalog.fake_consensus_servicer import IDENTITY
from tests.unit.catalog.helpers import member

TTL_S, BEAT_S, REMOVAL_S = 10, 5, 60
EXPIRED_S = 1.5 * TTL_S + 7 + BEAT_S
"""Difference 1: both sides have noticed a crash this long after it, or after the last election, restore or outage."""
REMOVED_S = EXPIRED_S + REMOVAL_S + 30
"""An agent checks for overdue services every 30 s."""
SYNC_S = 10
STEPS = 30
CHECK_ID = "health"
"""All applications use it, which is valid while each has its own host."""
CHECK = {"check_id": CHECK_ID, "definition": {"ttl_ms": TTL_S * 1000, "deregister_critical_service_after_ms": REMOVAL_S * 1000}}


def now():
    return asyncio.get_running_loop().time()


def instances(leader, service, *, only_passing=False):
    found = leader.store.instances(service)
    return {(each.service.id, each.node.address) for each in found if not only_passing or each.status is HealthStatus.PASSING}


class Replicas:
    name = "replicas"

    def __init__(self, leader):
        self.leader = leader

    async def call(self, host, kind, **fields):
        await self.leader.call(kind, host, **fields)

    async def create_session(self, host, check_id):
        return (await self.leader.call("create_session", host, session={"service_checks": [{"id": check_id}], "lock_delay_ns": 1})).id


class Agents:
    name = "agents"

    def __init__(self, leader):
        self.leader = leader
        self.hub = Hub(FixedUpstreams([Upstream("server", leader.channel)]), IDENTITY, rng=random.Random(1))
        self.tasks = [asyncio.create_task(self.hub.run())]
        self.roles = {}

    async def call(self, host, kind, **fields):
        if host not in self.roles:
            gossip = GossipClient(self.leader.channel)
            node = Node(host, host, id=str(uuid.uuid5(uuid.NAMESPACE_DNS, host)))
            self.leader.gossip.change(replace(member(host, id=node.id), address=host))
            role = self.roles[host] = LocalRole(
                node, (), LocalSettings(), self.hub, self.hub.writer, None, gossip, None, None, random.Random(1)
            )
            await role.start()
            self.tasks.append(asyncio.create_task(role._driver.run()))
        method = kind.title().replace("_", "")
        await getattr(self.roles[host].servicer, method)(getattr(agent_pb2, f"{method}Request")(**fields), None)

    async def create_session(self, host, check_id):
        return (await self.leader.sessions.create(Session("", host, lock_delay_ns=1, service_checks=(check_id,))))[0]


@dataclass
class Application:
    """Like many frameworks, it registers only at its start, and a failed heartbeat is fatal."""

    name: str
    host: str = ""
    is_running: bool = False
    is_healthy: bool = False
    ready_at: float = 0.0
    sessions: dict = field(default_factory=dict)


class Lives:
    def __init__(self, leader, seed):
        self.leader = leader
        self.rng = random.Random(seed)
        self.agents, self.replicas = self.sides = Agents(leader), Replicas(leader)
        self.applications = [Application(f"app{number}") for number in range(3)]
        self.hosts = (f"10.0.0.{number}" for number in itertools.count(1))
        self.crashed_at = {}
        """By application and host."""
        self.disturbed_at = 0.0
        self.restored_at = 0.0
        self.is_outage = False
        self.file = leader.backup()
        self.file_of_lost_cluster = leader.backup("lost")
        self.may_pass = set()

    async def step(self):
        application = self.rng.choice(self.applications)
        own = [self.register, self.crash, self.crash, self.deregister, self.acquire, self.acquire, self.release]
        shared = [self.elect, self.outage, self.save, self.restore, self.restore_twice, self.collide]
        action = self.rng.choice(shared if self.rng.random() < 0.3 else own if application.is_running else [self.restart, self.move])
        print(f"{now():.0f} {action.__name__} {application}")
        await action(application)
        await self.pass_time(SYNC_S + BEAT_S if action == self.restore else self.rng.choice((5, 5, 10, 35, 65)))

    async def register(self, application):
        for side in self.sides:
            await side.call(application.host, "register_service", service={"id": application.name, "name": side.name}, checks=[CHECK])
        await self.collide(application, is_starting=True)

    async def collide(self, application, *, is_starting=False):
        """Difference 5: a replica refuses the CheckID to another service, and to its own unless the owner is dead."""
        if (application.name, application.host) in self.found(self.replicas):
            for name in ("other", self.replicas.name) if is_starting or application.is_healthy else ("other",):
                with pytest.raises(Conflict):
                    await self.replicas.call(application.host, "register_service", service={"id": "rival", "name": name}, checks=[CHECK])

    async def restart(self, application):
        application.host = application.host or next(self.hosts)
        application.is_running = True
        application.ready_at = now() + self.rng.choice((0, REMOVAL_S - 2 * BEAT_S))
        self.crashed_at[application.name, application.host] = now()  # it may inherit a passing status while it warms up
        await self.register(application)

    async def move(self, application):
        application.host = ""
        await self.restart(application)

    async def crash(self, application):
        application.is_running = application.is_healthy = False
        self.crashed_at[application.name, application.host] = now()
        if application.sessions:
            await self.pass_time(EXPIRED_S)
            application.sessions = {}

    async def deregister(self, application):
        application.is_running = application.is_healthy = False
        application.sessions = {}
        self.crashed_at.pop((application.name, application.host), None)
        for side in self.sides:
            await side.call(application.host, "deregister_service", service_id=application.name)

    async def acquire(self, application):
        if not application.is_healthy or application.sessions:
            return
        is_free = not any(each.sessions for each in self.applications)
        for side in self.sides:
            session = await side.create_session(application.host, CHECK_ID)
            with suppress(Conflict):
                await self.leader.keys.write(KeyOperation(KeyVerb.LOCK, side.name.encode(), session=session))
            if is_free:
                application.sessions[side] = session

    async def release(self, application):
        while application.sessions:
            await self.leader.sessions.destroy(application.sessions.popitem()[1])

    async def elect(self, _):
        await self.leader.elect()
        self.disturbed_at = now()

    async def outage(self, _):
        """Difference 2: the checks of live applications expire, which ends their sessions."""
        await self.pass_time(max(each.ready_at - now() for each in self.applications))
        self.leader.replica.cancel()
        self.is_outage = True
        await self.pass_time(REMOVED_S)
        assert (self.found(self.replicas, only_passing=True), self.holder(self.replicas)) == (set(), "")
        for application in self.applications:
            await self.release(application)
        self.is_outage = False
        self.disturbed_at = now()
        self.leader.start_replica()

    async def save(self, _):
        self.file = self.leader.backup()
        self.file_of_lost_cluster = self.leader.backup("lost")

    async def restore(self, _):
        """Difference 3: agents need a moment to correct the catalog, and keep a returned lock. A replica lists returned instances."""
        await self.leader.restore(self.file)
        self.disturbed_at = self.restored_at = now()
        held = next((each.sessions for each in self.applications if each.sessions), {})
        if held and self.holder(self.agents) == held[self.agents]:
            return
        assert not self.holder(self.replicas)
        held.clear()
        if returned := self.holder(self.agents):
            await self.leader.sessions.destroy(returned)

    async def restore_twice(self, _):
        """A new cluster first gets an old backup, and then the right one. After one confirmation, it serves every healthy application."""
        async with leading() as rebuilt:
            await rebuilt.restore(self.file_of_lost_cluster)
            first = instances(rebuilt, self.replicas.name)
            report = await rebuilt.restore(self.leader.backup("lost"))
            held_back = self.found(self.replicas) - first
            counts = (await rebuilt.console.count_unrun_checks(ReadOptions())).agentless
            assert not held_back & instances(rebuilt, self.replicas.name, only_passing=True)
            if held_back:
                assert agentless_verdict(counts).state is State.WARNING
                assert any("rostra maint -restored -disable" in warning for warning in report.warnings)
            for mark in list(filter(is_unconfirmed, rebuilt.store.checks)):
                order = OrderMaintenanceRequest(node=mark.node, service_id=mark.service_id)
                await MaintenanceServiceStub(rebuilt.channel).OrderMaintenance(order)
            assert held_back & self.found(self.replicas, only_passing=True) <= instances(rebuilt, self.replicas.name, only_passing=True)

    async def pass_time(self, seconds):
        end = now() + seconds
        while now() < end:
            for application in self.applications:
                if application.is_running and now() >= application.ready_at:
                    application.is_healthy = True
                    self.crashed_at.pop((application.name, application.host), None)
                    for side in [self.agents] if self.is_outage else self.sides:
                        await side.call(application.host, "update_ttl", check_id=CHECK_ID, status="HEALTH_STATUS_PASSING")
            await asyncio.sleep(BEAT_S)
            self.compare()

    def compare(self):
        running = {(each.name, each.host) for each in self.applications if each.is_running}
        healthy = {(each.name, each.host) for each in self.applications if each.is_healthy}
        holder = next((each for each in self.applications if each.sessions), None)
        for side in self.sides if now() - self.restored_at > SYNC_S else [self.replicas]:
            assert running <= self.found(side), f"{side.name}: a live application was removed"
            if side is self.replicas and self.is_outage:
                continue
            assert healthy <= self.found(side, only_passing=True) <= healthy | self.crashed_within(EXPIRED_S), side.name
            if now() - self.disturbed_at > REMOVED_S:
                assert self.found(side) <= running | self.crashed_within(REMOVED_S), f"{side.name}: a dead application stays"
            if holder is None or holder.is_running:
                assert self.holder(side) == (holder.sessions[side] if holder else ""), side.name
        # Once an instance has expired, it must never pass again.
        self.may_pass = healthy | self.found(self.replicas, only_passing=True)

    def crashed_within(self, seconds):
        def since(key, at):
            return max(at, self.disturbed_at) if key in self.may_pass else at

        return {key for key, at in self.crashed_at.items() if now() - since(key, at) < seconds}

    def found(self, side, *, only_passing=False):
        return instances(self.leader, side.name, only_passing=only_passing)

    def holder(self, side):
        key = self.leader.store.keys.get(side.name.encode())
        return key.session if key is not None else ""


@in_virtual_time
async def play(seed):
    async with leading() as leader:
        lives = Lives(leader, seed)
        try:
            for _ in range(STEPS):
                await lives.step()
            await lives.pass_time(REMOVED_S + BEAT_S)
            assert lives.found(lives.agents) == lives.found(lives.replicas)
        finally:
            for task in lives.agents.tasks:
                task.cancel()
            await asyncio.wait(lives.agents.tasks)
