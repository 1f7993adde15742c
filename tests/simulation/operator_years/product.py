"""Builds an agent from the product's parts, and reads its state. No other module of this test uses private names of the product."""

import asyncio
import os
import ssl
import sys
from functools import lru_cache, partial
from pathlib import Path

import rostra.agent.admission.forwarded
import rostra.agent.admission.renewal
import rostra.agent.compose.admission
import rostra.catalog.backup.schedule
from rostra.agent import compose as builders
from rostra.agent.admission.joining_node import LateAdmission
from rostra.agent.admission.startup import ensure_admitted
from rostra.agent.compose.colocated import Colocated
from rostra.agent.compose.first_index import first_index_of
from rostra.agent.compose.gossip import pool_configs
from rostra.agent.directory import DataDirectory
from rostra.agent.tls.contexts import load_certificate
from rostra.cli.http_api import Api
from rostra.cli.http_wire import Connection
from rostra.common.backup.reader import SnapshotReader
from rostra.common.backup.sources import open_backup
from rostra.common.model.access import Token
from rostra.common.model.identity import Identity
from rostra.common.model.keys import KeyOperation, KeyVerb
from rostra.common.model.sessions import Session
from rostra.common.net.client_tls import client_context
from rostra.common.role_clients.keys import KeyValueClient
from rostra.common.role_clients.sessions import SessionClient
from rostra.common.rpc.caller import acting_for
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.config import load
from rostra.config.addresses.machine import InterfaceAddress, Machine
from rostra.v1.agent_pb2_grpc import add_AgentServiceServicer_to_server
from rostra.v1.consensus_pb2_grpc import add_ConsensusServiceServicer_to_server
from rostra.v1.gossip_pb2_grpc import add_GossipServiceServicer_to_server
from tests.support.builders import context_for, control_for

from .clock import VirtualDatetime
from .gossip_servicer import Gossip
from .local_servicer import Local
from .raft_servicer import Raft

NO_CHECK_TIME = 0x200000
"""OpenSSL's flag. It has the system's clock, so the site compares the dates."""


def install(patch, site):
    """Leads the product's threads, sockets and dates to the site."""
    patch.setattr(os, "fsync", lambda descriptor: None)
    patch.setattr(asyncio, "open_connection", site.open_connection)
    patch.setattr(asyncio, "run", site.run_for_command)
    patch.setattr(Api, "_connect", lambda api, method, path, timeout_s: Connection(site.socket_to_gateway()))
    patch.setattr("rostra.agent.tls.material.datetime", VirtualDatetime)
    patch.setattr("rostra.common.loop.time_slices.perf_counter", lambda: 0.0)
    patch.setattr("rostra.common.loop.time_slices.thread_time", lambda: 0.0)
    patch.setattr("rostra.catalog.backup.destinations.RESERVE_RANGE_BYTES", (0, 0))
    patch.setattr(rostra.agent.compose.admission, "server_context", lambda *arguments, **keywords: None)
    for name, module in tuple(sys.modules.items()):
        if name.startswith("rostra.agent.admission.") and hasattr(module, "client_context"):
            patch.setattr(module, "client_context", trusting)


