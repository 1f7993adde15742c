"""An instance from its registration to its end, with an agent that notes what it is asked."""

import asyncio
import json
import socket
import sys
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from rostra.client import Client, Service, sync
from rostra.client.serving.listening import process_sockets
from rostra.client.serving.presence import Presence
from rostra.client.serving.registration import Registration
from tests.support.waiting import until


class Agent:
    """Answers each request with an empty object, and knows its ``servers``."""

    def __init__(self, path: Path) -> None:
        self.address = f"unix://{path}"
        self.servers = ["127.0.0.1:8300"]
        self.services: dict[str, Any] = {}
        self.paths: list[str] = []

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            head = (await reader.readuntil(b"\r\n\r\n")).decode()
            path = head.split()[1].partition("?")[0]
            body = await reader.readexactly(int((head.partition("Content-Length:")[2] or "0").split()[0]))
            if path.endswith("/register"):
                self.services[json.loads(body)["ID"]] = json.loads(body)
            elif "/deregister/" in path:
                self.services.pop(path.rpartition("/")[2], None)
            self.paths.append(path)
            writer.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n" + json.dumps(self.servers if "peers" in path else {}).encode())
        except OSError, EOFError:  # the instance is leaving
            pass
        finally:
            writer.close()


@pytest.fixture
async def agent(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Agent]:
    path = tmp_path_factory.mktemp("a") / "s"
    agent = Agent(path)
    async with await asyncio.start_unix_server(agent.serve, path):
        yield agent


def begin(agent: Agent, service: str | Service, listening: Callable[[], Any], ttl: float = 10, **more: Any) -> Presence:
    return Presence(Registration.of(service, 0, ttl, Client(agent.address)), listening, **more)


async def end(presence: Presence) -> None:
    presence.leave(immediately=True)
    await until(presence.finished.done)


def listening_on(*hosts: str) -> Callable[[], Any]:
    return lambda: [SimpleNamespace(getsockname=lambda host=host: (host, 80)) for host in hosts]


@pytest.mark.parametrize("host", ["127.0.0.1", "::1", "::ffff:127.0.0.1"])
async def test_a_loopback_address_is_not_offered_to_other_machines(agent: Agent, caplog: pytest.LogCaptureFixture, host: str) -> None:
    agent.servers = ["127.0.0.1:8300", "[fd00::1]:8300"]
    presence = begin(agent, "web", listening_on(host))
    await until(lambda: presence.finished.done() or agent.services)
    assert agent.paths == ["/v1/status/peers"]
    assert "failed to register this process: service.address: other machines of the cluster cannot reach" in caplog.text


@pytest.mark.parametrize(
    ("given", "hosts", "servers", "registered"),
    [
        ("", ["127.0.0.1"], ["127.0.0.1:8300", "[::1]:8300"], "127.0.0.1"),
        ("127.0.0.1", ["127.0.0.1"], ["10.0.0.1:8300"], "127.0.0.1"),
        ("", ["127.0.0.1", "192.168.0.4"], ["10.0.0.1:8300"], "192.168.0.4"),
        ("", ["0.0.0.0"], [], ""),
    ],
)
async def test_a_reachable_or_given_address_is_registered(
    agent: Agent, given: str, hosts: list[str], servers: list[str], registered: str
) -> None:
    agent.servers = servers
    presence = begin(agent, Service("web", address=given), listening_on(*hosts))
    await until(lambda: agent.services)
    assert [each["Address"] for each in agent.services.values()] == [registered]
    await end(presence)


async def test_a_loopback_address_waits_until_the_servers_are_known(agent: Agent) -> None:
    agent.servers = []
    presence = begin(agent, "web", listening_on("127.0.0.1"), ttl=1)
    await until(lambda: len(agent.paths) >= 2)
    assert not agent.services
    agent.servers = ["127.0.0.1:8300"]
    await until(lambda: agent.services)
    await end(presence)


@pytest.mark.parametrize("system", ["darwin", "win32"])
async def test_other_systems_need_the_port_and_say_so(
    agent: Agent, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch, system: str
) -> None:
    monkeypatch.setattr("rostra.client.serving.listening.sys", type(sys)("sys"))
    monkeypatch.setattr("rostra.client.serving.listening.sys.platform", system, raising=False)
    await until(begin(agent, "web", process_sockets).finished.done)
    assert "service.port: only Linux tells" in caplog.text
    presence = begin(agent, Service("web", port=80), process_sockets)
    await until(lambda: [(each["Address"], each["Port"]) for each in agent.services.values()] == [("", 80)])
    await end(presence)


async def test_the_application_goes_on_using_the_client_that_it_has_given(agent: Agent) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        async with Client(agent.address) as client:
            presence = Presence(Registration.of("web", 0, 10, client), lambda: [server])
            await until(lambda: agent.services)
            await end(presence)
            assert await client.agent.services() == {}


def test_a_client_without_async_will_do() -> None:
    assert isinstance(Registration.of("web", 0, 10, sync.Client("unix:///nowhere")).client, Client)


async def test_the_instance_leaves_when_the_event_loop_of_its_application_is_closed(agent: Agent) -> None:
    loop = asyncio.new_event_loop()
    loop.close()
    with socket.create_server(("127.0.0.1", 0)) as server:
        await until(begin(agent, "web", lambda: [server], ttl=1, application=loop).finished.done)
    assert any("/deregister/" in path for path in agent.paths)


FORGETFUL = """
import socket, sys
sys.modules["grpc"] = None
from rostra.client.serving.grpc import registered

server = socket.create_server(("127.0.0.1", 0))
registered(None, "web").__enter__()
sys.stdin.read()
"""


@pytest.mark.ci
async def test_the_instance_leaves_at_the_end_of_the_process(agent: Agent) -> None:
    """No hook of a server has ended it. The module for gRPC does not import grpcio."""
    variables = {"CONSUL_HTTP_ADDR": agent.address}
    process = await asyncio.create_subprocess_exec(sys.executable, "-c", FORGETFUL, env=variables, stdin=asyncio.subprocess.PIPE)
    try:
        await until(lambda: "/v1/agent/services" in agent.paths)
    finally:
        await process.communicate(b"\n")
    assert process.returncode == 0
    await until(lambda: not agent.services)
