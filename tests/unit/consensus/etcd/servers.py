"""Whole servers on the etcd in memory: the real engine, with a state machine that keeps the commands, and streams between them."""

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Sequence
from random import Random
from typing import Any

from rostra.common.model.identity import Identity
from rostra.common.model.members import Member, MemberStatus
from rostra.common.role_clients.gossip import GossipStatus, Members, PoolStatus
from rostra.consensus.core.model import EntryKind, PeerId
from rostra.consensus.etcd.driver import EtcdConsensus
from rostra.consensus.etcd.keys import Keys, Server, decode_batch
from rostra.consensus.etcd.servers.pool import Pool
from rostra.consensus.etcd.state import State
from rostra.consensus.service.attachment import Entries, Restore, SnapshotWanted
from rostra.consensus.service.convert import peer_to_proto
from rostra.consensus.service.limits import Limits
from rostra.consensus.service.proposals import Outcome
from rostra.errors import NotLeader, RostraError, Unavailable, UnknownOutcome
from rostra.v1 import consensus_pb2
from rostra.version import COMMAND_LEVEL

from .link import Faults, Link
from .store import Store

KEYS = Keys("/rostra/dc1/")


class Machine:
    """Applies every command by keeping it, with its index."""

    def __init__(self) -> None:
        self.applied: list[tuple[int, str]] = []
        self.index = 0
        self.term = 0
        self.restored = 0
        self.cluster_id = ""

    async def has_applied(self, index: int) -> None:
        """Returns when that entry is applied."""
        while True:
            if self.index >= index:
                return
            await asyncio.sleep(0.05)

    async def run(self, consensus: EtcdConsensus) -> None:
        while True:
            with contextlib.suppress(RostraError):
                await self._attach(consensus)
            await asyncio.sleep(0.05)

    async def _attach(self, consensus: EtcdConsensus) -> None:
        if not consensus.view.cluster_id:
            return
        if consensus.view.cluster_id != self.cluster_id:
            self.applied, self.index, self.term, self.cluster_id = [], 0, 0, consensus.view.cluster_id
        attachment = consensus.state_machines.attach(
            cluster_id=self.cluster_id, applied_index=self.index, applied_term=self.term, primary=True
        )
        try:
            async for delivery in attachment:
                match delivery:
                    case Entries():
                        for entry in delivery.entries:
                            assert entry.index == self.index + 1
                            self.index, self.term = entry.index, entry.term
                            if entry.kind == EntryKind.COMMAND:
                                self.applied.append((entry.index, entry.data.decode()))
                        attachment.applied(self.index)
                    case Restore(meta=meta):
                        if meta is None:
                            self.applied, self.index, self.term = [], 0, 0
                            continue
                        data = b"".join([chunk async for chunk in attachment.read_snapshot(meta)])
                        applied = [tuple(each) for each in json.loads(data)] if data else []
                        self.applied, self.index, self.term = applied, meta.index, meta.term
                        self.restored += 1
                    case SnapshotWanted():
                        await attachment.offer_snapshot(self.index, _pieces(json.dumps(self.applied).encode()))
        finally:
            attachment.detach()


async def _pieces(data: bytes) -> AsyncIterator[bytes]:
    for start in range(0, len(data), 1000):
        yield data[start : start + 1000]
        await asyncio.sleep(0.001)


class Streams:
    """The part of ``Peers`` that the engine uses. A stream to a living server is open."""

    def __init__(self, cluster: Cluster, name: str = "") -> None:
        self._cluster = cluster
        self._name = name

    def keep_open(self, leader: PeerId) -> bool:
        return self._cluster.by_process(leader.store_id) is not None

    def leader_changed(self, leader: PeerId) -> None:
        pass

    async def get_status_of(self, peer: PeerId, timeout_s: float) -> Any:
        server = self._cluster.by_process(peer.store_id)
        if server is None:
            raise Unavailable("connection refused")
        if (self._name, server.name) in self._cluster.blocked:
            await asyncio.sleep(timeout_s)
            raise Unavailable("no answer")
        await asyncio.sleep(0.001)
        return consensus_pb2.ConsensusServiceGetStatusResponse(id=peer_to_proto(peer), contacts=server.consensus.contacts.describe())

    async def forward(self, leader: PeerId, commands: Sequence[bytes], only_in_term: int, level: int, timeout_s: float) -> list[Outcome]:
        await asyncio.sleep(0.001)
        server = self._cluster.by_process(leader.store_id)
        if server is None:
            raise NotLeader
        asked = asyncio.ensure_future(server.consensus.propose(commands, only_in_term=only_in_term, level=level, forwarded_by="n9"))
        ended = asyncio.ensure_future(server.ended.wait())
        await asyncio.wait((asked, ended), return_when=asyncio.FIRST_COMPLETED)
        ended.cancel()
        if not asked.done() or server.ended.is_set():
            asked.cancel()
            return [UnknownOutcome("lost the connection to the leader") for _ in commands]
        return asked.result()


