"""The history of keys says what a key was, or that it does not know. It never says something else."""

import random
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace
from prometheus_client import REGISTRY, CollectorRegistry

from rostra.catalog.kv.versions import fill_page
from rostra.catalog.metrics import KEY_VERSIONS
from rostra.catalog.store import key_history
from rostra.common.backup.archive import BadSnapshot
from rostra.common.model.access import AccessKind, RemoveAccess, SetAccess, Token
from rostra.common.model.authors import client_author
from rostra.common.model.commands import encode_command
from rostra.common.model.consistency import Consistency
from rostra.common.model.key_history import HistoryChange, PastChange, VersionStamp, sort_key_of
from rostra.common.model.keys import Transaction
from rostra.common.model.sessions import DestroySession, SessionBehavior
from rostra.common.rpc.caller import acting_for
from rostra.errors import BadRequest, Conflict, PermissionDenied
from rostra.v1 import common_pb2
from rostra.v1 import keys_pb2 as pb
from tests.support.virtual_time import in_virtual_time
from tests.support.work import counted_lines

from .. import guarded
from ..backup.restoring import file_of, parts_of, restore, without_batches
from ..conftest import stop
from ..helpers import ID_1, ID_2, Book, alive, load, op, save, session

ENABLE, DISABLE, PURGE = pb.HISTORY_VERB_ENABLE, pb.HISTORY_VERB_DISABLE, pb.HISTORY_VERB_PURGE


def enabled(prefix: bytes = b"c/", keep: int = 20) -> Book:
    book = Book()
    book.ok(HistoryChange(ENABLE, prefix, keep))
    return book


def page(book: Book, key: bytes, **asked: Any) -> pb.ListKeyVersionsResponse:
    response = pb.ListKeyVersionsResponse()
    list(fill_page(response, pb.ListKeyVersionsRequest(key=key, **asked), book.state, lambda key: True))
    return response


def versions(book: Book, key: bytes, **asked: Any) -> list[pb.KeyVersion]:
    response = page(book, key, **asked)
    found = list(response.versions)
    while response.next:
        response = page(book, key, page=response.next, **asked)
        found += response.versions
    return found


def values(book: Book, key: bytes, **asked: Any) -> list[bytes | None]:
    return [None if each.deleted else each.value for each in versions(book, key, **asked)]


def put(book: Book, key: bytes, *written: bytes) -> int:
    for value in written:
        book.ok(op("set", key, value))
    return book.state.applied_index


def test_the_value_from_before_history_is_a_version_but_earlier_indexes_are_refused() -> None:
    book = Book()
    written = put(book, b"c/a", b"older", b"old")
    book.ok(HistoryChange(ENABLE, b"c/", 20))
    assert [(each.value, each.index, each.time_ns) for each in versions(book, b"c/a")] == [(b"old", written, 0)]
    put(book, b"c/a", b"new")
    assert (values(book, b"c/a"), values(book, b"c/a", at_index=written + 1)) == ([b"new", b"old"], [b"old"])
    with pytest.raises(Conflict, match="complete only from index 3 on"):
        page(book, b"c/a", at_index=written)
    with pytest.raises(BadRequest, match="must not exceed the last index"):
        page(book, b"c/a", at_index=5)


def test_outside_the_prefixes_nothing_is_known() -> None:
    book = enabled()
    put(book, b"d", b"1", b"2")
    for key in (b"d", b"c", b""):
        assert page(book, key, with_prefix=True) == pb.ListKeyVersionsResponse()
        with pytest.raises(Conflict, match="not enabled"):
            page(book, key, with_prefix=True, at_index=2)
    assert book.state.store.history.size == 0


def test_a_lock_makes_no_version_and_the_end_of_a_session_does() -> None:
    book = enabled()
    book.register("a")
    book.ok(session(behavior=SessionBehavior.DELETE))
    put(book, b"c/a", b"1")
    book.ok(op("lock", b"c/a", b"1", session=ID_1))
    book.ok(op("set", b"c/a", b"1", flags=7))
    book.ok(DestroySession(ID_1))
    assert [(each.deleted, each.flags) for each in versions(book, b"c/a")] == [(True, 0), (False, 7), (False, 0)]


