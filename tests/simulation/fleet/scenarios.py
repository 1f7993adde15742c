"""The agents, their load, the faults, and what is measured.

Each agent watches its own node, and rarely writes, in the background. One in ten has a blocking query, and one in twenty makes a default
read each second. The others are idle, but for a rare default read.
"""

import asyncio
import contextlib
import gc
import logging
import math
import os
import random
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from dataclasses import dataclass
from fractions import Fraction
from typing import Any, Final, cast
from unittest import mock

from grpc import aio

from rostra.agent.upstream import members
from rostra.catalog.streams import reports
from rostra.common.model.catalog import Deregistration
from rostra.common.model.consistency import Consistency
from rostra.common.model.identity import Identity
from rostra.common.model.topics import Topic, TopicKind
from rostra.errors import RostraError
from rostra.views.failover.core import Reason
from rostra.views.failover.upstreams import Upstream
from rostra.views.hub import Hub
from rostra.views.streams.activity import IS_BACKGROUND
from tests.support import virtual_time

from .cluster import Cluster, now
from .rules import WITHOUT
from .streams import KEEPALIVE_S, Call, Channel, Server

FAULTS: Final = ("kill", "hang", "stall3", "stall8", "cut", "start", "majority", "restore")
"""The first five hit one server. ``start``: all agents start at once. ``majority``: the leader and a follower are dead for a while.
``restore``: all servers are dead for a while, and then all agents learn of the same one at the same moment."""
MOST_HUBS: Final = 200
"""A larger fleet has fewer hubs than agents, unless ``ROSTRA_FLEET_WEIGHT`` says for how many agents a hub stands."""
RARE_READ_S: Final = 120.0
RARE_WRITE_S: Final = 300.0
"""Mean intervals."""
STARTS_S: Final = 10.0
WARM_UP_S: Final = 25.0
"""Agents start within the first time, at fast servers. At the second they are idle, or have moved to the leader if they want to."""
OUTAGE_S: Final = 30.0
MEASURED_S: Final = 45.0
POLL_INTERVAL_S: Final = 0.1


@dataclass(frozen=True)
class Scenario:
    """``slowness``: each piece of work takes a server this many times as long as measured. ``move_cost`` is a further factor for
    connections and openings, as for agents with more views. At 4.5, an agent that moves takes 15 ms."""

    agents: int
    fault: str
    victim: str = "follower"
    slowness: int = 1
    move_cost: float = 1.0
    seed: int = 0
    without: str = ""

    def __str__(self) -> str:
        name = f"{self.agents}-{self.fault}-{self.victim}-x{self.slowness}-m{self.move_cost:g}-seed{self.seed}"
        return f"{name}-no-{self.without}" if self.without else name


@dataclass(frozen=True)
class Outcome:
    """What happened in the ``MEASURED_S`` after the fault; for the last two, after the servers came back. ``math.inf``: not in that time.
    Counts are of agents, not of hubs."""

    failed_reads: float
    """Their share of all reads."""
    slowest_read_s: float
    slowest_first_read_s: float
    """Of the agents that were idle."""
    failed_writes: float
    slowest_write_s: float
    settled_s: float
    """From then on, every hub has its views from a well server."""
    needless_elections: int
    left_well: int
    """Moves away from a well server, also those to a new leader."""
    openings: int
    active_sees_s: float
    idle_sees_s: float
    """For ``cut``: from a change at the majority until the last such hub of the victim has it."""


def simulate(scenario: Scenario) -> Outcome:
    """The same scenario always has the same outcome."""
    weight = os.environ.get("ROSTRA_FLEET_WEIGHT")
    hubs = math.ceil(scenario.agents / float(weight)) if weight else min(scenario.agents, MOST_HUBS)
    logging.disable(logging.WARNING)
    gc.disable()  # it would walk all hubs again and again
    try:
        rule = WITHOUT[scenario.without] if scenario.without else contextlib.nullcontext()
        with mock.patch.object(reports, "IDLE_REPORTS_PER_S", Fraction(reports.IDLE_REPORTS_PER_S * hubs, scenario.agents)), rule:
            return virtual_time.run(_Fleet(scenario, hubs).run())
    finally:
        gc.enable()
        logging.disable(logging.NOTSET)


def seeds() -> range:
    return range(int(os.environ.get("ROSTRA_FLEET_SEEDS", "1")))


