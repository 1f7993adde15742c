"""An agent of rostra and one of Consul: every test of the client passes against both."""

from __future__ import annotations

import subprocess
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Protocol

import httpx
import pytest

from rostra.client import Client
from tests.support.ports import free_port
from tests.support.waiting import eventually

from ..harness.deployment import HOST, dev_agent
from ..harness.http import PLAIN

KINDS = ["rostra", pytest.param("consul", marks=pytest.mark.interop("consul"))]
PORTS = ("http", "dns", "grpc", "server", "serf-lan", "serf-wan")


class Server(Protocol):
    """An agent that forgets everything when it ends. It has the same address when it is started again."""

    http_address: str

    def start(self) -> None: ...

    def kill(self) -> None: ...


class Consul:
    """``consul agent -dev``."""

    def __init__(self, folder: Path) -> None:
        ports = {name: free_port(HOST) for name in PORTS}
        flags = [f"-{name}-port={port}" for name, port in ports.items()]
        self._command = ["consul", "agent", "-dev", "-node=real", f"-bind={HOST}", f"-client={HOST}", *flags]
        self._log = folder / "consul.log"
        self._process: subprocess.Popen[bytes] | None = None
        self.http_address = f"{HOST}:{ports['http']}"

    def start(self) -> None:
        with self._log.open("ab") as log:
            self._process = subprocess.Popen([*self._command, "-hcl=disable_update_check=true"], stdout=log, stderr=log)
        eventually(self._is_ready, 60.0, "Consul serves")

    def kill(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def _is_ready(self) -> bool:
        return "serfHealth" in httpx.get(f"http://{self.http_address}/v1/health/node/real?passing", timeout=1.0, **PLAIN).text


@pytest.fixture(scope="module", params=KINDS)
def server(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    folder = tmp_path_factory.mktemp(request.param)
    server: Server = Consul(folder) if request.param == "consul" else dev_agent(folder)
    try:
        server.start()
        yield server
    finally:
        server.kill()


@pytest.fixture
async def client(server: Server) -> AsyncIterator[Client]:
    async with Client(server.http_address) as client:
        yield client
