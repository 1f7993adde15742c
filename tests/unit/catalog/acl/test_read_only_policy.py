"""The servers store the built-in read-only policy wherever it is missing, with one write and no warning."""

import asyncio
import contextlib

import pytest
from msgspec.structs import replace

from rostra.catalog.acl import read_only
from rostra.common.model.access import MANAGEMENT_POLICY, READ_ONLY_POLICY, BeginAccess, SetAccess
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.errors import Refused
from tests.support.virtual_time import in_virtual_time

from ..backup.restoring import file_of, parts_of
from ..conftest import World, stop
from ..guarded import settings
from ..helpers import Book
from ..two_datacenters import two_datacenters

QUIET_S = 30


@pytest.fixture(autouse=True)
def _no_warning(caplog):
    yield
    assert [each.message for each in caplog.get_records("call") if each.levelname == "WARNING" and "ACL" in each.message] == []


@contextlib.asynccontextmanager
async def server(directory, *stored, leads):
    """A catalog whose log has the ``stored`` commands."""
    world = World(replace(settings(directory), initial_management="root"))
    for command in stored:
        world.consensus.do(command)
    world.start(InProcessChannel(world.handlers))
    await world.until(lambda: world.role.ready)
    world.consensus.lead(1, here=leads)
    await asyncio.sleep(QUIET_S)
    try:
        yield world
    finally:
        await stop(world.task)


def policy(world, policy_id=READ_ONLY_POLICY):
    return world.role.driver.state.store.access.policies.get(policy_id)


def writes(world):
    return sum(read_only.NAME.encode() in each.data for each in world.consensus.proposals)


@in_virtual_time
async def test_a_new_cluster_has_it_as_soon_as_it_has_any_record(tmp_path):
    async with server(tmp_path, leads=True) as world:
        assert (policy(world).create_index, writes(world)) == (policy(world, MANAGEMENT_POLICY).create_index, 1)


@pytest.mark.parametrize("leads", [True, False], ids=["leader", "follower of a leader of 0.12"])
@in_virtual_time
async def test_old_data_gets_it(tmp_path, leads):
    async with server(tmp_path, BeginAccess(), leads=leads) as world:
        assert (policy(world).rules, writes(world)) == (read_only.RULES, 1)


@in_virtual_time
async def test_a_follower_does_not_set_up_access_control(tmp_path):
    async with server(tmp_path, leads=False) as world:
        assert (policy(world), writes(world)) == (None, 0)


@in_virtual_time
async def test_a_stored_one_keeps_its_name(tmp_path):
    async with server(tmp_path, SetAccess(replace(read_only.POLICY, name="readers"), create=True), leads=True) as world:
        assert (policy(world).name, writes(world)) == ("readers", 0)


@in_virtual_time
async def test_a_server_that_another_one_overtakes_stops_trying(tmp_path):
    async with server(tmp_path, leads=False) as world:
        decide = world.consensus._decide
        world.consensus._decide = lambda proposal: world.consensus.do(SetAccess(read_only.POLICY, create=True)) and decide(proposal)
        world.consensus.do(BeginAccess())
        await asyncio.sleep(QUIET_S)
        assert (policy(world).name, writes(world)) == (read_only.NAME, 1)


@in_virtual_time
async def test_a_failed_write_is_repeated_once_a_second(tmp_path, monkeypatch):
    attempts = []

    async def refuse(command):
        attempts.append(command)
        raise Refused("the disk is full")

    async with server(tmp_path, leads=False) as world:
        with monkeypatch.context() as patch:
            patch.setattr(world.role.writes, "write", refuse)
            world.consensus.do(BeginAccess())
            await asyncio.sleep(9.5)
        await asyncio.sleep(1)
        assert (len(attempts), policy(world).name) == (10, read_only.NAME)


@pytest.mark.parametrize("has_access_control", [True, False])
@in_virtual_time
async def test_it_returns_after_the_restore_of_a_backup_without_it(tmp_path, has_access_control):
    saved = Book()
    if has_access_control:
        saved.ok(BeginAccess())
    async with server(tmp_path, leads=True) as world:
        *_, restored_at = map(world.consensus.do, parts_of(file_of(saved.state)))
        await asyncio.sleep(QUIET_S)
        assert (policy(world).create_index > restored_at, writes(world)) == (True, 2)


@in_virtual_time
async def test_a_secondary_datacenter_takes_the_copy_of_the_primary_and_then_rests():
    async with two_datacenters(east=1) as both:
        (west,) = both.west
        proposed = writes(west)
        await asyncio.sleep(QUIET_S)
        assert (policy(west).origin, writes(west)) == ("east", proposed)