class _Agent:
    """Also the ``Upstreams`` of its hub. ``home`` is the stream that brought its views last."""

    def __init__(self, fleet: _Fleet, number: int) -> None:
        self.name = f"node-{number}"
        self.is_reader, self.is_watcher = number % 20 == 0, number % 10 == 5
        self.is_active = self.is_reader or self.is_watcher
        self.home: Call | None = None
        self.saw_change_at = math.inf
        self.switches_at = -math.inf
        self._fleet = fleet
        self._rng = random.Random(fleet.rng.random())
        self._upstreams = [Upstream(each.address, cast("aio.Channel", Channel(each, self._moved))) for each in fleet.servers]
        self._hub = Hub(self, Identity(self.name, self.name, "dc1"), rng=random.Random(fleet.rng.random()))

    def candidates(self) -> Sequence[Upstream]:
        if now() < self.switches_at:
            return ()
        return [each for each in self._upstreams if each.address not in self._fleet.failed] if self._fleet.failed else self._upstreams

    def searched_addresses(self) -> Sequence[str]:
        return [each.address for each in self._upstreams]

    def population(self) -> int:
        return self._fleet.scenario.agents

    @property
    def is_settled(self) -> bool:
        is_moving_by_choice = self._hub.stream.upstream and self._hub.failover.failover.reason is Reason.CHOICE
        return self.home is not None and self.home.server.is_well and bool(self.home.is_open or is_moving_by_choice)

    async def run(self, within_s: float) -> None:
        await asyncio.sleep(self._rng.uniform(0, within_s))
        start = self._fleet.start
        start(self._hub.run())
        start(self._watch_own_node())
        start(self._write_rarely())
        if self.is_watcher:
            await self._watch(Topic(TopicKind.SERVICE, "web"))
        await asyncio.sleep(self._rng.random())
        while True:
            await asyncio.sleep(1.0 if self.is_reader else self._rng.expovariate(1 / RARE_READ_S))
            kind = "read" if self.is_reader else "first read"
            start(self._fleet.measure(kind, lambda: self._hub.read([Topic(TopicKind.SERVICE, "db")], Consistency.DEFAULT)))

    async def _watch(self, topic: Topic) -> None:
        """Returns when the topic changes."""
        await self._hub.wait([topic], Consistency.STALE, lambda reading: reading.views[0].index > 1, timeout_s=3600)

    async def _watch_own_node(self) -> None:
        IS_BACKGROUND.set(True)
        await self._watch(Topic(TopicKind.NODE, self.name))
        self.saw_change_at = now()

    async def _write_rarely(self) -> None:
        IS_BACKGROUND.set(True)
        while True:
            await asyncio.sleep(self._rng.expovariate(1 / RARE_WRITE_S))
            self._fleet.start(self._fleet.measure("write", lambda: self._hub.writer.write(Deregistration(self.name, "job"))))

    def _moved(self, call: Call) -> None:
        if call.is_open:
            old, self.home = self.home, call
            self._fleet.left_well += old is not None and old.server is not call.server and old.server not in self._fleet.victims