def test_keep_counts_versions_and_a_deletion_can_be_undone() -> None:
    book = enabled(keep=2)
    last = put(book, b"c/a", b"1", b"2", b"3")
    assert (values(book, b"c/a"), page(book, b"c/a").complete_from, page(book, b"c/b").complete_from) == ([b"3", b"2"], last - 1, 1)
    book.ok(op("delete-tree", b""))
    assert values(book, b"c/a") == [None, b"3", b"2"]
    assert [each.key for each in versions(book, b"c/", with_prefix=True, deleted=True)] == [b"c/a"]
    assert values(book, b"c/a", index=last) == [b"3"]
    put(book, b"c/a", b"4")
    assert (values(book, b"c/a"), values(book, b"c/", with_prefix=True, deleted=True)) == ([b"4", None], [])


@pytest.mark.parametrize("change", [HistoryChange(PURGE, b"c/a"), HistoryChange(DISABLE, b"c/")])
def test_a_secret_can_be_removed(change: HistoryChange) -> None:
    book = enabled()
    written = put(book, b"c/a", b"SECRET")
    book.ok(op("delete", b"c/a"))
    assert b"SECRET" in save(book.state)
    book.ok(change)
    assert b"SECRET" not in save(book.state)
    book.ok(HistoryChange(ENABLE, b"c/", 20))
    with pytest.raises(Conflict):
        page(book, b"c/a", at_index=written)


def test_prefixes_do_not_overlap() -> None:
    book = enabled()
    for change in (HistoryChange(ENABLE, b"c", 1), HistoryChange(ENABLE, b"c/a", 1), HistoryChange(DISABLE, b"c")):
        assert isinstance(book.refusal(change), Conflict)


def test_a_version_keeps_the_name_of_a_token_that_is_gone() -> None:
    book = enabled()
    book.ok(SetAccess(Token(ID_1, ID_2, name="ada"), create=True))
    book.state.apply(3, 1, 5000, op("set", b"c/a"), author=client_author(ID_1))
    book.ok(RemoveAccess(AccessKind.TOKEN, ID_1))
    (found,) = versions(Book(load(save(book.state))), b"c/a")
    assert (found.author_kind, found.accessor_id, found.author_name, found.time_ns) == (common_pb2.AUTHOR_KIND_TOKEN, ID_1, "ada", 5000)


@pytest.mark.parametrize("in_consuls_format", [False, True])
def test_a_restore_brings_versions_of_another_log(in_consuls_format: bool) -> None:
    source, book = enabled(), enabled(b"other/")
    source.state.applied_index, source.later_s = 1000, 60
    source.register("a", checks=alive())
    source.ok(session(node_checks=("serfHealth",), behavior=SessionBehavior.DELETE))
    source.ok(op("lock", b"c/held", b"held", session=ID_1))
    put(source, b"c/a", b"1", b"2")
    file = file_of(source.state, in_consuls_format=in_consuls_format)
    assert encode_command(without_batches(parts_of(file)[0]), b"").level == 4
    restore(book, file)
    restored = book.state.applied_index
    put(book, b"c/a", b"3")
    found = [(each.value, each.index, each.restored) for each in versions(book, b"c/a")]
    assert found == [(b"3", restored + 1, False), (b"2", 1005, True), (b"1", 1004, True)]
    assert values(book, b"c/a", at_index=restored) == values(book, b"c/a", at_ns=restored * 1000) == [b"2"]
    assert [(each.deleted, each.restored) for each in versions(book, b"c/held")] == [(True, False), (False, True)]
    assert book.state.store.history.names == (b"c/",)
    with pytest.raises(Conflict):
        page(book, b"c/a", at_index=restored - 1)


def test_a_backup_with_a_number_that_could_overflow_is_refused() -> None:
    book, sort_key = enabled(), sort_key_of(b"c/a", 2**64 - 1)
    book.state.store.history.put(PastChange(sort_key, None, VersionStamp(1), 1))
    with pytest.raises(BadSnapshot, match="its sequence number is invalid"):
        parts_of(file_of(book.state))


@pytest.mark.ci
def test_a_large_removal_joins_the_versions_that_are_there() -> None:
    book, keys = enabled(), [b"c/%04d" % number for number in range(1100)]
    for key in keys:
        written = put(book, key, key)
    with counted_lines() as count:
        book.ok(op("delete-tree", b"c"))
    assert count() < 2 * len(keys), "only the sizes are added up"
    assert values(book, b"c/", with_prefix=True) == [value for key in keys for value in (None, key)]
    assert values(book, b"c/", with_prefix=True, at_index=written) == keys
    assert load(save(book.state)).store.history.size == book.state.store.history.size


def test_the_oldest_versions_leave_the_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(key_history, "MAX_BYTES", 100_000)
    monkeypatch.setattr(key_history, "CHUNKS_PER_SWEEP", 2)
    book = enabled()
    for number in range(1500):
        put(book, b"c/%d" % (number * 7 % 500), b"%d" % number)
    history = book.state.store.history
    assert 300 < len(list(history.capture())) <= len(history) < 450
    assert len(values(book, b"c/", with_prefix=True, at_index=history.covering(b"c/").complete_from)) == 500


