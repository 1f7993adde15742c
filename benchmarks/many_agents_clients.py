"""Simulated client agents, in a few processes of their own.

The product's ``compose`` builds each from the configuration of a client agent: views, local, dns and gateway. It has its own token, its own
TLS connections, its own node, and one service with a check. Left out are the data directory, the listening sockets and the gossip role. So
the leader keeps no check ``serfHealth`` for it, and nobody asks it over HTTP or DNS. A watcher waits in the hub like a blocking query, and
makes a default read now and then.
"""

import asyncio
import itertools
import logging
import os
import random
import time
import uuid
from collections import Counter
from collections.abc import AsyncIterator, Iterator, Sequence
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any, Final, NoReturn
from unittest.mock import patch

import fleet_data as data
import uvloop
from msgspec.structs import replace

from rostra.agent.compose.composition import compose
from rostra.agent.context import ProcessContext
from rostra.agent.reloading import Reloader
from rostra.agent.supervision import ServiceManager
from rostra.agent.tls.certificates import ProcessCertificates
from rostra.agent.tokens import AgentTokens
from rostra.agent.upstream.members import ServersByGossip
from rostra.agent.wiring import Wiring
from rostra.common.model.catalog import HealthStatus, ServiceInstance
from rostra.common.model.consistency import Consistency
from rostra.common.model.identity import Identity
from rostra.common.model.servers import ROLE_TAG, SERVER_ROLE
from rostra.common.model.topics import Topic, TopicKind
from rostra.common.role_clients.agent import AgentClient
from rostra.common.rpc.caller import TOKEN
from rostra.common.telemetry.garbage import disable_full_collections
from rostra.config import Loaded, Settings, load
from rostra.config.settings import AclTokens
from rostra.errors import RostraError, Unsupported
from rostra.v1 import gossip_pb2, gossip_pb2_grpc
from rostra.views.access.limited_reader import LimitedReader
from rostra.views.reader import Reading

SERVICES: Final = 500
"""The agents share this many services."""
WATCHER_EVERY: Final = 10
WATCHED: Final = 3
READ_EVERY_S: Final = 20.0
STARTING: Final = 3
"""Agents of one process that start at the same time. More would only wait, because they share the cores with the servers."""
POLL_INTERVAL_S: Final = 0.05
DESCRIBED: Final = 5
"""Agents that describe their process at each poll. The gossip role of a real one asks for that every second."""
CHECK: Final = "alive"
WAIT_S: Final = 300.0
"""That of a blocking query by default."""


class Gossip(gossip_pb2_grpc.GossipServiceServicer):
    """Stands in for the gossip role of all agents of a process. It lists only the servers; ``population`` is the number of agents."""

    def __init__(self, servers: Sequence[str]) -> None:
        self.population = 0
        self._servers = {address: _server(address) for address in servers}
        self._watchers: list[asyncio.Queue[gossip_pb2.Member]] = []

    def fail(self, address: str) -> None:
        self._servers[address].status = gossip_pb2.MEMBER_STATUS_FAILED
        for watcher in self._watchers:
            watcher.put_nowait(self._servers[address])

    async def WatchMembers(self, request: Any, context: Any) -> AsyncIterator[gossip_pb2.WatchMembersResponse]:  # noqa: N802
        failures: asyncio.Queue[gossip_pb2.Member] = asyncio.Queue()
        self._watchers.append(failures)
        yield gossip_pb2.WatchMembersResponse(snapshot=gossip_pb2.MemberSnapshot(members=self._servers.values(), settled=True))
        while True:
            change = gossip_pb2.MemberChange(kind=gossip_pb2.MEMBER_CHANGE_KIND_FAILED, member=await failures.get())
            yield gossip_pb2.WatchMembersResponse(change=change)

    async def WatchUserEvents(self, request: Any, context: Any) -> AsyncIterator[gossip_pb2.WatchUserEventsResponse]:  # noqa: N802
        yield await asyncio.get_running_loop().create_future()


def _server(address: str) -> gossip_pb2.Member:
    host, _, port = address.rpartition(":")
    tags = {ROLE_TAG: SERVER_ROLE, "dc": "dc1", "port": port}
    return gossip_pb2.Member(name=address, address=host, tags=tags, status=gossip_pb2.MEMBER_STATUS_ALIVE)


class _Servers(ServersByGossip):
    """Takes the number of agents from the stand-in. A list of all of them in each agent would not fit into the memory."""

    stand_in: Gossip

    def population(self) -> int:
        return self.stand_in.population


def node_name(number: int) -> str:
    return f"simulated-{number}"


