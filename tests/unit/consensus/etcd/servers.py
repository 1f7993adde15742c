"""Whole servers on the etcd in memory: the real engine, with a state machine that keeps the commands, and streams between them."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Sequence
from random import Random
from typing import Any

from rostra.consensus.core.model import EntryKind, PeerId
from rostra.consensus.etcd.driver import EtcdConsensus
from rostra.consensus.etcd.keys import Keys, Server, decode_batch
from rostra.consensus.etcd.state import State
from rostra.consensus.service.attachment import Entries, Restore, SnapshotWanted
from rostra.consensus.service.limits import Limits
from rostra.consensus.service.proposals import Outcome
from rostra.errors import NotLeader, RostraError, Unavailable, UnknownOutcome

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

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster

    def keep_open(self, leader: PeerId) -> bool:
        return self._cluster.by_process(leader.store_id) is not None

    def leader_changed(self, leader: PeerId) -> None:
        pass

    async def ask_status_of(self, peer: PeerId, timeout_s: float) -> Any:
        raise Unavailable("not asked here")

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
            return [UnknownOutcome("the connection to the leader broke") for _ in commands]
        return asked.result()


class OneServer:
    """A running server. A killed one leaves its lease behind."""

    def __init__(self, cluster: Cluster, name: str, number: int, **options: Any) -> None:
        self.name = name
        self.link = Link(cluster.store, cluster.rng, cluster.faults)
        own = Server(name, f"{name}-{number}", name, f"{name}:8300", options.pop("level", 2))
        self.state = State(KEYS, PeerId(name, own.process), own.level)
        self.machine = Machine()
        self.ended = asyncio.Event()
        limits = Limits(snapshot_threshold=options.pop("snapshot_threshold", 1 << 30), snapshot_interval_s=1.0)
        self.consensus = EtcdConsensus(
            own, self.state, self.link, Streams(cluster), limits=limits, rng=cluster.rng,
            **{"first_index": 1, "trailing": 10, "compact": False, **options},
        )  # fmt: skip
        self._tasks = [asyncio.ensure_future(self.consensus.run()), asyncio.ensure_future(self.machine.run(self.consensus))]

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
