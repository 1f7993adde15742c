"""Raft exchanges messages with a server of 0.12, and with none that is older."""

import asyncio
import contextlib
import random
from collections.abc import AsyncGenerator, AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from rostra.common.listener.grpc_listener import GrpcListener
from rostra.common.model.identity import Identity
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.hello import PROTOCOL_MAX, make_hello
from rostra.common.rpc.status import error_from_detail
from rostra.consensus.core.configuration import Configuration
from rostra.consensus.core.messages import AppendRequest
from rostra.consensus.core.model import Member, PeerId, Suffrage
from rostra.consensus.core.timing import scaled_timing
from rostra.consensus.peers.wire import message_to_proto
from rostra.consensus.raft.role import ConsensusRole, ConsensusSettings
from rostra.errors import TooOld, Unavailable
from rostra.v1 import consensus_pb2, consensus_pb2_grpc, raft_pb2, raft_pb2_grpc
from rostra.version import VERSION
from tests.support.connector import PlainConnector
from tests.support.waiting import until

OTHER = PeerId("other", "store")
REFUSAL = f"server other runs a rostra before 0.12, and rostra {VERSION} works only with 0.12 or later"
TERM = 50


def identity(node: str) -> Identity:
    return Identity(node, node, "dc1", "127.0.0.1", "127.0.0.1", server=True)


class SilentGossip:
    """Shows no server, so that only the Raft configuration has the peer's address."""

    async def watch_members(self, pool: str = "lan") -> AsyncIterator[Any]:
        yield await asyncio.get_running_loop().create_future()


class Other(raft_pb2_grpc.RaftServiceServicer, consensus_pb2_grpc.ConsensusServiceServicer):
    """The other voter. Level 8 is that of 0.11, and level 9 with protocol 1 that of 0.12."""

    def __init__(self, level: int, protocol_max: int = 1) -> None:
        self.hello = make_hello(identity("other"), "consensus", "cluster")
        self.hello.protocol_max = protocol_max
        self.status = consensus_pb2.ConsensusServiceGetStatusResponse(id=raft_pb2.PeerId(node_id="other"), command_level=level)
        self.streams = self.messages = 0

    async def Exchange(self, requests: Any, _: object) -> AsyncIterator[raft_pb2.ExchangeResponse]:  # noqa: N802
        self.streams += 1
        yield raft_pb2.ExchangeResponse(hello=self.hello)
        async for request in requests:
            self.messages += len(request.batch.messages)

    async def GetStatus(self, request: Any, _: object) -> consensus_pb2.ConsensusServiceGetStatusResponse:  # noqa: N802
        return self.status

    def append(self, role: ConsensusRole) -> AppendRequest:
        return AppendRequest("cluster", OTHER, role.consensus.core.id, TERM, 1, 0, 0, 0, [])


@contextlib.asynccontextmanager
async def beside(other: Other, directory: Path) -> AsyncGenerator[ConsensusRole]:
    """Runs a server of this version in a cluster with ``other``."""
    address, handlers = f"unix:{directory}/other", Handlers()
    handlers.add(raft_pb2_grpc.add_RaftServiceServicer_to_server, other)
    handlers.add(consensus_pb2_grpc.add_ConsensusServiceServicer_to_server, other)
    listener = GrpcListener("server port", [address], handlers, {})
    role = ConsensusRole(identity("new"), ConsensusSettings(scaled_timing(1), None), SilentGossip(), PlainConnector(), random.Random(1))
    members = (Member(role.consensus.core.id, Suffrage.VOTER, "new"), Member(OTHER, Suffrage.VOTER, "other", address))
    role.consensus.bootstrap_as(Configuration("cluster", members))
    await listener.start()
    task = asyncio.create_task(role.run())
    try:
        await until(lambda: role._peers._tasks)
        yield role
    finally:
        task.cancel()
        await asyncio.wait([task])
        await listener.stop()


async def stream_of(*requests: Any) -> AsyncIterator[Any]:
    for request in requests:
        yield request


async def exchange(other: Other, role: ConsensusRole) -> list[str]:
    """Sends an append as ``other``, and returns the refusals."""
    batch = raft_pb2.RaftBatch(messages=[message_to_proto(other.append(role))])
    requests = stream_of(raft_pb2.ExchangeRequest(hello=other.hello), raft_pb2.ExchangeRequest(batch=batch))
    responses = [each async for each in role.raft_servicer.Exchange(requests, None)]
    return [str(error_from_detail(each.refusal)) for each in responses if each.HasField("refusal")]


async def test_an_old_leader_is_told_why_its_messages_are_refused(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async with beside(old := Other(8), tmp_path) as role:
        assert await exchange(old, role) == [REFUSAL]
        assert role.consensus.core.term < TERM
    assert [str(each.reason) for each in caplog.records if each.message == "refusing Raft messages"] == [REFUSAL]


async def test_an_old_server_can_neither_install_a_snapshot_nor_get_a_promise(tmp_path: Path) -> None:
    async with beside(old := Other(8), tmp_path) as role:
        with pytest.raises(TooOld, match=REFUSAL):
            await anext(role.raft_servicer.InstallSnapshot(stream_of(raft_pb2.InstallSnapshotRequest(hello=old.hello)), None))
        with pytest.raises(TooOld, match=REFUSAL):
            await role.raft_servicer.PromiseBootstrap(raft_pb2.PromiseBootstrapRequest(hello=old.hello), None)


async def test_an_old_server_gets_no_message_until_it_is_upgraded(tmp_path: Path) -> None:
    async with beside(other := Other(8), tmp_path) as role:
        message = AppendRequest("cluster", role.consensus.core.id, OTHER, 1, 1, 0, 0, 0, [])
        await until(lambda: role._peers.send(message) or other.streams > 2)
        assert other.messages == 0
        other.status.command_level = 9
        await until(lambda: role._peers.send(message) or other.messages)


@pytest.mark.parametrize(("level", "protocol_max"), [(9, 1), (0, PROTOCOL_MAX)], ids=["0.12", "later, without a status"])
async def test_a_supported_leader_is_followed_and_gets_responses(tmp_path: Path, level: int, protocol_max: int) -> None:
    async with beside(other := Other(level, protocol_max), tmp_path) as role:
        assert await exchange(other, role) == []
        await until(lambda: role.consensus.core.term == TERM and other.messages)


@pytest.mark.parametrize(("field", "reason"), [("hello", "is unknown"), ("status", "belongs to node third")])
async def test_a_server_whose_version_cannot_be_established_is_not_followed(tmp_path: Path, field: str, reason: str) -> None:
    async with beside(other := Other(9), tmp_path) as role:
        if field == "hello":
            other.hello.node.id = "third"
        else:
            other.status.id.node_id = "third"
        with pytest.raises(Unavailable, match=reason):
            await exchange(other, role)
        assert role.consensus.core.term < TERM


async def test_an_old_server_is_not_added(tmp_path: Path) -> None:
    async with beside(Other(8), tmp_path) as role:
        with pytest.raises(TooOld, match=r"the server at unix:.* runs a rostra before 0.12"):
            await role.servicer._membership._store_at(Member(OTHER, Suffrage.LEARNER, "other", f"unix:{tmp_path}/other"))
