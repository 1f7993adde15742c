"""Invalid messages on the port between servers do not end the process, and do not get into the log."""

import random
from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from rostra.common.model.commands import check_proposal
from rostra.common.model.identity import Identity
from rostra.common.rpc.hello import make_hello
from rostra.consensus.core.configuration import Configuration
from rostra.consensus.core.messages import AppendRequest, VoteResponse
from rostra.consensus.core.model import EntryKind, Member, PeerId, SnapshotMeta, Suffrage
from rostra.consensus.peers.peers import MAX_LINKS, AddressBook, Peers
from rostra.consensus.peers.wire import message_from_proto
from rostra.consensus.raft.bootstrap import Promises
from rostra.consensus.raft.membership import RaftMembership
from rostra.consensus.raft.servicer import RaftServicer
from rostra.consensus.service.convert import MAX_COUNT, snapshot_header, snapshot_meta_from_proto
from rostra.consensus.service.servicer import ConsensusServicer
from rostra.consensus.storage.snapshots import MemorySnapshots
from rostra.consensus.storage.storage import MemoryStore
from rostra.errors import BadRequest
from rostra.v1 import catalog_pb2, command_pb2, consensus_pb2, raft_pb2
from tests.support.connector import PlainConnector

from ..raft.single_server import last_index, leading

IDENTITY = Identity("n1", "3f8d9e54-2a43-4f0c-9a5e-0d8f3c1b7a11", "dc1", "127.0.0.1", "127.0.0.1", server=True)
UNKNOWN = PeerId("stranger", "s")
FROM_OUTSIDE = SimpleNamespace(peer=lambda: "ipv4:127.0.0.9:5000")
COMMAND = command_pb2.Command(deregister=catalog_pb2.Deregistration(node="a")).SerializeToString()
VOTER = Member(UNKNOWN, Suffrage.VOTER)
CONFIGURATION = Configuration("cluster", (VOTER,)).encode()


def append(
    *entries: tuple[int, int, int, bytes], term: int = 5, previous: tuple[int, int] = (3, 2), commit: int = 0
) -> raft_pb2.RaftMessage:
    """Of entries that are index, term, kind and data."""
    made = [
        raft_pb2.LogEntry(index=index, term=of, kind=raft_pb2.EntryKind.ValueType(kind), data=data) for index, of, kind, data in entries
    ]
    request = raft_pb2.AppendRequest(previous_log_index=previous[0], previous_log_term=previous[1], commit_index=commit, entries=made)
    return raft_pb2.RaftMessage(term=term, append_request=request)


def test_entries_that_follow_on_each_other_are_taken() -> None:
    message = message_from_proto(append((4, 2, 2, b"a"), (5, 5, 3, CONFIGURATION), (6, 5, 1, b"")))
    assert isinstance(message, AppendRequest)
    assert [entry.index for entry in message.entries] == [4, 5, 6]


@pytest.mark.parametrize(
    "message",
    [
        append(term=MAX_COUNT + 1),
        append(previous=(2**64 - 1, 1)),
        append(commit=2**64 - 1),
        append((4, 2, 2, b"a"), (6, 2, 2, b"a"), (6, 2, 2, b"a")),
        append((4, 1, 2, b"older than the one before it")),
        append((4, 6, 2, b"newer than the leader")),
        append((4, 2, 0, b"of no kind")),
        append((4, 2, 99, b"of no kind")),
        append((4, 2, 3, b"no configuration")),
        append((4, 2, 3, Configuration("cluster").encode())),
        raft_pb2.RaftMessage(term=1),
    ],
    ids=str,
)
def test_what_no_server_can_have_said_is_refused(message: raft_pb2.RaftMessage) -> None:
    with pytest.raises(BadRequest):
        message_from_proto(message)


@pytest.mark.parametrize("snapshot_id", ["", "../../elsewhere", "a/b", "a\0b", "x" * 65])
def test_a_snapshot_whose_id_is_no_part_of_a_file_name_is_refused(snapshot_id: str) -> None:
    header = snapshot_header(SnapshotMeta("s1", "cluster", 9, 2, 0, CONFIGURATION, 1), "cluster")
    assert snapshot_meta_from_proto(header).index == 9
    header.snapshot_id = snapshot_id
    with pytest.raises(BadRequest, match="snapshot_id"):
        snapshot_meta_from_proto(header)


