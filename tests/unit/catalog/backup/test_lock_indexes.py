"""After a restore, new holders get lock indexes above all earlier ones."""

from collections.abc import AsyncIterator

import pytest

from rostra.catalog.backup.backup import Backup
from rostra.catalog.backup.restore_upload import restore
from rostra.common.model.catalog import RestorePart
from rostra.common.model.first_index import FALLBACK_JUMP

from ...common.backup.consul_files import consuls_file, key
from ..helpers import Book, load, op, registration, save, session
from .lock_tokens import log_at, next_token


def file_of(book, cluster):
    return b"".join(Backup(book.state, cluster, "dc1", in_consuls_format=False).file())


async def restored(book, file, *, between_parts=lambda: None):
    async def chunks() -> AsyncIterator[bytes]:
        yield file

    async def propose(part: RestorePart) -> int:
        index = book.ok(part).outcome.index
        if not part.last:
            between_parts()
        return index

    return [step async for step in restore(chunks(), lambda: book.state, propose, own_cluster="own")][-1]


async def test_they_stay_high_after_a_snapshot_and_a_restore_of_an_own_backup():
    lost, book = log_at(0), log_at(FALLBACK_JUMP)
    next_token(lost)
    index = (await restored(book, file_of(lost, "lost"))).index
    assert (book.key(b"leader").lock_index, next_token(book), next_token(book)) == (1, index, index + 1)
    book = Book(load(save(book.state)))
    assert next_token(book, b"newer") == index
    await restored(book, file_of(book, "own"))
    assert next_token(book, b"newest") > index


@pytest.mark.parametrize("source", ["own", "another", "Consul"])
async def test_they_rise_for_a_key_that_is_newer_than_the_file(source):
    book = log_at(0)
    file = consuls_file() if source == "Consul" else file_of(book, source)
    highest = max(next_token(book) for _ in range(3))
    await restored(book, file)
    if source == "Consul":
        book.ok(registration("a"))
        book.ok(session())
    assert next_token(book) > highest


async def test_they_continue_after_a_migration_from_consul():
    book = Book()
    await restored(book, consuls_file(key("leader", LockIndex=1)))
    assert (book.key(b"leader").lock_index, book.state.store.keys.lowest_lock_index) == (1, 0)


@pytest.mark.parametrize("is_locked_meanwhile", [True, False])
async def test_a_restore_of_an_own_backup_repeats_none_that_was_issued_while_it_ran(is_locked_meanwhile):
    book = log_at(0)
    tokens = [next_token(book)]
    for number in range(3):  # so that the lock's key is not in the last part
        book.ok(op("set", b"values/%d" % number, bytes(400_000)))

    def write():
        book.ok(op("set", b"leader", b"changed"))
        if is_locked_meanwhile:
            tokens.append(next_token(book))

    index = (await restored(book, file_of(book, "own"), between_parts=write)).index
    token = next_token(book)
    assert token > max(tokens)
    assert token == index


async def test_a_restore_warns_if_the_file_is_ahead_of_the_log():
    (warning,) = (await restored(log_at(FALLBACK_JUMP), file_of(log_at(5 * FALLBACK_JUMP), "lost"))).warnings
    assert "Indexes and fencing tokens decrease" in warning
    assert f"raft_first_index = {6 * FALLBACK_JUMP + 2}" in warning
