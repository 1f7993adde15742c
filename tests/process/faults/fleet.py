"""Servers and clients of one datacenter, each on a host of its own, and what may be done to each of them."""

from __future__ import annotations

import contextlib
import json
import shutil
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

import httpx

from tests.support.waiting import eventually

from ..harness.hardware import Hardware
from ..harness.http import PLAIN, Json
from ..harness.lan import Host, Lan
from ..harness.program import Program
from . import access
from .etcd import Etcd
from .machine import Machine
from .services import FIRST_PORT, Services

DISK_BYTES: Final = 300_000_000
START_LIMIT_S: Final = 60.0
TIMING: Final = "performance { raft_multiplier = 1 }"
HTTP_PORT: Final = 8500
BALLAST: Final = "ballast"
APART: Final = ("gossip,local,dns,gateway", "consensus", "catalog")
"""The processes of a server whose roles run apart."""
SPARE: Final = "spare"
"""The host for a machine that does not belong to the cluster."""
INTRUDER_PORT: Final = 99


class Agent(Machine):
    """One node. ``name`` is that of the machine, and stays; ``node`` is the name in the cluster. ``flags`` is called at each start.
    ``apart`` are the roles of each process, if there are several."""

    def __init__(
        self, host: Host, program: Program | None, folder: Path, flags: Callable[[], Sequence[str]], apart: Sequence[str] = ()
    ) -> None:
        command = [
            "agent",
            f"-data-dir={folder / 'data'}",
            f"-client={host.client_address}",
            "-retry-interval=1s",
            f"-hcl={TIMING}",
            "-hcl=dns_config { compat { all_critical_nxdomain = false } }",  # so that NXDOMAIN always denies the service
        ]
        self.hardware = Hardware(folder / "hardware")
        super().__init__(host, self.hardware.under(host.program(program)), folder, command)
        self.node = host.name
        self.http = f"http://{host.client_address}:{HTTP_PORT}"
        self._flags = flags
        self._apart = apart
        self._fills = 0

    def commands(self) -> Mapping[str, Sequence[str]]:
        command = [*self._command, f"-node={self.node}", f"-bind={self.host.address}", *self._flags()]
        return {roles: [*command, f"-roles={roles}"] for roles in self._apart} or {"": command}

    def supervise(self) -> None:
        """A process may refuse to start on a full disk, and is started again when there is room. It must not end for any other reason."""
        ended = self._ended()
        for process in ended:
            code, output = process.wait(), process.output
            has_refused = "No space left" in output and not process.lines
            assert has_refused, f"{self.name} ended by itself with {code}:\n{output[-2000:]}"
        if ended and not self._fills:
            self.kill()
            self.start()

    @contextlib.contextmanager
    def disk_full(self) -> Iterator[None]:
        """No byte is left for anybody on entering."""
        self._fills += 1
        self._fill()
        yield
        self._fills -= 1
        if not self._fills:
            _resize(self.data, DISK_BYTES)
            (self.data / BALLAST).unlink()

    def _fill(self) -> None:
        """The disk shrinks first, because to write hundreds of MB takes seconds. If the data has just grown, it keeps its size."""
        _resize(self.data, min(DISK_BYTES, shutil.disk_usage(self.data).used + (1 << 20)), check=False)
        with (self.data / BALLAST).open("ab", buffering=0) as file, contextlib.suppress(OSError):
            while file.write(bytes(1 << 16)):
                pass

    def put_data_back(self) -> None:
        _resize(self.data, DISK_BYTES)
        super().put_data_back()
        if self._fills:
            self._fill()

    def operate(self, method: str, path: str, body: Json = None) -> httpx.Response:
        """A request of the operator, which must succeed."""
        answer = httpx.request(method, f"{self.http}{path}", json=body, headers=access.acting_as("operator"), timeout=30.0, **PLAIN)
        assert answer.status_code == 200, f"{path} at {self.name}: {answer.status_code} {answer.text}"
        return answer


