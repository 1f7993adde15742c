"""A separate catalog sends its clients away if it cannot reach the leader or its own consensus."""

import asyncio
from types import SimpleNamespace

import pytest

from rostra.catalog.cluster.server_links import CHECK_INTERVAL_S, RESPONSE_TIMEOUT_S, ServerLinks
from rostra.common.model.consistency import Contact
from rostra.common.role_clients.consensus import Configuration, RaftMember
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.errors import Timeout
from rostra.v1.consensus_pb2_grpc import add_ConsensusServiceServicer_to_server
from tests.support.virtual_time import in_virtual_time

from ..conftest import stop
from ..fake_consensus_servicer import IDENTITY, FakeConsensus


@pytest.mark.parametrize(
    ("cut", "unreached", "hindrance"),
    [
        ("leader", ["leader"], "the server's catalog cannot reach the leader's consensus role"),
        ("follower", ["follower"], ""),
        ("own", [], "the server's catalog cannot reach its consensus role"),
    ],
)
@in_virtual_time
async def test_only_a_link_that_requests_need_is_a_hindrance(cut, unreached, hindrance):
    async def get_configuration(timeout_s):
        if cut == "own":
            raise Timeout
        return Configuration(1, "cluster", [RaftMember(name, "", name, name, voter=True) for name in ("leader", "follower")], "leader")

    def connect(address, datacenter):
        handlers = Handlers()
        if address != cut:
            handlers.add(add_ConsensusServiceServicer_to_server, FakeConsensus())
        return InProcessChannel(handlers)

    links = ServerLinks(IDENTITY, SimpleNamespace(get_configuration=get_configuration), connect)
    task = asyncio.create_task(links.run())
    await asyncio.sleep(CHECK_INTERVAL_S + RESPONSE_TIMEOUT_S)
    await stop(task)
    assert links.unreached() == unreached
    assert links.connectivity_problem(Contact(known_leader=True, last_contact_ms=0, leader_address="leader")) == hindrance
