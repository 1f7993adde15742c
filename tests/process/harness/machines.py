"""Agents that a test configures and starts individually. Each has its own address, and all use the same ports."""

import re
import shutil
import signal
import subprocess
from collections.abc import Generator, Sequence
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path

from cryptography import x509

from tests.support.ports import Ports, free_port
from tests.support.waiting import eventually

from .defaults import QUICK_PROMOTION, SOON_S, STABLE_LEADER
from .http import Api
from .lan import Lan
from .names import Resolver
from .program import Program, prepared_rostra
from .running import Running

DEFAULT_PORTS = Ports(http=8500, dns=8600, grpc=8502, server=8300, serf_lan=8301, serf_wan=8302)
STATUSES = {0: "none", 1: "alive", 2: "leaving", 3: "left", 4: "failed"}


class Machine:
    """A node whose data directory and flags outlive its processes."""

    def __init__(self, site: Site, name: str, host: str, data: Path, flags: Sequence[str] = ()) -> None:
        self.site = site
        self.name = name
        self.data = data
        self.ports = site.ports
        self.flags = list(flags)
        self.program: Program | None = None
        """Replaces the site's program for this agent."""
        self.processes: list[Running] = []
        """Every process that was started, in order."""
        self._use_address(host)

    def _use_address(self, host: str) -> None:
        self.host = host
        self.client_host = self.site.lan.hosts[self.name].client_address if self.site.lan else host
        self.http = f"{self.client_host}:{self.ports.http}"
        self.grpc = f"{self.client_host}:{self.ports.grpc}"
        self.lan = f"{host}:{self.ports.serf_lan}"
        self.wan = f"{host}:{self.ports.serf_wan}"
        self.api = Api(self.http)
        self.dns = Resolver(self.client_host, self.ports.dns)

    def move_to(self, host: str) -> None:
        """Sets the address for the next start."""
        self.api.close()
        self._use_address(host)

    def start(self, *flags: str, roles: Sequence[str] = ("agent",), program: Program | None = None) -> Machine:
        """Starts a process for each role, without waiting. ``flags`` and ``program`` replace the earlier ones."""
        site = self.site
        self.flags = list(flags or self.flags)
        self.program = program or self.program
        program = self.program or site.program
        if site.lan:
            program = site.lan.hosts[self.name].program(program)
        own = (f"-node={self.name}", f"-bind={self.host}", f"-client={self.client_host}", f"-data-dir={self.data}")
        for role in roles:
            self.processes.append(Running(program, site.directory, [role, *own, *site.flags, *self.flags]))
        return self

    def stop(self, number: signal.Signals = signal.SIGTERM) -> Machine:
        """Sends the signal to all its processes, and waits until they have exited with 0."""
        running = [process for process in self.processes if process.is_running]
        for process in running:
            process.send(number)
        assert {process.wait(SOON_S) for process in running} == {0}, self.output
        return self

    def pause(self) -> None:
        self.process.send(signal.SIGSTOP)

    def resume(self) -> None:
        self.process.send(signal.SIGCONT)

    def kill(self) -> None:
        for process in self.processes:
            process.kill()

    def destroy(self) -> None:
        self.kill()
        shutil.rmtree(self.data)

    def refusal(self) -> str:
        """The line with which the process has ended."""
        assert self.process.wait(SOON_S) == 1, self.output
        return (self.process.errors or self.process.lines)[-1]

    @property
    def process(self) -> Running:
        """The newest process."""
        return self.processes[-1]

    @property
    def is_up(self) -> bool:
        return bool(self.processes) and self.process.is_running

    @property
    def output(self) -> str:
        """The output of all processes, including earlier ones."""
        return "\n".join(process.output for process in self.processes)

    @property
    def certificate(self) -> x509.Certificate:
        return x509.load_pem_x509_certificate((self.data / "admission" / "node.pem").read_bytes())

    @property
    def valid_until(self) -> datetime:
        return self.certificate.not_valid_after_utc

    @property
    def admin_token(self) -> str:
        return eventually(lambda: re.findall("TOKEN=(.*)", (self.data / "admin.env").read_text())[0], SOON_S)

    def responds(self) -> Machine:
        """Waits for the HTTP API, which needs no leader."""
        eventually(lambda: self.is_up and self.api.get("/v1/agent/self").is_success, SOON_S, f"{self.name} responds")
        return self

    def serves(self) -> Machine:
        """Waits until the agent has registered its node and answers DNS, both with its own token, and the leader has added its check."""
        self.api.act_for(self.site.token)

        def is_ready() -> bool:
            node = self.api.get(f"/v1/catalog/node/{self.name}").json()["Node"]
            has_check = "serfHealth" in self.api.get(f"/v1/health/node/{self.name}").text
            return bool(node["Meta"]) and has_check and self.dns.addresses(f"{self.name}.node.consul") == [self.host]

        try:
            eventually(lambda: self.api.put("/v1/kv/serves").is_success and is_ready(), SOON_S, f"{self.name} serves")
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.output}") from None
        return self

    def sees(self, *, wan: bool = False, within_s: float = SOON_S, **statuses: str | None) -> None:
        """Waits until each member has its status; None means unknown. Two underscores in a name stand for a dot."""
        wanted = {name.replace("__", "."): status for name, status in statuses.items()}

        def is_so() -> bool:
            members = self.members(wan=wan)
            return all(members.get(name) == status for name, status in wanted.items())

        eventually(is_so, within_s, f"{self.name} sees {wanted}")

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Runs an operator's command against this agent."""
        site = self.site
        environment = {"CONSUL_HTTP_ADDR": self.api.address, "CONSUL_HTTP_TOKEN": site.token, **site.environment}
        return site.program.run(site.directory, *words, env=environment)

    def cli(self, *words: str) -> str:
        """Returns the standard output of a command that must succeed."""
        done = self.run(*words)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def invite(self, **body: object) -> str:
        return str(eventually(lambda: self.api.put("/v1/acl/invitation", body).json()["Invitation"], SOON_S))

    def members(self, *, wan: bool = False) -> dict[str, str]:
        """Returns the gossip status of each member, by name."""
        found = self.api.get(f"/v1/agent/members{'?wan=1' if wan else ''}").json()
        return {member["Name"]: STATUSES[member["Status"]] for member in found}

    def leader(self) -> str:
        """Returns the leader's address as this agent knows it, or an empty string."""
        return str(self.api.get("/v1/status/leader", within_s=1.0).json())

    def voters(self) -> set[str]:
        return {each["Node"] for each in self.api.get("/v1/operator/raft/configuration").json()["Servers"] if each["Voter"]}


