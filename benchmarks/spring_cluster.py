"""The clusters of ``spring_failures.py``: three durable servers with TLS and ACLs, and the agent that the applications use."""

import json
import signal
import subprocess
from collections.abc import Generator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import httpx
from fleet_cluster import PORTS, START_S, agent_settings, make_certificates
from fleet_data import MANAGEMENT
from spring_page import CLIENT_AGENT, FIVE_PROCESSES, REPLICA

from tests.process.harness.deployment import FIVE
from tests.process.harness.http import Api
from tests.support.waiting import eventually

APPLICATION_RULES: Final = """
service "web" { policy = "write" }
service_prefix "" { policy = "read" }
node_prefix "" { policy = "read" }
"""


@dataclass
class Process:
    """A process that can be restarted. Its output is appended to ``log``."""

    command: Sequence[str]
    log: Path
    _running: subprocess.Popen[bytes] | None = field(default=None, init=False)

    @property
    def is_running(self) -> bool:
        return self._running is not None and self._running.poll() is None

    def start(self) -> None:
        with self.log.open("ab") as output:
            self._running = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def stop(self, number: signal.Signals) -> None:
        """Sends a signal, and waits until the process has exited."""
        if self._running is not None:
            self._running.send_signal(number)
            self._running.wait()

    def check(self) -> None:
        """Raises an error with the end of the log if the process has exited."""
        if not self.is_running:
            raise RuntimeError(f"{self.log.stem} has exited:\n{self.log.read_text()[-3000:]}")


@dataclass(frozen=True)
class Node:
    """The processes at one address. The last one serves HTTP."""

    host: str
    processes: list[Process]
    api: Api

    def read(self, target: str) -> Any:
        return self.send("GET", target).json()

    def send(self, method: str, target: str, body: object = None) -> httpx.Response:
        """Closes the connection afterwards, because an idle one delays the stop of an agent."""
        return self.api.ask(method, target, body, headers={"Connection": "close"}).raise_for_status()


@dataclass(frozen=True)
class Cluster:
    servers: list[Node]
    agent: Node
    """The node that the applications use: a client agent, a replica or one of the servers."""

    def leader(self) -> Node | None:
        host = self.agent.read("/v1/status/leader").partition(":")[0]
        return next((server for server in self.servers if server.host == host), None)

    def wait_until_healthy(self) -> None:
        """Waits for three voters whose nodes pass their checks. Afterwards, the applications' node is not the leader."""
        eventually(self._is_healthy, START_S, "the cluster is healthy")

    def restart_killed_servers(self) -> None:
        for server in self.servers:
            if not (process := server.processes[-1]).is_running:
                process.start()
        self.wait_until_healthy()

    def create_token(self) -> str:
        """Returns the secret of a new token for the applications."""
        self.agent.send("PUT", "/v1/acl/policy", {"Name": "web", "Rules": APPLICATION_RULES})
        return str(self.agent.send("PUT", "/v1/acl/token", {"Policies": [{"Name": "web"}]}).json()["SecretID"])

    def _is_healthy(self) -> bool:
        nodes = (*self.servers, self.agent)
        for node in nodes:
            for process in node.processes:
                process.check()
        for node in nodes:
            node.read("/v1/acl/token/self")
        if self.leader() is self.agent:
            self.agent.send("POST", "/v1/operator/raft/transfer-leader")
            return False
        voters = [server for server in self.agent.read("/v1/operator/raft/configuration")["Servers"] if server["Voter"]]
        return len(voters) == len(self.agent.read("/v1/health/service/consul?passing")) == len(self.servers)


@contextmanager
def running_cluster(command: Sequence[str], layout: str, directory: Path, network: str, raft_multiplier: int) -> Generator[Cluster]:
    """Runs rostra or Consul on the addresses ``network.1`` to ``network.4``."""
    hosts = [f"{network}.{number + 1}" for number in range(4)]
    make_certificates(directory)
    with ExitStack() as stack:

        def start(number: int, roles: Sequence[str], settings: Mapping[str, object]) -> Node:
            file = directory / f"{number}.json"
            file.write_text(json.dumps(settings))
            flags = [f"-config-file={file}", f"-node=agent-{number}", f"-bind={hosts[number]}", f"-client={hosts[number]}"]
            processes = [Process([*command, role, *flags], directory / f"{number}-{role}.log") for role in roles]
            for process in processes:
                stack.callback(process.stop, signal.SIGKILL)
                process.start()
            api = stack.enter_context(closing(Api(f"{hosts[number]}:{PORTS.http}")))
            api.act_for(MANAGEMENT)
            return Node(hosts[number], processes, api)

        *servers, client = (_settings(directory, number, hosts[:3], raft_multiplier) for number in range(4))
        if layout == REPLICA:  # a replica runs no checks, so the servers do
            runner = {"external_checks": {"enabled": True, "allow": [f"{network}.0/24"], "token": MANAGEMENT}}
            servers = [settings | runner for settings in servers]
        nodes = [start(number, ["agent"], servers[number]) for number in range(2)]
        if layout == FIVE_PROCESSES:
            nodes.append(agent := start(2, FIVE, servers[2] | {"full_gateway": True}))
        else:
            nodes.append(start(2, ["agent"], servers[2]))
            agent = start(3, ["agent"], client) if layout == CLIENT_AGENT else start(3, ["gateway"], _as_replica(client))
        cluster = Cluster(nodes, agent)
        cluster.wait_until_healthy()
        yield cluster


def _settings(directory: Path, number: int, servers: list[str], raft_multiplier: int) -> dict[str, object]:
    """There is no default token, so a request has only the permissions of its own."""
    return agent_settings(directory, number, servers, access=False) | {
        "acl": {"enabled": True, "default_policy": "deny", "tokens": {"master": MANAGEMENT, "agent": MANAGEMENT}},
        "datacenter": "dc1",
        "performance": {"raft_multiplier": raft_multiplier},
        "disable_update_check": True,
        "log_level": "info",
    }


def _as_replica(client: Mapping[str, Any]) -> dict[str, object]:
    kept = {key: value for key, value in client.items() if key not in ("data_dir", "retry_join", "retry_interval", "encrypt")}
    return kept | {"servers": client["retry_join"]}
