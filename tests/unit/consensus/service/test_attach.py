"""A state machine on its stream, as the servicer serves it."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator
from random import Random

import pytest

from rostra.common.role_clients.consensus import AttachStream, ConsensusClient, Entries, SnapshotStart
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.consensus.peers.peers import AddressBook, Peers
from rostra.consensus.raft.driver import Consensus
from rostra.consensus.raft.membership import RaftMembership
from rostra.consensus.service.attachment import DEFAULT_WINDOW_BYTES
from rostra.consensus.service.servicer import ConsensusServicer
from rostra.consensus.storage.snapshots import MemorySnapshots
from rostra.consensus.storage.storage import MemoryStore
from rostra.errors import RostraError
from rostra.v1 import consensus_pb2_grpc
from tests.support.connector import PlainConnector
from tests.support.waiting import until

from ..raft.single_server import last_index, leading
from .servers import IDENTITY

COMMAND = bytes(400_000)


@contextlib.asynccontextmanager
async def attached(consensus: Consensus) -> AsyncGenerator[AttachStream]:
    core = consensus.core
    peers = Peers(IDENTITY, AddressBook(lambda: core.configuration), lambda: core.id, PlainConnector(), Random(1))
    handlers = Handlers()
    handlers.add(
        consensus_pb2_grpc.add_ConsensusServiceServicer_to_server, ConsensusServicer(consensus, RaftMembership(consensus, peers), IDENTITY)
    )
    async with ConsensusClient(InProcessChannel(handlers), IDENTITY).attach(primary=True) as stream:
        yield stream


async def apply_up_to(stream: AttachStream, index: int) -> None:
    """As a state machine does: reports what it has applied."""
    applied = 0
    while applied < index:
        event = await stream.receive()
        if isinstance(event, Entries):
            applied = event.entries[-1].index
            await stream.report_applied(applied)


async def test_reports_between_the_pieces_of_a_snapshot_make_room_for_more_entries() -> None:
    """While a large snapshot is handed over, more is written than the window holds. Were the reports lost, there would be no room any
    more, hence nothing to apply, hence never another report."""
    async with leading(lambda: (MemoryStore(), MemorySnapshots())) as consensus, attached(consensus) as stream, asyncio.timeout(60):
        start = last_index(await consensus.propose([b"a"]))
        await apply_up_to(stream, start)
        core = consensus.core
        await stream.send_snapshot_start(SnapshotStart(core.cluster_id, start, core.term, core.log.time_ns(start)))
        await stream.send_snapshot_data(0, b"first", last=False)
        count = DEFAULT_WINDOW_BYTES // len(COMMAND) * 2
        end = last_index([outcome for _ in range(count) for outcome in await consensus.propose([COMMAND])])
        await apply_up_to(stream, end)
        await stream.send_snapshot_data(5, b"last", last=True)
        await until(lambda: core.snapshot is not None)
        assert core.snapshot.index == start
        assert consensus.state_machines.applied_index == end


async def test_a_snapshot_whose_stream_ends_before_its_last_piece_is_not_kept() -> None:
    """A state machine that dies half-way ends its stream like one that has said everything. What had come by then must not become the
    latest snapshot: the log behind it would go, and nobody could load it."""
    async with leading(lambda: (MemoryStore(), MemorySnapshots())) as consensus, asyncio.timeout(60):
        start = last_index(await consensus.propose([b"a"]))
        async with attached(consensus) as stream:
            await apply_up_to(stream, start)
            core = consensus.core
            await stream.send_snapshot_start(SnapshotStart(core.cluster_id, start, core.term, core.log.time_ns(start)))
            await stream.send_snapshot_data(0, b"first", last=False)
            await stream._call.done_writing()
            with pytest.raises(RostraError):
                await stream.receive()
        assert core.snapshot is None