class Site:
    """The machines of one test, on the loopback ``network`` or in the namespaces of ``lan``. As a context manager, it kills them."""

    def __init__(self, directory: Path, *flags: str, network: str = "127.0.33", ports: Ports | None = None, lan: Lan | None = None) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self.directory = directory
        self.network = network
        self.lan = lan
        self.program = prepared_rostra()
        self.ports = DEFAULT_PORTS if lan else ports or Ports.free()
        self.admission_port = 8303
        self.flags = [*(() if lan else self.ports.flags()), STABLE_LEADER, *flags]
        """The flags of every agent."""
        self.token = ""
        """The management token."""
        self.environment: dict[str, str] = {}
        """Further variables for the operator's commands."""
        self.machines: list[Machine] = []

    def __enter__(self) -> Site:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def __getitem__(self, name: str) -> Machine:
        return next(machine for machine in self.machines if machine.name == name)

    @property
    def up(self) -> list[Machine]:
        return [machine for machine in self.machines if machine.is_up]

    @property
    def output(self) -> str:
        return "\n".join(f"--- {machine.name}\n{machine.output}" for machine in self.machines)

    def machine(self, name: str, *flags: str, host: str = "") -> Machine:
        """Adds a machine without starting it."""
        number = len(self.machines) + 1
        self.machines.append(Machine(self, name, host or f"{self.network}.{number}", self.directory / str(number), flags))
        return self.machines[-1]

    def agent(self, name: str, *flags: str, host: str = "") -> Machine:
        """Adds a machine, starts it, and waits until it responds."""
        return self.machine(name, *flags, host=host).start().responds()

    def server(self, name: str, *flags: str) -> Machine:
        """Bootstraps an open cluster."""
        return self.agent(name, "-server", "-bootstrap", *flags)

    def first(self, name: str, *flags: str, roles: Sequence[str] = ("agent",)) -> Machine:
        """Bootstraps a secure cluster."""
        first = self.machine(name).start("-server", "-init", *flags, roles=roles)
        self.token = first.admin_token
        return first.serves()

    def start(self) -> None:
        """Starts every machine that is down, and waits for a leader."""
        for machine in self.machines:
            if not machine.is_up:
                machine.start()
        self.wait_for_leader()

    def wait_for_leader(self, within_s: float = SOON_S) -> Machine:
        """Returns the leader once all running agents agree on it. Fails immediately if an agent has crashed."""
        return eventually(self._agreed_leader, within_s, "every agent names the same leader")

    def _agreed_leader(self) -> Machine:
        for machine in self.machines:
            if machine.processes and not machine.is_up and machine.process.wait() not in (0, -signal.SIGKILL):
                raise RuntimeError(f"{machine.name} ended:\n{machine.process.output}")
        named = {machine.name: machine.leader() for machine in self.up}
        leader = next((machine for machine in self.up if set(named.values()) == {f"{machine.host}:{self.ports.server}"}), None)
        assert leader is not None, f"they name {named}"
        return leader

    def wait_for_voters(self, count: int, within_s: float = SOON_S) -> None:
        eventually(lambda: all(len(machine.api.get("/v1/status/peers").json()) == count for machine in self.up), within_s, "voters")

    def stop(self) -> None:
        """Kills all processes, and saves their output in the site's directory."""
        for machine in self.machines:
            machine.kill()
            (self.directory / f"{machine.data.name}-{machine.host}.log").write_text(machine.output)
            machine.api.close()


