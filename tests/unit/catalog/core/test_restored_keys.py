"""Backup and restore of keys and sessions: the locks of the backup come back, and those of the present end with their lock delay."""

import pytest
from msgspec.structs import replace

from rostra.catalog.serving.key_reads import get_keys, prefix_index
from rostra.catalog.store.sorted_records import SortedRecords
from rostra.common.backup.archive import BadSnapshot
from rostra.common.model.catalog import SERF_HEALTH, HealthStatus
from rostra.common.model.keys import KeyValue
from rostra.common.model.sessions import DestroySession, Session
from rostra.errors import Conflict

from ..backup.restoring import file_of, parts_of, restore
from ..helpers import ID_1, ID_2, Book, check, load, op, save, session


@pytest.fixture
def backup() -> bytes:
    """Session 1 holds ``lock``; ``old`` is an ordinary key."""
    book = Book()
    book.register("a", checks=(check("c"),))
    book.ok(session(ID_1, node_checks=("c",)))
    book.ok(op("lock", b"lock", b"1", session=ID_1))
    book.ok(op("set", b"old", b"o", flags=7))
    return file_of(book.state)


def test_keys_and_sessions_come_back_at_the_index_of_the_restore(backup) -> None:
    book = Book()
    restore(book, backup)
    index = book.state.applied_index
    assert book.key(b"old") == KeyValue(b"old", b"o", 7, create_index=index, modify_index=index)
    assert book.key(b"lock").session == ID_1
    assert book.state.store.keys.locks.held_by(ID_1) == [b"lock"]
    book.deregister("a", check_id="c")
    assert book.key(b"lock").session == ""


def test_whoever_waits_for_a_key_or_prefix_sees_the_restore(backup) -> None:
    book = Book()
    for key in (b"gone", b"old"):
        book.ok(op("set", key, b"newer"))
    restore(book, backup)
    index = book.state.applied_index
    assert [found.index for found in get_keys(book.state, [b"gone", b"old", b"never was"])] == [index] * 3
    assert prefix_index(book.state, b"go") == index


def test_a_lock_of_the_present_ends_with_its_delay_and_its_number_is_not_used_again(backup) -> None:
    book = Book()
    book.register("a", checks=(check("c"),))
    book.ok(session(ID_2))
    for key in (b"lock", b"old", b"mine"):
        book.ok(op("lock", key, session=ID_2))
    book.ok(op("unlock", b"lock", session=ID_2))
    book.ok(op("lock", b"lock", session=ID_2))
    restore(book, backup)
    assert ID_2 not in book.state.store.sessions
    assert (book.key(b"lock").session, book.key(b"lock").lock_index) == (ID_1, 3)
    book = Book(load(save(book.state)))
    for key in (b"old", b"mine"):
        assert str(book.refusal(op("lock", key, session=ID_1))).endswith("due to lock delay")
    book.later_s = 15.1
    book.ok(op("lock", b"old", session=ID_1))
    assert book.key(b"old").lock_index == 2


def test_a_session_ends_with_the_restore_if_gossip_does_not_see_its_node() -> None:
    source = Book()
    source.register("a", checks=(check(SERF_HEALTH),))
    source.ok(session(ID_1, node_checks=(SERF_HEALTH,)))
    source.ok(op("lock", b"k", session=ID_1))
    book = Book()
    restore(book, file_of(source.state))
    assert book.check("a", SERF_HEALTH).status is HealthStatus.CRITICAL
    assert len(book.state.store.sessions) == 0
    assert book.key(b"k").session == ""


def test_every_catalog_refuses_keys_in_a_part_for_old_servers(backup) -> None:
    """A server of level 1 does not know the frames, and all must reach the same state."""
    book = Book()
    (part,) = parts_of(backup)
    assert part.has_coordinates
    assert isinstance(book.refusal(replace(part, has_coordinates=False)), Conflict)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("record", "why"),
    [
        (KeyValue(b""), "Must provide key"),
        (KeyValue(b"k", session=ID_2), "key k: its session is missing"),
        (KeyValue(b"k", bytes(2**23 + 1)), "exceeds the limit of 8388608"),
    ],
)
def test_a_backup_with_an_impossible_key_is_refused_before_it_is_proposed(record, why) -> None:
    book = Book()
    book.state.store.keys.load(record)
    book.state.store.commit()
    with pytest.raises(BadSnapshot, match=why):
        parts_of(file_of(book.state))


def test_a_backup_with_an_impossible_session_is_refused_before_it_is_proposed() -> None:
    book = Book()
    book.register("a")
    book.state.store.sessions.set("x", Session("x", "a"))
    with pytest.raises(BadSnapshot, match="must be a UUID"):
        parts_of(file_of(book.state))


def test_the_replaced_keys_are_handed_over_to_be_freed_little_by_little(backup) -> None:
    book = Book()
    book.ok(op("set", b"k"))
    applied = [book.ok(part) for part in parts_of(backup)][-1]
    ((prefix, removed),) = applied.keys.removed
    assert (prefix, [record.key for record in removed]) == (b"", [b"k"])
    assert isinstance(removed, SortedRecords)
    assert not book.ok(DestroySession(ID_2)).keys
