"""A secure cluster whose nodes join by admission and gossip."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator

from rostra.catalog.authorization.access_control import AccessSettings
from rostra.common.model.catalog import Node, Registration, Service
from rostra.common.model.members import Member
from rostra.v1 import consensus_pb2

from ..conftest import ADMISSION, World, stop
from ..discovery.membership import Servers
from ..helpers import ID_2, member
from .acl_catalog import check_rules, start
from .admitting import HOST, admit, invite

SOON_S = 3.0


class Raft(Servers):
    """Also notes the servers that autopilot adds."""

    def __init__(self, world: World, *names: str) -> None:
        super().__init__(world, *names)
        self.added: set[str] = set()

    def change(self, request: consensus_pb2.ChangeMemberRequest) -> consensus_pb2.ChangeMemberResponse:
        if request.action == consensus_pb2.MEMBER_CHANGE_ACTION_ADD_LEARNER:
            self.added.add(request.member.node_name)
        return super().change(request)


@contextlib.asynccontextmanager
async def cluster(*servers: str) -> AsyncGenerator[World]:
    world = await start(AccessSettings(check_rules=check_rules), ADMISSION)
    Raft(world, "n1", *servers)
    world.gossip.settle()
    await world.show_issuer()
    await asyncio.sleep(SOON_S)
    try:
        yield world
    finally:
        await stop(world.task)


async def join(world: World, name: str = "a", *, server: bool = False, node_id: str = ID_2, **terms: int) -> Member:
    """Admits a node. Its member gossips, and then its agent registers it with a service."""
    await admit(world.role.admissions, await invite(world, for_servers=server, **terms), name)
    world.gossip.change(joined := member(name, server=server, id=node_id))
    await asyncio.sleep(SOON_S)
    assert seen(world, name) is None
    await world.role.writes.write(Registration(Node(name, HOST, node_id), service=Service("pay", "pay")))
    await asyncio.sleep(SOON_S)
    assert seen(world, name) == (node_id, HOST, "passing")
    return joined


def seen(world: World, name: str = "a") -> tuple[str, str, str] | None:
    store = world.role.driver.state.store
    node, health = store.nodes.get(name), store.checks.get((name, "serfhealth"))
    return node and (node.id, node.address, health and health.status.value)
