"""A real Consul and a gateway of ours, with the same catalog.

Consul's own node is copied, so that lists are of equal length; everything else both get from the same requests.
"""

import asyncio
import contextlib
import http.client
import json
import re
import socket
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from rostra.gateway.settings import GatewaySettings
from tests.support.consul import running_consul
from tests.unit.gateway.conftest import World
from tests.unit.gateway.small_hub import SmallDatacenters, SmallRaft

HOST = "127.0.0.61"


@dataclass(frozen=True)
class Response:
    """Status, headers (names in lower case) and body."""

    status: int
    headers: dict[str, str]
    body: bytes


@dataclass(frozen=True)
class Server:
    """An HTTP API."""

    host: str
    port: int

    def ask(self, method: str, target: str, body: str | bytes | None = None, headers: dict[str, str] | None = None) -> Response:
        connection = http.client.HTTPConnection(self.host, self.port, timeout=60)
        try:
            connection.request(method, target, body.encode() if isinstance(body, str) else body, headers or {})
            response = connection.getresponse()
            return Response(response.status, {name.lower(): value for name, value in response.getheaders()}, response.read())
        finally:
            connection.close()

    def say(self, request: bytes) -> tuple[list[int], bool]:
        """The statuses that raw bytes are answered with, and whether the connection stays: then it answers one more request."""
        with socket.create_connection((self.host, self.port), timeout=20) as connection, contextlib.suppress(ConnectionError):
            connection.sendall(request)
            last, answered = b"HTTP/1.1 404", b""
            heads = re.compile(rb"HTTP/1\.[01] (\d+) ")
            while chunk := connection.recv(65536):
                answered += chunk
                if len(heads.findall(answered)) >= request.count(b"HTTP/"):
                    break
            connection.sendall(b"GET /v1/last HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
            while chunk := connection.recv(65536):
                answered += chunk
        stays = answered.count(last) == 1
        return [int(status) for status in heads.findall(answered)][: -1 if stays else None], stays


@pytest.fixture(scope="module")
def consul() -> Iterator[Server]:
    """``consul agent -dev``."""
    with running_consul("-dev", host=HOST) as agent:
        yield Server(HOST, agent.ports.http)


class Gateway:
    """Our gateway, on a loop of its own in a thread."""

    def __init__(self) -> None:
        self.loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self.loop.run_forever)
        self._thread.start()
        self.world = self.run(self._started())
        host, _, port = self.world.role.addresses[0].rpartition(":")
        self.server = Server(host, int(port))

    async def _started(self) -> World:
        world = World()
        world.datacenters = SmallDatacenters(others=())
        world.raft = SmallRaft(world.hub)
        await world.start(GatewaySettings(pretty=True))
        return world

    def run(self, work: Any) -> Any:
        return asyncio.run_coroutine_threadsafe(work, self.loop).result(60)

    def stop(self) -> None:
        self.run(self.world.stop())
        self.loop.call_soon_threadsafe(self.loop.stop)
        self._thread.join()
        self.loop.close()


@pytest.fixture(scope="module")
def gateway(consul: Server) -> Iterator[Gateway]:
    """Ours, with Consul's own node in the catalog. Our gossip does not know that node, which must not make it critical."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("rostra.catalog.cluster.missing_nodes.INTERVAL_S", 86_400.0)
        gateway = Gateway()
        try:
            copy_node(consul, gateway.server)
            yield gateway
        finally:
            gateway.stop()


def copy_node(source: Server, target: Server) -> None:
    """Registers what ``source`` has under "n1" in ``target``."""
    shown = json.loads(source.ask("GET", "/v1/catalog/node/n1").body)
    checks = json.loads(source.ask("GET", "/v1/health/node/n1").body)
    node, services = shown["Node"], shown["Services"]
    for service in services.values():
        body = {
            "ID": node["ID"], "Node": node["Node"], "Address": node["Address"], "TaggedAddresses": node["TaggedAddresses"],
            "NodeMeta": node["Meta"], "Service": service, "Checks": checks,
        }  # fmt: skip
        response = target.ask("PUT", "/v1/catalog/register", json.dumps(body))
        assert response.status == 200, response.body
