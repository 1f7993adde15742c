"""Machines on loopback addresses, which all use the same ports."""

from __future__ import annotations

import re
import shutil
import signal
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path

from cryptography import x509

from tests.process.harness.deployment import FAST
from tests.process.harness.http import Api
from tests.process.harness.names import Resolver
from tests.process.harness.program import prepared_rostra
from tests.process.harness.running import Running
from tests.support.ports import Ports, free_port
from tests.support.waiting import eventually

SOON_S = 60.0
QUICK = (*FAST, '-hcl=autopilot { server_stabilization_time = "1s" }')


class Machine:
    """A node with its data folder. ``output`` has all that its processes have ever printed."""

    def __init__(self, site: Site, number: int, name: str, host: str = "") -> None:
        self.name = name
        self.host = host or f"127.0.33.{number}"
        self.data = site.folder / str(number)
        self.api = Api(f"{self.host}:{site.ports.http}")
        self.dns = Resolver(self.host, site.ports.dns)
        self.processes: list[Running] = []
        self._site = site
        self._flags: Sequence[str] = ()

    def start(self, *flags: str, roles: Sequence[str] = ("agent",)) -> Machine:
        """Without flags, those of the last start."""
        site, self._flags = self._site, flags or self._flags
        own = (f"-node={self.name}", f"-bind={self.host}", f"-client={self.host}", f"-data-dir={self.data}")
        for role in roles:
            self.processes.append(Running(site.program, site.folder, [role, *own, *site.flags, *self._flags]))
        return self

    def refusal(self) -> str:
        """The line with which the process has ended."""
        assert self.processes[-1].wait(SOON_S) == 1, self.output
        return (self.processes[-1].errors or self.processes[-1].lines)[-1]

    def stop(self, number: signal.Signals) -> Machine:
        """Sends the signal to all its processes, and waits until they have exited with 0."""
        running = [process for process in self.processes if process.is_running]
        for process in running:
            process.send(number)
        assert {process.wait(SOON_S) for process in running} == {0}, self.output
        return self

    def kill(self) -> None:
        for process in self.processes:
            process.kill()

    def destroy(self) -> None:
        self.kill()
        shutil.rmtree(self.data)

    @property
    def output(self) -> str:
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

    def serves(self) -> Machine:
        """Waits until the agent has registered its node, and answers DNS, both with its own token."""
        self.api.act_for(self._site.token)

        def is_ready() -> bool:
            node = self.api.get(f"/v1/catalog/node/{self.name}").json()["Node"]
            return bool(node["Meta"]) and self.dns.addresses(f"{self.name}.node.consul") == [self.host]

        try:
            eventually(lambda: self.api.put("/v1/kv/serves").is_success and is_ready(), SOON_S, f"{self.name} serves")
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.output}") from None
        return self

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        environment = {"CONSUL_HTTP_ADDR": self.api.address, "CONSUL_HTTP_TOKEN": self._site.token}
        return self._site.program.run(self._site.folder, *words, env=environment)

    def cli(self, *words: str) -> str:
        done = self.run(*words)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def invite(self, **body: object) -> str:
        return str(eventually(lambda: self.api.put("/v1/acl/invitation", body).json()["Invitation"], SOON_S))

    def voters(self) -> set[str]:
        return {each["Node"] for each in self.api.get("/v1/operator/raft/configuration").json()["Servers"] if each["Voter"]}


class Site:
    """``flags`` are for every agent. ``token`` is the management token."""

    def __init__(self, folder: Path, *flags: str, ports: Ports | None = None) -> None:
        self.folder = folder
        self.program = prepared_rostra()
        self.ports = ports or Ports.free()
        self.admission_port = free_port()
        self.flags = [*self.ports.flags(), f"-admission-port={self.admission_port}", *QUICK, *flags]
        self.token = ""
        self.machines: list[Machine] = []

    def machine(self, name: str, host: str = "") -> Machine:
        self.machines.append(Machine(self, len(self.machines) + 1, name, host))
        return self.machines[-1]

    def first(self, name: str, *flags: str, roles: Sequence[str] = ("agent",)) -> Machine:
        """Begins a cluster."""
        first = self.machine(name).start("-server", "-init", *flags, roles=roles)
        self.token = first.admin_token
        return first.serves()


@contextmanager
def site_in(folder: Path, *flags: str, ports: Ports | None = None) -> Iterator[Site]:
    site = Site(folder, *flags, ports=ports)
    try:
        yield site
    finally:
        for machine in site.machines:
            machine.kill()
            (folder / f"{machine.host}.log").write_text(machine.output)
            machine.api.close()
