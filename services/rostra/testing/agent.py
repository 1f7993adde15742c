"""An agent process for a test: starts and stops it, calls its HTTP API, and injects faults."""

import json
import os
import shlex
import shutil
import signal
import socket
import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from http import HTTPStatus
from pathlib import Path
from typing import Final, Protocol

from rostra.common.system import has_address, temporary_socket
from rostra.testing.addresses import SHARED_HOST, Ports, reserved_ports
from rostra.testing.requests import Answer, send_request
from rostra.testing.service import Service
lazy from rostra.client.sync import Client
lazy from rostra.testing.forked import Forked
lazy from rostra.testing.spawned import Spawned

START_LIMIT_S: Final = 30.0
EXIT_TIMEOUT_S: Final = 20.0
_FAULT_TIMEOUT_S: Final = 10.0
_POLL_INTERVAL_S: Final = 0.05
_MESSAGE_MAX: Final = 4096

type Endpoint = tuple[str, int]
"""Address and port."""


class Fork(Protocol):
    """Starts an agent in ``directory``. ``standard`` are the file descriptors of its standard input, output and error."""

    def __call__(
        self, directory: Path, arguments: Sequence[str], variables: Mapping[str, str], standard: Sequence[int]
    ) -> Forked | Spawned: ...


class AgentFailed(Exception):
    """An agent failed to start, or exited unexpectedly. The message includes its output."""


