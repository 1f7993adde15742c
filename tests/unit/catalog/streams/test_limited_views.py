"""What a hub shows to each token, with a real catalog behind it."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from rostra.catalog.authorization.access_control import AccessSettings
from rostra.common.access.levels import Level, Resource
from rostra.common.model.access import AccessKind, Link, Policy, RemoveAccess, SetAccess, Token
from rostra.common.model.catalog import Deregistration, Registration, Service
from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import NODES, SERVICES, Topic, TopicKind
from rostra.common.rpc.caller import acting_for
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.errors import PermissionDenied
from rostra.views.access.callers import DownPolicy
from rostra.views.failover.upstreams import FixedUpstreams, Upstream
from rostra.views.hub import Hub

from ..conftest import World, stop
from ..fake_consensus_servicer import IDENTITY
from ..helpers import registration

pytestmark = pytest.mark.ci

POLICY = "11111111-1111-1111-1111-111111111111"
WEB, MANAGER = "22222222-2222-2222-2222-222222222222", "root"
RULES = 'node_prefix "" { policy = "read" }\nservice "web" { policy = "write" }'


def registered(node: str, service: str) -> Registration:
    return registration(node, service=Service(service, service))


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    world = World(AccessSettings(check_rules=lambda text: (), reset_file=tmp_path / "reset", initial_management=MANAGER))
    world.start(InProcessChannel(world.handlers))
    await world.until(lambda: world.role.ready)
    world.consensus.lead(1, here=True)
    await world.until(lambda: world.role.access.caller_now(MANAGER) is not None)
    write = world.role.writes.write
    for node, service in (("n1", "web"), ("n2", "db")):
        await write(registered(node, service))
    await write(SetAccess(Policy(POLICY, "web", rules=RULES), create=True))
    await write(SetAccess(Token("33333333-3333-3333-3333-333333333333", WEB, policies=(Link(POLICY),)), create=True))
    yield world
    await stop(world.task)


@pytest.fixture
async def hub(world: World) -> AsyncIterator[Hub]:
    hub = Hub(FixedUpstreams([Upstream("here", world.channel)]), IDENTITY, hold_s=60.0, down_policy=DownPolicy.KEEP)
    task = asyncio.create_task(hub.run())
    yield hub
    task.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await task


async def names(hub: Hub, secret: str, *topics: Topic) -> list[list[str]]:
    permissions = await hub.callers.permissions(secret)
    reading = await hub.read(permissions.scope_topics(topics), Consistency.DEFAULT)
    return [[entry.key for entry in view.entries()] for view in reading.views]


async def test_each_token_sees_its_part(hub: Hub) -> None:
    web, db = Topic(TopicKind.SERVICE, "web"), Topic(TopicKind.SERVICE, "db")
    assert await names(hub, MANAGER, NODES, SERVICES, web, db) == [["n1", "n2"], ["db", "web"], ["n1\0web"], ["n2\0db"]]
    assert await names(hub, WEB, NODES, SERVICES, web, db) == [["n1", "n2"], ["web"], ["n1\0web"], []]
    assert await names(hub, "", NODES, SERVICES, web, db) == [[], [], [], []]


async def test_a_view_reports_whether_it_hides_something(hub: Hub, world: World) -> None:
    async def hides(topic: Topic) -> bool:
        return (await hub.read((await hub.callers.permissions(WEB)).scope_topics((topic,)), Consistency.DEFAULT)).views[0].hides

    assert [await hides(topic) for topic in (NODES, SERVICES, Topic(TopicKind.SERVICE, "db"))] == [False, True, True]
    await world.role.writes.write(Deregistration("n2"))
    assert not await hides(SERVICES)


async def test_an_unknown_token_is_refused_and_leaves_nothing_behind(hub: Hub) -> None:
    for _ in range(3):
        with pytest.raises(PermissionDenied, match=r"^ACL not found$"):
            await hub.callers.permissions("no such token")
    assert hub.health.stats()["views"]["tokens"] == "0"


async def test_a_change_of_the_permissions_changes_the_views(hub: Hub, world: World) -> None:
    assert await names(hub, WEB, SERVICES) == [["web"]]
    ended = asyncio.Event()
    permissions = await hub.callers.permissions(WEB)
    permissions.listen(ended.set)
    assert permissions.caller.allows(Resource.SERVICE, Level.WRITE, "web")
    await world.role.writes.write(SetAccess(Policy(POLICY, "web", rules=RULES.replace('"web"', '"db"'))))
    async with asyncio.timeout(60):
        await ended.wait()
    assert not permissions.is_current
    assert await names(hub, WEB, SERVICES) == [["db"]]
    await world.role.writes.write(RemoveAccess(AccessKind.TOKEN, "33333333-3333-3333-3333-333333333333"))
    with pytest.raises(PermissionDenied):
        await names(hub, WEB, SERVICES)


async def test_a_write_needs_the_permission_of_its_token(hub: Hub) -> None:
    write: Registration = registered("n1", "web")
    with acting_for(WEB):
        await hub.writer.write(write)
        with pytest.raises(PermissionDenied, match=r'service:write.*"db"'):
            await hub.writer.write(registered("n1", "db"))
    for secret in ("", "no such token"):
        with acting_for(secret), pytest.raises(PermissionDenied):
            await hub.writer.write(write)
