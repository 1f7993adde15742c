"""Plays the same seeded life of several applications through agents and through replicas, on one real catalog in virtual time.

The agents are real ``local`` roles. The replica is its client and its reports; consensus and gossip are fakes. Both sides must agree with
each other and with the model, except for the differences in docs/reference/agentless.md#differences-from-an-agent.
``ROSTRA_LIVES=200`` plays more seeds.
"""

import asyncio
import itertools
import os
import random
import uuid
from contextlib import suppress
from dataclasses import dataclass, field

import pytest
from msgspec.structs import replace

from rostra.common.model.catalog import HealthStatus, Node
from rostra.common.model.keys import KeyOperation, KeyVerb
from rostra.common.model.sessions import Session
from rostra.common.role_clients.gossip import GossipClient
from rostra.errors import Conflict
from rostra.local.role import LocalRole, LocalSettings
from rostra.v1 import agent_pb2
from rostra.views.hub import Hub
from rostra.views.upstreams import FixedUpstreams, Upstream
from tests.support.virtual_time import in_virtual_time
from tests.unit.catalog.agentless.leader import leading
from tests.unit.catalog.fake_consensus_servicer import IDENTITY
from tests.unit.catalog.helpers import member

TTL_S, BEAT_S, REMOVAL_S = 10, 5, 60
EXPIRED_S = 1.5 * TTL_S + 7 + BEAT_S
"""Difference 1: both sides have noticed a crash this long after it, or after the last election, restore or outage."""
REMOVED_S = EXPIRED_S + REMOVAL_S + 30
"""An agent looks for overdue services every 30 s."""
SYNC_S = 10
STEPS = 30


def now():
    return asyncio.get_running_loop().time()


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
            role = self.roles[host] = LocalRole(node, (), LocalSettings(), self.hub, self.hub, None, gossip, None, random.Random(1))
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
        self.may_pass = set()

    async def step(self):
        application = self.rng.choice(self.applications)
        own = [self.register, self.crash, self.crash, self.deregister, self.acquire, self.acquire, self.release]
        shared = [self.elect, self.outage, self.save, self.restore]
        action = self.rng.choice(shared if self.rng.random() < 0.3 else own if application.is_running else [self.restart, self.move])
        print(f"{now():.0f} {action.__name__} {application}")
        await action(application)
        await self.pass_time(SYNC_S + BEAT_S if action == self.restore else self.rng.choice((5, 5, 10, 35, 65)))

    async def register(self, application):
        check = {"definition": {"ttl_ms": TTL_S * 1000, "deregister_critical_service_after_ms": REMOVAL_S * 1000}}
        for side in self.sides:
            await side.call(application.host, "register_service", service={"id": application.name, "name": side.name}, checks=[check])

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
            session = await side.create_session(application.host, f"service:{application.name}")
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

    async def pass_time(self, seconds):
        end = now() + seconds
        while now() < end:
            for application in self.applications:
                if application.is_running and now() >= application.ready_at:
                    application.is_healthy = True
                    self.crashed_at.pop((application.name, application.host), None)
                    for side in [self.agents] if self.is_outage else self.sides:
                        await side.call(
                            application.host, "update_ttl", check_id=f"service:{application.name}", status="HEALTH_STATUS_PASSING"
                        )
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
        instances = self.leader.store.instances(side.name)
        return {(each.service.id, each.node.address) for each in instances if not only_passing or each.status is HealthStatus.PASSING}

    def holder(self, side):
        key = self.leader.store.keys.get(side.name.encode())
        return key.session if key is not None else ""


@pytest.mark.parametrize("seed", range(int(os.environ.get("ROSTRA_LIVES", "4"))))
@in_virtual_time
async def test_discovery_and_locks_agree(seed):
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
