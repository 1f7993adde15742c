"""One node of rostra, whole in one process or in six, behind one interface: the same test code asks both."""

from collections.abc import Generator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import httpx

from tests.support.consul import running_consul
from tests.support.ports import Ports, free_port
from tests.support.pressure import stretched
from tests.support.waiting import eventually

from .defaults import SOON_S, STABLE_LEADER
from .http import PLAIN, Api
from .names import Resolver
from .program import Program, prepared_rostra
from .running import Running

ROLES: Final = ("gossip", "consensus", "catalog", "local", "dns", "gateway")
FIVE: Final = ("gossip", "consensus", "catalog", "dns", "gateway")
HOST: Final = "127.0.0.1"
TRUSTING: Final = "-hcl=gossip_lan { suspicion_mult = 600 } gossip_wan { suspicion_mult = 600 }"
"""For dev agents that join each other. Without it, a member that gets no CPU for 0.4 s has failed; with it, after a minute."""


class Deployment:
    """A node that is made of processes, by name in order of start, each with its arguments.

    ``directory`` holds home, scratch and working directory of the processes; ``data`` is the data directory where they have one;
    ``address`` is the node's in the cluster, ``client_host`` where its clients ask.
    """

    def __init__(
        self,
        directory: Path,
        node: str,
        ports: Ports,
        commands: Mapping[str, Sequence[str]],
        data: Path | None = None,
        address: str = HOST,
        client_host: str = HOST,
    ) -> None:
        self.directory = directory
        self.node = node
        self.address = address
        self.ports = ports
        self.data = data
        self.commands = commands
        self.program = prepared_rostra()
        self.http_address = f"{client_host}:{ports.http}"
        self.grpc_address = f"{client_host}:{ports.grpc}"
        self.api = Api(self.http_address)
        self.dns = Resolver(client_host, ports.dns)
        self.running: dict[str, Running] = {}
        self.metrics_ports = {name: free_port(HOST) for name in commands}

    @property
    def only(self) -> Running:
        """The process of an agent."""
        (process,) = self.running.values()
        return process

    @property
    def output(self) -> str:
        return "\n".join(f"--- {name}\n{process.output}" for name, process in self.running.items())

    def start(self, within_s: float = SOON_S) -> None:
        """Starts every process that does not run, and waits until the node answers as a whole."""
        for name in self.commands:
            if not self.is_running(name):
                self.start_one(name)
        self.wait_until_ready(within_s)

    def is_running(self, name: str) -> bool:
        return name in self.running and self.running[name].is_running

    def start_one(self, name: str) -> Running:
        """Starts one process without waiting for anything."""
        metrics = f"-metrics-addr={HOST}:{self.metrics_ports[name]}"
        self.running[name] = Running(self.program, self.directory, [*self.commands[name], metrics])
        return self.running[name]

    def bring_back(self, name: str) -> None:
        """Starts one process and returns when it serves: what others are promised of a restart is counted from here."""
        self.start_one(name)
        self.wait_until_live(name)

    def wait_until_live(self, name: str) -> None:
        """Until a process serves."""
        eventually(lambda: self.is_running(name) and self._health(name, "live"), SOON_S, f"{name} serves")

    def is_ready(self, name: str) -> bool:
        return self._health(name, "ready")

    def wait_until_ready(self, within_s: float = SOON_S) -> None:
        """Until the node is in the catalog, passing, with its service, over HTTP and DNS alike, and every process says that it is ready.

        The leader puts the node into the catalog, its agent adds the metadata: who reads in between sees the node change once more.
        """
        try:
            eventually(self._is_ready, within_s, "the node serves and is in its own catalog")
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.output}") from None

    def assert_alive(self) -> None:
        """No process has ended by itself."""
        for name, process in self.running.items():
            assert process.is_running, f"{name} ended:\n{process.output}"

    def kill(self) -> None:
        """Ends every process at once, the last started first; returns when nothing is left."""
        for process in reversed(self.running.values()):
            process.kill()

    def stop(self) -> None:
        """The end of it."""
        self.kill()
        self.api.close()

    def cli(self, *arguments: str) -> str:
        """Standard output of a client command, which must succeed."""
        done = self.program.run(
            self.directory, *arguments, env={"CONSUL_HTTP_ADDR": self.http_address, "CONSUL_HTTP_TOKEN": self.api.token}
        )
        assert done.returncode == 0, f"{arguments}: exit code {done.returncode}: {done.stdout}{done.stderr}"
        return done.stdout

    def _is_ready(self) -> bool:
        self.assert_running_or_say_why()
        services = self.api.get("/v1/catalog/services").json()
        checks = self.api.get(f"/v1/health/node/{self.node}").json()
        return (
            "consul" in services
            and ("serfHealth", "passing") in [(check["CheckID"], check["Status"]) for check in checks]
            and self.dns.addresses(f"{self.node}.node.consul", within_s=0.5) == [self.address]
            and all(self.is_ready(name) for name in self.running)
        )

    def _health(self, name: str, probe: str) -> bool:
        """What the process says of itself: ``live`` or ``ready``."""
        url = f"http://{HOST}:{self.metrics_ports[name]}/health/{probe}"
        return httpx.get(url, timeout=stretched(1.0), **PLAIN).status_code == httpx.codes.OK

    def assert_running_or_say_why(self) -> None:
        """Ends the wait at once when a process has ended: it will not come back by itself."""
        for name, process in self.running.items():
            if not process.is_running:
                raise RuntimeError(f"{name} ended:\n{process.output}")