class _Fleet:
    """``failed`` are the addresses that gossip has declared dead."""

    def __init__(self, scenario: Scenario, hubs: int) -> None:
        self.scenario, self._hubs = scenario, hubs
        self.rng = random.Random(scenario.seed)
        self.failed: set[str] = set()
        self.victims: list[Server] = []
        self.left_well = 0
        self._cluster = Cluster(random.Random(self.rng.random()), scenario.agents / hubs, scenario.move_cost)
        self._group = asyncio.TaskGroup()
        self._requests: list[tuple[str, float, float, bool]] = []
        self._changed_at = 0.0
        self._changed: list[_Agent] = []

    def start(self, work: Coroutine[Any, Any, None]) -> None:
        self._group.create_task(work)

    async def measure(self, kind: str, request: Callable[[], Awaitable[object]]) -> None:
        began, has_failed = now(), True
        with contextlib.suppress(RostraError):
            await request()
            has_failed = False
        self._requests.append((kind, began, now() - began, has_failed))

    async def run(self) -> Outcome:
        virtual_time.never_stand_still()
        errors: list[dict[str, Any]] = []  # a callback that raises would only be logged
        asyncio.get_running_loop().set_exception_handler(lambda loop, context: errors.append(context))
        async with self._group:
            self.servers = [Server(self._cluster, f"server-{number}", self._group) for number in range(3)]
            self._agents = [_Agent(self, number) for number in range(self._hubs)]
            await self._warm_up()
            outcome = await self._observe()
            for server in self.servers:
                server.stop()
            for task in asyncio.all_tasks() - {asyncio.current_task()}:
                task.cancel()
        assert not errors, errors[0]
        return outcome

    async def _warm_up(self) -> None:
        is_start = self.scenario.fault == "start"
        for server in self.servers:
            server.slow_down(0.1)
            self.start(server.run())
            self.start(server.report())
        for agent in self._agents:
            self.start(agent.run(0.0 if is_start else STARTS_S))
        if not is_start:
            await asyncio.sleep(WARM_UP_S - 5)
            assert self._cluster.term == 1
        for server in self.servers:
            server.slow_down(self.scenario.slowness)
        if not is_start:
            await asyncio.sleep(5 + self.rng.random())

    async def _observe(self) -> Outcome:
        scenario, weight = self.scenario, self._cluster.weight
        leader, follower, _ = self.servers
        self.victims = {"start": [], "majority": [leader, follower], "restore": self.servers}.get(
            scenario.fault, [leader if scenario.victim == "leader" else follower]
        )
        if scenario.fault in ("majority", "restore"):
            await self._lose_majority()
        elif self.victims:
            self.start(self._strike(self.victims[0]))
        began = unsettled_at = now()
        self.left_well, openings = 0, sum(server.openings for server in self.servers)
        while now() < began + MEASURED_S:
            await asyncio.sleep(POLL_INTERVAL_S)
            if not all(agent.is_settled for agent in self._agents):
                unsettled_at = now()

        def share_failed(*kinds: str) -> float:
            failed = [has_failed for kind, at, _, has_failed in self._requests if kind in kinds and at >= began]
            return sum(failed) / max(1, len(failed))

        def slowest_s(wanted: str) -> float:
            return max((took_s for kind, at, took_s, _ in self._requests if kind == wanted and at >= began), default=0.0)

        def sees_s(*, is_active: bool) -> float:
            return max((each.saw_change_at - self._changed_at for each in self._changed if each.is_active == is_active), default=0.0)

        return Outcome(
            failed_reads=share_failed("read", "first read"),
            slowest_read_s=slowest_s("read"),
            slowest_first_read_s=slowest_s("first read"),
            failed_writes=share_failed("write"),
            slowest_write_s=slowest_s("write"),
            settled_s=math.inf if unsettled_at == now() else unsettled_at - began,
            needless_elections=max(0, self._cluster.term - 1 - (leader in self.victims)),
            left_well=round(self.left_well * weight),
            openings=round((sum(server.openings for server in self.servers) - openings) * weight),
            active_sees_s=sees_s(is_active=True),
            idle_sees_s=sees_s(is_active=False),
        )

    async def _strike(self, victim: Server) -> None:
        match self.scenario.fault:
            case "kill":
                victim.kill()
                await self._declare_dead(victim)
            case "hang":
                victim.stop()
                self.start(self._declare_dead(victim))
                await asyncio.sleep(KEEPALIVE_S)
                victim.reset_connections()
            case "stall3" | "stall8":  # too short for gossip
                victim.stop()
                await asyncio.sleep(int(self.scenario.fault[-1]))
                victim.resume()
            case "cut":  # the agents still reach it, so gossip keeps it
                victim.is_cut_off = True
                self._changed = [agent for agent in self._agents if agent.home is not None and agent.home.server is victim]
                while not (leaders := [each for each in self.servers if each.leader is each and each.is_well]):  # noqa: ASYNC110
                    await asyncio.sleep(POLL_INTERVAL_S)
                self._changed_at = now()
                leaders[0].commit(*(agent.name for agent in self._changed))

    async def _lose_majority(self) -> None:
        for victim in self.victims:
            victim.kill()
            self.start(self._declare_dead(victim))
        await asyncio.sleep(OUTAGE_S)
        for victim in self.victims:
            victim.restart()
        shown = self.victims
        if self.scenario.fault == "restore":
            shown = self.victims[:1]
            for agent in self._agents:
                agent.switches_at = now() + 2.0 + members.switch_delay_s(self.scenario.agents, self.rng)
        asyncio.get_running_loop().call_later(2.0, self.failed.difference_update, [each.address for each in shown])

    async def _declare_dead(self, server: Server) -> None:
        """After a probe, the shortest suspicion of the default timing (``rostra.gossip.swim.suspicion``), and a second for the news."""
        await asyncio.sleep(1 + 4 * max(1.0, math.log10(self.scenario.agents)) + 1)
        self.failed.add(server.address)
