"""A cluster of ``rostra init`` with clients, and tokens from ``rostra grant -program``: what a program meets by the guide."""

import re
from collections.abc import Generator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from tests.process.harness.machines import Machine, Site, site_in
from tests.support.ports import Ports


class Grant(NamedTuple):
    """``settings`` are the printed lines for the program's configuration, with the token filled in."""

    token: str
    settings: str
    file: Path


class SecureCluster:
    """Starts the servers and one client. The ``api`` of each machine has the management token."""

    def __init__(self, site: Site, servers: int, client_host: str) -> None:
        self.site = site
        self.servers: Sequence[Machine] = [site.machine(f"server-{number + 1}") for number in range(servers)]
        secrets = site.directory / "secrets"
        self.servers[0].cli("init", *(f"-servers={each.host}:{site.admission_port}" for each in self.servers), str(secrets))
        site.token = _token_in(secrets / "admin.env")
        for server in self.servers:
            server.start(f"-init-from={secrets}/cluster.json", f"-bootstrap-expect={servers}")
        for server in self.servers:
            server.serves()
        self.client = self.add_client("client-1", host=client_host)

    def add_client(self, name: str, *flags: str, host: str = "") -> Machine:
        """Returns when it serves."""
        return self.site.machine(name, host=host).start(f"-invite={self.servers[0].invite()}", *flags).serves()

    def grant(self, program: str, *flags: str, name: str = "") -> Grant:
        """Runs ``rostra grant -program``. The settings name the first client."""
        name = name or program
        printed = self.client.cli("grant", name, "-program", program, f"-addr=http://{self.client.api.address}", *flags)
        file = self.site.directory / "work" / f"{name}.env"
        token = _token_in(file)
        assert token not in printed
        return Grant(token, re.sub(r"\bTOKEN\b", token, printed.split("\n\n", 2)[2]), file)


@contextmanager
def secure_cluster(
    directory: Path, *flags: str, servers: int = 1, client_host: str = "", ports: Ports | None = None
) -> Generator[SecureCluster]:
    """``flags`` are for every agent. The agents' logs are added to whatever goes wrong."""
    with site_in(directory, *flags, ports=ports) as site:
        try:
            yield SecureCluster(site, servers, client_host)
        except BaseException as error:
            for machine in site.machines:
                error.add_note(f"--- {machine.name}\n{machine.output[-4000:]}")
            raise


def _token_in(file: Path) -> str:
    return str(re.findall("TOKEN=(.*)", file.read_text())[0])
