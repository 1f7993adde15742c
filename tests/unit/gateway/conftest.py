"""The gateway on a real socket, in front of the real catalog and of small services in place of the other roles."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from types import SimpleNamespace

import msgspec
import pytest

from rostra.common.model.authorities import Authorities
from rostra.common.role_clients.access import AccessClient
from rostra.common.role_clients.keys import KeyValueClient
from rostra.common.role_clients.links import LinkClient
from rostra.common.role_clients.maintenance import MaintenanceClient
from rostra.common.role_clients.queries import QueryClient
from rostra.common.role_clients.secrets import SecretsClient
from rostra.common.role_clients.sessions import SessionClient
from rostra.common.role_clients.topic_lists import TopicListClient
from rostra.gateway.api.base.upstreams import Backends
from rostra.gateway.metrics import REQUESTS
from rostra.gateway.role import GatewayRole
from rostra.gateway.settings import GatewaySettings

from .console_servicer import SmallConsole, SmallExplanations
from .real_catalog import CatalogHub
from .small_hub import (
    SmallAgent,
    SmallAutopilot,
    SmallClient,
    SmallCoordinates,
    SmallDatacenters,
    SmallDns,
    SmallEvents,
    SmallGossip,
    SmallRaft,
    SmallSnapshots,
)


@dataclass
class Response:
    """A response as it came; header names in lower case."""

    status: int
    headers: dict[str, str]
    body: bytes

    @property
    def text(self) -> str:
        return self.body.decode()

    @property
    def json(self) -> object:
        return msgspec.json.decode(self.body)

    @property
    def index(self) -> int:
        return int(self.headers["x-consul-index"])


class Connection:
    """A kept-alive HTTP connection, spoken manually."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader = reader
        self.writer = writer

    def send(self, method: str, target: str, body: bytes = b"", headers: dict[str, str] | None = None) -> None:
        lines = [f"{method} {target} HTTP/1.1", "Host: test", *(f"{name}: {value}" for name, value in (headers or {}).items())]
        if body:
            lines.append(f"Content-Length: {len(body)}")
        self.writer.write("\r\n".join([*lines, "", ""]).encode() + body)

    async def receive(self, *, head_only: bool = False) -> Response:
        head = (await self.reader.readuntil(b"\r\n\r\n")).decode("latin-1").split("\r\n")
        headers = {name.lower(): value for name, _, value in (line.partition(": ") for line in head[1:] if line)}
        if not head_only and headers.get("transfer-encoding") == "chunked":
            body = b"".join([chunk async for chunk in self._chunks()])
        else:
            body = b"" if head_only else await self.reader.readexactly(int(headers.get("content-length", "0")))
        return Response(int(head[0].split()[1]), headers, body)

    async def _chunks(self) -> AsyncIterator[bytes]:
        while size := int(await self.reader.readuntil(b"\r\n"), 16):
            yield (await self.reader.readexactly(size + 2))[:-2]
        await self.reader.readexactly(2)

    async def closed(self) -> bool:
        """Whether the other side ends the connection; what it still says is dropped."""
        with contextlib.suppress(ConnectionError):
            await self.reader.read()
        return True


def requests_shown(way: str) -> float:
    """By all gateways of this process so far. To collect the whole registry would take longer than most tests."""
    (family,) = REQUESTS.collect()
    return next(sample.value for sample in family.samples if sample.name == "rostra_gateway_requests_total" and sample.labels["way"] == way)


