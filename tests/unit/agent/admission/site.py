"""A server's catalog, ``AdmissionHandler`` and admission port, and nodes that enter and report there. Only consensus and gossip are
fakes."""

import asyncio
import uuid
from collections.abc import AsyncGenerator, Sequence
from contextlib import asynccontextmanager
from datetime import timedelta
from pathlib import Path

from msgspec.structs import replace

from rostra.agent.admission.environment import Environment
from rostra.agent.admission.exchange import send_request
from rostra.agent.admission.gossip_view import GossipView
from rostra.agent.admission.handler import AdmissionHandler
from rostra.agent.admission.keys import NodeKeys
from rostra.agent.admission.port import AdmissionPort
from rostra.agent.admission.reporter import Reporter
from rostra.agent.admission.startup import ensure_admitted, new_cluster_secrets
from rostra.agent.compose.admission import admission_settings
from rostra.agent.tls.certificates import ProcessCertificates
from rostra.agent.tls.connector import CertificateNames
from rostra.agent.tls.contexts import server_context
from rostra.agent.tls.material import utc_now
from rostra.catalog.authorization.access_control import AccessSettings
from rostra.common.admission.cluster_file import ClusterFile, FirstTokens
from rostra.common.model.access import Invitation
from rostra.common.role_clients.secrets import SecretsClient
from rostra.config import load
from tests.support.ports import free_port

from ...catalog.acl.acl_catalog import check_rules, start
from ...catalog.conftest import IDENTITY, stop
from ...catalog.discovery.membership import Servers
from ...catalog.helpers import member

NAMES = CertificateNames.of("dc1", "consul")


def new_file(cluster_secrets=None) -> ClusterFile:
    return ClusterFile("dc1", (), cluster_secrets or new_cluster_secrets("consul."), FirstTokens(*(str(uuid.uuid4()) for _ in range(3))))


class Node:
    """It stands in for its own gossip: ``gossip_keys`` has what that was given. Its clock is ``ahead``."""

    def __init__(self, site: Site, name: str) -> None:
        self.name = name
        self.data = site.directory / name
        self.ahead = timedelta()
        self.ask = send_request
        self.gossip_keys: tuple[bytes, ...] = ()
        self._flags = [f"-node={name}", "-bind=127.0.0.1", f"-data-dir={self.data}", f"-admission-port={site.port}"]

    async def start(self, *flags: str) -> Node:
        """Does what the agent does before its roles run."""
        line = [*self._flags, "-retry-join=127.0.0.1", *flags]
        self.environment = Environment(lambda: utc_now() + self.ahead, lambda *arguments: self.ask(*arguments))
        await ensure_admitted(load(line, {}), None, self.environment)
        self.settings = settings = load(line, {}).settings
        self.keys = NodeKeys(settings)
        self.identity = replace(IDENTITY, name=self.name, address="127.0.0.1", server=settings.server.enabled)
        self.certificates = ProcessCertificates(settings.tls, self.environment.date)
        self.own = self.certificates.internal_rpc
        view, load_files = GossipView("dc1"), self.certificates.follow
        self.reporter = Reporter(settings, self.identity, self.own, self, view, load_files, None, self.environment)
        return self

    async def begin(self, file: ClusterFile) -> Node:
        (path := self.data.with_suffix(".json")).write_text(file.text)
        return await self.start(f"-init-from={path}", "-bootstrap-expect=1")

    async def set_keys(self, keys: Sequence[bytes]) -> None:
        self.gossip_keys = tuple(keys)
        self.keys.store_gossip_keys(keys, is_server=self.identity.server)

    async def join(self, addresses: Sequence[str]) -> None:
        pass

    async def watch_members(self):
        await asyncio.Event().wait()
        yield


class Site:
    """``server`` leads the cluster, and answers at ``port``."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.port = free_port()
        self.server = self.node(IDENTITY.name)

    def node(self, name: str) -> Node:
        return Node(self, name)

    @property
    def secrets(self):
        return self.world.role.secrets.current

    async def invitation(self, *, for_servers: bool = False) -> str:
        return f"-invite={(await self.world.access.invite(Invitation(for_servers=for_servers)))[1]}"

    async def client(self, name: str) -> Node:
        """An admitted client. Gossip does not show it, so no change waits for it."""
        return await self.node(name).start(await self.invitation())

    async def rotate(self, kind) -> None:
        """Returns when the change is complete."""
        await SecretsClient(self.world.channel).start_rotation(kind)
        while True:
            secrets = self.secrets
            await self.server.reporter.report()
            if not (secrets.trusts_former or secrets.next_gossip_key):
                return
            await self.world.until(lambda before=secrets.epoch: self.secrets.epoch > before)


@asynccontextmanager
async def site_in(directory: Path, file: ClusterFile) -> AsyncGenerator[Site]:
    site = Site(directory)
    server = await site.server.begin(file)
    world = site.world = await start(AccessSettings(check_rules=check_rules), admission_settings(server.settings))
    Servers(world, server.name)
    world.gossip.change(replace(member(server.name, server=True, id=IDENTITY.id, admit=f"{site.port}:"), address="127.0.0.1"))
    access = world.role.driver.state.store.access
    await world.until(lambda: access.cluster_secrets and (record := access.member(server.name)) and record.membership)
    tls = server_context(server.own, protocols=(), ask_clients=False)
    port = AdmissionPort("127.0.0.1", site.port, tls, AdmissionHandler(world.role, server.keys, NAMES).handle)
    await port.start()
    running = asyncio.create_task(port.run())
    try:
        yield site
    finally:
        await stop(running)
        await port.stop()
        await stop(world.task)
