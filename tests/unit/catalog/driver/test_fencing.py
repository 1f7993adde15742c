"""No lock is granted after a recovery until the indexes have been raised."""

from contextlib import asynccontextmanager

import pytest

from rostra.catalog.driver.fencing import NEW_LOG_ENTRIES, FencingSettings
from rostra.catalog.driver.lock_history import FILE, LockHistory, load_history, store_history
from rostra.common.model.first_index import MARGIN, SKIPPED_TERMS
from rostra.common.model.keys import Transaction
from rostra.common.rpc.inprocess import InProcessChannel

from ..conftest import World, stop
from ..helpers import ID_1, op, registration, session

LOCK = op("lock", b"leader", session=ID_1)


@asynccontextmanager
async def running(settings):
    world = World()
    world.consensus.do(registration("a"))
    world.consensus.do(session())
    world.start(InProcessChannel(world.handlers), fencing=settings)
    try:
        await world.until(lambda: world.role.ready)
        yield world
    finally:
        await stop(world.task)


async def tokens(world, command=LOCK):
    await world.role.writes.write(command)
    held = world.role.driver.state.store.keys.get(b"leader")
    return held.modify_index, held.lock_index


@pytest.mark.parametrize("command", [LOCK, Transaction((op("set", b"other"), LOCK))])
async def test_a_lock_waits_although_the_log_does_not_show_the_recovery_yet(command):
    async with running(FencingSettings()) as world:
        world.consensus.lead(world.consensus.term + SKIPPED_TERMS, here=True)
        await world.until(lambda: world.role.leadership.current.term > SKIPPED_TERMS)
        world.role.writes.start(command, lambda outcome: None)
        await world.role.writes.write(op("set", b"unlocked"))
        assert min(await tokens(world)) > MARGIN


@pytest.mark.parametrize(
    ("history", "first_index", "is_raised"),
    [
        (LockHistory("lost", has_locks=True), 0, True),
        (LockHistory("lost", has_locks=False), 0, False),
        (LockHistory("lost", has_locks=True), -NEW_LOG_ENTRIES, False),  # makes this short log an established cluster's
    ],
)
async def test_a_new_log_continues_above_a_lost_one_with_locks(tmp_path, history, first_index, is_raised):
    store_history(tmp_path, history)
    async with running(FencingSettings(tmp_path, first_index)) as world:
        assert [token > 2**32 for token in await tokens(world)] == [is_raised] * 2
        assert load_history(tmp_path) == LockHistory(world.role.driver.cluster_id[:8], has_locks=True)


async def test_a_history_that_cannot_be_read_or_written_stops_no_lock(tmp_path, caplog):
    (tmp_path / FILE).mkdir()
    async with running(FencingSettings(tmp_path)) as world:
        assert await tokens(world) == (3, 1)
    assert {"failed to read the lock history", "failed to store the lock history"} <= set(caplog.messages)