class World:
    """A gateway and what is behind it."""

    def __init__(self) -> None:
        self.hub = CatalogHub()
        self.agent = SmallAgent()
        self.gossip = SmallGossip()
        self.dns = SmallDns()
        self.raft_of_dc2 = SmallRaft(self.hub)
        self.raft = SmallRaft(self.hub, dc2=self.raft_of_dc2)
        self.datacenters = SmallDatacenters()
        self.autopilot = SmallAutopilot()
        self.snapshots = SmallSnapshots()
        self.coordinates = SmallCoordinates()
        self.events = SmallEvents()
        self.keys = KeyValueClient(self.hub.servers)
        self.maintenance = MaintenanceClient(self.hub.servers)
        self.secrets = SecretsClient(self.hub.servers)
        self.sessions = SessionClient(self.hub.servers)
        self.queries = QueryClient(self.hub.servers)
        self.console = SmallConsole()
        self.explanations = SmallExplanations()
        self.acl: AccessClient | None = None
        self.authorities: Callable[[], Authorities] | None = None
        self.drain_s = 0.0
        self._connections: list[Connection] = []
        self._shown = {way: requests_shown(way) for way in ("memo", "view", "catalog")}
        self.role: GatewayRole

    @property
    def blocked(self) -> int:
        """How many queries are parked."""
        return int(self.role.stats()["gateway"]["blocked_queries"])

    def answered_from(self, way: str) -> int:
        """Requests answered from the memo or from a view since this was made: what the listener has counted, and has shown already."""
        shown = requests_shown(way) - self._shown[way]
        return int(shown) + self.role.listener.served[way]

    async def start(self, settings: GatewaySettings | None = None) -> None:
        settings = settings or GatewaySettings()
        self.role = self.new_role(msgspec.structs.replace(settings, http_port=0, node_name="n1", drain_s=self.drain_s))
        await self.hub.start()
        await self.role.start()

    def new_role(self, settings: GatewaySettings) -> GatewayRole:
        """A gateway that is not started."""
        backends = Backends(
            reader=self.hub,
            writer=self.hub,
            agent=self.agent,
            gossip=self.gossip,
            raft=self.raft,
            dns=SimpleNamespace(query_for=self.dns.query_for, explain=self.explanations.explain),
            datacenters=self.datacenters,
            catalog=SmallClient(self.raft, self.autopilot, self.coordinates, self.events, self.gossip),
            snapshots=SmallClient(self.snapshots),
            events=self.events,
            keys=self.keys,
            lists=TopicListClient(self.hub.servers),
            maintenance=self.maintenance,
            secrets=self.secrets,
            links=LinkClient(self.hub.servers),
            sessions=self.sessions,
            queries=self.queries,
            console=self.console,
            acl=self.acl,
            authorities=self.authorities,
        )
        return GatewayRole(backends, settings)

    async def connect(self) -> Connection:
        host, _, port = self.role.addresses[0].rpartition(":")
        connection = Connection(*await asyncio.open_connection(host, int(port)))
        self._connections.append(connection)
        return connection

    async def ask(
        self, method: str, target: str, body: bytes | str = b"", headers: dict[str, str] | None = None, *, head_only: bool = False
    ) -> Response:
        """One request on a connection of its own."""
        connection = await self.connect()
        connection.send(method, target, body.encode() if isinstance(body, str) else body, headers)
        response = await asyncio.wait_for(connection.receive(head_only=head_only), 60)
        connection.writer.close()
        return response

    async def get(self, target: str, headers: dict[str, str] | None = None) -> Response:
        return await self.ask("GET", target, headers=headers)

    async def put(self, target: str, body: bytes | str = b"", headers: dict[str, str] | None = None) -> Response:
        return await self.ask("PUT", target, body, headers)

    async def stop(self) -> None:
        for connection in self._connections:
            connection.writer.close()
        await self.role.stop()
        await self.hub.stop()


@pytest.fixture
async def world() -> AsyncIterator[World]:
    """Started, with nothing in the catalog."""
    world = World()
    await world.start()
    yield world
    await world.stop()


@pytest.fixture
async def dc2(world: World) -> AsyncIterator[CatalogHub]:
    """The catalog of another datacenter, which that of ``world`` knows."""
    other = CatalogHub("dc2")
    await other.start()
    world.hub.connect("dc2", other)
    yield other
    await other.stop()
