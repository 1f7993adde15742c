"""Runs Raft drivers on an in-memory network."""

import asyncio
import contextlib
import math
from collections.abc import AsyncGenerator, Callable, Sequence
from pathlib import Path
from typing import Any

from rostra.common.loop.until_first_ends import run_until_first_ends
from rostra.common.model.identity import Identity
from rostra.consensus.core.messages import Message
from rostra.consensus.core.model import Member, PeerId, SnapshotMeta, Suffrage
from rostra.consensus.core.ready import Options
from rostra.consensus.core.timing import MAX_DELAY_S, Timing
from rostra.consensus.peers.wire import message_from_proto, message_to_proto
from rostra.consensus.raft.driver import Consensus, Leadership, Limits
from rostra.consensus.service.engine import Engine
from rostra.consensus.service.proposals import Outcome
from rostra.consensus.service.servicer import ConsensusServicer
from rostra.consensus.service.succession import Status, Succession
from rostra.consensus.storage.disk_store import DiskStore
from rostra.consensus.storage.snapshots import FileSnapshots, SnapshotStore
from rostra.consensus.storage.storage import StorageDamaged
from rostra.errors import Unavailable, UnknownOutcome
from rostra.v1.consensus_pb2 import ConsensusServiceGetStatusRequest

TIMING = Timing(heartbeat_timeout_s=0.5, election_timeout_s=0.5, lease_timeout_s=0.5, heartbeat_interval_s=0.05)
"""As slow as can be waited for: a machine that keeps this process from running for longer makes another lead, which is right of it."""


async def status_of(engine: Engine) -> Status:
    return await ConsensusServicer(engine, None, Identity("", "", "")).GetStatus(ConsensusServiceGetStatusRequest(), None)


class Network:
    """Servers by store; ``cut`` ones hear and say nothing."""

    def __init__(self, directory: Path, options: Options, limits: Limits) -> None:
        self.directory = directory
        self.options = options
        self.limits = limits
        self.servers: dict[PeerId, Consensus] = {}
        self.links: dict[PeerId, Link] = {}
        self.tasks: dict[PeerId, asyncio.Task[None]] = {}
        self.cut: set[PeerId] = set()
        self.sent: list[Message] = []

    def parts(self, name: str) -> dict[str, Any]:
        return {"store": DiskStore(self.directory / name / "raft"), "snapshots": FileSnapshots(self.directory / name / "snapshots")}

    def start(self, name: str) -> Consensus:
        server = Consensus(
            node_id=name,
            **self.parts(name),
            timing=TIMING,
            transport=(link := Link(self)),
            options=self.options,
            limits=self.limits,
        )
        link.own = server.core.id
        self.servers[server.core.id], self.links[server.core.id] = server, link
        self.tasks[server.core.id] = asyncio.create_task(self._run(server))
        return server

    async def _run(self, server: Consensus) -> None:
        async def ask(peer: PeerId, timeout_s: float) -> Status:
            if (other := self.reach(server.core.id, peer)) is None:
                raise Unavailable("the server cannot be reached")
            return await status_of(other)

        await run_until_first_ends(log=server.run(), progress=Succession(server, ask, server.transfer_leadership, elects=True).run())

    async def stop(self, server: Consensus) -> None:
        task = self.tasks.pop(server.core.id)
        del self.servers[server.core.id]
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task

    def reach(self, sender: PeerId, to: PeerId) -> Consensus | None:
        return None if {sender, to} & self.cut else self.servers.get(to)


class Link:
    """One server's way to the others."""

    own: PeerId

    def __init__(self, network: Network) -> None:
        self._network = network
        self.leaders: list[PeerId] = []

    def leader_changed(self, leader: PeerId) -> None:
        self.leaders.append(leader)

    def send(self, message: Message) -> None:
        self._network.sent.append(message)
        server = self._network.reach(self.own, message.to)
        if server is not None:
            asyncio.get_running_loop().call_soon(server.deliver, [message_from_proto(message_to_proto(message))])

    async def send_snapshot(self, peer: PeerId, meta: SnapshotMeta, term: int, snapshots: SnapshotStore) -> bool:
        server = self._network.reach(self.own, peer)
        if server is None:
            return False
        size, checksum = snapshots.measure(meta)
        writer = await server.state_machines.start_receiving_snapshot(meta, size)
        try:
            for chunk in snapshots.read(meta, writer.offset):
                await server.state_machines.write_snapshot(writer, chunk)
        except StorageDamaged:
            await server.state_machines.pause_snapshot(writer)
            raise
        await server.state_machines.install_snapshot(writer, meta, term, self.own, size=size, checksum=checksum)
        return True

    async def forward(self, leader: PeerId, commands: Sequence[bytes], only_in_term: int, level: int, timeout_s: float) -> list[Outcome]:
        server = self._network.reach(self.own, leader)
        if server is None:
            return [UnknownOutcome("the leader cannot be reached") for _ in commands]
        return await server.propose(commands, only_in_term=only_in_term, level=level, forwarded_by=self.own.node_id, timeout_s=timeout_s)


@contextlib.asynccontextmanager
async def cluster(directory: Path, limits: Limits | None = None) -> AsyncGenerator[tuple[Network, list[Consensus]]]:
    # A primary state machine is attached to none of them unless a test does it: leaders must not hand over for that.
    network = Network(
        directory, Options(trailing_logs=5, max_delay_s=MAX_DELAY_S), limits or Limits(primary_grace_s=math.inf, snapshot_interval_s=0.05)
    )
    servers = [network.start(name) for name in ("n1", "n2", "n3")]
    first = servers[0].bootstrap(members=[Member(server.core.id, Suffrage.VOTER, server.core.id.node_id) for server in servers])
    assert first
    for server in servers[1:]:
        server.bootstrap_as(servers[0].core.configuration)
    try:
        yield network, servers
    finally:
        for server in list(network.servers.values()):
            await network.stop(server)


async def leader_of(network: Network, where: Callable[[Leadership], bool] = lambda _: True) -> Consensus:
    """The server that leads, as soon as one does."""
    found: asyncio.Future[Consensus] = asyncio.get_running_loop().create_future()

    async def watch(server: Consensus) -> None:
        async for leadership in server.watch_leadership():
            if leadership.is_leader and where(leadership) and not found.done():
                found.set_result(server)

    watchers = [asyncio.create_task(watch(server)) for server in network.servers.values() if server.core.id not in network.cut]
    try:
        return await asyncio.wait_for(found, 60)
    finally:
        for watcher in watchers:
            watcher.cancel()