def test_a_page_ends_after_two_mib_unless_values_are_left_out() -> None:
    book = enabled()
    put(book, b"c/a", *(bytes([number]) * 500_000 for number in range(6)))
    assert (len(page(book, b"c/a").versions), len(versions(book, b"c/a"))) == (4, 6)
    assert [(each.value, each.size) for each in page(book, b"c/a", without_values=True).versions] == [(b"", 500_000)] * 6


def test_a_write_outside_the_prefixes_does_not_depend_on_the_history() -> None:
    def lines(book: Book) -> int:
        put(book, b"d", b"1")
        with counted_lines() as count:
            put(book, b"d", b"2")
        return count()

    assert 0 <= lines(enabled()) - lines(Book()) <= 4


KEYS = (b"c/a", b"c/a\0", b"c/a\0\0", b"c/a/b", b"c/\xff", b"d")


def random_command(rng: random.Random) -> Any:
    def operation() -> Any:
        verb = rng.choice(["set"] * 6 + ["delete", "cas", "delete-tree"])
        key = rng.choice((*KEYS, b"c/", b"") if verb == "delete-tree" else KEYS)
        return op(verb, key, rng.choice([b"", b"1", b"2", bytes(300)]), flags=rng.randrange(2))

    if rng.random() < 0.1:
        verb = rng.choice([ENABLE, ENABLE, ENABLE, PURGE, PURGE, DISABLE])
        return HistoryChange(verb, rng.choice(KEYS) if verb == PURGE else b"c/", rng.choice([1, 3, 50]))
    return operation() if rng.random() < 0.6 else Transaction(tuple(operation() for _ in range(rng.randrange(1, 6))))