def client_settings(directory: Path) -> Settings:
    """Those of a client agent without gossip and ports. ``directory`` has the certificates."""
    text = f"""
        data_dir = "{directory}"
        bind_addr = "127.0.0.1"
        ports {{ http = -1 dns = -1 grpc = -1 }}
        ca_file = "{directory}/consul-agent-ca.pem"
        cert_file = "{directory}/dc1-client-consul-0.pem"
        key_file = "{directory}/dc1-client-consul-0-key.pem"
        verify_outgoing = true
        verify_server_hostname = true
        acl {{ enabled = true default_policy = "deny" }}
    """
    settings = load([f"-hcl={text}"], {}).settings
    return replace(settings, roles=replace(settings.roles, run=tuple(role for role in settings.roles.run if role != "gossip")))


def _unsupported() -> NoReturn:
    raise Unsupported("a simulated agent has no process of its own")


class SimulatedAgent:
    """``seen`` has, for each watched service, the status of its instance on each node. ``reads`` counts the outcomes of its reads."""

    def __init__(self, number: int, settings: Settings, certificates: ProcessCertificates, gossip: Gossip) -> None:
        self.name, self.service, self.status = node_name(number), data.service(number % SERVICES), HealthStatus.PASSING
        self.seen: dict[str, dict[str, HealthStatus]] = {}
        self.reads: Counter[str] = Counter()
        self._token = data.token(number)
        service = {"name": self.service, "port": 8000, "checks": [{"id": CHECK, "ttl": "24h", "status": "passing"}]}
        acl = replace(settings.acl, tokens=AclTokens(default=self._token))
        settings = replace(settings, acl=acl, discovery=replace(settings.discovery, services=(service,)))
        identity = Identity(self.name, str(uuid.uuid5(uuid.NAMESPACE_DNS, self.name)), "dc1", data.address(number))
        wiring = Wiring(settings, certificates)
        wiring.handlers.add(gossip_pb2_grpc.add_GossipServiceServicer_to_server, gossip)
        self._rng = random.Random(number)
        process = ProcessContext(
            settings=settings,
            reloader=Reloader(Loaded(settings, (), {}, {}, frozenset()), _unsupported, ServiceManager("")),
            identity=identity,
            wiring=wiring,
            stop=_unsupported,
            tokens=AgentTokens(acl, None),
            rng=self._rng,
        )
        with patch("rostra.agent.compose.views.ServersByGossip", _Servers):
            built = compose(process)
        assert built.views is not None
        assert isinstance(built.views.upstreams, _Servers)
        built.views.upstreams.stand_in = gossip
        self._parts, self._hub = built.services.parts, built.views.hub
        self.process = built.control.node.own
        self._reader = LimitedReader(self._hub, self._hub.callers, TOKEN.get)
        self._local = AgentClient(wiring.in_process)

    @property
    def is_ready(self) -> bool:
        return all(part.ready for part in self._parts)

    @property
    def server(self) -> str:
        """The address of its server, or empty."""
        return self._hub.health.stats()["views"]["upstream"]

    def has_heard(self, since_ms: int) -> bool:
        contact = self._hub.contact
        return contact.known_leader and contact.clock_ms >= since_ms

    async def run(self) -> None:
        for part in self._parts:
            await part.start()
        self.process.started.set()
        async with asyncio.TaskGroup() as tasks:
            for part in self._parts:
                tasks.create_task(part.run())

    async def watch(self, services: Sequence[str]) -> None:
        """Watches the services, and reads the first one, until cancelled."""
        self.seen = {name: {} for name in services}
        TOKEN.set(self._token)
        await asyncio.gather(self._keep_reading(services[0]), *map(self._watch, self.seen))

    async def change(self) -> None:
        """Its check begins or ends to fail."""
        self.status = HealthStatus.CRITICAL if self.status is HealthStatus.PASSING else HealthStatus.PASSING
        TOKEN.set(self._token)
        try:
            await self._local.update_ttl(CHECK, self.status, "")
        except RostraError as error:
            logging.getLogger().warning("the agent has not confirmed a change", extra={"reason": error})

    async def _watch(self, service: str) -> None:
        def take(reading: Reading) -> bool:
            self.seen[service] = {each.node.name: each.status for each in reading.views[0].values() if isinstance(each, ServiceInstance)}
            return False

        while True:
            try:
                await self._reader.wait((Topic(TopicKind.SERVICE, service),), Consistency.STALE, take, timeout_s=WAIT_S)
            except RostraError:
                await asyncio.sleep(1.0)

    async def _keep_reading(self, service: str) -> None:
        while True:
            await asyncio.sleep(self._rng.expovariate(1 / READ_EVERY_S))
            try:
                await self._reader.read((Topic(TopicKind.SERVICE, service),), Consistency.DEFAULT)
            except RostraError as error:
                logging.getLogger().warning("a read failed", extra={"reason": error})
                self.reads["failed"] += 1
            self.reads["all"] += 1


