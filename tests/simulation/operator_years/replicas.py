"""Replicas of DNS and the gateway: the product's admission and renewal, without the roles that answer."""

import asyncio
from pathlib import Path

from rostra.agent.admission.renewal import Renewal
from rostra.agent.admission.startup import ensure_admitted
from rostra.agent.tls.certificates import ProcessCertificates
from rostra.common.model.identity import Identity
from rostra.common.role_clients.gossip import Members
from rostra.config import load
from rostra.config.addresses.machine import InterfaceAddress
from rostra.config.addresses.machine import Machine as Host
from rostra.errors import Unavailable

from .site import POLL_INTERVAL_S, Machine


class Replica(Machine):
    """One run of ``rostra dns -servers``. The site does not list it, because nothing calls it."""

    def __init__(self, site, servers, invitation):
        number = next(site.numbers)
        super().__init__(site, f"r{number}", f"10.1.{number // 250}.{number % 250 + 1}")
        self.arguments = ["-servers", ",".join(servers), "-invite-file", str(invitation), "-data-dir", str(self.directory)]
        self.reaches_server_port = True
        self.may_exit = False
        """The operator has done something that can end its record."""

    def start(self):
        self.agent = _Process(self)
        self.spawn(self.agent.run())


class _Process:
    """It also stands in for the watch of a server's gossip, which needs mutual TLS and a record, as port 8300 does."""

    def __init__(self, machine):
        self.machine = machine
        self.is_started = False

    async def run(self):
        machine = self.machine
        host = Host(machine.name, (InterfaceAddress("eth0", machine.address, 16),), "eth0")
        loaded = load(machine.arguments, {}, machine=host, role="dns")
        machine.name, machine.data = loaded.settings.identity.node_name, Path(loaded.settings.server.data_dir)
        await ensure_admitted(loaded)
        settings = load(machine.arguments, {}, machine=host, role="dns").settings
        self.identity = Identity(machine.name, "", "dc1", machine.address, machine.address, False)
        self._certificates = ProcessCertificates(settings.tls)
        self.is_started = True
        await Renewal(settings, self.identity, self._certificates, self, str).run()

    @property
    def material(self):
        return self._certificates.internal_rpc.material

    async def watch_members(self):
        server, reported = next(filter(self._can_watch, self.machine.site.agents()), None), None
        while server is not None and self._can_watch(server):
            if reported != (reported := tuple(server.gossip.members.values())):
                yield Members(reported, True)
            await asyncio.sleep(POLL_INTERVAL_S)
        raise Unavailable("no server can be watched")

    def _can_watch(self, server):
        if not self.machine.reaches_server_port:
            return False
        is_serving = server.catalog is not None and server.machine.agent is server and self.machine.agent is self
        return is_serving and self.machine.connects_to(server.machine) and server.state.access.member(self.machine.name) is not None
