"""Secure servers whose processes each have an address and a data directory."""

import json
import re

from tests.process.harness.machines import Machine, Site
from tests.support.ports import free_port


class SecureSplit:
    """``front`` runs gossip, and the roles that answer clients."""

    def __init__(self, site: Site, name: str) -> None:
        self.hosts = self.front, self.consensus, self.catalog = [site.machine(name) for _ in range(3)]
        self.port = free_port()
        self.key = site.directory / f"{self.front.host}.key"
        self.key.write_text(self.front.cli("node", "key"))
        self.flags: tuple[str, ...] = ()

    def start(self, *flags: str) -> SecureSplit:
        self.flags = (f"-node-key-file={self.key}", *flags)
        for host in self.hosts:
            self.start_on(host)
        return self

    def start_on(self, host: Machine) -> Machine:
        roles = dict(zip(self.hosts, ("gossip", "consensus", "catalog"), strict=True))
        listeners = [f"-{'grpc-addr' if each is host else role}={each.host}:{self.port}" for each, role in roles.items()]
        line = (*self.flags, f"-advertise={host.host}", *listeners)
        if host is self.front:
            return host.start(*line, "-server", "-roles=gossip,local,dns,gateway")
        return host.start(*line, roles=[roles[host]])


def init(site: Site, *catalogs: Machine) -> str:
    """Writes the directory ``secrets``. Returns the flag for a copy of its cluster.json, which no rotation changes."""
    servers = ",".join(f"{each.host}:{site.admission_port}" for each in catalogs)
    catalogs[0].cli("init", f"-servers={servers}", str(site.directory / "secrets"))
    load_token(site)
    (site.directory / "first.json").write_bytes((site.directory / "secrets" / "cluster.json").read_bytes())
    return f"-init-from={site.directory}/first.json"


def load_token(site: Site) -> None:
    site.token = re.findall("TOKEN=(.*)", (site.directory / "secrets" / "admin.env").read_text())[0]


def secrets_of(host: Machine) -> dict[str, object]:
    return dict(json.loads((host.data / "admission" / "secrets.json").read_text()))
