"""With ``enable_tag_override``, the catalog's tags win only over tags that it has got from this agent."""

import asyncio

import pytest
from msgspec.structs import replace

from rostra.common.model.catalog import SERF_HEALTH, HealthStatus, Registration, Service
from tests.support.virtual_time import in_virtual_time
from tests.unit.catalog.backup.restoring import file_of, restore
from tests.unit.catalog.helpers import Book, load, save
from tests.unit.catalog.serving.callers import EVERYTHING

from .judged_node import NODE, Servers, running

COMPARED_S = 200.0


def db(tag, port=0):
    return Service("DB", "db", tags=(tag,), port=port, enable_tag_override=True)


def register(tag, port=0):
    return lambda state: state.register_service(db(tag, port), now=0.0)


def override(servers, tag):
    servers.book.ok(Registration(NODE, service=db(tag)))


async def settled(servers, agent):
    """The tag that both have after some comparisons."""
    servers.is_reachable = True
    await asyncio.sleep(COMPARED_S)
    (there,) = servers.store.services_on("n1")
    assert there.tags == agent.state.service("DB").tags
    return there.tags[0]


@pytest.fixture
def servers():
    return Servers(agent=EVERYTHING)


@pytest.mark.parametrize("delay", ["no server", "no right"])
@in_virtual_time
async def test_tags_that_wait_are_not_lost(servers, delay):
    async with running(servers, register("old")) as agent:
        servers.is_reachable = delay != "no server"
        servers.rules["agent"] = EVERYTHING.replace("write", "read")
        await agent.change(register("new"))
        await asyncio.sleep(COMPARED_S)
        servers.rules["agent"] = EVERYTHING
        assert await settled(servers, agent) == "new"
        override(servers, "old")
        assert await settled(servers, agent) == "old"


@in_virtual_time
async def test_a_write_without_an_answer_is_no_override(servers):
    async with running(servers, register("replica")) as agent:
        servers.loses_responses = True
        await agent.change(register("primary"))
        await agent.change(register("replica"))
        assert await settled(servers, agent) == "replica"


@in_virtual_time
async def test_tags_that_wait_survive_a_restart(servers, tmp_path):
    async with running(servers, register("old"), tmp_path) as agent:
        servers.is_reachable = False
        await agent.change(register("new"))
    async with running(servers, register("new"), tmp_path) as agent:
        assert await settled(servers, agent) == "new"
    async with running(servers, register("from a changed file"), tmp_path) as agent:
        assert await settled(servers, agent) == "from a changed file"


@pytest.mark.parametrize("is_seen", [True, False])
@pytest.mark.parametrize(("file", "wins"), [("kept", "theirs"), ("of an older version", "theirs"), ("damaged", "mine")])
@in_virtual_time
async def test_an_override_survives_a_restart_and_a_failure_of_the_node(servers, tmp_path, file, wins, is_seen):
    async with running(servers, register("mine"), tmp_path):
        override(servers, "theirs")
        await asyncio.sleep(COMPARED_S * is_seen)
    member = servers.store.checks.get(("n1", SERF_HEALTH.lower()))
    for status in (HealthStatus.CRITICAL, HealthStatus.PASSING):
        servers.book.ok(Registration(NODE, checks=(replace(member, status=status),)))
    if file == "of an older version":
        (tmp_path / "tags.json").unlink()
    if file == "damaged":
        (tmp_path / "tags.json").write_bytes(b"\0\xff")
    async with running(servers, register("mine"), tmp_path) as agent:
        assert await settled(servers, agent) == wins


@pytest.mark.ci
@pytest.mark.parametrize("way", ["restore", "put back"])
@pytest.mark.parametrize("restarts", [True, False])
@pytest.mark.parametrize("before", ["old", "theirs"])
@in_virtual_time
async def test_an_older_catalog_does_not_bring_back_replaced_tags(servers, tmp_path, way, restarts, before):
    async with running(servers, register("old"), tmp_path) as agent:
        override(servers, before)
        assert await settled(servers, agent) == before
        older = Book(load(save(servers.book.state)))
        await agent.change(lambda state: state.deregister_service("DB", 0.0))
        await agent.change(register("new"))
        if way == "restore":
            restore(servers.book, file_of(older.state))
        else:
            servers.book = older
        if not restarts:
            assert await settled(servers, agent) == "new"
    async with running(servers, register("new"), tmp_path) as agent:
        assert await settled(servers, agent) == "new"
        override(servers, before)
        assert await settled(servers, agent) == before