def site_in(directory: Path, *flags: str, ports: Ports | None = None) -> Site:
    """Returns an empty site with a free admission port, for a secure cluster."""
    port = free_port()
    site = Site(directory, f"-admission-port={port}", QUICK_PROMOTION, *flags, ports=ports)
    site.admission_port = port
    return site


@contextmanager
def site_on_lan(directory: Path, names: Sequence[str]) -> Generator[Site]:
    """Yields a site with a machine for each name, in a network namespace of its own. It needs root."""
    long_hold = '-hcl=performance { rpc_hold_timeout = "25s" }'
    with Lan(names).running() as lan, Site(directory, QUICK_PROMOTION, long_hold, lan=lan) as site:
        for host in lan.hosts.values():
            site.machine(host.name, host=host.address)
        yield site


def servers_in(
    directory: Path,
    count: int = 3,
    flags: Sequence[str] = (),
    first_host: int = 31,
    *,
    network: str = "127.0.0",
    program: Program | None = None,
) -> Site:
    """Returns a site whose servers ``s1``, ``s2``, ... form a cluster once they start. ``program`` can be Consul."""
    without_wan = "-serf-wan-port=-1"  # leaving that pool would take each server 5 s more
    site = Site(directory, "-retry-interval=1s", without_wan, *flags, network=network)
    site.program = program or site.program
    hosts = [f"{network}.{first_host + number}" for number in range(count)]
    for number, host in enumerate(hosts, 1):
        join = [f"-retry-join={other}:{site.ports.serf_lan}" for other in hosts if other != host]
        site.machine(f"s{number}", "-server", f"-bootstrap-expect={count}", *join, host=host)
    return site


@contextmanager
def started(site: Site) -> Generator[Site]:
    """Runs all machines of the site, with a leader. Adds their output to any error."""
    with site:
        try:
            site.start()
            yield site
        except BaseException as error:
            error.add_note(site.output)
            raise
