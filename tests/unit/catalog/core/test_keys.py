"""What the verbs do with keys, with the texts of Consul 1.8.7 (docs/design/catalog.md#keys-and-sessions)."""

import pytest

from rostra.catalog.serving.key_reads import get_keys
from rostra.common.model.catalog import Deregistration, HealthStatus
from rostra.common.model.changes import CommandGroup
from rostra.common.model.keys import KeyValue
from rostra.common.model.sessions import DestroySession, SessionBehavior
from rostra.errors import BadRequest, Conflict

from ..helpers import ID_1, ID_2, ID_3, Book, check, load, op, save, service, session


@pytest.fixture
def book() -> Book:
    """A catalog whose node ``a`` has the sessions 1 and 2, both with a lock delay of 15 s."""
    book = Book()
    book.register("a", checks=(check("c"),))
    book.ok(session(ID_1))
    book.ok(session(ID_2))
    return book


def index_of(book: Book, key: bytes) -> int:
    return next(get_keys(book.state, [key])).index


def test_a_new_value_keeps_the_create_index_and_replaces_the_flags(book) -> None:
    book.ok(op("set", b"k", b"1", flags=2**64 - 1))
    book.ok(op("set", b"k", b"2"))
    assert book.key(b"k") == KeyValue(b"k", b"2", create_index=4, modify_index=5)


def test_keys_are_bytes_and_are_not_folded(book) -> None:
    book.ok(op("set", b"K", b"1"))
    book.ok(op("set", b"\xff\xc0", b"2"))
    assert book.key(b"k") is None
    assert book.key(b"\xff\xc0").value == b"2"


def test_a_write_that_changes_nothing_is_none(book) -> None:
    book.ok(op("set", b"k", b"1", flags=3))
    assert not book.ok(op("set", b"k", b"1", flags=3)).keys
    assert book.key(b"k").modify_index == 4
    assert book.ok(op("set", b"k", b"1", flags=4)).keys.keys == [b"k"]


def test_a_write_under_a_condition(book) -> None:
    book.ok(op("cas", b"k", b"1", index=0))
    assert str(book.refusal(op("cas", b"k", b"2", index=0))) == 'failed to set key "k", index is stale'
    assert isinstance(book.refusal(op("cas", b"missing", b"2", index=9)), Conflict)
    book.ok(op("cas", b"k", b"2", index=book.key(b"k").modify_index))
    assert str(book.refusal(op("delete-cas", b"k", index=0))) == 'failed to delete key "k", index is stale'
    book.ok(op("delete-cas", b"k", index=book.key(b"k").modify_index))
    book.ok(op("delete-cas", b"k", index=77))


def test_an_empty_key_and_verbs_that_only_read_are_refused(book) -> None:
    assert str(book.refusal(op("set", b""))) == "Must provide key"
    assert isinstance(book.refusal(op("get", b"k")), BadRequest)


def test_a_lock_has_one_holder_and_counts(book) -> None:
    book.ok(op("lock", b"k", b"1", session=ID_1))
    assert (book.key(b"k").session, book.key(b"k").lock_index) == (ID_1, 1)
    assert str(book.refusal(op("lock", b"k", b"2", session=ID_2))) == 'failed to lock key "k", lock is already held'
    assert not book.ok(op("lock", b"k", b"1", session=ID_1)).keys
    why = 'failed to unlock key "k", lock isn\'t held, or is held by another session'
    assert str(book.refusal(op("unlock", b"k", session=ID_2))) == why
    book.ok(op("unlock", b"k", b"free", session=ID_1))
    assert book.key(b"k") == KeyValue(b"k", b"free", lock_index=1, create_index=4, modify_index=book.state.applied_index)
    assert str(book.refusal(op("unlock", b"k", session=ID_1))) == why
    book.ok(op("lock", b"k", session=ID_2))
    assert book.key(b"k").lock_index == 2


def test_a_plain_write_goes_past_the_lock_and_keeps_its_number(book) -> None:
    book.ok(op("lock", b"k", session=ID_1))
    book.ok(op("set", b"k", b"new"))
    assert (book.key(b"k").session, book.key(b"k").lock_index) == (ID_1, 1)


@pytest.mark.parametrize(
    ("name", "why"),
    [
        ("", "missing session"),
        ("abc", "failed session lookup: index error: UUID must be 36 characters"),
        (ID_3, f'invalid session "{ID_3}"'),
    ],
)
def test_a_lock_needs_a_session(book, name, why) -> None:
    error = book.refusal(op("lock", b"k", session=name))
    assert isinstance(error, BadRequest)
    assert str(error) == why


def test_a_deleted_key_may_be_locked_at_once(book) -> None:
    book.ok(op("lock", b"k", session=ID_1))
    book.ok(op("delete", b"k"))
    book.ok(op("lock", b"k", session=ID_2))
    assert book.key(b"k").lock_index == 1


