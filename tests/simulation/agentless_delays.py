"""Plays seeded delays between applications and one real catalog in virtual time, and checks the bounds of docs/guides/use/agentless.md.

tests/process/replicas/test_agentless_delays.py applies the same faults to real processes.
"""

import asyncio
import itertools
import math
import random
from contextlib import suppress
from dataclasses import dataclass

from rostra.catalog.agentless.timers import GRACE_S
from rostra.common.model.catalog import HealthStatus, Node, Registration
from rostra.common.model.keys import KeyOperation, KeyVerb
from rostra.common.model.sessions import Session
from rostra.common.role_clients.sessions import SessionClient
from rostra.errors import Conflict, RostraError
from tests.support.virtual_time import in_virtual_time
from tests.unit.catalog.agentless.leader import leading, ttl
from tests.unit.catalog.agentless.replica import Replica

from .agentless_lives import now

SESSION_S, RENEW_S = 20, 9
"""A session with a TTL of 10 s ends after 20 s."""
AGENT = "agentless-by-name-only"
SLACK_S = 0.7
CALM_S = 25
"""After this time, no replica counts as late any more."""


@dataclass
class Death:
    """Something that must expire ``life_s`` after ``since``, or up to five times later if it ``is_slowed`` by a fault."""

    exists: object
    life_s: float
    since: float
    is_slowed: bool = True


