"""A server and its agents, composed as the product does it, on a fake log. Only this module knows how a path shows from outside."""

import asyncio
import json
import random
from contextlib import asynccontextmanager
from types import SimpleNamespace

import grpc
import httptools
from grpc import aio
from msgspec.structs import replace

from rostra.agent import compose as builders
from rostra.agent.compose.colocated import Colocated
from rostra.common.model.access import ANONYMOUS_TOKEN, MANAGEMENT_POLICY, Link, Policy, SetAccess, Token
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.config import load
from rostra.config.addresses.machine import InterfaceAddress, Machine
from rostra.v1.consensus_pb2_grpc import add_ConsensusServiceServicer_to_server
from rostra.v1.gossip_pb2_grpc import add_GossipServiceServicer_to_server
from rostra.views.failover.upstreams import FixedUpstreams, Upstream
from tests.support.builders import context_for, control_for
from tests.support.waiting import until
from tests.unit.catalog.fake_consensus_servicer import IDENTITY, FakeConsensus
from tests.unit.catalog.fake_gossip_servicer import FakeGossip

from .model import Model, rules

SECRETS = {"management": "aaaaaaaa-0000-4000-8000-000000000001", "narrow": "aaaaaaaa-0000-4000-8000-000000000002", "anonymous": ""}
OTHER_ROLES = ("consensus", "raft", "gossip", "dns", "agent", "acl")
"""Contracts whose messages are no reads of records."""
UPKEEP = ("hello", "unsubscribe", "barrier", "pace", "receipt", "tokens", None)
"""Nor are these messages of the Watch stream."""


def signs(message):
    """What a request to the catalog says about the path: "view" for a subscription, "exchange" for any other request for records."""
    if message.DESCRIPTOR.file.name.rpartition("/")[2].startswith(OTHER_ROLES):
        return []
    if message.DESCRIPTOR.name != "WatchRequest":
        return [] if "hello" in {field.name for field, _ in message.ListFields()} else ["exchange"]
    content = message.WhichOneof("content")
    if content == "batch":
        return [sign for each in message.batch.ListFields()[0][1] for sign in signs(each)]
    return [] if content in UPKEEP else ["view" if content == "subscribe" and not message.subscribe.once else "exchange"]


class Tap(InProcessChannel):
    """Notes the signs of the requests, and can be cut."""

    def __init__(self, handlers):
        super().__init__(handlers)
        self.seen, self.is_cut = [], False

    def _prepare_request(self, message):
        self.seen += signs(message)
        return super()._prepare_request(message)

    def _prepare(self, message, limit):
        if self.is_cut:
            raise aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, aio.Metadata(), aio.Metadata(), details="cut by the test")
        return super()._prepare(message, limit)

    def way(self):
        """Since the last call. "subscribes": a view was made. "asks": the catalog was called, and no view made. "local": neither."""
        seen, self.seen = self.seen, []
        return "subscribes" if "view" in seen else "asks" if seen else "local"


class Agent:
    """The views, dns and gateway of one process."""

    def __init__(self, process, catalog, tap):
        self.tap = tap
        views = builders.views.build(process, process.gossip(), catalog)
        process.wiring.handlers.merge(builders.dns.build(process, process.gossip(), views).handlers)
        self.hub, self.servers = views.hub, views.servers
        self._gateway = builders.gateway.build_http(process, Colocated(views=views, control=control_for(process), catalog=catalog))

    async def get(self, url, who):
        reader, writer = await self._gateway.connect()
        headers, body, ends = {}, bytearray(), []
        parser = httptools.HttpResponseParser(
            SimpleNamespace(
                on_header=lambda name, value: headers.update({name.lower(): value}),
                on_body=body.extend,
                on_message_complete=lambda: ends.append(True),
            )
        )
        try:
            token = f"X-Consul-Token: {SECRETS[who]}\r\n" if SECRETS[who] else ""
            writer.write(f"GET {url} HTTP/1.1\r\nHost: localhost\r\n{token}\r\n".encode())
            while not ends:
                data = await reader.read(1 << 20)
                assert data, url
                parser.feed_data(data)
        finally:
            writer.close()
            await writer.wait_closed()
        return SimpleNamespace(status=parser.get_status_code(), index=int(headers.get(b"x-consul-index", 0)), body=bytes(body))


