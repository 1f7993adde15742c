"""Simulated client agents, in a few processes of their own.

Each is the real hub and the real anti-entropy of an agent, with its own token, its own TLS connection, its own node, and one service with a
check. So its streams, subscriptions, reports and reconnects are those of a real agent. Left out are gossip, the check ``serfHealth`` that
the leader keeps for each member, and the agent's doors: nobody asks it over HTTP or DNS. A watcher waits in the hub, like a blocking query.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
import os
import random
import uuid
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Final

import fleet_data as data
import grpc
import uvloop

from rostra.agent.tls.channel import RenewableChannel
from rostra.common.model.catalog import Check, HealthStatus, Node, Service, ServiceInstance
from rostra.common.model.check_kinds import CheckDefinition
from rostra.common.model.identity import Identity
from rostra.common.model.topics import Topic, TopicKind
from rostra.common.rpc.caller import TOKEN
from rostra.common.rpc.channels import connect
from rostra.common.telemetry.garbage import disable_full_collections
from rostra.errors import RostraError
from rostra.local.core import LocalState
from rostra.local.push import Push
from rostra.views.callers import DownPolicy
from rostra.views.hub import Hub
from rostra.views.limited_reader import LimitedReader
from rostra.views.reader import Reading
from rostra.views.upstreams import Upstream

SERVICES: Final = 500
"""The agents share this many services."""
WATCHER_EVERY: Final = 10
WATCHED: Final = 3
STARTING: Final = 3
"""Agents of one process that start at the same time. More would only wait, because they share the cores with the servers."""
NICENESS: Final = 10
"""Real agents have cores of their own, and take none from the servers."""
LOOK_S: Final = 0.05
CHECK: Final = "alive"
WAIT_S: Final = 300.0
"""That of a blocking query by default."""


@dataclass
class Members:
    """What gossip would tell all agents: the addresses of the servers that are alive, and the number of agents."""

    servers: list[str]
    credentials: grpc.ChannelCredentials
    population: int = 0


@dataclass(frozen=True)
class _Tokens:
    for_requests: str
    for_agent: str
    for_definitions: str


def node_name(number: int) -> str:
    return f"simulated-{number}"


@dataclass
class _Servers:
    """Implements ``Upstreams`` for one agent. A channel connects at its first use."""

    members: Members
    upstreams: list[Upstream] = field(init=False)

    def __post_init__(self) -> None:
        opening = partial(connect, credentials=self.members.credentials, name="server.dc1.consul")
        self.upstreams = [Upstream(each, RenewableChannel(partial(opening, each), lambda: None)) for each in self.members.servers]

    def candidates(self) -> Sequence[Upstream]:
        return [each for each in self.upstreams if each.address in self.members.servers]

    def sought(self) -> Sequence[str]:
        return ()

    def population(self) -> int:
        return self.members.population


class SimulatedAgent:
    """``seen`` has, for each watched service, the status of its instance on each node."""

    def __init__(self, number: int, members: Members, watched: Sequence[str]) -> None:
        self.name, self.service, self.status = node_name(number), data.service(number % SERVICES), HealthStatus.PASSING
        self.seen: dict[str, dict[str, HealthStatus]] = {name: {} for name in watched}
        self._token = data.token(number)
        self._servers = _Servers(members)
        rng = random.Random(number)
        node = Node(self.name, data.address(number), id=str(uuid.uuid5(uuid.NAMESPACE_DNS, self.name)))
        self._hub = Hub(self._servers, Identity(node.name, node.id, "dc1", node.address), down_policy=DownPolicy.KEEP, rng=rng)
        self._reader = LimitedReader(self._hub, self._hub.callers, TOKEN.get)
        self._state = LocalState(node)
        check = Check("", CHECK, CHECK, self.status, definition=CheckDefinition(ttl_s=86_400.0))
        self._state.register_service(Service(self.service, self.service, port=8000), [check], now=0.0)
        tokens = _Tokens(self._token, self._token, self._token)
        self._push = Push(self._state, self._reader, self._hub, rng, tokens, check_update_interval_s=300.0, population=self._hub.population)

    @property
    def is_ready(self) -> bool:
        return self._push.synced

    @property
    def server(self) -> str:
        """The address of its server, or empty. To ask does not end its rest."""
        return self._hub.stats()["views"]["upstream"]

    async def run(self) -> None:
        await asyncio.gather(self._hub.run(), self._push.run(), *map(self._watch, self.seen))

    def change(self) -> None:
        """Its check begins or ends to fail."""
        self.status = HealthStatus.CRITICAL if self.status is HealthStatus.PASSING else HealthStatus.PASSING
        self._state.update_ttl(CHECK, self.status, "", 0.0)
        self._push.note(self._state.take_changes())

    async def forget_failed(self) -> None:
        """Closes the channels to servers that are no members any more."""
        for upstream in self._servers.upstreams:
            if upstream.address not in self._servers.members.servers:
                await upstream.channel.close()

    async def _watch(self, service: str) -> None:
        def take(reading: Reading) -> bool:
            self.seen[service] = {each.node.name: each.status for each in reading.views[0].values() if isinstance(each, ServiceInstance)}
            return False

        TOKEN.set(self._token)
        while True:
            try:
                await self._reader.wait((Topic(TopicKind.SERVICE, service),), take, timeout_s=WAIT_S)
            except RostraError:
                await asyncio.sleep(1.0)


class Group(logging.Handler):
    """The agents of one process. The benchmark calls its coroutines through ``serve``. It counts what its agents log of troubles."""

    def __init__(self, members: Members, tasks: asyncio.TaskGroup) -> None:
        super().__init__()
        self._members = members
        self._tasks = tasks
        self._agents: dict[int, SimulatedAgent] = {}
        self._warnings: Counter[str] = Counter()
        self._weights = list(itertools.accumulate(1 / rank for rank in range(1, SERVICES + 1)))

    def emit(self, record: logging.LogRecord) -> None:
        if record.levelno >= logging.WARNING or hasattr(record, "error"):
            self._warnings[f"{record.getMessage()}: {getattr(record, 'reason', getattr(record, 'error', ''))!s:.80}"] += 1

    async def start(self, numbers: range, population: int) -> None:
        """Returns at once; see ``registered``."""
        self._members.population = population
        shared = iter(numbers)
        for _ in range(STARTING):
            self._tasks.create_task(self._start(shared))

    async def _start(self, numbers: Iterator[int]) -> None:
        for number in numbers:
            rng = random.Random(number)
            watched = rng.choices(range(SERVICES), cum_weights=self._weights, k=WATCHED if rng.random() < 1 / WATCHER_EVERY else 0)
            agent = self._agents[number] = SimulatedAgent(number, self._members, [data.service(each) for each in watched])
            self._tasks.create_task(agent.run())
            while not agent.is_ready:  # noqa: ASYNC110
                await asyncio.sleep(LOOK_S)

    async def registered(self) -> int:
        disable_full_collections()
        return sum(agent.is_ready for agent in self._agents.values())

    async def servers(self) -> Counter[str]:
        """How many agents each server has; those without one count for the empty address."""
        return Counter(agent.server for agent in self._agents.values())

    async def keep_changing(self, every_s: float) -> None:
        self._changing = self._tasks.create_task(self._keep_changing(every_s))

    async def _keep_changing(self, every_s: float) -> None:
        agents, clock = list(self._agents.values()), asyncio.get_running_loop().time
        rng = random.Random(min(self._agents))
        began = clock() + rng.random() * every_s
        for number in itertools.count():
            await asyncio.sleep(began + number * every_s - clock())
            rng.choice(agents).change()

    async def stop_changing(self) -> list[tuple[str, str, HealthStatus]]:
        """Returns the service, node and last status of each instance."""
        self._changing.cancel()
        return [(agent.service, agent.name, agent.status) for agent in self._agents.values()]

    async def outdated(self, expected: dict[str, dict[str, HealthStatus]]) -> int:
        """How many watches do not show the expected status on each node."""
        return sum(seen != expected.get(name, {}) for agent in self._agents.values() for name, seen in agent.seen.items())

    async def report_failed(self, server: str) -> None:
        self._members.servers.remove(server)
        await asyncio.gather(*(agent.forget_failed() for agent in self._agents.values()))

    async def troubles(self) -> Counter[str]:
        return self._warnings


def serve(pipe: Connection, servers: list[str], folder: Path) -> None:
    """Runs a ``Group`` until the process is killed. Each message has the name of a method and its arguments, and gets the result."""

    async def run() -> None:
        files = ("consul-agent-ca.pem", "dc1-client-consul-0-key.pem", "dc1-client-consul-0.pem")
        credentials = grpc.ssl_channel_credentials(*((folder / name).read_bytes() for name in files))
        async with asyncio.TaskGroup() as tasks:
            group = Group(Members(servers, credentials), tasks)
            logging.getLogger().addHandler(group)
            logging.getLogger("rostra.views").setLevel(logging.DEBUG)
            while True:
                name, arguments = await asyncio.to_thread(pipe.recv)
                pipe.send(await getattr(group, name)(*arguments))

    os.nice(NICENESS)
    uvloop.run(run())
