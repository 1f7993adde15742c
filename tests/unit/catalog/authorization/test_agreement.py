"""A catalog without access control, beside other servers that have it or not."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any, cast

import pytest
from grpc import aio

from rostra.catalog.authorization import agreement
from rostra.catalog.authorization.agreement import AgreementHooks, ServerAgreement
from rostra.common.access.modes import NODE_TAG, AccessMode
from rostra.common.access.operations import GossipOperation
from rostra.common.model.identity import Identity
from rostra.common.role_clients.catalog_stream import CatalogStreamClient
from rostra.common.role_clients.consensus import Configuration, RaftMember
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.hello import make_hello
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.errors import NoLeader, NotReady
from rostra.v1 import catalog_stream_pb2, catalog_stream_pb2_grpc
from tests.support.waiting import until

from ..conftest import World, stop
from ..discovery.membership import Servers
from ..fake_consensus_servicer import IDENTITY
from ..helpers import member

UNDECIDED = "the catalog of node a has no acl block, and no other server has confirmed yet that access control is off"


class Peer(catalog_stream_pb2_grpc.CatalogStreamServiceServicer):
    """Another server. Without a mode it is down."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.mode: AccessMode | None = None
        self.calls = 0
        self._restarted = asyncio.Event()

    def restart(self, mode: AccessMode | None) -> None:
        self.mode = mode
        self._restarted.set()
        self._restarted = asyncio.Event()

    async def Write(self, request_iterator: Any, context: Any) -> AsyncIterator[Any]:  # noqa: N802
        self.calls += 1
        restarted = self._restarted
        if self.mode is None:
            raise NotReady("it is down")
        yield catalog_stream_pb2.WriteResponse(hello=make_hello(Identity(self.name, self.name, "dc1"), "catalog", "id", access=self.mode))
        await restarted.wait()


class Cluster:
    """Server a, whose catalog lacks the block, and its view of b and c."""

    def __init__(self) -> None:
        self.peers = {name: Peer(name) for name in "bc"}
        self.names = "abc"
        self.has_records = self.leads = False
        self.refusal = ""
        self.successors: list[str] = []
        around = AgreementHooks(
            has_records=lambda: self.has_records, node_enforces=lambda: False, is_leader=lambda: self.leads, close=self._close
        )
        self.agreement = ServerAgreement(Identity("a", "a", "dc1"), cast(Any, self), self._connect, around)

    async def get_configuration(self, timeout_s: float) -> Configuration:
        return Configuration(1, "id", [RaftMember(name, "store", name, name, voter=True) for name in self.names])

    async def transfer_leadership(self, node_id: str) -> None:
        self.leads = False
        self.successors.append(node_id)

    def _close(self, refusal: str) -> None:
        self.refusal = refusal

    def _connect(self, address: str, datacenter: str) -> aio.Channel:
        handlers = Handlers()
        handlers.add(catalog_stream_pb2_grpc.add_CatalogStreamServiceServicer_to_server, self.peers[address])
        return InProcessChannel(handlers)

    async def ask_again(self, name: str) -> None:
        """Returns when a server that is down was asked twice more."""
        calls = self.peers[name].calls
        await until(lambda: self.peers[name].calls > calls + 1)


@pytest.fixture
async def cluster(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Cluster]:
    monkeypatch.setattr(agreement, "INTERVAL_S", 0.01)
    monkeypatch.setattr(agreement, "RETRY_S", 0.005)
    cluster = Cluster()
    task = asyncio.create_task(cluster.agreement.run())
    await cluster.agreement.wait_until_queried(20)
    yield cluster
    await stop(task)


@pytest.mark.parametrize("mode", [AccessMode.OFF, AccessMode.REPORT, AccessMode.UNKNOWN])
async def test_with_records_of_access_control_it_serves_only_after_another_server_has_answered(cluster: Cluster, mode: AccessMode) -> None:
    assert cluster.refusal == ""
    cluster.has_records = True
    cluster.agreement.decide()
    await cluster.ask_again("b")
    assert cluster.refusal == UNDECIDED
    cluster.peers["b"].restart(mode)
    await until(lambda: cluster.refusal == "")


async def test_a_restore_of_such_records_does_not_interrupt_servers_that_agree(cluster: Cluster) -> None:
    cluster.peers["b"].restart(AccessMode.OFF)
    await cluster.ask_again("c")
    await cluster.ask_again("c")
    cluster.has_records = True
    cluster.agreement.decide()
    assert cluster.refusal == ""


async def test_a_single_server_decides_alone(cluster: Cluster) -> None:
    cluster.names, cluster.has_records = "a", True
    cluster.agreement.decide()
    assert cluster.refusal == UNDECIDED
    await until(lambda: cluster.refusal == "")


@pytest.mark.parametrize("end", ["report mode", "removal"])
async def test_one_enforcing_server_closes_it_even_while_that_server_is_down(cluster: Cluster, end: str) -> None:
    cluster.leads = True
    cluster.peers["b"].restart(AccessMode.OFF)
    cluster.peers["c"].restart(AccessMode.ON)
    await until(lambda: cluster.successors == ["c"])
    cluster.peers["c"].restart(None)
    await cluster.ask_again("c")
    assert cluster.refusal == "the catalog of node a has no acl block, but the catalog of node c enforces access control"
    if end == "removal":
        cluster.names = "ab"
    else:
        cluster.peers["c"].restart(AccessMode.REPORT)
    await until(lambda: cluster.refusal == "")


async def test_the_hello_of_a_caller_does_not_close_a_catalog(in_process_world: World) -> None:
    stranger = CatalogStreamClient(in_process_world.channel, Identity("b", "b", "dc1"), "catalog", access=AccessMode.ON)
    async with stranger.write(), stranger.watch(), in_process_world.streams.watch() as stream:
        assert (stream.access, stream.refusal, in_process_world.role.ready) == (AccessMode.OFF, "", True)


async def test_a_closed_catalog_ends_its_watches_and_no_hello_opens_it(in_process_world: World) -> None:
    reason = "has no acl block, but the gossip of node"
    async with in_process_world.streams.watch() as stream:
        in_process_world.role.members._members[IDENTITY.name] = member(IDENTITY.name, **{NODE_TAG: "1"})
        assert in_process_world.role.agreement is not None
        in_process_world.role.agreement.decide()
        with pytest.raises(NoLeader, match=reason):  # noqa: PT012
            while True:
                await stream.receive()
    async with CatalogStreamClient(in_process_world.channel, IDENTITY, "catalog", access=AccessMode.OFF).watch() as stream:
        assert reason in stream.refusal
        with pytest.raises(NoLeader, match=reason):
            await stream.receive()
    in_process_world.consensus.lead(1, here=True)
    with pytest.raises(NoLeader, match=reason):
        await in_process_world.client.list_nodes()
    Servers(in_process_world, "a")
    with pytest.raises(NoLeader, match=reason):
        await in_process_world.client.authorize(GossipOperation.LIST_KEYS)
    assert not in_process_world.role.ready
