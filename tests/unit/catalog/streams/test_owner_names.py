"""Checks and sessions are as visible as their node and service are now, whatever names they have copied."""

import asyncio

import pytest
from msgspec.structs import replace

from rostra.catalog.agentless.node_view import NodeView
from rostra.catalog.topics import topic_parts
from rostra.common.access.levels import Level
from rostra.common.agent_api.guard import Guard
from rostra.common.model.catalog import Check
from rostra.common.model.consistency import Consistency
from rostra.common.model.keys import CatalogVerb, CheckOperation, Transaction
from rostra.common.model.topics import ANY_CHECKS, SESSIONS_TOPIC, Topic, TopicKind
from rostra.common.model.virtual_nodes import virtual_node
from rostra.common.rpc.caller import acting_for
from rostra.errors import PermissionDenied
from rostra.views.access.callers import DownPolicy
from rostra.views.failover.upstreams import FixedUpstreams, Upstream
from rostra.views.hub import Hub

from ..conftest import stop
from ..fake_consensus_servicer import IDENTITY
from ..guarded import settings, start, token
from ..helpers import ID_1, Book, check, registration, service, session
from ..serving.callers import caller

WITH_CHECK = registration("vault", service=service("old", "id"), checks=(check("up", service_id="id"),))
RENAME = registration("vault", service=service("new", "id"))


@pytest.fixture
async def world(tmp_path):
    world = await start(settings(tmp_path))
    world.hub = Hub(FixedUpstreams([Upstream("here", world.channel)]), IDENTITY, hold_s=60.0, down_policy=DownPolicy.KEEP)
    task = asyncio.create_task(world.hub.run())
    yield world
    await stop(task)
    await stop(world.task)


def reading(**names):
    return " ".join(f'{resource} "{name}" {{ policy = "read" }}' for resource, name in names.items())


async def views(world, secret, *topics):
    permissions = await world.hub.callers.permissions(secret)
    return [view.values() for view in (await world.hub.read(permissions.scope_topics(topics), Consistency.DEFAULT)).views]


async def sees_check(world, secret):
    """Reads in every way, and often enough to fill the caches. All results must agree."""
    lists = await views(world, secret, ANY_CHECKS, Topic(TopicKind.CHECKS, "passing"), Topic(TopicKind.NODE, "vault"))
    with acting_for(secret):
        for _ in range(3):
            lists += [(await world.client.list_checks(node=node)).value for node in ("", "vault")]
    (is_seen,) = {any(isinstance(each, Check) for each in found) for found in lists}
    return is_seen


async def sees_session(world, secret):
    lists = await views(world, secret, SESSIONS_TOPIC, Topic(TopicKind.NODE_SESSIONS, "vault"), Topic(TopicKind.SESSION, ID_1))
    with acting_for(secret):
        lists.append((await world.sessions.list())[0])
    (is_seen,) = {bool(list(found)) for found in lists}
    return is_seen


async def test_the_spelling_of_the_node_decides(world):
    write = world.role.writes.write
    for command in (registration("vault"), registration("VAULT", skip=True, checks=(check("up"),)), session(ID_1, "VAULT")):
        await write(command)
    secrets = {name: await token(world, reading(node=name, session=name)) for name in ("vault", "VAULT")}
    for spelling in ("vault", "VAULT"):
        await write(registration(spelling))
        for name, secret in secrets.items():
            assert await sees_check(world, secret) == await sees_session(world, secret) == (name == spelling)


@pytest.mark.parametrize("is_large", [False, True])
async def test_a_check_follows_its_renamed_service(world, is_large, monkeypatch):
    monkeypatch.setattr(topic_parts, "is_large", lambda store, topic: is_large and topic.kind is TopicKind.CHECKS)
    secrets = {name: await token(world, reading(node="vault", service=name)) for name in ("old", "new")}
    for command in (WITH_CHECK, RENAME):
        await world.role.writes.write(command)
        for name, secret in secrets.items():
            with acting_for(secret):
                _, result = await world.keys.transact(Transaction((CheckOperation(CatalogVerb.GET, Check("vault", "up", "")),)))
            assert await sees_check(world, secret) == bool(result.results) == (name == command.service.name)


async def test_a_cached_list_without_watchers_follows_a_renamed_service(world):
    secret = await token(world, reading(node="vault", service="old"))
    for command in (WITH_CHECK, RENAME):
        await world.role.writes.write(command)
        with acting_for(secret):
            for _ in range(3):
                assert bool((await world.client.list_checks()).value) == (command is WITH_CHECK)


def test_a_rename_leaves_the_index_of_checks_unchanged():
    book = Book()
    book.ok(WITH_CHECK)
    assert ANY_CHECKS not in book.do(RENAME).touched


def test_the_agent_api_of_a_virtual_node_follows_a_renamed_service():
    book, node = Book(), virtual_node("10.0.0.5")
    for command in (WITH_CHECK, RENAME):
        book.ok(replace(command, node=node))
    view = NodeView(book.state.store, node)
    Guard(caller(reading(service="new"))).require_on_check(view, "up", Level.READ)
    with pytest.raises(PermissionDenied):
        Guard(caller(reading(service="old"))).require_on_check(view, "up", Level.READ)