def test_a_prefix_is_removed_with_its_locks_and_no_other_key(book) -> None:
    for key in (b"a", b"p", b"p/1", b"p/2", b"p0", b"q"):
        book.ok(op("lock", key, session=ID_1))
    book.ok(op("delete-tree", b"p/"))
    assert [record.key for record in book.state.store.keys.below(b"")] == [b"a", b"p", b"p0", b"q"]
    assert book.state.store.keys.locks.held_by(ID_1) == [b"a", b"p", b"p0", b"q"]
    assert not book.ok(op("delete-tree", b"p/")).keys
    book.ok(op("delete-tree", b""))
    assert len(book.state.store.keys) == 0


# --- the end of a session ---


def end_by_destroy(book: Book) -> None:
    book.ok(DestroySession(ID_1))


def end_by_critical_check(book: Book) -> None:
    book.register("a", checks=(check("C", HealthStatus.WARNING),))
    assert ID_1 in book.state.store.sessions
    book.register("a", checks=(check("c", HealthStatus.CRITICAL),))


def end_by_removed_check(book: Book) -> None:
    book.deregister("a", check_id="c")


def end_by_removed_service(book: Book) -> None:
    book.deregister("a", service_id="web")


def end_by_removed_node(book: Book) -> None:
    book.deregister("a")


def end_in_a_group(book: Book) -> None:
    book.ok(CommandGroup((Deregistration("a", check_id="c"),)))


@pytest.mark.ci
@pytest.mark.parametrize(
    "end", [end_by_destroy, end_by_critical_check, end_by_removed_check, end_by_removed_service, end_by_removed_node, end_in_a_group]
)
@pytest.mark.parametrize("behavior", SessionBehavior)
def test_what_ends_a_session_frees_its_keys_and_delays_their_locks(end, behavior) -> None:
    book = Book()
    book.register("a", service=service(), checks=(check("c"), check("s", service_id="web")))
    book.register("b")
    book.ok(session(ID_1, "A", node_checks=("c",), service_checks=("S",), behavior=behavior, lock_delay_ns=5 * 10**9))
    book.ok(session(ID_2, "b"))
    book.ok(op("lock", b"held", b"v", session=ID_1))
    book.ok(op("lock", b"given back", session=ID_1))
    book.ok(op("unlock", b"given back", session=ID_1))
    end(book)
    assert ID_1 not in book.state.store.sessions
    assert ID_2 in book.state.store.sessions
    ended = book.state.applied_index
    if behavior is SessionBehavior.DELETE:
        assert book.key(b"held") is None
    else:
        assert book.key(b"held") == KeyValue(b"held", b"v", lock_index=1, create_index=5, modify_index=ended)
    assert index_of(book, b"held") == ended
    refused = book.refusal(op("lock", b"held", session=ID_2))
    assert str(refused) == 'failed to lock key "held" due to lock delay'
    assert 0 < refused.retry_after_s <= 5
    book.ok(op("lock", b"given back", session=ID_2))
    book = Book(load(save(book.state)))
    book.later_s = 4.9
    book.refusal(op("lock", b"held", session=ID_2))
    book.later_s = 5.1
    book.ok(op("lock", b"held", session=ID_2))
    assert list(book.state.store.keys.locks.delays()) == []


@pytest.mark.parametrize(("delay_s", "lasts_s"), [(0, 0), (1, 1), (70, 60), (-5, 0)])
def test_a_lock_delay_lasts_as_long_as_the_session_says_and_at_most_a_minute(book, delay_s, lasts_s) -> None:
    book.ok(session(ID_3, lock_delay_ns=delay_s * 10**9))
    book.ok(op("lock", b"k", session=ID_3))
    book.ok(DestroySession(ID_3))
    if lasts_s:
        book.later_s = lasts_s - 0.1
        book.refusal(op("lock", b"k", session=ID_2))
    book.later_s = lasts_s + 0.1
    book.ok(op("lock", b"k", session=ID_2))


@pytest.mark.parametrize(
    ("checks", "why"),
    [(("none",), "Missing check 'none' registration"), (("bad",), "Check 'bad' is in critical state")],
)
def test_a_session_needs_its_checks(book, checks, why) -> None:
    book.register("a", checks=(check("bad", HealthStatus.CRITICAL),))
    assert str(book.refusal(session(ID_3, node_checks=checks))) == why
    assert str(book.refusal(session(ID_3, service_checks=checks))) == why


def test_a_session_needs_its_node_and_a_new_id(book) -> None:
    assert str(book.refusal(session(ID_3, "ghost"))) == "Missing node registration"
    assert isinstance(book.refusal(session(ID_1)), BadRequest)
    book.ok(DestroySession(ID_3))


def test_a_delayed_lock_says_when_to_retry() -> None:
    book = Book()
    book.register("a")
    book.register("b")
    book.ok(session(ID_1, lock_delay_ns=5 * 10**9))
    book.ok(session(ID_2, "b"))
    book.ok(op("lock", b"held", session=ID_1))
    book.deregister("a")
    book.later_s = 2
    assert book.refusal(op("lock", b"held", session=ID_2)).retry_after_s == 3