@pytest.mark.ci
@pytest.mark.parametrize("seed", range(6))
def test_whatever_is_dropped_an_answer_is_true_and_servers_agree(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(key_history, "MAX_BYTES", limit := (3000, 8000, 10**6)[seed % 3])
    monkeypatch.setattr(key_history, "BULK_REMOVAL_THRESHOLD", seed % 2)
    monkeypatch.setattr(key_history, "CHUNKS_PER_SWEEP", seed // 3)
    rng, book, twin, states, answered = random.Random(seed), enabled(keep=5), enabled(keep=5), {}, 0
    for each in (book, twin) if seed < 4 else ():
        each.ok(HistoryChange(ENABLE, b"d", 2))
    for step in range(300):
        command = random_command(rng)
        book.do(command), twin.do(command)
        if step % 50 == 0:
            assert save(twin.state) == save(book.state)
            twin = Book(load(save(book.state)))
        assert twin.state.store.history.size == book.state.store.history.size <= limit
        now = book.state.applied_index
        states[now] = [(key, each.value, each.flags) for key, each in book.state.store.keys.capture()]
        key, index = rng.choice([b"c/", *KEYS]), max(min(states), now - rng.randrange(25))
        whole, is_prefix = page(book, key, with_prefix=key == b"c/"), key == b"c/"
        for at in ({"at_index": index}, {"at_ns": index * 1000}):
            if not whole.HasField("prefix") or index < whole.complete_from:
                with pytest.raises(Conflict):
                    versions(book, key, with_prefix=is_prefix, limit=2, **at)
                continue
            found = [(each.key, each.value, each.flags) for each in versions(book, key, with_prefix=is_prefix, limit=2, **at)]
            assert found == [each for each in states[index] if each[0] == key or (is_prefix and each[0].startswith(key))]
            answered += 1
    assert answered > 50


@in_virtual_time
async def test_metrics_show_how_full_the_history_is(tmp_path: Path) -> None:
    world = await guarded.start(guarded.settings(tmp_path))
    try:
        for command in (HistoryChange(ENABLE, b"", 20), op("set", b"a", bytes(5000)), op("set", b"a", b"")):
            await world.role.writes.write(command)
        versions = CollectorRegistry()  # to collect all metrics at each poll takes seconds
        versions.register(KEY_VERSIONS)
        await world.until(lambda: versions.get_sample_value("rostra_catalog_key_versions_count") == 2)
        assert 5000 < REGISTRY.get_sample_value("rostra_catalog_key_history_bytes") < 10_000
    finally:
        await stop(world.task)


async def test_a_token_sees_and_purges_only_its_keys(tmp_path: Path) -> None:
    world = await guarded.start(guarded.settings(tmp_path))
    try:
        change = pb.HistoryChange(verb=ENABLE, key=b"")
        with acting_for(guarded.MANAGEMENT):
            await world.keys.change_history(change)
        for key in (b"a", b"mine/1", b"mine/2", b"read/1", b"z"):
            await world.role.writes.write(op("set", key, b"1"))
            await world.role.writes.write(replace(op("set", key), value=b"2"))
        await world.role.writes.write(HistoryChange(PURGE, b"z"))
        with acting_for(await guarded.token(world, 'key_prefix "mine/" { policy = "write" } key_prefix "read/" { policy = "read" }')):
            await world.keys.change_history(pb.HistoryChange(verb=PURGE, key=b"mine/1"))
            found = await world.keys.versions(pb.ListKeyVersionsRequest(with_prefix=True, limit=5), Consistency.DEFAULT)
            assert ([each.key for each in found.versions], found.next) == ([b"mine/1", b"mine/2", b"mine/2", b"read/1", b"read/1"], "")
            assert found.complete_from == found.versions[0].index, "the purge of a hidden key does not show"
            for refused in (
                lambda: world.keys.versions(pb.ListKeyVersionsRequest(key=b"a"), Consistency.DEFAULT),
                lambda: world.keys.history_prefixes(Consistency.DEFAULT),
                lambda: world.keys.change_history(pb.HistoryChange(verb=PURGE, key=b"read/1")),
                lambda: world.keys.change_history(pb.HistoryChange(verb=ENABLE, key=b"mine/")),
                lambda: world.keys.change_history(pb.HistoryChange(verb=DISABLE, key=b"mine/")),
            ):
                with pytest.raises(PermissionDenied):
                    await refused()
    finally:
        await stop(world.task)


@pytest.mark.ci
@pytest.mark.parametrize(
    "command",
    [HistoryChange(DISABLE, b"c/"), op("delete-tree", b""), Transaction(tuple(op("delete-tree", b"c/%d/" % each) for each in range(4)))],
    ids=["disable", "one tree", "several trees"],
)
def test_no_command_takes_a_step_for_each_version(command: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    book, count = enabled(), 2000
    book.ok(HistoryChange(ENABLE, b"d", 2))
    for number in range(count):
        put(book, b"c/%d/%d" % (number % 4, number), b"")
    monkeypatch.setattr(key_history, "MAX_BYTES", count * key_history.CHANGE_OVERHEAD_BYTES - 1)
    monkeypatch.setattr(key_history, "CHUNKS_PER_SWEEP", 0)
    with counted_lines() as lines:
        book.ok(command)
    assert lines() < count
    assert (book.state.store.history.size, list(book.state.store.history.capture())) == (0, [])


def test_disabling_keeps_the_keys_of_another_prefix_that_were_removed_with_its_own(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(key_history, "BULK_REMOVAL_THRESHOLD", 0)
    book = enabled()
    book.state.store.history.put(PastChange(sort_key_of(b"d/early", 1), None, VersionStamp(1), 1))
    book.ok(HistoryChange(ENABLE, b"d/", 2))
    put(book, b"c/a", b"kept")
    put(book, b"d/a", b"SECRET")
    book.ok(op("delete-tree", b""))
    book.ok(HistoryChange(DISABLE, b"d/"))
    assert values(book, b"c/a") == [None, b"kept"]
    assert b"SECRET" not in save(book.state)
    assert load(save(book.state)).store.history.size == book.state.store.history.size


def test_a_full_history_drops_only_its_oldest_changes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(key_history, "MAX_BYTES", 8 * (key_history.CHANGE_OVERHEAD_BYTES + len(b"c/0")))
    monkeypatch.setattr(key_history, "CHUNKS_PER_SWEEP", 0)
    book = enabled()
    book.ok(HistoryChange(ENABLE, b"d/", 2))
    indexes = [put(book, b"c/%d" % number, b"") for number in range(8)]
    indexes.append(put(book, b"d/0", b""))
    assert [change.made.index for _, change in book.state.store.history.capture()] == indexes[2:]


def test_keys_that_were_removed_together_keep_their_versions_when_one_returns(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(key_history, "BULK_REMOVAL_THRESHOLD", 0)
    book = enabled()
    put(book, b"c/a", b"a")
    put(book, b"c/b", b"b")
    book.ok(op("delete-tree", b"c/"))
    put(book, b"c/b", b"new")
    assert (values(book, b"c/a"), values(book, b"c/b")) == ([None, b"a"], [b"new", None, b"b"])
