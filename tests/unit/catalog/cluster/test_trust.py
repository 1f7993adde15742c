"""The leader's decision whether a node's check results count, on a virtual clock."""

import asyncio
import uuid
from contextlib import asynccontextmanager

import pytest

from rostra.common.model.catalog import CheckDefinition, Deregistration, HealthStatus
from rostra.common.model.identity import Identity
from rostra.common.model.members import MemberStatus
from rostra.common.role_clients.catalog_stream import CatalogStreamClient
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.errors import Unavailable
from tests.support.virtual_time import in_virtual_time

from ..conftest import World, stop
from ..fake_consensus_servicer import IDENTITY
from ..helpers import ID_1, check, member, registration, service
from .reconciled import book, health

ISOLATED = {"awaits": "server", "trouble": "no_server"}
RESULT = check("web", type="tcp")


@asynccontextmanager
async def leading(*members):
    world = World()
    world.start(InProcessChannel(world.handlers))
    for each in members:
        world.gossip.change(each)
    world.consensus.lead(1, here=True)
    await asyncio.sleep(2)
    try:
        yield world
    finally:
        await stop(world.task)


def marked(world):
    return [each.node for each in world.role.driver.state.store.checks if each.check_id == "_node_unchecked"]


async def announce(world, name="c", **tags):
    world.gossip.change(member(name, **tags))
    await asyncio.sleep(2)


@in_virtual_time
async def test_an_isolated_node_is_marked_from_its_failure_until_it_has_sent_it():
    async with leading(member("c")) as world:
        await asyncio.sleep(65)
        for tags, expected in (({"trouble": "no_server"}, []), (ISOLATED, ["c"]), ({"awaits": "server"}, ["c"]), ({}, [])):
            await announce(world, **tags)
            assert (marked(world), health(world, "c")) == (expected, HealthStatus.PASSING), tags


@pytest.mark.ci
@pytest.mark.parametrize("outage_s", [0, 300])
@in_virtual_time
async def test_a_new_leader_gives_isolated_nodes_time_to_reconnect(outage_s):
    agents = {f"c{number}": str(uuid.UUID(int=number + 1)) for number in range(200)}
    async with leading(*(member(name, id=node_id) for name, node_id in agents.items())) as world:
        await asyncio.sleep(65)
        world.consensus.lead(0)
        for name, node_id in agents.items():
            world.gossip.change(member(name, id=node_id, **ISOLATED))
        await asyncio.sleep(outage_s)
        world.consensus.lead(2, here=True)
        for name, node_id in list(agents.items())[1:]:
            await asyncio.sleep(0.3)
            assert marked(world) == []
            world.gossip.change(member(name, id=node_id))
        await asyncio.sleep(10)
        assert marked(world) == ["c0"]


@in_virtual_time
async def test_a_new_leader_keeps_the_mark():
    async with leading(member("c", **ISOLATED)) as world:
        await asyncio.sleep(65)
        world.consensus.lead(2, here=True)
        await asyncio.sleep(5)
        assert marked(world) == ["c"]


@in_virtual_time
async def test_a_leader_whose_port_is_unreachable_blames_no_client():
    own = member(IDENTITY.name, server=True, id=IDENTITY.id, trouble="unreachable")
    async with leading(own, member("c", **ISOLATED)) as world:
        await asyncio.sleep(100)
        assert marked(world) == []


@pytest.mark.parametrize(
    ("sign", "entries", "needs_local"),
    [
        ("unknown", {"checks": (RESULT,)}, True),
        ("unknown", {"service": service(), "checks": (check("stated"),)}, False),
        ("unknown", {"checks": (check("external", type="tcp", definition=CheckDefinition(tcp="db:1")),)}, False),
        ("unknown", {"checks": (check("_node_maintenance", type="maintenance"),)}, False),
        ("likely", {"service": service()}, True),
        ("likely", {}, False),
    ],
)
@in_virtual_time
async def test_the_catalog_shows_whether_a_node_misses_its_local(sign, entries, needs_local):
    async with leading(member("c")) as world:
        await world.client.register(registration("c", node_id=ID_1, skip=True, **entries))
        await announce(world, local=sign, awaits="local")
        assert health(world, "c") is HealthStatus.PASSING
        await announce(world, status=MemberStatus.FAILED)
        for tags in ({"awaits": "local"}, {}):
            await announce(world, local=sign, **tags)
            assert health(world, "c") is (HealthStatus.CRITICAL if needs_local else HealthStatus.PASSING), tags
        await announce(world)
        assert health(world, "c") is HealthStatus.PASSING


@in_virtual_time
async def test_a_node_without_local_recovers_once_its_leftover_checks_are_removed():
    async with leading(member("c")) as world:
        await world.client.register(registration("c", node_id=ID_1, skip=True, checks=(RESULT,)))
        await announce(world, local="unknown")
        await asyncio.sleep(130)
        assert health(world, "c") is HealthStatus.CRITICAL
        world.consensus.do(Deregistration("c", check_id="web"))
        await asyncio.sleep(65)
        assert health(world, "c") is HealthStatus.PASSING


@asynccontextmanager
async def without_gossip(*checks):
    async def refuse(*_):
        raise Unavailable("gossip is down")
        yield

    async with leading(member(IDENTITY.name, server=True, id=IDENTITY.id)) as world:
        await world.client.register(registration(IDENTITY.name, node_id=IDENTITY.id, skip=True, checks=checks))
        world.gossip.changes = refuse
        world.gossip.restart(settled=False)
        yield world


def stream(world, identity=IDENTITY, *, runs_local=True):
    return CatalogStreamClient(world.channel, identity, "gateway", runs_local=runs_local).watch()


@pytest.mark.ci
@in_virtual_time
async def test_a_leader_without_gossip_marks_its_own_node_while_local_is_away():
    async with without_gossip(RESULT) as world, stream(world, runs_local=False), stream(world, Identity("c", "other", "dc1")):
        for away_s, expected in ((15, []), (25, [IDENTITY.name])):
            async with stream(world):
                await asyncio.sleep(100)
            await asyncio.sleep(away_s)
            assert marked(world) == expected
        assert book(world).check(IDENTITY.name, "serfHealth").status is HealthStatus.PASSING
        async with stream(world):
            await asyncio.sleep(50)
            assert marked(world) == [IDENTITY.name], "local may not have synced yet"
            await asyncio.sleep(15)
            assert marked(world) == []


@pytest.mark.parametrize(("checks", "expected"), [((RESULT,), [IDENTITY.name]), ((), [])])
@in_virtual_time
async def test_a_new_leader_without_gossip_waits_for_a_local_that_has_left_results(checks, expected):
    async with without_gossip(*checks) as world:
        await asyncio.sleep(50)
        assert marked(world) == []
        await asyncio.sleep(20)
        assert marked(world) == expected
