"""Proposals on their way to the leader, and what bounds them."""

import asyncio
import random
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import grpc
import pytest
from grpc import aio

from rostra.common.listener.grpc_listener import GrpcListener
from rostra.common.model.consensus import Committed
from rostra.common.rpc.channels import connect
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.hello import make_hello
from rostra.common.rpc.inprocess import MAX_MESSAGE_BYTES, InProcessChannel
from rostra.common.rpc.status import detail_from_error
from rostra.consensus.core.configuration import Configuration
from rostra.consensus.core.model import PeerId, ReadMode
from rostra.consensus.core.raft import Core
from rostra.consensus.peers.forwarding import Forwarder, ForwardStream
from rostra.consensus.peers.peers import AddressBook, Peers
from rostra.consensus.raft.membership import RaftMembership
from rostra.consensus.raft.reads import ReadBatches
from rostra.consensus.service.servicer import MAX_BATCHES, MAX_GROUP, ConsensusServicer, _groups
from rostra.consensus.storage.snapshots import MemorySnapshots
from rostra.consensus.storage.storage import MemoryStore
from rostra.errors import Busy, NotLeader, Unavailable, UnknownOutcome
from rostra.v1 import common_pb2, consensus_pb2, consensus_pb2_grpc
from tests.support.connector import PlainConnector
from tests.support.waiting import until

from ..helpers import Cluster
from ..raft.single_server import leading
from ..service.servers import IDENTITY

LEADER = PeerId(IDENTITY.id, "s1")


class Recorded(ForwardStream):
    """Keeps what it would have sent."""

    def __init__(self) -> None:
        self.sent: list[Any] = []

    async def write(self, message: Any) -> None:
        self.sent.append(message)


@pytest.mark.ci
@pytest.mark.parametrize("commands", [[b"x" * 10] * 30_000, [bytes(400_000)] * 5, [b"one"]], ids=["many", "large", "one"])
async def test_what_fitted_into_one_message_of_a_client_fits_when_it_is_forwarded_and_keeps_its_order(commands: list[bytes]) -> None:
    stream = Recorded()
    await stream.send(2**40, commands, 2**40, 3, 7.0)
    assert max(message.ByteSize() for message in stream.sent) <= MAX_MESSAGE_BYTES
    proposals = [proposal for message in stream.sent for proposal in message.batch.proposals]
    assert [proposal.data for proposal in proposals] == commands
    assert [proposal.sequence for proposal in proposals] == list(range(2**40, 2**40 + len(commands)))
    assert all(proposal.forwarded for proposal in proposals)


def test_however_many_are_refused_the_answer_fits_into_a_message() -> None:
    groups = _groups([consensus_pb2.Proposal(sequence=number, data=b"x") for number in range(5_000)])
    assert [proposal.sequence for group in groups for proposal in group] == list(range(5_000))
    error = detail_from_error(NotLeader("3f8d9e54-2a43-4f0c-9a5e-0d8f3c1b7a11"))
    results = [consensus_pb2.ProposalResult(sequence=2**40, error=error) for _ in range(MAX_GROUP)]
    assert consensus_pb2.ProposeResponse(results=consensus_pb2.ProposalResults(results=results)).ByteSize() <= MAX_MESSAGE_BYTES
    assert max(map(len, groups)) == MAX_GROUP


async def test_a_reader_too_many_gets_an_error_that_says_so() -> None:
    core: Core = Cluster(3)["n1"].core
    core.leader = core.id
    reads = ReadBatches(1)
    reads.join(ReadMode.LEASE)
    reads.submit(core, lambda: 0.0)
    with pytest.raises(Busy, match="too many pending reads"):
        reads.join(ReadMode.LEASE)


class LateWay:
    """Leads nowhere at first, and then to the leader."""

    def __init__(self, failures: int, channel: InProcessChannel) -> None:
        self.attempts = 0
        self._failures = failures
        self._channel = channel

    def channel(self, peer: PeerId) -> Any:
        self.attempts += 1
        return None if self.attempts <= self._failures else self._channel

    def hello(self) -> common_pb2.Hello:
        return make_hello(IDENTITY, "consensus", "")

    def pause_s(self, failures: int) -> float:
        return 0.01


