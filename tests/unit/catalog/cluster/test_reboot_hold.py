"""The first reads of a catalog whose log has check results from before a reboot."""

import asyncio

import pytest

from rostra.catalog.cluster import reboot_hold
from rostra.common.model.consistency import Consistency
from rostra.common.rpc.inprocess import InProcessChannel

from ..conftest import World, stop
from ..helpers import ID_1, check, member, registration
from .reconciled import book


@pytest.fixture
async def world(monkeypatch):
    """A follower that has replayed its log, and has not been read yet."""
    monkeypatch.setattr(reboot_hold, "MAX_HOLD_S", 60.0)
    world = World()
    world.consensus.knows_at_once = True
    world.consensus.do(registration("c", node_id=ID_1, checks=(check("serfHealth"),)))
    world.start(InProcessChannel(world.handlers))
    await world.until(lambda: world.role.ready and world.role.members.is_current)
    yield world
    await stop(world.task)


async def reboot(world):
    world.gossip.change(member("c", awaits="local,results"))
    await world.until(lambda: "c" in world.role.members.members)


async def check_ids(world):
    await world.role.reads.wait_until_fresh(Consistency.DEFAULT)
    return [each for each in ("serfHealth", "_node_unchecked") if book(world).check("c", each)]


async def test_the_first_read_sees_the_mark_of_the_leader(world):
    await reboot(world)
    read = asyncio.create_task(check_ids(world))
    await world.until(lambda: world.consensus.rounds or read.done())
    world.consensus.lead(2, here=True)
    assert await read == ["serfHealth", "_node_unchecked"]


async def test_a_stale_read_is_not_held(world):
    await reboot(world)
    assert await world.role.reads.wait_until_fresh(Consistency.STALE) == 1


async def test_reads_are_served_although_no_leader_marks_the_node(world, monkeypatch):
    monkeypatch.setattr(reboot_hold, "MAX_HOLD_S", 0.05)
    await reboot(world)
    assert await check_ids(world) == ["serfHealth"]


async def test_only_the_first_reads_are_held(world):
    assert await check_ids(world) == ["serfHealth"]
    await reboot(world)
    assert await check_ids(world) == ["serfHealth"]