def dev_agent(directory: Path, *flags: str, node: str = "solo", token: str = "") -> Deployment:
    """``rostra agent -dev`` with every port given. ``token`` is for the requests of the deployment itself."""
    ports = Ports.free()
    deployment = Deployment(directory, node, ports, {"agent": ["agent", "-dev", f"-node={node}", *ports.flags(), *flags]})
    deployment.api.act_for(token)
    return deployment


@contextmanager
def dev_services(directory, program: Program | None = None, node="laptop"):
    """The five ``rostra ROLE -dev`` commands, not started yet. They keep their default ports, on a loopback address of their own."""
    host = "127.83.{}.{}".format(*divmod(free_port(), 256))
    ports = Ports(http=8500, dns=8600, grpc=8502, server=8300, serf_lan=8301, serf_wan=8302)
    services = Deployment(directory, node, ports, {role: [role, "-dev"] for role in reversed(FIVE)}, address=host, client_host=host)
    program = program or services.program
    with TemporaryDirectory(dir="/tmp") as scratch:  # short enough for socket paths
        variables = {"ROSTRA_BIND_ADDR": host, "ROSTRA_CLIENT_ADDR": host, "ROSTRA_NODE_NAME": node, "TMPDIR": scratch}
        services.program = replace(program, environment={**program.environment, **variables})
        services.data = Path(scratch)
        try:
            yield services
        finally:
            services.stop()


@contextmanager
def dev_consul(directory: Path, *flags: str, node: str = "solo") -> Generator[Deployment]:
    """``consul agent -dev``, for tests that ask it as they ask ``dev_agent``: by ``api`` and ``dns``."""
    with running_consul("-dev", *flags, node=node) as agent:
        deployment = Deployment(directory, node, agent.ports, {})
        try:
            yield deployment
        finally:
            deployment.stop()


def durable_agent(directory: Path, *flags: str, node: str = "kept", bind: str = HOST) -> Deployment:
    """``rostra agent -server -bootstrap`` on a data directory of its own."""
    ports = Ports.free()
    data = directory / "data"
    command = [
        "agent",
        "-server",
        "-bootstrap",
        f"-data-dir={data}",
        f"-bind={bind}",
        f"-node={node}",
        STABLE_LEADER,
        *ports.flags(),
        *flags,
    ]
    return Deployment(directory, node, ports, {"agent": command}, data, bind)


def core_and_edge(directory: Path, node: str = "core") -> Deployment:
    """Four roles in one process; dns and gateway in another that keeps nothing and reaches the first by TCP."""
    ports = Ports.free()
    data = directory / "data"
    listener = f"{HOST}:{free_port(HOST)}"
    core = ["agent", "-server", "-bootstrap", "-roles=gossip,consensus,catalog,local", f"-data-dir={data}", f"-bind={HOST}",
            f"-node={node}", f"-grpc-addr={listener}", STABLE_LEADER, *ports.flags("server", "serf_lan", "serf_wan")]  # fmt: skip
    edge = ["agent", "-roles=dns,gateway", *(f"-{role}={listener}" for role in ("gossip", "catalog", "local")),
            *ports.flags("http", "dns", "grpc")]  # fmt: skip
    return Deployment(directory, node, ports, {"core": core, "edge": edge}, data)


def six_processes(directory: Path, *shared: str, node: str = "split", token: str = "") -> Deployment:
    """The six roles, each manually, meeting at the sockets in their data directory. All get the flags ``shared``."""
    ports = Ports.free()
    data = directory / "data"

    def upstreams(*roles: str) -> list[str]:
        return [f"-{role}=unix:{data}/{role}.sock" for role in roles]

    begins = [] if "-init" in shared else ["-bootstrap"]
    flags = {
        "gossip": ["-server", *begins, f"-node={node}", f"-bind={HOST}", *ports.flags("serf_lan", "serf_wan", "server")],
        "consensus": [*begins, f"-bind={HOST}", STABLE_LEADER, *ports.flags("server"), *upstreams("gossip")],
        "catalog": upstreams("gossip", "consensus"),
        "local": [*ports.flags("server"), *upstreams("gossip", "catalog")],
        "dns": [*ports.flags("dns"), *upstreams("gossip", "catalog")],
        "gateway": [*ports.flags("http", "grpc"), *upstreams("gossip", "catalog", "local")],
    }
    deployment = Deployment(directory, node, ports, {role: [role, f"-data-dir={data}", *flags[role], *shared] for role in ROLES}, data)
    if token:
        deployment.api.act_for(token)
    return deployment