async def test_who_waits_for_the_leader_is_not_forgotten_when_the_first_connection_fails() -> None:
    async with leading(lambda: (MemoryStore(), MemorySnapshots())) as consensus, asyncio.timeout(60):
        core = consensus.core
        peers = Peers(IDENTITY, AddressBook(lambda: core.configuration), lambda: core.id, PlainConnector(), random.Random(1))
        handlers = Handlers()
        handlers.add(
            consensus_pb2_grpc.add_ConsensusServiceServicer_to_server,
            ConsensusServicer(consensus, RaftMembership(consensus, peers), IDENTITY),
        )
        way: Any = LateWay(3, InProcessChannel(handlers))
        forwarder = Forwarder(way, LEADER)
        running = asyncio.create_task(forwarder.run())
        (outcome,) = await forwarder.propose([b"a"], 0, 1, 30.0)
        assert isinstance(outcome, Committed)
        assert way.attempts == 4
        running.cancel()
        await asyncio.wait([running])


def forward_stream(consensus: Any) -> ForwardStream:
    handlers = Handlers()
    membership: Any = None
    handlers.add(consensus_pb2_grpc.add_ConsensusServiceServicer_to_server, ConsensusServicer(consensus, membership, IDENTITY))
    stub = consensus_pb2_grpc.ConsensusServiceStub(InProcessChannel(handlers))
    return ForwardStream(LEADER, stub.Propose, consensus_pb2.ProposeRequest(hello=make_hello(IDENTITY, "consensus", "")))


