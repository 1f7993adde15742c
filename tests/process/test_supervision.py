"""The notifications to a service manager (systemd's protocol), by real processes and a socket of ours."""

import signal
import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.ports import Ports
from tests.support.waiting import eventually

from .harness.defaults import STABLE_LEADER
from .harness.deployment import HOST
from .harness.http import Api
from .harness.names import Resolver
from .harness.program import this_rostra
from .harness.running import Running

pytestmark = pytest.mark.process

WATCHDOG_S = 1.0


class Manager:
    """The other end of ``NOTIFY_SOCKET``."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.heard: list[dict[str, str]] = []
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.bind(str(path))
        self._socket.setblocking(False)

    def hears(self, name: str, begins: str = "", *, after: int = 0) -> int:
        """Waits for a message whose ``name`` begins so, not among the first ``after``. Returns how many have come up to it."""

        def found() -> int:
            self._listen()
            positions = (position for position, message in enumerate(self.heard[after:], after + 1) if name in message)
            return next((position for position in positions if self.heard[position - 1][name].startswith(begins)), 0)

        return eventually(found, 60.0, f"{name}={begins} is told")

    def status_at_ready(self) -> str:
        return self.heard[self.hears("READY") - 1]["STATUS"]

    def _listen(self) -> None:
        try:
            while True:
                data = self._socket.recv(4096).decode()
                self.heard.append(dict(line.split("=", 1) for line in data.splitlines()))
        except BlockingIOError:
            return

    def close(self) -> None:
        self._socket.close()


@pytest.fixture
def manager(tmp_path: Path) -> Iterator[Manager]:
    manager = Manager(tmp_path / "notify")
    yield manager
    manager.close()


def start(manager: Manager, directory: Path, *arguments: str) -> Running:
    environment = {"NOTIFY_SOCKET": str(manager.path), "WATCHDOG_USEC": str(int(WATCHDOG_S * 1e6))}
    program = this_rostra()
    return Running(replace(program, environment={**program.environment, **environment}), directory, arguments)


def test_an_agent_says_when_it_serves_reloads_and_stops(manager: Manager, tmp_path: Path) -> None:
    file = tmp_path / "agent.hcl"
    file.write_text('log_level = "INFO"\n')
    ports = Ports.free()
    command = ["agent", "-server", "-bootstrap", f"-data-dir={tmp_path}/data", f"-bind={HOST}", f"-config-file={file}", STABLE_LEADER]
    agent = start(manager, tmp_path, *command, *ports.flags())
    try:
        manager.hears("READY")
        socket.create_connection((HOST, ports.http), timeout=30.0).close()
        position = manager.hears("STATUS", "Serving")
        with socket.create_connection((HOST, ports.http), timeout=30.0) as client:
            client.sendall(b"GET /v1/status/leader HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
            assert f":{ports.server}".encode() in client.makefile("rb").read(), "an agent that serves has a leader and answers"
        assert manager.heard[position - 1]["STATUS"].endswith(": gossip, consensus, catalog, dns, gateway, local")
        alive = manager.hears("WATCHDOG")
        manager.hears("WATCHDOG", after=alive)
        agent.send(signal.SIGHUP)
        position = manager.hears("RELOADING", after=position)
        assert 0 < int(manager.heard[position - 1]["MONOTONIC_USEC"]) <= time.clock_gettime_ns(time.CLOCK_MONOTONIC) // 1000
        position = manager.hears("READY", after=position)
        agent.send(signal.SIGTERM)
        manager.hears("STOPPING", after=position)
        assert agent.wait() == 0
    finally:
        agent.kill()


def test_a_server_alone_is_ready_and_its_status_follows_the_quorum(manager: Manager, tmp_path: Path) -> None:
    ports = Ports.free()
    flags = ["agent", "-server", "-bootstrap-expect=2", f"-bind={HOST}", STABLE_LEADER]
    with ExitStack() as stack:
        stack.callback(start(manager, tmp_path, *flags, "-node=a", f"-data-dir={tmp_path}/a", *ports.flags()).kill)
        assert "consensus" in manager.status_at_ready()
        assert stack.enter_context(closing(Api(f"{HOST}:{ports.http}"))).get("/v1/status/leader").json() == ""
        join = f"-retry-join={HOST}:{ports.serf_lan}"
        other = Running(this_rostra(), tmp_path, [*flags, "-node=b", f"-data-dir={tmp_path}/b", join, *Ports.free().flags()])
        stack.callback(other.kill)
        position = manager.hears("STATUS", "Serving a in dc1")
        other.kill()
        manager.hears("STATUS", "Waiting for consensus", after=position)


def test_a_client_without_servers_is_ready(manager: Manager, tmp_path: Path) -> None:
    ports = Ports.free()
    agent = start(manager, tmp_path, "agent", f"-data-dir={tmp_path}/data", f"-bind={HOST}", *ports.flags())
    try:
        assert "servers" in manager.status_at_ready()
        socket.create_connection((HOST, ports.http), timeout=30.0).close()
    finally:
        agent.kill()


@pytest.mark.parametrize(("command", "awaited"), [("agent", "admission to the cluster"), ("dns", "gossip")])
def test_a_process_that_waits_without_ports_is_ready(manager: Manager, tmp_path: Path, command: str, awaited: str) -> None:
    flags = [f"-data-dir={tmp_path}/data", f"-bind={HOST}", *Ports.free().flags()]
    if command == "agent":
        assert this_rostra().run(tmp_path, "init", f"-servers={HOST}:{Ports.free().server}", "secrets").returncode == 0
        flags.append(f"-invite-file={tmp_path}/work/secrets/invite")
    process = start(manager, tmp_path, command, *flags)
    try:
        assert manager.status_at_ready() == f"Waiting for {awaited}"
        manager.hears("WATCHDOG", after=manager.hears("READY"))
        process.send(signal.SIGTERM)
        assert process.wait() == 0
    finally:
        process.kill()


def test_a_spare_process_is_ready_only_when_it_serves(manager: Manager, tmp_path: Path) -> None:
    """The first process is stopped as soon as the spare one is ready."""
    ports = Ports.free()
    flags = ["-server", "-bootstrap", "-node=a", f"-data-dir={tmp_path}/data", f"-bind={HOST}", STABLE_LEADER, *ports.flags()]
    with ExitStack() as stack:
        stack.callback(Running(this_rostra(), tmp_path, ["agent", "-roles=gossip,consensus,catalog,local", *flags]).kill)
        first_manager = stack.enter_context(closing(Manager(tmp_path / "first")))
        first = start(first_manager, tmp_path, "dns", *flags)
        stack.callback(first.kill)
        first_manager.hears("STATUS", "Serving")
        resolver = Resolver(HOST, ports.dns)
        eventually(lambda: resolver.addresses("a.node.consul"), 60.0, "the node is in DNS")
        stack.callback(start(manager, tmp_path, "dns", *flags).kill)
        assert manager.status_at_ready().startswith("Serving")
        first.send(signal.SIGTERM)
        for _ in range(50):
            assert resolver.addresses("a.node.consul") == [HOST]
        assert first.wait() == 0
        assert resolver.addresses("a.node.consul") == [HOST]


def test_a_role_alone_is_a_service_too(manager: Manager, tmp_path: Path) -> None:
    ports = Ports.free()
    flags = ["-server", "-bootstrap", f"-bind={HOST}", *ports.flags("serf_lan", "serf_wan", "server")]
    role = start(manager, tmp_path, "gossip", f"-data-dir={tmp_path}/data", *flags)
    try:
        assert manager.heard[manager.hears("STATUS", "Serving") - 1]["STATUS"].endswith(": gossip")
        role.send(signal.SIGINT)
        manager.hears("STOPPING")
        assert role.wait() == 0
    finally:
        role.kill()


@pytest.mark.ci
def test_local_is_no_failed_unit_if_the_gateway_runs_it(manager, tmp_path):
    command = ("local", "-full-gateway", f"-data-dir={tmp_path}/data")
    assert start(manager, tmp_path, *command).wait() == 0
    assert manager.status_at_ready().startswith("Not needed: with full_gateway")
    assert this_rostra().run(tmp_path, *command).returncode == 1
    assert start(manager, tmp_path, "local", "-http-port=x").wait() == 1
