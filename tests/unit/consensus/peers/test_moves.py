"""No connection to a server outlives the address that it was made for."""

import asyncio
import contextlib
import logging
import random
from collections.abc import AsyncGenerator, AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from rostra.common.listener.grpc_listener import GrpcListener
from rostra.common.model.identity import Identity
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.hello import make_hello
from rostra.consensus.core.configuration import Configuration
from rostra.consensus.core.messages import TimeoutNow
from rostra.consensus.core.model import Member, PeerId, Suffrage
from rostra.consensus.peers.peers import AddressBook, Peers
from rostra.errors import NotLeader, Unavailable, UnknownOutcome
from rostra.v1 import consensus_pb2, consensus_pb2_grpc, raft_pb2, raft_pb2_grpc
from tests.support.connector import PlainConnector
from tests.support.waiting import until

OWN, PEER = PeerId("me", "s0"), PeerId("a", "s1")


def identity(node: str) -> Identity:
    return Identity(node, node, "dc1", "127.0.0.1", "127.0.0.1", server=True)


class Mute(raft_pb2_grpc.RaftServiceServicer, consensus_pb2_grpc.ConsensusServiceServicer):
    """Says Hello, counts what arrives, and answers nothing."""

    def __init__(self, node: str, address: str) -> None:
        self.address = address
        self.hello = make_hello(identity(node), "consensus")
        self.streams = self.messages = self.calls = 0

    async def Exchange(self, requests: Any, _: object) -> AsyncIterator[raft_pb2.ExchangeResponse]:  # noqa: N802
        self.streams += 1
        yield raft_pb2.ExchangeResponse(hello=self.hello)
        async for request in requests:
            self.messages += len(request.batch.messages)

    async def Propose(self, requests: Any, _: object) -> AsyncIterator[consensus_pb2.ProposeResponse]:  # noqa: N802
        yield consensus_pb2.ProposeResponse(hello=self.hello)
        async for request in requests:
            self.messages += len(request.batch.proposals)

    async def GetStatus(self, request: Any, _: object) -> Any:  # noqa: N802
        self.calls += 1
        await asyncio.Event().wait()

    GetConfiguration = GetStatus


@contextlib.asynccontextmanager
async def world(directory: Path, at_old_address: str) -> AsyncGenerator[tuple[Peers, Mute, Mute]]:
    """The configuration has the old address. The peer answers at the new one."""
    old, new = Mute(at_old_address, f"unix:{directory}/old"), Mute(PEER.node_id, f"unix:{directory}/new")
    configuration = Configuration("cluster", (Member(PEER, Suffrage.VOTER, "a", old.address),))
    peers = Peers(identity("me"), AddressBook(lambda: configuration), lambda: OWN, PlainConnector(), random.Random(1))
    async with contextlib.AsyncExitStack() as stack, asyncio.timeout(60):
        for server in (old, new):
            handlers = Handlers()
            handlers.add(raft_pb2_grpc.add_RaftServiceServicer_to_server, server)
            handlers.add(consensus_pb2_grpc.add_ConsensusServiceServicer_to_server, server)
            listener = GrpcListener("server port", [server.address], handlers, {})
            await listener.start()
            stack.push_async_callback(listener.stop)
        running = asyncio.create_task(peers.run())
        stack.push_async_callback(asyncio.wait, [running])
        stack.callback(running.cancel)
        await asyncio.sleep(0)
        yield peers, old, new


def send(peers: Peers) -> bool:
    peers.send(TimeoutNow("cluster", OWN, PEER, 1))
    return True


async def test_messages_follow_a_server_although_its_old_address_still_answers(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    async with world(tmp_path, PEER.node_id) as (peers, old, new):
        await until(lambda: send(peers) and old.messages)
        peers.book.learn(PEER.node_id, [new.address])
        await until(lambda: send(peers) and new.messages)
    lines = [(each.msg, vars(each)["address"]) for each in caplog.records if "peer" in each.msg.split()]
    assert lines == [("peer connected", old.address), ("lost connection to peer", old.address), ("peer connected", new.address)]


async def test_another_node_at_the_address_gets_neither_messages_nor_proposals(tmp_path: Path) -> None:
    async with world(tmp_path, "b") as (peers, old, new):
        await until(lambda: send(peers) and old.streams > 1)
        with pytest.raises(NotLeader):
            await peers.forward(PEER, [b"x"], 0, 1, 0.3)
        assert old.messages == 0
        peers.book.learn(PEER.node_id, [new.address])
        await until(lambda: send(peers) and new.messages)


async def test_proposals_and_calls_that_wait_at_the_old_address_end_with_the_move(tmp_path: Path) -> None:
    async with world(tmp_path, PEER.node_id) as (peers, old, new):
        await until(lambda: peers.keep_open(PEER))
        proposal = asyncio.create_task(peers.forward(PEER, [b"x"], 0, 1, 600.0))
        call = asyncio.create_task(peers.get_status_of(PEER, 600.0))
        await until(lambda: old.messages and old.calls)
        peers.book.learn(PEER.node_id, [new.address])
        assert [type(each) for each in await proposal] == [UnknownOutcome]
        with pytest.raises(Unavailable):
            await call
        await until(lambda: peers.keep_open(PEER))
        await peers.forward(PEER, [b"y"], 0, 1, 0.1)
        await until(lambda: new.messages)


async def test_a_read_of_the_configuration_ends_when_another_server_leads(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rostra.consensus.peers.peers.CALL_TIMEOUT_S", 10.0)
    async with world(tmp_path, PEER.node_id) as (peers, old, _):
        call = asyncio.create_task(peers.get_leader_configuration(PEER))
        await until(lambda: old.calls)
        peers.leader_changed(OWN)
        with pytest.raises(Unavailable, match="another server has become leader"):
            await call