async def test_a_proposal_from_outside_that_is_no_command_is_refused_and_the_next_is_taken() -> None:
    async with leading(lambda: (MemoryStore(), MemorySnapshots())) as consensus:
        peers = Peers(
            IDENTITY, AddressBook(lambda: consensus.core.configuration), lambda: consensus.core.id, PlainConnector(), random.Random(1)
        )
        servicer = ConsensusServicer(consensus, RaftMembership(consensus, peers), IDENTITY, check_proposal)
        before = consensus.core.log.last_index

        async def requests() -> AsyncIterator[consensus_pb2.ProposeRequest]:
            yield consensus_pb2.ProposeRequest(hello=make_hello(IDENTITY, "catalog"))
            for sequence, data in enumerate((b"\xff", b"", command_pb2.Command(request_id=b"1").SerializeToString(), COMMAND)):
                batch = consensus_pb2.ProposalBatch(proposals=[consensus_pb2.Proposal(sequence=sequence, data=data)])
                yield consensus_pb2.ProposeRequest(batch=batch)

        results = [result async for response in servicer.Propose(requests(), FROM_OUTSIDE) for result in response.results.results]
        assert {result.sequence: result.error.kind for result in results} == {0: "BadRequest", 1: "BadRequest", 2: "BadRequest", 3: ""}
        assert consensus.core.log.last_index == before + 1


async def test_a_leader_that_sends_what_is_no_command_is_refused() -> None:
    async with leading(lambda: (MemoryStore(), MemorySnapshots())) as consensus:
        core = consensus.core
        servicer = RaftServicer(consensus, IDENTITY, Promises(consensus, None, 1), AsyncMock(), check_proposal)
        message = append(
            (core.log.last_index + 1, 50, EntryKind.COMMAND, b"\xff"), term=50, previous=(core.log.last_index, core.log.last_term)
        )
        message.cluster_id = core.cluster_id
        message.receiver.node_id, message.receiver.store_id = core.id

        async def requests() -> AsyncIterator[raft_pb2.ExchangeRequest]:
            yield raft_pb2.ExchangeRequest(hello=make_hello(IDENTITY, "consensus"))
            yield raft_pb2.ExchangeRequest(batch=raft_pb2.RaftBatch(messages=[message]))

        with pytest.raises(BadRequest, match="not a command"):
            async for _ in servicer.Exchange(requests(), FROM_OUTSIDE):
                pass
        last_index(await consensus.propose([COMMAND]))


async def test_a_second_leader_of_one_term_is_not_believed_and_ends_nobody(caplog: pytest.LogCaptureFixture) -> None:
    async with leading(lambda: (MemoryStore(), MemorySnapshots())) as consensus:
        core = consensus.core
        claim = AppendRequest(
            core.cluster_id, UNKNOWN, core.id, core.term, round=1, previous_index=0, previous_term=0, commit_index=0, entries=()
        )
        consensus.deliver([claim, claim])
        last_index(await consensus.propose([COMMAND]))
    assert [record.message for record in caplog.records].count("dropped a Raft message that conflicts with this server's state") == 1


async def test_made_up_servers_get_answers_up_to_a_number_and_members_always(monkeypatch: pytest.MonkeyPatch) -> None:
    configuration = Configuration("cluster", (VOTER,))
    peers = Peers(IDENTITY, AddressBook(lambda: configuration), lambda: PeerId(IDENTITY.id, "s"), PlainConnector(), random.Random(1))
    started: list[Any] = []

    class Tasks:
        def create_task(self, work: Any, name: str) -> None:
            started.append(name)
            work.close()

    monkeypatch.setattr(peers, "_tasks", Tasks())
    for number in range(MAX_LINKS + 10):
        peer = PeerId(f"made up {number}", "s")
        peers.send(VoteResponse("cluster", peer, peer, 1, granted=False))
    assert len(started) == MAX_LINKS
    peers.send(VoteResponse("cluster", UNKNOWN, UNKNOWN, 1, granted=False))
    assert len(started) == MAX_LINKS + 1

    peers.by_gossip = lambda: ["new leader"]  # a server that lags does not have it in the configuration yet
    for number in range(MAX_LINKS + 10):
        peer = PeerId("new leader", f"store {number}")
        peers.send(VoteResponse("cluster", peer, peer, 1, granted=False))
    assert len(started) == 2 * MAX_LINKS + 1