class Delays:
    def __init__(self, leader, tasks, seed):
        self.leader = leader
        self.tasks = tasks
        self.rng = random.Random(seed)
        self.ttl_s = self.rng.choice((4, 15))
        self.beat_s = 0.6 * self.ttl_s
        self.names = (f"n{number}" for number in itertools.count())
        self.replicas = [Replica(leader.channel, next(self.names)) for _ in range(2)]
        self.paused_until = [0.0, 0.0]
        self.live = {}
        self.deaths = []
        self.calm_from = 0.0
        self.holders = {}
        """By session: until when its application may assume that it has the lock."""
        self.live_sessions = set()
        self.allowed = {}
        """By instance: the status of its last acknowledged heartbeat, and of an unanswered one."""
        self.refusals = 0

    async def reach(self, side):
        """A paused replica leaves requests in its sockets, and then needs a second to read them."""
        if self.replicas[side].link.is_broken:  # the load balancer avoids it
            side = 1 - side
        if now() < self.paused_until[side]:
            wait_s = self.paused_until[side] - now() + self.rng.random()
            await asyncio.sleep(wait_s)
            self.replicas[side].reports.outbox.note_wait(wait_s)  # as its HTTP port does
        return self.replicas[side]

    async def run_application(self, name, side):
        async def heartbeat():
            replica = await self.reach(side)
            with suppress(RostraError, TimeoutError):
                await asyncio.wait_for(replica.beat(name), 1.0)

        await self.leader.register(name, ttl(self.ttl_s))
        self.live[name] = self.check(name).modify_index
        await asyncio.sleep(self.rng.uniform(0, self.beat_s))
        while True:
            self.tasks.create_task(heartbeat())
            await asyncio.sleep(self.beat_s)

    async def run_changing_application(self, name):
        """Sends one status after another, to any replica. Its TTL outlasts the run."""
        await self.leader.register(name, ttl(3600))
        acknowledged = HealthStatus.PASSING
        while True:
            status = self.rng.choice((HealthStatus.PASSING, HealthStatus.WARNING, HealthStatus.CRITICAL))
            self.allowed[name] = {acknowledged, status}
            try:
                await self.rng.choice(self.replicas).beat(name, status.name)
                acknowledged = status
            except RostraError:
                self.refusals += 1
            self.allowed[name] = {acknowledged}
            await asyncio.sleep(self.rng.uniform(0, 15))

    async def run_contender(self, side):
        """Renews a session for a while, and then freezes without releasing the lock."""

        async def renew(session):
            sent_at = now()
            _, ends_in_s = await SessionClient((await self.reach(side)).link).renew(session)
            with suppress(Conflict):
                await self.leader.keys.write(KeyOperation(KeyVerb.LOCK, b"lock", session=session))
            if self.leader.store.keys.get(b"lock").session == session:
                self.holders[session] = max(self.holders.get(session, 0), sent_at + ends_in_s)

        while True:
            self.live_sessions.add(session := await self.virtual_session())
            for _ in range(self.rng.randint(3, 9)):
                self.tasks.create_task(renew(session))
                await asyncio.sleep(RENEW_S)
            self.live_sessions.remove(session)

    async def virtual_session(self):
        return (await self.leader.call("create_session", session={"ttl": "10s", "lock_delay_ns": 1})).id

    async def add_deaths(self):
        sessions = self.leader.store.sessions
        await self.leader.register(name := next(self.names), ttl(self.ttl_s))
        virtual, (of_agent, _) = await self.virtual_session(), await self.leader.sessions.create(Session("", AGENT, ttl="10s"))
        self.deaths += [
            Death(lambda: self.check(name).status is HealthStatus.PASSING, 1.5 * self.ttl_s, now()),
            Death(lambda: virtual in sessions, SESSION_S, now()),
            Death(lambda: of_agent in sessions, SESSION_S, now(), is_slowed=False),
        ]

    async def slow_link(self, side):
        """A heartbeat can wait for a report's round trip before its own way, so the latency counts three times."""
        bound_s = 5 * (1.5 * self.ttl_s - self.beat_s) - 12
        self.replicas[side].link.delay_s = min(self.rng.choice((0.4, 1.3, 2.5)), bound_s / 3)
        await self.pass_time(self.rng.choice((20, 130)))
        self.replicas[side].link.delay_s = 0.0

    async def pause_replica(self, side):
        reserve_s = 1.5 * self.ttl_s - self.beat_s
        pause_s = min(1.5 + 5 * (reserve_s - 1.5), 20) - 1.3  # the bound, less the time to read the sockets
        self.paused_until[side] = now() + pause_s
        self.replicas[side].link.flows.clear()
        asyncio.get_running_loop().call_later(pause_s, self.replicas[side].link.flows.set)
        await self.pass_time(pause_s)

    async def kill_replica(self, side):
        """Its heartbeats are lost until the load balancer has noticed."""
        self.replicas[side].cancel()
        await self.pass_time(5)
        self.replicas[side] = Replica(self.leader.channel, next(self.names))

    async def partition_replica(self, side):
        self.replicas[side].link.is_broken = True
        await self.pass_time(self.rng.choice((8, 30)))
        self.replicas[side].link.is_broken = False

    async def restart_leader(self, side):
        """The leader forgets its timers just before a partitioned replica delivers what it has kept."""
        await self.partition_replica(side)
        await self.leader.elect()
        for death in self.deaths:
            death.since = now() + GRACE_S

    async def starve_leader(self, _):
        """The leader serves 3 % of the time, and requests queue before it."""
        applied, links, period_s = self.leader.role.driver.applied, [each.link for each in self.replicas], self.rng.choice((0.2, 3.0))
        for _ in range(round(15 / period_s)):
            for link in links:
                link.delay_s = 1.5
            applied.index, applied.is_unconfirmed = 0, True
            await asyncio.sleep(0.97 * period_s)
            applied.advance(self.leader.role.driver.state.applied_index)
            await asyncio.sleep(0.03 * period_s)
        for link in links:
            link.delay_s = 0.0
        for death in self.deaths:
            death.since += 15

    async def step(self, fault):
        print(f"{now():.0f} {fault.__name__}, TTL {self.ttl_s}")
        await self.add_deaths()
        self.calm_from = math.inf
        await fault(self.rng.randrange(2))
        self.calm_from = now() + CALM_S
        await self.pass_time(self.rng.uniform(self.beat_s + 5, CALM_S))

    async def pass_time(self, seconds):
        end = now() + seconds
        while now() < end:
            await asyncio.sleep(0.25)
            assert {name: self.check(name).modify_index for name in self.live} == self.live, "a live instance has expired"
            for name, allowed in self.allowed.items():
                assert self.check(name).status in allowed, "a refused heartbeat has changed a status, or an acknowledged one has not"
            assert all(each in self.leader.store.sessions for each in self.live_sessions), "a renewed session has ended"
            assert sum(until > now() for until in self.holders.values()) <= 1, "the lock has two holders"
            self.deaths = [each for each in self.deaths if each.exists()]
            for death in self.deaths:
                factor = 5 if death.is_slowed and death.since < self.calm_from else 1
                assert now() - death.since <= factor * death.life_s + SLACK_S, f"{death} has not expired"

    def check(self, name):
        return self.leader.store.checks.get(("agentless", f"service:{name}"))


@in_virtual_time
async def play(seed):
    async with leading() as leader, asyncio.TaskGroup() as tasks:
        await leader.client.register(Registration(Node(AGENT, "10.0.0.9")))
        delays = Delays(leader, tasks, seed)
        endless = [tasks.create_task(delays.run_application(next(delays.names), number % 2)) for number in range(16)]
        endless += [tasks.create_task(delays.run_contender(side)) for side in range(2)]
        endless += [tasks.create_task(delays.run_changing_application(next(delays.names))) for _ in range(8)]
        await delays.pass_time(10)
        faults = [delays.slow_link, delays.pause_replica, delays.kill_replica, delays.partition_replica]
        faults += [delays.starve_leader, delays.restart_leader]
        for fault in delays.rng.sample(faults, len(faults)):
            await delays.step(fault)
        await delays.pass_time(CALM_S)
        await delays.add_deaths()
        await delays.pass_time(CALM_S)
        assert not delays.deaths
        assert delays.refusals
        assert len(delays.holders) > 1, "the lock never moved"
        for task in endless:
            task.cancel()
