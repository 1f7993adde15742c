"""Servers whose address and program may be others each time they start; their directory stays."""

import signal
from collections.abc import Sequence
from pathlib import Path

from tests.support.ports import Ports
from tests.support.waiting import eventually

from ..harness.defaults import STABLE_LEADER
from ..harness.http import Api
from ..harness.program import Program, prepared_rostra
from ..harness.running import Running

START_LIMIT_S = 60.0
STOP_LIMIT_S = 30.0


class Server:
    """One of them, or a client agent. ``host`` is where it is now, or was last. ``token`` is for the requests of the test."""

    def __init__(
        self, directory: Path, name: str, host: str, ports: Ports, flags: Sequence[str], *, token: str = "", is_client: bool = False
    ) -> None:
        self.name = name
        self.host = host
        self.ports = ports
        self._directory = directory
        self._flags = [*flags, f"-node={name}", f"-data-dir={directory / 'data'}", STABLE_LEADER, "-retry-interval=1s", "-serf-wan-port=-1"]
        if not is_client:
            self._flags.append("-server")
        self.api = Api(f"{host}:{ports.http}")
        self.api.act_for(token)
        self.process: Running | None = None
        self.program: Program | None = None

    @property
    def http(self) -> str:
        return f"{self.host}:{self.ports.http}"

    @property
    def raft(self) -> str:
        """Its address among servers."""
        return f"{self.host}:{self.ports.server}"

    def start(self, peers: Sequence[Server], program: Program | None = None, host: str = "") -> None:
        """Starts it, perhaps at another address; ``peers`` are the addresses that it is given."""
        if host:
            self.api.close()
            token = self.api.token
            self.host, self.api = host, Api(f"{host}:{self.ports.http}")
            self.api.act_for(token)
        joined = [f"-retry-join={peer.host}:{peer.ports.serf_lan}" for peer in peers]
        at = [f"-bind={self.host}", f"-client={self.host}", *self.ports.flags("http", "dns", "grpc", "server", "serf_lan")]
        self.program = program or prepared_rostra()
        self.process = Running(self.program, self._directory, ["agent", *self._flags, *at, *joined])

    def stop(self) -> str:
        """As an operator does: SIGTERM, and its end. What it said."""
        assert self.process is not None
        self.process.send(signal.SIGTERM)
        assert self.process.wait(STOP_LIMIT_S) == 0, self.process.output
        return self.process.output

    def kill(self) -> None:
        if self.process is not None:
            self.process.kill()
        self.api.close()

    def serves(self) -> bool:
        """Whether it answers a linearizable read, with itself among the members of the catalog at its address."""
        response = self.api.get(f"/v1/catalog/node/{self.name}").json()
        return bool(response) and response["Node"]["Address"] == self.host

    def wait_until_serving(self) -> None:
        eventually(self.serves, START_LIMIT_S, f"{self.name} serves at {self.host}")


def agreed_leader(servers: Sequence[Server]) -> str:
    """The name of the leader on which all agree, or nothing."""
    named = {server.api.get("/v1/status/leader").json() for server in servers}
    return next((server.name for server in servers if named == {server.raft}), "")