class Agent:
    """The process on a machine. ``run`` follows ``rostra.agent.main``."""

    def __init__(self, machine):
        self.machine = machine
        self.is_started = False
        self.gossip = self.raft = self.catalog = self.response = self._gateway = None

    async def run(self):
        machine = self.machine
        host = Machine(machine.name, (InterfaceAddress("eth0", machine.address, 16),), "eth0")
        await ensure_admitted(load(machine.arguments, {}, machine=host))
        parts = self._build(load(machine.arguments, {}, machine=host))
        for part in parts:
            await part.start()
        self.is_started = True
        machine.site.tick_soon()
        async with asyncio.TaskGroup() as tasks:
            for part in (*parts, self._local):
                tasks.create_task(part.run())

    def _build(self, loaded):
        settings = loaded.settings
        directory, address = DataDirectory(Path(settings.server.data_dir), ()), self.machine.address
        identity = self.identity = Identity(self.machine.name, directory.node_id(), "dc1", address, address, settings.server.enabled)
        process = self._process = context_for(loaded, identity, directory)
        process.wiring.connect_to_datacenter = lambda address, datacenter: self.machine.channel_to(address.partition(":")[0])
        process.wiring.connector.connect = lambda address: self.machine.channel_to(address.partition(":")[0])
        self._control, self._catalog = control_for(process), None
        self.handlers, self.token = process.wiring.handlers, process.tokens.for_agent
        self.gossip = Gossip(self.machine, dict(pool_configs(settings, identity, None)[0].tags), settings.join.retry_join)
        self.handlers.add(add_GossipServiceServicer_to_server, self.gossip)
        self._local = Local(self)
        self.handlers.add(add_AgentServiceServicer_to_server, self._local)
        parts = [builders.node.build_renewal(process, process.gossip(), self._control.node).role]
        if identity.server:
            (directory.path / "consensus").mkdir(exist_ok=True)
            self.raft = Raft(self.machine, identity, settings.server.voters_expected, partial(first_index_of, settings))
            self.handlers.add(add_ConsensusServiceServicer_to_server, self.raft)
            if (first := settings.admission.first_tokens) is not None and first.server_invitation:
                parts.append(LateAdmission(settings, lambda: self.raft.store.log is not None))
            self._catalog = builders.catalog.build(process, process.gossip(), None)
            self.handlers.merge(self._catalog.handlers)
            self.catalog, port = self._catalog.parts
            self.response = port._handle
            parts.append(self.catalog)
        return parts

    def gateway(self):
        """It is built at the first use, which spares most servers its cost."""
        if self._gateway is None:
            process, catalog = self._process, self._catalog
            views = builders.views.build(process, process.gossip(), catalog)
            self._gateway = builders.gateway.build_http(process, Colocated(views=views, control=self._control, catalog=catalog))
            for part in views.parts:
                self.machine.spawn(part.run())
        return self._gateway

    @property
    def material(self):
        """The certificate, the key and the CAs that the process has loaded."""
        return self._process.wiring.certificates.internal_rpc.material

    @property
    def state(self):
        return self.catalog.driver.state.store


async def hold_lock(server, key, token):
    """Takes a lock and releases it. Returns the key as its holder has seen it."""
    channel = InProcessChannel(server.handlers)
    sessions, keys = SessionClient(channel), KeyValueClient(channel)
    with acting_for(token):
        session, _ = await sessions.create(Session("", server.machine.name, lock_delay_ns=0))
        outcome = await keys.write(KeyOperation(KeyVerb.LOCK, key, session=session))
        assert outcome.applied, outcome
        held = server.state.keys.get(key)
        await sessions.destroy(session)
    return held


def read_backup(destination, key_file):
    """The name, the secrets and the tokens of the backup that ``-init-from PLACE`` would take."""
    reader = SnapshotReader()
    with open_backup(str(destination), str(key_file)) as (name, parts):
        tokens = [record for data in parts for record in reader.feed(data) if isinstance(record, Token)]
    reader.finish()
    return Path(name).name, reader.meta.cluster_secrets, tokens


@lru_cache(maxsize=64)
def trusting(**keywords):
    """As ``client_context``. The same arguments give the same object, so that ``handshake`` can remember its result."""
    context = client_context(**keywords)
    context.verify_flags |= NO_CHECK_TIME
    return context


@lru_cache(maxsize=512)
def handshake(context, material, name):
    """A TLS handshake in memory with the holder of ``material``. Returns its certificate in DER, or the error."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = context.wrap_bio(to_client, to_server, server_hostname=name)
    server = _showing(material).wrap_bio(to_server, to_client, server_side=True)
    for side in (client, server, client):
        try:
            side.do_handshake()
        except ssl.SSLWantReadError:
            continue
        except ssl.SSLError as error:
            return error
    return client.getpeercert(binary_form=True)


@lru_cache(maxsize=64)
def _showing(material):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    load_certificate(context, material)
    return context
