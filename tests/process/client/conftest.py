"""An agent of rostra and one of Consul: every test of the client passes against both."""

from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack
from typing import Protocol

import pytest

from rostra.client import Client
from tests.support.consul import running_consul
from tests.support.ports import Ports

from ..harness.deployment import HOST, dev_agent

KINDS = ["rostra", pytest.param("consul", marks=pytest.mark.interop("consul"))]


class Server(Protocol):
    """An agent that forgets everything when it ends. It has the same address when it is started again."""

    http_address: str

    def start(self) -> None: ...

    def kill(self) -> None: ...


class Consul:
    """``consul agent -dev``."""

    def __init__(self) -> None:
        self._ports = Ports.free()
        self._running = ExitStack()
        self.http_address = f"{HOST}:{self._ports.http}"

    def start(self) -> None:
        self._running.enter_context(running_consul("-dev", node="real", ports=self._ports))

    def kill(self) -> None:
        self._running.close()


@pytest.fixture(scope="module", params=KINDS)
def server(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    directory = tmp_path_factory.mktemp(request.param)
    server: Server = Consul() if request.param == "consul" else dev_agent(directory)
    try:
        server.start()
        yield server
    finally:
        server.kill()


@pytest.fixture
async def client(server: Server) -> AsyncIterator[Client]:
    async with Client(server.http_address) as client:
        yield client
