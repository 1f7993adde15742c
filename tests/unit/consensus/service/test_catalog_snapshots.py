"""``raft_snapshot_threshold``, ``raft_snapshot_interval`` and ``raft_trailing_logs``, with a catalog as the state machine."""

import asyncio
import contextlib
import random
import zlib
from collections.abc import AsyncGenerator
from pathlib import Path

import pytest

from rostra.catalog.role import CatalogRole, CatalogSettings
from rostra.common.model.catalog import Node, Registration, RestorePart
from rostra.common.model.identity import Identity
from rostra.common.role_clients.consensus import ConsensusClient
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.consensus.core.timing import DEVELOPMENT_TIMING
from rostra.consensus.raft.role import ConsensusRole, ConsensusSettings
from rostra.v1 import consensus_pb2_grpc
from tests.support.connector import PlainConnector
from tests.support.virtual_time import skip
from tests.support.waiting import until
from tests.unit.catalog.listing_client import ListingClient

pytestmark = pytest.mark.ci

IDENTITY = Identity("n1", "3f8d9e54-2a43-4f0c-9a5e-0d8f3c1b7a11", "dc1", "127.0.0.1", "127.0.0.1", server=True)
THRESHOLD, TRAILING = 20, 5


class Node1:
    """Consensus on a disk, a catalog on it, and no gossip."""

    def __init__(self, directory: Path) -> None:
        handlers = Handlers()
        channel = InProcessChannel(handlers)
        gossip = GossipClient(channel)
        settings = ConsensusSettings(
            DEVELOPMENT_TIMING, directory, snapshot_threshold=THRESHOLD, snapshot_interval_s=0.05, trailing_logs=TRAILING
        )
        self.consensus = ConsensusRole(IDENTITY, settings, gossip, PlainConnector(), random.Random(1))
        self.catalog = CatalogRole(IDENTITY, ConsensusClient(channel, IDENTITY), gossip, CatalogSettings())
        self.client = ListingClient(channel)
        handlers.add(consensus_pb2_grpc.add_ConsensusServiceServicer_to_server, self.consensus.servicer)
        self.catalog.add_servicers(handlers)

    @property
    def snapshot_index(self) -> int:
        snapshot = self.consensus.consensus.core.snapshot
        return 0 if snapshot is None else snapshot.index

    async def register(self, numbers: range) -> None:
        for number in numbers:
            await self.client.register(Registration(Node(f"node-{number:03}", "127.0.0.1")))


@contextlib.asynccontextmanager
async def running(directory: Path) -> AsyncGenerator[Node1]:
    node = Node1(directory)
    await node.consensus.start()
    tasks = [asyncio.create_task(node.consensus.run()), asyncio.create_task(node.catalog.run())]
    try:
        await until(lambda: node.catalog.ready and node.catalog.leadership.current.is_leader)
        yield node
    finally:
        for task in reversed(tasks):
            task.cancel()
            await asyncio.wait([task])


async def test_the_catalog_hands_over_a_snapshot_at_the_threshold_and_returns_from_it(tmp_path: Path) -> None:
    async with running(tmp_path) as node:
        await node.register(range(THRESHOLD // 2))
        await skip(0.1)  # two polls
        assert node.snapshot_index == 0, "not before the threshold"
        await node.register(range(THRESHOLD // 2, 40))
        await until(lambda: node.snapshot_index >= THRESHOLD)
        await node.register(range(40, 45))
        log = node.consensus.consensus.core.log
        await until(lambda: log.base_index == node.snapshot_index - TRAILING)  # cut after the snapshot is there

    async with running(tmp_path) as node:
        result = await node.client.list_nodes()
        assert [each.name for each in result.value] == [f"node-{number:03}" for number in range(45)]
        assert node.consensus.consensus.core.log.base_index > 0, "the log before the snapshot is gone: the rest came from there"


async def test_the_parts_of_a_dead_restore_are_dropped_and_no_start_loads_them_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("rostra.catalog.driver.handover.PULSE_S", 0.02)
    monkeypatch.setattr("rostra.catalog.cluster.leader_loop.FIRST_LIST_TIMEOUT_S", 0.0)
    async with running(tmp_path) as node:
        await node.catalog.writes.write(RestorePart(bytes(16), 0, zlib.compress(b""), last=False))
    async with running(tmp_path) as node:
        driver = node.catalog.driver
        await until(lambda: node.catalog.leader_loop._awaited_part is not None)
        await skip(50)
        assert (driver.state.staging is not None, node.snapshot_index) == (True, 0)
        await skip(20)
        await until(lambda: driver.state.staging is None)
        await until(lambda: node.snapshot_index == driver.state.applied_index)