async def test_forwarded_proposals_are_answered_together_and_later_than_errors(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rostra.consensus.service.servicer.MAX_RESULT_DELAY_S", 0.3)
    async with leading(lambda: (MemoryStore(), MemorySnapshots())) as consensus, asyncio.timeout(60), forward_stream(consensus) as stream:
        for number in range(1, 4):
            await stream.send(number, [b"a"], 0, 1, 30.0)
            await until(lambda end=2 + number: consensus.core.commit_index == end)
        await stream.send(4, [b"a"], 99, 1, 30.0)
        (refused,) = await stream.receive()
        assert refused[0] == 4
        assert isinstance(refused[1], NotLeader)
        assert [number for number, _ in await stream.receive()] == [1, 2, 3]


async def test_late_results_do_not_stop_a_stream_of_many_small_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rostra.consensus.service.servicer.MAX_RESULT_DELAY_S", 1000.0)
    async with leading(lambda: (MemoryStore(), MemorySnapshots())) as consensus, forward_stream(consensus) as stream:
        end = consensus.core.log.last_index + MAX_BATCHES + 1
        for number in range(MAX_BATCHES + 1):
            await stream.send(number, [b"a"], 0, 1, 30.0)
        await until(lambda: consensus.core.commit_index >= end)


class Slow(consensus_pb2_grpc.ConsensusServiceServicer):
    """A leader that reads nothing until ``reads`` is set, and then answers everything."""

    def __init__(self) -> None:
        self.reads = asyncio.Event()
        self.received: list[bytes] = []

    async def Propose(  # noqa: N802 (gRPC's name)
        self, requests: AsyncIterator[consensus_pb2.ProposeRequest], _: object
    ) -> AsyncIterator[consensus_pb2.ProposeResponse]:
        yield consensus_pb2.ProposeResponse(hello=make_hello(IDENTITY, "consensus", ""))
        await self.reads.wait()
        async for request in requests:
            if request.HasField("batch"):
                self.received += [one.data for one in request.batch.proposals]
                results = [consensus_pb2.ProposalResult(sequence=one.sequence, index=1, term=1) for one in request.batch.proposals]
                yield consensus_pb2.ProposeResponse(results=consensus_pb2.ProposalResults(results=results))


@pytest.fixture
async def slow(tmp_path: Path) -> AsyncIterator[tuple[Slow, aio.Channel]]:
    """A slow leader, and a real connection to it: only that one has flow control."""
    leader, handlers, address = Slow(), Handlers(), f"unix:{tmp_path}/s.sock"
    handlers.add(consensus_pb2_grpc.add_ConsensusServiceServicer_to_server, leader)
    listener = GrpcListener("server port", [address], handlers, {})
    await listener.start()
    async with connect(address) as channel:
        yield leader, channel
    await listener.stop()


@pytest.mark.ci
async def test_a_caller_that_gives_up_while_the_leader_is_slow_disturbs_no_other(slow: tuple[Slow, aio.Channel]) -> None:
    leader, channel = slow
    way: Any = LateWay(0, channel)
    forwarder = Forwarder(way, LEADER)
    running = asyncio.create_task(forwarder.run())
    async with asyncio.timeout(60):
        outcomes = await forwarder.propose([bytes(500_000)] * 60, 0, 1, 0.3)
        assert {type(outcome) for outcome in outcomes} == {UnknownOutcome}
        leader.reads.set()
        (outcome,) = await forwarder.propose([b"a"], 0, 1, 30.0)
    assert isinstance(outcome, Committed)
    assert way.attempts == 1
    running.cancel()
    await asyncio.wait([running])


async def test_proposals_behind_a_blocked_write_are_given_up_and_never_sent(slow: tuple[Slow, aio.Channel]) -> None:
    leader, channel = slow
    way: Any = LateWay(0, channel)
    forwarder = Forwarder(way, LEADER)
    running = asyncio.create_task(forwarder.run())
    await until(forwarder.keep_open)
    proposals = [asyncio.create_task(forwarder.propose(commands, 0, 1, 600.0)) for commands in ([bytes(500_000)] * 24, [b"small"])]
    await until(forwarder._sending.locked)
    forwarder.give_up("another server has become leader")
    async with asyncio.timeout(30):
        assert {type(outcome) for outcomes in await asyncio.gather(*proposals) for outcome in outcomes} == {UnknownOutcome}
        leader.reads.set()
        assert await forwarder.propose([b"later"], 0, 1, 30.0) == [Committed(1, 1)]
    assert b"small" not in leader.received
    running.cancel()
    await asyncio.wait([running])


async def test_who_reads_from_a_stream_is_notified_when_another_task_has_ended_it(slow: tuple[Slow, aio.Channel]) -> None:
    _, channel = slow
    hello = consensus_pb2.ProposeRequest(hello=make_hello(IDENTITY, "consensus", ""))
    async with asyncio.timeout(60), ForwardStream(LEADER, consensus_pb2_grpc.ConsensusServiceStub(channel).Propose, hello) as stream:
        reading = asyncio.create_task(stream.receive())
        writing = asyncio.create_task(stream.send(1, [bytes(500_000)] * 60, 0, 1, 30.0))
        await asyncio.wait([writing], timeout=0.3)
        writing.cancel()
        with pytest.raises(Unavailable, match="cancelled"):
            await reading


class Hangs:
    """A leader that was stopped: the connection stands, and nothing is answered."""

    def __init__(self) -> None:
        self.asked = asyncio.Event()

    async def Propose(  # noqa: N802 (gRPC's name)
        self, requests: AsyncIterator[consensus_pb2.ProposeRequest], _: object
    ) -> AsyncIterator[consensus_pb2.ProposeResponse]:
        yield consensus_pb2.ProposeResponse(hello=make_hello(IDENTITY, "consensus", ""))
        async for request in requests:
            if request.HasField("batch"):
                self.asked.set()


async def test_a_leader_that_hangs_is_not_waited_for_once_another_leads(monkeypatch: pytest.MonkeyPatch) -> None:
    former, other = LEADER, PeerId("n2", "s2")
    hangs: Any = Hangs()
    handlers = Handlers()
    method: Any = grpc.stream_stream_rpc_method_handler(hangs.Propose)
    handlers.add_registered_method_handlers("rostra.v1.ConsensusService", {"Propose": method})
    channel: Any = InProcessChannel(handlers)
    peers = Peers(IDENTITY, AddressBook(Configuration), lambda: PeerId("n3", "s3"), PlainConnector(), random.Random(1))
    monkeypatch.setattr(peers, "channel", lambda _: channel)
    running = asyncio.create_task(peers.run())
    await asyncio.sleep(0)
    try:
        async with asyncio.timeout(60):
            proposal = asyncio.create_task(peers.forward(former, [b"a", b"b"], 0, 1, 600.0))
            await hangs.asked.wait()
            peers.leader_changed(former)
            await asyncio.sleep(0)
            assert not proposal.done()
            peers.leader_changed(other)
            assert [type(outcome) for outcome in await proposal] == [UnknownOutcome, UnknownOutcome]
    finally:
        running.cancel()
        await asyncio.wait([running])
