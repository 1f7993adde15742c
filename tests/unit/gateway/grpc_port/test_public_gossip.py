"""GossipService as clients get it from the public listener, with access control."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from rostra.agent.tokens import AgentTokens
from rostra.common.listener.grpc_listener import GrpcListener
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.rpc.caller import acting_for
from rostra.common.rpc.channels import connect
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.config import load
from rostra.errors import PermissionDenied
from rostra.gateway.grpc_port.default_token import with_default_token
from rostra.gateway.grpc_port.gossip_servicer import PublicGossip
from rostra.v1 import gossip_pb2_grpc
from tests.unit.agent.small_gossip_servicer import SmallGossip
from tests.unit.views.access.known_tokens import callers_of

RULES = {
    "some": 'node_prefix "db" { policy = "read" }',
    "all": 'node_prefix "" { policy = "read" }\nevent_prefix "" { policy = "read" }\nagent "n1" { policy = "read" }',
    "default": 'node "n1" { policy = "read" }',
}
NAMES = ("a1", "a2", "a3", "db1", "db2", "n1")


class World:
    """A listener that offers gossip to clients. Requests without a token act for ``default``."""

    def __init__(self, directory: Path) -> None:
        self.role, roles, public = SmallGossip(*NAMES), Handlers(), Handlers()
        roles.add(gossip_pb2_grpc.add_GossipServiceServicer_to_server, self.role)
        callers, self.tokens = callers_of(RULES)
        gossip = PublicGossip(InProcessChannel(roles, verify=True), callers, "n1")
        public.add(gossip_pb2_grpc.add_GossipServiceServicer_to_server, gossip)
        self.own = AgentTokens(load(["-dev", '-hcl=acl { enabled = true tokens { default = "default" } }'], {}).settings.acl, None)
        address = f"unix:{directory}/door.sock"
        self.listener = GrpcListener("test door", [address], with_default_token(public, self.own), {})
        self.channel = connect(address)
        self.client = GossipClient(self.channel)

    async def members(self, secret: str) -> list[str]:
        with acting_for(secret):
            return [member.name for member in (await self.client.list_members())[0]]


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    world = World(tmp_path)
    await world.listener.start()
    yield world
    await world.channel.close()
    await world.listener.stop()


async def test_lists_have_the_members_that_the_token_may_read_over_all_pages(world: World) -> None:
    assert await world.members("some") == ["db1", "db2"]
    assert await world.members("all") == list(NAMES)
    with acting_for("some"):
        assert list(await world.client.list_coordinates()) == ["db1", "db2"]


async def test_a_request_without_a_token_acts_for_the_default_token_of_the_agent(world: World) -> None:
    assert await world.members("") == ["n1"]
    await world.own.set("default", "")
    assert await world.members("") == []
    assert await world.members("anonymous") == []
    with pytest.raises(PermissionDenied, match=r"^ACL not found$"):
        await world.members("unknown")
    await world.own.set("default", "all")
    assert await anext(world.client.watch_members())


async def test_a_stream_needs_the_right_on_all_names_and_ends_with_it(world: World) -> None:
    with acting_for("some"):
        for watch in (world.client.watch_members(), world.client.watch_user_events()):
            with pytest.raises(PermissionDenied):
                await anext(watch)
        with pytest.raises(PermissionDenied, match="agent:read"):
            await world.client.get_status()
    with acting_for("all"):
        assert (await world.client.get_status()).identity.name == "a1"
        watches = world.client.watch_members(), world.client.watch_user_events()
        async with asyncio.timeout(60):
            for each in watches:
                await anext(each)
            world.tokens.set("all", RULES["some"])
            world.role.more.set()
            for each in watches:
                with pytest.raises(PermissionDenied):
                    await anext(each)