class Group(logging.Handler):
    """The agents of one process. The benchmark calls its coroutines through ``serve``. It counts what its agents log of troubles."""

    def __init__(self, servers: Sequence[str], directory: Path, tasks: asyncio.TaskGroup) -> None:
        super().__init__()
        self._gossip = Gossip(servers)  # type: ignore[abstract] # only what an agent calls by itself
        self._settings = client_settings(directory)
        self._certificates = ProcessCertificates(self._settings.tls)
        self._tasks = tasks
        self._agents: list[SimulatedAgent] = []
        self._warnings: Counter[str] = Counter()
        self._latest_s = 0.0
        tasks.create_task(self._keep_polling())

    def emit(self, record: logging.LogRecord) -> None:
        if (record.levelno >= logging.WARNING and not hasattr(record, "check")) or hasattr(record, "error"):
            self._warnings[f"{record.getMessage()}: {getattr(record, 'reason', getattr(record, 'error', ''))!s:.80}"] += 1

    async def _keep_polling(self) -> None:
        turns = itertools.count()
        while True:
            due = time.monotonic() + POLL_INTERVAL_S
            await asyncio.sleep(POLL_INTERVAL_S)
            self._latest_s = max(self._latest_s, time.monotonic() - due)
            for turn in itertools.islice(turns, min(DESCRIBED, len(self._agents))):
                self._agents[turn % len(self._agents)].process.describe()

    async def lateness_s(self) -> float:
        """The longest delay of this process's event loop since the last call."""
        latest_s, self._latest_s = self._latest_s, 0.0
        return latest_s

    async def start(self, numbers: range, population: int) -> None:
        """Returns at once; see ``registered``."""
        self._gossip.population = population
        shared = iter(numbers)
        for _ in range(STARTING):
            self._tasks.create_task(self._start(shared))

    async def _start(self, numbers: Iterator[int]) -> None:
        for number in numbers:
            agent = SimulatedAgent(number, self._settings, self._certificates, self._gossip)
            self._agents.append(agent)
            self._tasks.create_task(agent.run())
            while not agent.is_ready:  # noqa: ASYNC110
                await asyncio.sleep(POLL_INTERVAL_S)

    async def registered(self) -> int:
        disable_full_collections()
        return sum(agent.is_ready for agent in self._agents)

    async def servers(self) -> Counter[str]:
        """How many agents each server has; those without one count for the empty address."""
        return Counter(agent.server for agent in self._agents)

    async def unheard(self, since_ms: int) -> int:
        """How many agents have no report with a leader that was sent after this Unix time."""
        return sum(not agent.has_heard(since_ms) for agent in self._agents)

    async def start_watching(self) -> None:
        weights = [1 / rank for rank in range(1, min(SERVICES, self._gossip.population) + 1)]
        for agent in self._agents[::WATCHER_EVERY]:
            ranks = random.Random(agent.name).choices(range(len(weights)), weights, k=WATCHED)
            self._tasks.create_task(agent.watch([data.service(rank) for rank in ranks]))

    async def reads(self) -> Counter[str]:
        return sum((agent.reads for agent in self._agents if agent.seen), Counter())

    async def keep_changing(self, every_s: float) -> None:
        self._changing = self._tasks.create_task(self._keep_changing(every_s))

    async def _keep_changing(self, every_s: float) -> None:
        clock, rng = asyncio.get_running_loop().time, random.Random(self._agents[0].name)
        began = clock() + rng.random() * every_s
        for number in itertools.count():
            await asyncio.sleep(began + number * every_s - clock())
            self._tasks.create_task(rng.choice(self._agents).change())

    async def stop_changing(self) -> list[tuple[str, str, HealthStatus]]:
        """Returns the service, node and last status of each instance."""
        self._changing.cancel()
        await asyncio.sleep(0)  # the last change begins
        return [(agent.service, agent.name, agent.status) for agent in self._agents]

    async def outdated(self, expected: dict[str, dict[str, HealthStatus]]) -> int:
        """How many watches do not show the expected status on each node."""
        return sum(seen != expected.get(name, {}) for agent in self._agents for name, seen in agent.seen.items())

    async def report_failed(self, server: str) -> None:
        self._gossip.fail(server)

    async def troubles(self) -> Counter[str]:
        return self._warnings


def serve(pipe: Connection, servers: list[str], directory: Path, niceness: int) -> None:
    """Runs a ``Group`` until the process is killed. Each message has the name of a method and its arguments, and gets the result."""

    async def run() -> None:
        async with asyncio.TaskGroup() as tasks:
            group = Group(servers, directory, tasks)
            logging.getLogger().addHandler(group)
            logging.getLogger("rostra.views").setLevel(logging.DEBUG)
            while True:
                name, arguments = await asyncio.to_thread(pipe.recv)
                pipe.send(await getattr(group, name)(*arguments))

    os.nice(niceness)
    uvloop.run(run())
