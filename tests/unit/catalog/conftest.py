"""A catalog role between a fake consensus and a fake gossip."""

import asyncio
import contextlib
import random
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from unittest.mock import patch

import pytest
from grpc import aio
from msgspec.structs import replace

from rostra.agent.admission.keys import with_new_authority
from rostra.catalog.admission.admissions import AdmissionSettings
from rostra.catalog.admission.secrets import SecretsSettings
from rostra.catalog.agentless.settings import AgentlessSettings
from rostra.catalog.audit.audit_file import AuditSettings
from rostra.catalog.authorization.access_control import AccessSettings
from rostra.catalog.backup.first_restore import FirstBackup
from rostra.catalog.federation.datacenters import cannot_connect
from rostra.catalog.role import CatalogRole, CatalogSettings
from rostra.common.listener.grpc_listener import GrpcListener
from rostra.common.model.access import ANONYMOUS_TOKEN, MANAGEMENT_POLICY, Link, SetAccess, Token
from rostra.common.model.admission import ClusterSecrets
from rostra.common.model.identity import Identity
from rostra.common.role_clients import streams
from rostra.common.role_clients.access import AccessClient
from rostra.common.role_clients.catalog_stream import CatalogStreamClient
from rostra.common.role_clients.consensus import ConsensusClient
from rostra.common.role_clients.console import ConsoleClient
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.role_clients.keys import KeyValueClient
from rostra.common.role_clients.queries import QueryClient
from rostra.common.role_clients.sessions import SessionClient
from rostra.common.role_clients.snapshot import SnapshotClient
from rostra.common.rpc.channels import connect
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.v1.consensus_pb2_grpc import add_ConsensusServiceServicer_to_server
from rostra.v1.gossip_pb2_grpc import add_GossipServiceServicer_to_server
from tests.support.waiting import until
from tests.unit.catalog.listing_client import ListingClient

from .fake_consensus_servicer import IDENTITY, FakeConsensus
from .fake_gossip_servicer import FakeGossip
from .helpers import member

HOLD_S = 60.0
"""Generous, so that no call expires on a slow machine. A test of expiry uses ``World.short_hold``."""


ADMISSION = AdmissionSettings(
    fingerprint=b"f", domain="consul.", own_secret="own", cluster_secrets=lambda: ClusterSecrets("a", "k", (b"g",), "consul.")
)


class World:
    """``role`` is the catalog; ``client`` and ``streams`` ask it."""

    def __init__(
        self, access: AccessSettings | None = None, audit: AuditSettings | None = None, admission: AdmissionSettings | None = None
    ) -> None:
        self.admission = admission
        self.first_backup: FirstBackup | None = None
        self.agentless = AgentlessSettings()
        self.connect_elsewhere = cannot_connect
        self.access_settings = access
        self.audit_settings = audit
        self.consensus = FakeConsensus()
        self.gossip = FakeGossip()
        self.handlers = Handlers()
        self.handlers.add(add_ConsensusServiceServicer_to_server, self.consensus)
        self.handlers.add(add_GossipServiceServicer_to_server, self.gossip)
        self.role: CatalogRole
        self.channel: aio.Channel
        self.client: ListingClient
        self.keys: KeyValueClient
        self.sessions: SessionClient
        self.console: ConsoleClient
        self.queries: QueryClient
        self.snapshots: SnapshotClient
        self.streams: CatalogStreamClient
        self.task: asyncio.Task[None]

    def start(
        self, channel: aio.Channel, *, observer: bool = False, hold_s: float = HOLD_S, identity: Identity = IDENTITY, **more: object
    ) -> None:
        consensus, gossip = ConsensusClient(channel), GossipClient(channel)
        settings = CatalogSettings(
            observer=observer, hold_s=hold_s, access=self.access_settings, audit=self.audit_settings, admission=self.admission
        )
        if self.admission is not None:
            settings = replace(settings, secrets=SecretsSettings(with_new_authority, self.admission.cluster_secrets))
        settings = replace(settings, first_backup=self.first_backup, agentless=self.agentless, **more)
        self.role = CatalogRole(identity, consensus, gossip, settings, self.connect_elsewhere, random.Random(1))
        if isinstance(channel, InProcessChannel):
            self.role.reads._consensus.read_index_in_process = self.consensus.read_index_at_once
        self.role.add_servicers(self.handlers)
        self.access = AccessClient(channel)
        self.channel = channel
        self.client = ListingClient(channel)
        self.keys = KeyValueClient(channel)
        self.sessions = SessionClient(channel)
        self.console = ConsoleClient(channel)
        self.queries = QueryClient(channel)
        self.snapshots = SnapshotClient(channel)
        self.streams = CatalogStreamClient(channel, IDENTITY, "dns")
        self.task = asyncio.create_task(self.role.run())

    @contextlib.contextmanager
    def short_hold(self, hold_s=0.05):
        """Shortens the hold time of reads, writes and calls to the leader, for calls that must expire."""
        with contextlib.ExitStack() as stack:
            for part in (self.role.reads, self.role.writes, self.role.session_renewals._leader):
                stack.enter_context(patch.object(part, "_hold_s", hold_s))
            yield

    async def show_issuer(self) -> None:
        """Gossip shows that this server admits, and it has stored its own token."""
        self.gossip.change(member(IDENTITY.name, server=True, id=IDENTITY.id, admit="8303:"))
        await self.until(lambda: IDENTITY.name in self.role.members.members and self.role.access.is_secret(ADMISSION.own_secret))

    async def until(self, condition: Callable[[], bool], timeout_s: float = 20.0) -> None:
        """Also ends with the error of the catalog, if that fails."""
        await until(lambda: condition() or (self.task.done() and self.task.result()), timeout_s)


EVERYBODY_MANAGES = SetAccess(Token(ANONYMOUS_TOKEN, policies=(Link(MANAGEMENT_POLICY),)))
"""Gives all permissions to calls without a token. The first management token can still be made."""


async def stop(task: asyncio.Task[None]) -> None:
    task.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await task


BUSY_S = 60.0
"""How long the first response may take while other tests use the CPU."""


@pytest.fixture(params=["within the process", pytest.param("over a socket", marks=pytest.mark.ci)])
async def world(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[World]:
    """Both channels: the same tests hold over either."""
    monkeypatch.setattr(streams, "HELLO_TIMEOUT_S", BUSY_S)
    world = World()
    if request.param == "within the process":
        world.start(InProcessChannel(world.handlers, verify=True))
        await world.until(lambda: world.role.ready)
        yield world
        await stop(world.task)
        return
    address = f"unix:{tmp_path}/door"
    channel = connect(address)
    world.start(channel)
    listener = GrpcListener("test door", [address], world.handlers, {})
    await listener.start()
    await world.until(lambda: world.role.ready)
    yield world
    await stop(world.task)
    await channel.close()
    await listener.stop()


@pytest.fixture
async def in_process_world() -> AsyncIterator[World]:
    """Within the process only."""
    world = World()
    world.start(InProcessChannel(world.handlers))
    await world.until(lambda: world.role.ready)
    yield world
    await stop(world.task)