class Gossip:
    """The gossip of one server. It has every running server with the same ``key`` as alive, unless a test names it in ``failed``."""

    def __init__(self, cluster: Cluster, key: str, *, is_joined: bool) -> None:
        self.key = key
        self.is_joined = is_joined
        self.failed: set[str] = set()
        self.clients = {"alive": 0, "failed": 0}
        self.unanswered_probes = 0
        self.stays_out = False
        self._cluster = cluster
        self._members: dict[str, Member] = {}

    def _refresh_members(self) -> list[Member]:
        servers = self._cluster.servers.items()
        met = {name for name, each in servers if each.gossip.key == self.key and each.gossip.is_joined and self.is_joined}
        for name in met | self._members.keys():
            status = MemberStatus.ALIVE if name in met - self.failed else MemberStatus.FAILED
            self._members[name] = Member(name, name, 8301, {"role": "rostra", "dc": "dc1", "id": name, "port": "8300"}, status, 1)
        return list(self._members.values())

    async def watch_members(self) -> AsyncIterator[Members]:
        while True:
            yield Members(self._refresh_members(), self.is_joined)
            await asyncio.sleep(0.25)

    async def get_status(self, timeout_s: float) -> GossipStatus:
        servers = self._refresh_members()
        failed = self.clients["failed"] + sum(each.status is MemberStatus.FAILED for each in servers)
        stats = {"members": len(servers) + sum(self.clients.values()), "failed": failed, "unanswered_probes": self.unanswered_probes}
        pool = PoolStatus(8301, self.is_joined, False, {name: str(value) for name, value in stats.items()})
        return GossipStatus(Identity("", "", "dc1", "", ""), "", {"lan": pool}, stays_out=self.stays_out)


class OneServer:
    """A running server. A killed one leaves its lease behind."""

    def __init__(self, cluster: Cluster, name: str, number: int, **options: Any) -> None:
        self.name = name
        self.link = Link(cluster.store, cluster.rng, cluster.faults)
        own = Server(name, f"{name}-{number}", name, f"{name}:8300", options.pop("level", COMMAND_LEVEL))
        self.state = State(KEYS, PeerId(name, own.process), own.level)
        self.machine = Machine()
        self.ended = asyncio.Event()
        limits = Limits(snapshot_threshold=options.pop("snapshot_threshold", 1 << 30), snapshot_interval_s=1.0)
        self.gossip = Gossip(cluster, options.pop("gossip_key", ""), is_joined=options.pop("is_joined", True))
        pool = Pool(self.gossip, "dc1", cluster.rng, has_addresses=options.pop("has_addresses", True))
        self.consensus = EtcdConsensus(
            own, self.state, self.link, Streams(cluster, name), pool, limits=limits, rng=cluster.rng,
            **{"first_index": 1, "trailing": 10, "compact": False, **options},
        )  # fmt: skip
        self._tasks = [asyncio.ensure_future(work) for work in (self.consensus.run(), self.machine.run(self.consensus), pool.run())]

    @property
    def failure(self) -> BaseException | None:
        """What ended the engine."""
        run = self._tasks[0]
        group = run.exception() if run.done() and not run.cancelled() else None
        return group.exceptions[0] if isinstance(group, BaseExceptionGroup) else group

    async def stop(self, *, kill: bool = False) -> None:
        self.link.cut |= kill
        self.ended.set()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)


class Cluster:
    """Servers on one store."""

    def __init__(self, seed: int = 1, faults: Faults | None = None, **options: Any) -> None:
        self.rng = Random(seed)
        self.faults = faults or Faults()
        self.store = Store(asyncio.get_running_loop().time)
        self.options = options
        self.servers: dict[str, OneServer] = {}
        self.blocked: set[tuple[str, str]] = set()
        """Calls from the first server to the server port of the second one are lost."""
        self._started = 0

    async def __aenter__(self) -> Cluster:
        return self

    async def __aexit__(self, *_: Any) -> None:
        for name in tuple(self.servers):
            await self.stop(name)

    def start(self, *names: str, **options: Any) -> OneServer:
        for name in names:
            self._started += 1
            self.servers[name] = OneServer(self, name, self._started, **{**self.options, **options})
        return self.servers[names[-1]]

    async def stop(self, name: str, *, kill: bool = False) -> None:
        await self.servers.pop(name).stop(kill=kill)

    def by_process(self, process: str) -> OneServer | None:
        return next((each for each in self.servers.values() if each.state.id.store_id == process), None)

    async def leader(self, timeout_s: float = 10.0) -> OneServer:
        async with asyncio.timeout(timeout_s):
            while True:
                for server in self.servers.values():
                    if server.consensus.leadership.is_leader:
                        return server
                await asyncio.sleep(0.01)

    async def settled(self, timeout_s: float = 30.0) -> None:
        """Returns when every state machine has applied everything."""
        async with asyncio.timeout(timeout_s):
            for server in self.servers.values():
                await server.machine.has_applied(self.last_index)

    @property
    def last_index(self) -> int:
        last = max(key for key in self.store.keys if KEYS.log_start <= key < KEYS.log_end)
        return KEYS.first_index(last) + len(self.batches()[KEYS.first_index(last)].commands) - 1

    def batches(self) -> dict[int, Any]:
        """The log in etcd."""
        log = {key: kv for key, kv in self.store.keys.items() if KEYS.log_start <= key < KEYS.log_end}
        return {KEYS.first_index(key): decode_batch(kv) for key, kv in sorted(log.items())}