class Agent:
    """A running agent with an address, a log and a catalog of its own.

    ``name``: its node name. ``host``: its address. ``ports``: ``http``, ``dns``, ``grpc`` and others. ``token``: what the requests of this
    object carry, if access control is on.
    """

    def __init__(self, fork: Fork, folder: Path, name: str, host: str, flags: Sequence[str], token: str = "") -> None:
        """Starts the agent, and does not wait for it. Tests use the fixture ``rostra_agent``."""
        self.name = name
        self._reservation = ExitStack()
        self._sockets = ExitStack()
        # Without an address of its own, the agent shares one with other agents, so its ports must be reserved.
        if has_address(host):
            self.ports = Ports.free(host)
        else:
            host = SHARED_HOST
            self.ports = self._reservation.enter_context(reserved_ports())
        self.host = host
        self.token = token
        self._fork = fork
        self._directory = folder
        self._client: Client | None = None
        self._faults: dict[tuple[str, ...], Mapping[str, object]] = {}
        """The last fault command of each kind, to be sent again after a restart."""
        self._log = folder / "log"
        self._arguments = ["agent", f"-node={name}", f"-bind={host}", f"-client={host}", *self.ports.flags(), *flags]
        folder.mkdir()
        self._launch()

    def __repr__(self) -> str:
        return f"<rostra agent {self.name} at {self.url}>"

    @property
    def url(self) -> str:
        """The HTTP API: ``http://HOST:PORT``."""
        return f"http://{self.http_address}"

    @property
    def http_address(self) -> str:
        """The HTTP API: ``HOST:PORT``."""
        return f"{self.host}:{self.ports.http}"

    @property
    def environment(self) -> Mapping[str, str]:
        """Variables with which rostra's and Consul's commands, and most client libraries, find this agent."""
        found = {"CONSUL_HTTP_ADDR": self.http_address, "CONSUL_GRPC_ADDR": f"{self.host}:{self.ports.grpc}"}
        return {**found, "CONSUL_HTTP_TOKEN": self.token} if self.token else found

    @property
    def client(self) -> Client:
        """A client of this agent, for tests without async. In others: ``async with rostra.client.Client(agent.url) as client``."""
        if self._client is None:
            self._client = Client(self.url, token=self.token)
        return self._client

    @property
    def log(self) -> str:
        """Everything that the agent has written so far."""
        return self._log.read_text(encoding="utf-8", errors="backslashreplace")

    @property
    def pid(self) -> int:
        return self._process.pid

    @property
    def is_running(self) -> bool:
        return self._process.poll() is None

    def request(self, method: str, path: str, body: object = None) -> Answer:
        """Sends a request to the HTTP API, with ``body`` as JSON. Returns the response, regardless of its status."""
        return send_request((self.host, self.ports.http), method, path, body, token=self.token)

    def add_service(
        self,
        name: str,
        *,
        port: int = 0,
        address: str = "",
        instance: str = "",
        tags: Sequence[str] = (),
        meta: Mapping[str, str] | None = None,
    ) -> Service:
        """Registers a healthy instance, and returns when it can be found. The test controls its health from then on. ``instance`` is its
        ID, by default ``name``."""
        fields = {"Port": port, "Address": address, "Tags": list(tags), "Meta": dict(meta or {})}
        return Service(self.request, name, instance or name, fields)

    def set_clock(self, ahead_s: float) -> None:
        """Makes the agent's wall clock jump: it is then ``ahead_s`` seconds ahead of this machine's clock, or behind it if negative.

        Applications should see no immediate effect. The agent measures elapsed time with another clock, so sessions, locks, TTL checks,
        blocking queries and the leader are unaffected. Timestamps follow the wall clock: a token expires at its expiration time, and the
        log has the new time. The catalog's own time never goes back, and certificates are checked by this machine's clock.
        """
        self._inject_fault({"clock_s": ahead_s})

    def set_network(self, datagrams: Sequence[Endpoint], connections: Sequence[Endpoint]) -> None:
        """Makes the agent lose all datagrams and connections to these endpoints. Tests use ``Cluster.cut``."""
        self._inject_fault({"datagrams": datagrams, "connections": connections})

    def stop(self) -> None:
        """Stops the agent as a service manager does, with SIGTERM."""
        self._signal_and_wait(signal.SIGTERM)

    def kill(self) -> None:
        """Kills the agent immediately, to simulate a crash."""
        self._signal_and_wait(signal.SIGKILL)

    def restart(self) -> None:
        """Kills the agent, and starts it again at the same address. An agent of ``rostra_agent`` has then forgotten everything, so the
        application under test must register again. The members of a cluster keep their data. Clock and network stay as they were."""
        self.kill()
        self._launch()
        for fault in tuple(self._faults.values()):
            self._inject_fault(fault)
        self.wait_until_ready()

    def assert_unharmed(self) -> None:
        """Raises ``AgentFailed`` if the agent has exited without being stopped by the test."""
        if not self._was_stopped and (code := self._process.poll()) is not None:
            raise AgentFailed(f"the agent {self.name} has ended by itself with exit code {code}:\n{self.log}")

    def close(self) -> None:
        """Stops the agent without waiting, and deletes its files."""
        if self._client is not None:
            self._client.close()
        self._disconnect()
        self._reservation.close()
        shutil.rmtree(self._directory, ignore_errors=True)

    def wait_until_ready(self, servers: int = 1) -> None:
        """Returns when the agent serves and finds ``servers`` healthy servers in its catalog. Raises ``AgentFailed`` if it does not."""
        deadline = time.monotonic() + START_LIMIT_S
        self._wait_until_serving(deadline)
        index = 0
        while True:
            response = self.request("GET", f"/v1/health/service/consul?passing&index={index}&wait=1s")
            if response.status == HTTPStatus.OK and len(response.value) >= servers:
                return
            if not self.token and self.request("GET", "/v1/acl/token/self").text != "ACL support disabled":
                return  # access control hides the servers
            index = response.index
            self._raise_if_failed(deadline, f"its catalog does not list {servers} healthy servers")

    def _wait_until_serving(self, deadline: float) -> None:
        """Reads the agent's systemd status notifications, until all its roles serve."""
        status = ""
        while True:
            try:
                lines = self._notify_socket.recv(_MESSAGE_MAX).decode().splitlines()
            except TimeoutError:
                lines = []
            status = next((line.removeprefix("STATUS=") for line in lines if line.startswith("STATUS=")), status)
            if status.startswith("Serving"):
                return
            self._raise_if_failed(deadline, status)

    def _raise_if_failed(self, deadline: float, status: str) -> None:
        if (code := self._process.poll()) is not None:
            raise AgentFailed(f"rostra {shlex.join(self._arguments)}\nterminated with exit code {code}:\n{self.log}")
        if time.monotonic() > deadline:
            raise AgentFailed(f"the agent {self.name} was not ready within {START_LIMIT_S:.0f} s: {status}\n{self.log}")

    def _launch(self) -> None:
        self._was_stopped = False
        self._notify_socket = self._sockets.enter_context(temporary_socket(socket.SOCK_DGRAM))
        self._notify_socket.settimeout(_POLL_INTERVAL_S)
        self._fault_socket, theirs = socket.socketpair()
        self._sockets.enter_context(self._fault_socket)
        self._fault_socket.settimeout(_FAULT_TIMEOUT_S)
        variables = {"NOTIFY_SOCKET": os.fsdecode(self._notify_socket.getsockname()).replace("\0", "@")}
        try:
            with theirs, self._log.open("ab") as log:
                self._process = self._fork(self._directory, self._arguments, variables, (theirs.fileno(), log.fileno(), log.fileno()))
        except AgentFailed:
            self._sockets.close()
            raise

    def _inject_fault(self, fault: Mapping[str, object]) -> None:
        """Sends a fault command (see ``faults``), and waits until the agent has applied it. A stopped agent gets it when it restarts."""
        self._faults[tuple(fault)] = fault
        if self.is_running:
            self._fault_socket.sendall(json.dumps(fault).encode() + b"\n")
            self._fault_socket.recv(_MESSAGE_MAX)

    def _signal_and_wait(self, number: signal.Signals) -> None:
        self._was_stopped = True
        self._process.send_signal(number)
        self._process.wait(EXIT_TIMEOUT_S)
        self._disconnect()

    def _disconnect(self) -> None:
        self._process.close()
        self._sockets.close()
