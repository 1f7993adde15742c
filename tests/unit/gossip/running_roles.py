"""Runs gossip roles on real sockets."""

import asyncio
import random
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from grpc import aio
from msgspec import structs

from rostra.common.listener.grpc_listener import GrpcListener
from rostra.common.model.identity import Identity
from rostra.common.model.members import MemberChange, MemberStatus
from rostra.common.role_clients.gossip import GossipClient, Members, Settled
from rostra.common.rpc.channels import connect
from rostra.common.rpc.handlers import Handlers
from rostra.gossip.pool import PoolConfig
from rostra.gossip.replicated_keys import ReplicatedKeys
from rostra.gossip.role import GossipRole
from rostra.gossip.swim.timing import LAN
from rostra.v1 import gossip_pb2_grpc

QUICK = structs.replace(
    LAN, probe_interval_s=30.0, gossip_interval_s=0.01, leave_propagate_delay_s=0.02, broadcast_timeout_s=1.0, query_timeout_mult=3000
)  # fmt: skip
"""Quick, but for how long a response may take: every member of these pools has to find time for it, and nobody is to be thought dead."""


class Node:
    """A gossip role behind a listener of its own."""

    def __init__(self, directory: Path, name: str, *, server: bool = True, kept_keys: ReplicatedKeys | None = None, **config: Any) -> None:
        identity = Identity(name, f"id-of-{name}", "dc1", "127.0.0.1", "127.0.0.1", server=server)
        role, tags = ("rostra", {"port": "8300"}) if server else ("rostra-client", {})
        settings = {"bind_host": "127.0.0.1", "bind_port": 0, "tags": {"role": role, "dc": "dc1", **tags}, "timing": QUICK, **config}
        pools = [PoolConfig("lan", name, **settings)] + ([PoolConfig("wan", f"{name}.dc1", **settings)] if server else [])
        self.role = GossipRole(identity, pools, alone=False, rng=random.Random(1), replicated_keys=kept_keys)
        self.lan = self.role.pools["lan"]
        handlers = Handlers()
        handlers.add(gossip_pb2_grpc.add_GossipServiceServicer_to_server, self.role.servicer)
        self._address = f"unix:{directory}/{name}.sock"
        self._listener = GrpcListener("test door", [self._address], handlers, {})
        self._task: asyncio.Task[None] | None = None
        self.channel: aio.Channel
        self.client: GossipClient

    async def start(self) -> None:
        await self.role.start()
        await self._listener.start()
        self._task = asyncio.create_task(self.role.run())
        for pool in self.role.pools.values():
            await pool.ready.wait()
        if "wan" in self.role.pools:  # known only now: the system has chosen it
            tags = {**self.lan.local_member().tags, "wan_join_port": str(self.role.port("wan"))}
            self.lan.set_tags(tags)
        self.channel = connect(self._address)
        self.client = GossipClient(self.channel)

    async def crash(self) -> None:
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait([self._task])

    async def stop(self) -> None:
        await self.crash()
        await self.channel.close()
        await self._listener.stop()
        await self.role.stop()


class Nodes:
    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._all: list[Node] = []

    async def start(self, name: str, **config: Any) -> Node:
        node = Node(self._directory, name, **config)
        self._all.append(node)
        await node.start()
        return node

    async def join(self, name: str, to: Node, **config: Any) -> Node:
        node = await self.start(name, **config)
        assert await node.client.join([str(to.lan.address)]) == 1
        await until(to, "lan", name, MemberStatus.ALIVE)
        return node

    async def stop(self) -> None:
        for node in self._all:
            await node.stop()


@pytest.fixture
async def nodes(tmp_path: Path) -> AsyncIterator[Nodes]:
    found = Nodes(tmp_path)
    yield found
    await found.stop()


async def until(node: Node, pool: str, name: str, status: MemberStatus | None) -> None:
    """Follow the members as any client does."""
    known: dict[str, MemberStatus] = {}
    async with asyncio.timeout(60):
        async for event in node.client.watch_members(pool):
            match event:
                case Members(members=members):
                    known = {member.name: member.status for member in members}
                case MemberChange(kind=kind, member=member):
                    known[member.name] = member.status
                    if kind.value == "reaped":
                        del known[member.name]
                case Settled():
                    pass
            if known.get(name) is status:
                return
