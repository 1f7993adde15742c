"""A server with ACLs whose real services run in the test's event loop, so that a test can see which path answers a read."""

import asyncio
import gzip
import json
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from typing import NamedTuple

import httptools

from rostra.agent import compose as builders
from rostra.agent.compose.composition import compose
from rostra.agent.directory import DataDirectory
from rostra.common.model.access import digest
from rostra.common.model.identity import Identity
from rostra.common.model.processes import AWAITS_TAG
from rostra.common.model.servers import CLUSTER_TAG
from rostra.config import load
from rostra.gateway.server.cycle import RequestCycle
from rostra.gateway.server.fast_path import FastPath
from rostra.gateway.server.last_responses import LastResponses
from rostra.gateway.server.small_reads import SmallReads
from rostra.gateway.server.view_reads import KeyViewRead
from tests.support.builders import context_for
from tests.support.ports import free_port
from tests.support.waiting import until

from .site import running

ROOT = "aaaaaaaa-0000-4000-8000-000000000001"
IDENTITY = Identity("n1", "bbbbbbbb-0000-4000-8000-000000000001", "dc1", "127.0.0.1", "127.0.0.1", server=True)
LAYOUTS = {"one process": ["gossip,consensus,catalog,local,gateway"], "separate": ["gossip", "consensus", "catalog", "local", "gateway"]}
PATHS = {
    "request bytes": (FastPath, "response"),
    "last response": (LastResponses, "find"),
    "small read": (SmallReads, "start"),
    "key view": (KeyViewRead, "write"),
    "view": (RequestCycle, "_read_views"),
    "task": (RequestCycle, "_serve"),
}
"""The entry of each path. A path may hand a request over, so the last one that was entered has answered."""


class Response(NamedTuple):
    status: int
    headers: dict
    body: bytes


class Client:
    """A connection that stays open."""

    def __init__(self, gateway, reader, writer):
        self.gateway, self._reader, self._writer = gateway, reader, writer

    async def ask(self, target, token=ROOT, *, method="GET", body=b"", more=""):
        more += f"X-Consul-Token: {token}\r\n" if token else ""
        more += f"Content-Length: {len(body)}\r\n" if body else ""
        self._writer.write(f"{method} {target} HTTP/1.1\r\nHost: localhost\r\n{more}\r\n".encode() + body)
        headers, parts, ends = {}, [], []
        callbacks = SimpleNamespace(
            on_header=lambda name, value: headers.update({name.decode(): value.decode()}),
            on_body=parts.append,
            on_message_complete=lambda: ends.append(True),
        )
        parser = httptools.HttpResponseParser(callbacks)
        while not ends:
            data = await self._reader.read(1 << 20)
            assert data, target
            parser.feed_data(data)
        body = b"".join(parts)
        return Response(parser.get_status_code(), headers, gzip.decompress(body) if "Content-Encoding" in headers else body)

    async def write(self, target, body=b"", method="PUT"):
        response = await self.ask(target, method=method, body=body if isinstance(body, bytes) else json.dumps(body).encode())
        assert (response.status, response.body == b"false") == (200, False), (target, response)
        return json.loads(response.body or "null")


class LiveNode:
    """``path`` has answered the last request, and ``parts`` has the parts of all processes by name."""

    def __init__(self, monkeypatch):
        self.path, self.parts = "", {}
        for name, (owner, method) in PATHS.items():
            monkeypatch.setattr(owner, method, self._noting(name, getattr(owner, method)))
        build_http = builders.gateway.build_http

        def keep_arguments(*arguments, **options):
            self._build_http = lambda: build_http(*arguments, **options)
            return self._build_http()

        monkeypatch.setattr(builders.gateway, "build_http", keep_arguments)

    def _noting(self, name, method):
        def noted(*arguments, **options):
            before, self.path = self.path, name
            result = method(*arguments, **options)
            if name == "last response" and result is None:
                self.path = before if before == "small read" else ""
            return result

        return noted

    async def start(self, stack, roles, flags, directory):
        loaded = load([*flags, f"-roles={roles}"], {})
        process = context_for(loaded, IDENTITY, DataDirectory(directory, loaded.settings.roles.run))
        stack.push_async_callback(process.wiring.close)
        built = compose(process)
        for part in built.services.parts:
            self.parts[part.name] = part
            await part.start()
            stack.push_async_callback(part.stop)
            await stack.enter_async_context(running(part))
        for listener in built.listeners:
            await listener.start()
            stack.push_async_callback(listener.stop)
        built.control.node.own.started.set()
        self.hub = built.views and built.views.hub

    def has_final_tags(self):
        """A server changes its gossip tags twice after it has started, and each change ends the responses that depend on the members."""
        tags = self.parts["gossip"].pools["lan"].local_member().tags
        return tags.get(CLUSTER_TAG) and AWAITS_TAG not in tags

    @asynccontextmanager
    async def new_gateway(self):
        """Yields a client of an HTTP API that has read nothing yet."""
        gateway = self._build_http()
        reader, writer = await gateway.connect()
        try:
            yield Client(gateway, reader, writer)
        finally:
            writer.close()
            await writer.wait_closed()
            await gateway.stop()

    async def read_by(self, path, client, target, token=ROOT):
        """Repeats a read until this path answers it."""
        async with asyncio.timeout(60):
            while True:
                response = await client.ask(target, token)
                if self.path == path:
                    return response


@asynccontextmanager
async def live_node(layout, monkeypatch):
    patches = {
        "hints.RETRY_S": 0.01,
        "hints.HANDSHAKE_TIMEOUT_S": 30.0,
        "net.port_budgets.BUDGETS": {},
        "listener.grpc_listener.STOP_GRACE_S": 0,
    }
    for name, value in patches.items():
        monkeypatch.setattr(f"rostra.common.{name}", value)
    async with AsyncExitStack() as stack:
        # /tmp is short enough for sockets. A stopped role does not wait for its disk threads, which may still write a file.
        directory = Path(stack.enter_context(TemporaryDirectory(dir="/tmp", ignore_cleanup_errors=True)))
        settings = f"""
            acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{ROOT}" agent = "{ROOT}" }} }}
            ports {{ server = {free_port()} serf_lan = {free_port()} http = {free_port()} serf_wan = -1 dns = -1 grpc = -1 }}
        """
        flags = ["-server", "-bootstrap", "-node=n1", "-bind=127.0.0.1", f"-data-dir={directory}", f"-hcl={settings}"]
        monkeypatch.setattr(builders.consensus, "_may_know_servers", lambda _: False)  # saves the search for other servers
        node = LiveNode(monkeypatch)
        for roles in LAYOUTS[layout]:
            await node.start(stack, roles, flags, directory)
        await until(lambda: node.parts["catalog"].driver.state.store.checks and all(part.ready for part in node.parts.values()))
        await until(lambda: node.parts["catalog"].driver.state.store.access.tokens.find(digest(ROOT)))
        await until(node.has_final_tags)
        yield node