class Site:
    def __init__(self, directory):
        self._directory = directory
        self.log = FakeConsensus()
        self.model = Model(self.log.do)
        self._client = self._load()
        self._server = server = self._context(self._load("-server"))
        server.wiring.handlers.add(add_ConsensusServiceServicer_to_server, self.log)
        self._catalog = builders.catalog.build(server, server.gossip(), None)
        server.wiring.handlers.merge(self._catalog.handlers)
        self.catalog = self._catalog.role
        self.has_lease = True
        self.catalog.reads._consensus.read_index_in_process = lambda _: self.log.last_index + self.log.ahead if self.has_lease else 0
        self.channel = Tap(server.wiring.handlers)

    def _load(self, *flags):
        path = self._directory / "agent.json"
        path.write_text(json.dumps({"acl": {"enabled": True, "default_policy": "deny"}}))
        machine = Machine("n1", (InterfaceAddress("lo", "127.0.0.1", 8),), "lo")
        return load([*flags, "-bind=127.0.0.1", f"-data-dir={self._directory}", f"-config-file={path}"], {}, machine=machine)

    def _context(self, loaded):
        process = context_for(loaded, replace(IDENTITY, server=loaded.settings.server.enabled), rng=random.Random(1))
        process.wiring.in_process = Tap(process.wiring.handlers)
        process.wiring.handlers.add(add_GossipServiceServicer_to_server, FakeGossip())
        return process

    async def applied(self):
        await until(lambda: self.catalog.driver.state.applied_index == self.log.last_index)

    @asynccontextmanager
    async def agent(self, agent_kind):
        """One that has read nothing yet. ``agent_kind``: server, client, or tight, which is a client without room for views."""
        if agent_kind == "server":
            tap = self._server.wiring.in_process
            agent = Agent(self._server, self._catalog, tap)
        else:
            settings, tap = self._client.settings, Tap(self._server.wiring.handlers)
            limits = replace(settings.limits, max_view_bytes=1) if agent_kind == "tight" else settings.limits
            settings = replace(settings, limits=limits, roles=replace(settings.roles, catalog_by_gossip=False))
            process = self._context(replace(self._client, settings=settings))
            process.wiring.catalogs = lambda: FixedUpstreams([Upstream("server", tap)])
            agent = Agent(process, None, tap)
        async with running(agent.hub):
            await until(lambda: agent.hub.stream.ready)
            for secret in SECRETS.values():
                await agent.hub.callers.permissions(secret)
            tap.way()
            yield agent


@asynccontextmanager
async def running(part):
    task = asyncio.create_task(part.run())
    try:
        yield
    finally:
        task.cancel()
        await asyncio.wait([task])
        assert task.cancelled(), task.exception()


@asynccontextmanager
async def site_with(directory, seed, nodes):
    site = Site(directory)
    async with running(site.catalog):
        await until(lambda: site.catalog.ready)
        site.log.lead(1, here=True)
        await until(lambda: MANAGEMENT_POLICY in site.catalog.driver.state.store.access.policies)
        for number, (who, secret) in enumerate(SECRETS.items()):
            policy, accessor = (f"{kind * 8}-0000-4000-8000-{number:012}" for kind in "de")
            site.log.do(SetAccess(Policy(policy, who, rules=rules(who)), create=True))
            links = (Link(MANAGEMENT_POLICY if who == "management" else policy),)
            site.log.do(SetAccess(Token(accessor if secret else ANONYMOUS_TOKEN, secret, policies=links), create=bool(secret)))
        site.model.fill(seed, nodes)
        await site.applied()
        yield site
