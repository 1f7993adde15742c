"""A restore raises the indexes of a running cluster above those of the cluster that saved the file."""

import asyncio
import time

import pytest

from rostra.catalog.backup.backup import Backup, compress_frames
from rostra.catalog.backup.index_jump import IndexJump
from rostra.catalog.backup.restore_upload import restore
from rostra.common.model.catalog import RestorePart
from rostra.common.model.commands import encode_command
from rostra.common.model.consistency import Consistency
from rostra.common.model.first_index import MARGIN, clock_index
from rostra.common.model.log_position import Relation
from rostra.errors import Unavailable, UnknownOutcome
from rostra.views.failover.upstreams import FixedUpstreams, Upstream
from rostra.views.hub import Hub

from ...common.backup.consul_files import consuls_file, key
from ..conftest import IDENTITY, stop
from ..helpers import Book, load, op, registration, save
from .lock_tokens import log_at, next_token


def file_at(index, cluster="lost", age_s=0):
    """The last write was in 1970, so only the time of the save can keep the jump small."""
    state = log_at(index).state
    state.set_date(0)
    return b"".join(Backup(state, cluster, "dc1", in_consuls_format=True, saved_at=int(time.time()) - age_s).file())


async def restored(book, file, jump=IndexJump.BY_AGE, error_of_jump=None):
    async def chunks():
        yield file

    async def propose(part):
        if error_of_jump and encode_command(part, bytes(16)).level >= 7:
            raise error_of_jump
        return book.ok(part).outcome.index

    return [step async for step in restore(chunks(), lambda: book.state, propose, own_cluster="own", jump=jump)][-1]


async def test_records_missing_keys_and_lock_indexes_jump_and_a_snapshot_keeps_that():
    book = Book()
    assert (await restored(book, file_at(5000))).warnings == ()
    book = Book(load(save(book.state)))
    assert book.state.log_index == 2
    for index in (
        book.node("a").modify_index,
        book.state.store.keys.index_below(b"lost"),
        next_token(book),
        book.key(b"leader").modify_index,
    ):
        assert 5000 + MARGIN < index < 2 * MARGIN


@pytest.mark.parametrize("in_consuls_format", [True, False])
async def test_a_backup_of_a_cluster_that_has_granted_a_lock_continues_at_the_clock_index(in_consuls_format):
    lost, book, earliest = log_at(0), Book(), clock_index(time.time())
    next_token(lost)
    lost.ok(op("delete", b"leader"))
    file = b"".join(Backup(lost.state, "lost", "dc1", in_consuls_format=in_consuls_format, saved_at=int(time.time())).file())
    assert (await restored(book, file)).index >= earliest


async def test_a_watcher_from_before_the_jump_is_not_of_another_log():
    book = log_at(0)
    before = book.state.position
    await restored(book, file_at(5000))
    after = book.state.position
    book.ok(registration("b"))
    assert (book.state.relation(before), book.state.relation(after)) == (Relation.UNKNOWN, Relation.SAME)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("index", "cluster", "jump", "skips"),
    [
        (9000, "own", IndexJump.BY_AGE, False),
        (10, "own", IndexJump.BY_AGE, True),
        (9000, "lost", IndexJump.BY_AGE, True),
        (10**12, "lost", IndexJump.BY_AGE, False),
        (10, "lost", IndexJump.NEVER, False),
        (MARGIN, "lost", IndexJump.UNLESS_CLEAR, False),
        (10, "lost", IndexJump.UNLESS_CLEAR, True),
    ],
)
async def test_indexes_jump_only_if_another_log_may_be_ahead(index, cluster, jump, skips):
    book = log_at(index)
    await restored(book, file_at(5000, cluster), jump)
    assert bool(book.state.skipped_indexes) is skips


async def test_a_file_of_consul_keeps_its_indexes_in_a_new_cluster():
    book = Book()
    result = await restored(book, consuls_file(key("k", CreateIndex=70, ModifyIndex=80), ID=f"2-100-{time.time_ns() // 10**6}"))
    assert (book.key(b"k").modify_index, result.warnings) == (80, ())
    assert MARGIN < result.index < 2 * MARGIN


@pytest.mark.parametrize(
    ("index", "age_s", "words"),
    [
        (5000, 3 * 86_400, "above 2^31"),
        (5000, -86_400, "Check the server's clock"),
        (2**53, 0, "exceed 2^53"),
    ],
)
async def test_the_restore_succeeds_with_a_warning(index, age_s, words):
    book = Book()
    assert words in (await restored(book, file_at(index, age_s=age_s))).warnings[-1]
    assert book.node("a") is not None


async def test_nothing_is_restored_if_the_outcome_of_the_jump_is_unknown():
    book = Book()
    with pytest.raises(Unavailable, match="nothing was restored"):
        await restored(book, file_at(5000), error_of_jump=UnknownOutcome("the leader died"))
    assert book.node("a") is None


async def test_reads_snapshots_and_attachments_use_log_indexes_after_a_jump(world):
    world.consensus.do(RestorePart(bytes(16), 0, compress_frames(b""), last=False, lowest_index=MARGIN))
    assert await world.client.register(registration("a")) == MARGIN + 1
    state = world.role.driver.state
    world.consensus.want_snapshot()
    await world.until(lambda: world.consensus.handed_over is not None)
    assert load(world.consensus.handed_over).log_index == 2

    world.consensus.break_streams()
    world.consensus.knows_at_once = True
    world.consensus.do(registration("b"))
    assert world.role.reads.fresh_index_now(Consistency.DEFAULT) == 0
    assert [node.modify_index for node in (await world.client.list_nodes()).value] == [MARGIN + 1, MARGIN + 2]
    assert world.role.driver.state is state


@pytest.mark.parametrize("knows_at_once", [False, True])
async def test_barriers_have_the_indexes_that_clients_see(world, knows_at_once):
    world.consensus.knows_at_once = knows_at_once
    world.consensus.do(RestorePart(bytes(16), 0, compress_frames(b""), last=False, lowest_index=MARGIN))
    hub = Hub(FixedUpstreams([Upstream("here", world.channel)]), IDENTITY, hold_s=60.0)
    task = asyncio.create_task(hub.run())
    try:
        for _ in range(2):
            assert (await hub.barrier(Consistency.DEFAULT)).index == MARGIN
    finally:
        await stop(task)