class Fleet:
    """All of them; ``lan`` is what lies between. ``folder`` is theirs alone. ``program`` is their rostra, if not this one.

    The names of the hosts say what runs there: ``s1`` is a server, ``c1`` a client, ``e1`` a member of the etcd that has the log.
    ``SPARE`` is for intruders. With ``is_apart``, the roles of each server run in several processes.
    """

    def __init__(self, lan: Lan, folder: Path, program: Program | None = None, *, is_apart: bool = False, has_acl: bool = True) -> None:
        self.lan = lan
        self.has_acl = has_acl
        self._program = program
        self.folder = folder
        self.services = Services(lan.own_address)
        hosts = lan.hosts.values()
        servers = [host for host in hosts if host.name.startswith("s") and host.name != SPARE]
        self.etcd = Etcd([host for host in hosts if host.name.startswith("e")], folder)
        self.servers: list[Agent] = []
        for number, host in enumerate(servers):
            log = self.etcd.flags_of_server(number) if self.etcd.members else [f"-bootstrap-expect={len(servers)}"]
            self.servers.append(self._agent(host, host.name, ["-server", *log], APART if is_apart else ()))
        clients = [host for host in hosts if host.name.startswith("c")]
        self.clients = [self._agent(host, host.name, [self._instance(host.name, FIRST_PORT)]) for host in clients]
        self.services.deployed |= {f"{host.name}:{FIRST_PORT}" for host in clients}
        self.intruder: Agent | None = None
        """The last one."""
        self.all = [*self.servers, *self.clients]
        self.machines: Sequence[Machine] = [*self.all, *self.etcd.members]
        self.storage: Sequence[Machine] = [*self.servers, *self.etcd.members]

    def _agent(self, host: Host, owner: str, flags: Sequence[str], apart: Sequence[str] = ()) -> Agent:
        """It has the tokens of the machine ``owner``. Each start names the addresses that the servers have then."""

        def all_flags() -> list[str]:
            acl = [f"-hcl={access.settings_of(owner)}"] if self.has_acl else []
            return [*acl, *flags, *(f"-retry-join={server.host.address}" for server in self.servers)]

        return Agent(host, self._program, self.folder / host.name, all_flags, apart)

    def _instance(self, machine: str, port: int) -> str:
        """The flag that gives it to the agent."""
        file = self.folder / f"service-of-{machine}.json"
        file.write_text(json.dumps({"service": self.services.definition(machine, port)}))
        return f"-config-file={file}"

    @contextlib.contextmanager
    def intruding(self, original: Agent, node: str, *, is_clone: bool) -> Iterator[None]:
        """A second machine runs as ``node``, with the tokens of a client and an instance of its own. Its data folder is empty, or a
        copy."""
        self.intruder = intruder = self._agent(self.lan.hosts[SPARE], original.name, [self._instance(SPARE, INTRUDER_PORT)])
        intruder.node = node
        shutil.rmtree(intruder.data, ignore_errors=True)
        if is_clone:
            original.clone_to(intruder)
        intruder.start()
        yield
        intruder.kill()

    @property
    def living(self) -> list[Agent]:
        return [agent for agent in self.all if agent.is_on]

    @contextlib.contextmanager
    def running(self) -> Iterator[Fleet]:
        """Started on entering, with all tokens; ended on leaving, whatever state it is in. Every agent has a small disk of its own."""
        with contextlib.ExitStack() as stack:
            stack.enter_context(self.services.running())
            stack.enter_context(self.etcd.running())
            stack.callback(lambda: self.intruder and self.intruder.kill())
            for agent in self.all:
                agent.data.mkdir(parents=True)
                _mount(agent.data)
                stack.callback(_unmount, agent.data)
                stack.callback(agent.kill)
            for server in self.servers:
                server.start()
            first = self.servers[0]
            node = {"Node": access.PROGRAMS, "Address": "192.0.2.3"}
            eventually(lambda: first.operate("PUT", "/v1/catalog/register", node), START_LIMIT_S, "the operator can write")
            for path, body in access.first_requests(agent.name for agent in self.all) if self.has_acl else ():
                first.operate("PUT", path, body)
            for client in self.clients:
                client.start()
            yield self


def _mount(folder: Path) -> None:
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES},mode=0700", "tmpfs", str(folder)], check=True, timeout=60)


def _resize(folder: Path, size_bytes: int, *, check: bool = True) -> None:
    subprocess.run(["mount", "-o", f"remount,size={size_bytes}", str(folder)], check=check, timeout=60)


def _unmount(folder: Path) -> None:
    subprocess.run(["umount", "--lazy", str(folder)], check=False, timeout=60)
