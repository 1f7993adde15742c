"""Raft servers whose disks and catalogs can stall."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator
from pathlib import Path
from random import Random
from typing import Any

from rostra.common.model.identity import Identity
from rostra.consensus.core.model import Member, Suffrage, Write
from rostra.consensus.core.ready import Options
from rostra.consensus.raft.driver import Consensus, Limits
from rostra.consensus.service.attachment import Entries
from rostra.consensus.service.engine import Engine
from rostra.consensus.storage.snapshots import MemorySnapshots
from rostra.consensus.storage.storage import MemoryStore
from rostra.errors import RostraError
from tests.unit.consensus.raft.network import Network, leader_of

WITHIN_S = 10.0
IDENTITY = Identity("n1", "3f8d9e54-2a43-4f0c-9a5e-0d8f3c1b7a11", "dc1", "127.0.0.1", "127.0.0.1", server=True)


class Disk:
    """In the place of the storage thread. A write takes ``takes_s``, which may change meanwhile."""

    sync_s = 0.0

    def __init__(self, server: Consensus) -> None:
        self.takes_s = 0.0
        self._server = server
        self._queue: asyncio.Queue[Write] = asyncio.Queue()
        server._thread = self

    def submit(self, write: Write) -> None:
        self._queue.put_nowait(write)

    def stop(self, timeout_s: float) -> bool:
        return True

    async def run(self) -> None:
        clock = asyncio.get_running_loop().time
        while True:
            writes, began = [await self._queue.get()], clock()
            writes += [self._queue.get_nowait() for _ in range(self._queue.qsize())]
            while clock() < began + self.takes_s:  # noqa: ASYNC110
                await asyncio.sleep(0.05)
            self._server._store.perform(writes)
            self._server._on_completed(writes[-1].number, 0.0)


class Catalog:
    """A primary state machine with a pulse."""

    def __init__(self, engine: Engine) -> None:
        self.runs = self.applies = self.has_gossip = True
        self.attachment = engine.state_machines.attach(cluster_id="", applied_index=0, applied_term=0, primary=True)

    async def run(self) -> None:
        await asyncio.gather(self._apply(), self._beat())

    async def _apply(self) -> None:
        async for delivery in self.attachment:
            while not (self.runs and self.applies):  # noqa: ASYNC110
                await asyncio.sleep(0.05)
            if isinstance(delivery, Entries):
                self.attachment.applied(delivery.entries[-1].index)

    async def _beat(self) -> None:
        while True:
            if self.runs:
                self.attachment.pulse(lacks_gossip=not self.has_gossip)
            await asyncio.sleep(1.0)


class Servers(Network):
    def __init__(self, seed: int) -> None:
        super().__init__(Path(), Options(), Limits())
        self.rng = Random(seed)
        self.disks: dict[Consensus, Disk] = {}
        self.catalogs: dict[Consensus, Catalog] = {}

    def parts(self, name: str) -> dict[str, Any]:
        return {"store": MemoryStore(name), "snapshots": MemorySnapshots(), "clock": asyncio.get_running_loop().time, "random": self.rng}

    def others(self, server: Consensus) -> list[Consensus]:
        return [each for each in self.servers.values() if each is not server]

    async def write(self) -> None:
        """Runs until cancelled."""
        while True:
            for server in self.servers.values():
                with contextlib.suppress(RostraError):
                    server.propose_if_leader([b"x"])
            await asyncio.sleep(0.3)


@contextlib.asynccontextmanager
async def raft(count: int = 3, *, writes: bool = False, seed: int = 1) -> AsyncGenerator[tuple[Servers, Consensus]]:
    network = Servers(seed)
    servers = [network.start(f"n{number}") for number in range(count)]
    servers[0].bootstrap(members=[Member(server.core.id, Suffrage.VOTER, server.core.id.node_id) for server in servers])
    for server in servers:
        if server is not servers[0]:
            server.bootstrap_as(servers[0].core.configuration)
        network.disks[server], network.catalogs[server] = Disk(server), Catalog(server)
    tasks = [asyncio.create_task(each.run()) for each in (*network.disks.values(), *network.catalogs.values())]
    if writes:
        tasks.append(asyncio.create_task(network.write()))
    try:
        await asyncio.sleep(5)
        yield network, await leader_of(network)
    finally:
        for task in tasks:
            task.cancel()
        for server in list(network.servers.values()):
            await network.stop(server)
