"""The machines of a cluster in one mode, each on a host of its own, and how they are set up."""

import contextlib
import json
import re
import shutil
from collections.abc import Generator, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from tests.support.waiting import eventually

from ..harness.defaults import SOON_S
from ..harness.lan import Host, Lan
from ..harness.program import Program, prepared_rostra
from . import access, external
from .access import FAR, PRIMARY
from .agent import Agent
from .etcd import Etcd
from .layouts import Replicas, SplitServer
from .machine import Machine
from .mode import Mode
from .services import FIRST_PORT, Services
from .subject import runs_other

SERVER_ROLES: Final = ("gossip", "consensus", "catalog", "local", "dns", "gateway")
CLIENT_ROLES: Final = ("gossip", "local", "dns", "gateway")
CLIENTS: Final = ("c1", "c2")
REPLICAS: Final = ("r1", "r2")
MEMBERS: Final = ("e1", "e2", "e3")
FAR_SERVER: Final = "far-server"
FAR_CLIENT: Final = "far-client"
SPARE: Final = "spare"
"""The host for a machine that does not belong to the cluster."""
INTRUDER_PORT: Final = 99


class Fleet:
    """``directory`` is theirs alone. ``program`` is their rostra, if not this one. Only an open datacenter can do without ``has_acl``."""

    def __init__(
        self,
        mode: Mode,
        directory: Path,
        program: Program | None = None,
        *,
        servers: int = 3,
        has_acl: bool = True,
        has_runners: bool = False,
        has_volumes: bool = False,
    ) -> None:
        self.mode = mode
        self.has_acl = has_acl
        self.has_runners = has_runners
        """Whether the clients check external nodes."""
        self.more_flags: list[str] = []
        """For each node that starts from now on."""
        self._has_volumes = has_volumes
        self._program = program
        self._directory = directory
        self._secrets = directory / "secrets"
        self._first_issuers: list[str] = []
        """The addresses that the invitations name."""
        names = [f"s{number}" for number in range(1, servers + 1)]
        members = MEMBERS if mode.engine == "etcd" else ()
        far = (FAR_SERVER, FAR_CLIENT) if mode.datacenters == 2 else ()
        replicas = REPLICAS if mode.has_replicas else ()
        self._kinds: dict[str, type[Agent]] = dict.fromkeys([*names, *CLIENTS, *far, SPARE], Agent) | dict.fromkeys(replicas, Replicas)
        if mode.is_split:
            self._kinds |= dict.fromkeys([*names, *far[:1]], SplitServer)
        self.lan = Lan([*(host for name, kind in self._kinds.items() for host in kind.host_names(name)), *members])
        self.services = Services(self.lan.own_address)
        self.services.deployed |= {f"{name}:{FIRST_PORT}" for name in CLIENTS}
        self.etcd = Etcd([self.lan.hosts[name] for name in members], directory, has_tls=mode.security == "secure")
        self.servers = [self._agent(name, name, is_server=True) for name in names]
        self.clients = [self._agent(name, name, is_server=False) for name in CLIENTS]
        self.all = [*self.servers, *self.clients]
        """The agents of the primary datacenter."""
        self.far = [self._agent(name, name, is_server=name == FAR_SERVER) for name in far]
        """The server and the client of the second datacenter."""
        self.replicas = [Replicas(self._hosts(name), program, directory, self._flags_of_replica) for name in replicas]
        self.serving = [*self.all, *self.replicas]
        """What answers HTTP and DNS in the primary datacenter."""
        self.nodes = [*self.all, *self.far]
        self.everywhere = [*self.serving, *self.far]
        self.machines: Sequence[Machine] = [*self.serving, *self.etcd.members]
        """What stands in the primary datacenter."""
        self.on_etcd = [*self.servers, *self.far[:1]] if members else []
        """The servers whose log is on etcd. The datacenters share one, each with its own prefix."""
        self.storage: Sequence[Machine] = [*(self.on_etcd or self.servers), *self.etcd.members]
        self.intruder: Agent | None = None
        """The last one."""

    @property
    def living(self) -> list[Agent]:
        """In the primary datacenter."""
        return [agent for agent in self.serving if agent.is_on]

    @contextlib.contextmanager
    def running(self) -> Generator[Fleet]:
        """Started on entering, with all tokens; ended on leaving, whatever state it is in."""
        with contextlib.ExitStack() as stack:
            stack.enter_context(self.lan.running())
            stack.enter_context(self.services.running())
            stack.enter_context(self.etcd.running())
            stack.callback(lambda: self.intruder and self.intruder.kill())
            for agent in self.nodes:
                stack.enter_context(agent.with_disk(as_volume=self._has_volumes))
            for pair in self.replicas:
                stack.callback(pair.kill)
            secret = self._init() if self.mode.security == "secure" else access.secret_of("operator")
            for server in self.servers:
                server.start()
            self._prepare(self.servers[0], secret)
            for agent in (*self.clients, *self.far, *self.replicas):
                agent.start()
            for agent in self.far:
                eventually(partial(agent.operate, "GET", "/v1/acl/token/self"), SOON_S, f"{agent.name} has the first copies")
            yield self

    @contextlib.contextmanager
    def intruding(self, original: Agent, node: str, *, is_clone: bool) -> Generator[None]:
        """A second machine runs as ``node``, with the tokens of a client and an instance of its own. Its data directory is empty, or a
        copy."""
        self.intruder = intruder = self._agent(SPARE, original.name, is_server=False)
        intruder.node = node
        shutil.rmtree(intruder.data, ignore_errors=True)
        if is_clone:
            original.clone_to(intruder)
        intruder.start()
        yield
        intruder.kill()

    def _init(self) -> str:
        """Runs ``rostra init``, and returns the secret of its management token."""
        self._first_issuers = self._issuers()
        self._run("init", *([f"-servers={','.join(self._first_issuers)}"] if self.mode.is_split else []), str(self._secrets))
        if self.mode.is_split:
            for server in self.servers:
                self._keep_secret(f"{server.name}.key", self._run("node", "key"))
        return str(re.findall(r"CONSUL_HTTP_TOKEN=['\"]?([\w-]+)", (self._secrets / "admin.env").read_text())[0])

    def _run(self, *arguments: str) -> str:
        """Runs a command of the operator, and returns what it prints."""
        done = (self._program or prepared_rostra()).run(self._directory / "operator", *arguments)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def _keep_secret(self, name: str, text: str) -> None:
        (self._secrets / name).touch(mode=0o600)
        (self._secrets / name).write_text(text)

    def _prepare(self, server: Agent, secret: str) -> None:
        """Writes what the load and the other agents need."""

        def register() -> object:
            for each in self.servers:
                each.supervise()
            return server.operate("PUT", "/v1/catalog/register", {"Node": access.PROGRAMS, "Address": "192.0.2.3"}, secret)

        eventually(register, SOON_S, "the operator can write")
        requests = list(access.requests_for_programs()) if self.has_acl else []
        if self.mode.security == "secure":
            requests += access.requests_for_operator()
        elif self.has_acl:
            requests += access.requests_for_agents({agent.name: FAR if agent.is_far else PRIMARY for agent in self.nodes})
        if self.has_runners:
            requests += external.requests(self.services)
        for path, body in requests:
            server.operate("PUT", path, body, secret)
        if self.replicas and self.mode.security == "secure":
            invite = partial(self._run, "invite", "-edge", "-ttl=never", f"-http-addr={server.http}", f"-token={secret}")
            self._keep_secret("edge.invite", eventually(invite, SOON_S, "the operator has an invitation for replicas"))

    def _hosts(self, machine: str) -> list[Host]:
        return [self.lan.hosts[name] for name in self._kinds[machine].host_names(machine)]

    def _issuers(self) -> list[str]:
        """Returns the addresses with an admission port, if the servers are split."""
        return [server.location_of("catalog").host.address for server in self.servers if self.mode.is_split]

    def _moved_issuers(self) -> list[str]:
        """Returns those that the invitations do not name. A new machine needs them as flags."""
        return [address for address in self._issuers() if address not in self._first_issuers] if self._first_issuers else []

    def _flags_of_replica(self) -> list[str]:
        """Returns flags with the present addresses of the servers."""
        addresses = [server.server_address for server in self.servers]
        if self.mode.security == "secure":
            addresses += self._moved_issuers()
            trust = [f"-invite-file={self._secrets / 'edge.invite'}"]
        else:
            trust = [f"-hcl={access.REPLICA_SETTINGS}"] if self.has_acl else []
        return [f"-servers={','.join(addresses)}", *trust]

    def _agent(self, name: str, owner: str, *, is_server: bool) -> Agent:
        """It has the tokens of the machine ``owner``. Each start names the addresses that the servers have then."""
        is_far = name in (FAR_SERVER, FAR_CLIENT)

        def flags() -> list[str]:
            here, there = (self.far[:1], self.servers) if is_far else (self.servers, self.far[:1])
            found = [f"-datacenter={FAR if is_far else PRIMARY}", *self._trust(owner, is_server=is_server, is_far=is_far)]
            found += self.more_flags
            found += [f"-retry-join={server.host.address}" for server in here]
            found += [f"-retry-join={address}" for address in self._moved_issuers() if name == SPARE]
            if self.has_runners and name in CLIENTS:
                found.append(f"-hcl={external.settings(self.lan.own_address)}")
            if not is_server:
                return found if is_far else [*found, self._instance(name)]
            found += ["-server", *(f"-retry-join-wan={server.host.address}" for server in there), "-retry-interval-wan=1s"]
            if self.mode.engine == "etcd":
                return [*found, *self.etcd.flags_of_server([server.name for server in here].index(name))]
            return [*found, f"-bootstrap-expect={len(here)}"]

        apart = () if self.mode.processes != 6 else SERVER_ROLES if is_server else CLIENT_ROLES
        program = self._program if runs_other(is_server=is_server) else None
        return self._kinds[name](self._hosts(name), program, self._directory, flags, apart, is_far=is_far)

    def _trust(self, owner: str, *, is_server: bool, is_far: bool) -> list[str]:
        """The flags for admission and access control."""
        if self.mode.security == "secure":
            backups = f"-backup-to={self._directory / owner / 'backups'}"  # the small disk has no room for them
            server = [f"-init-from={self._secrets / 'cluster.json'}", backups]
            server += [f"-node-key-file={self._secrets / owner}.key"] if self.mode.is_split else []
            return [*(server if is_server else [f"-invite-file={self._secrets / 'invite'}"]), f"-hcl={access.SECURE_SETTINGS}"]
        return [f"-hcl={access.settings_of(owner, is_far=is_far)}"] if self.has_acl else []

    def _instance(self, machine: str) -> str:
        """The flag that gives the machine its first instance of the service."""
        file = self._directory / f"service-of-{machine}.json"
        file.write_text(json.dumps({"service": self.services.definition(machine, INTRUDER_PORT if machine == SPARE else FIRST_PORT)}))
        return f"-config-file={file}"
