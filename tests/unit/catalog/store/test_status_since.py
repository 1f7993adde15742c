"""Since when a check is in its state. The servers of the released version do not know it, so nothing else may depend on it."""

from msgspec.structs import replace

from rostra.catalog.backup.backup import Backup
from rostra.catalog.store.topic_types import topic_entry
from rostra.catalog.topics.topic_parts import encode_entry
from rostra.common.model.catalog import SERF_HEALTH, Check, HealthStatus
from rostra.common.model.commands import encode_command, level_of
from rostra.common.model.keys import CatalogVerb, CheckOperation
from rostra.common.model.topics import ANY_CHECKS, check_key
from rostra.v1 import command_pb2

from ..backup.restoring import restore
from ..helpers import ID_1, ID_2, Book, alive, check, load, registration, save, service

BAD = HealthStatus.CRITICAL


def since_s(book: Book, check_id: str = "c", node: str = "a") -> float:
    """In seconds since the first entry."""
    found = book.check(node, check_id)
    assert found is not None
    return found.status_since_ns // 10**9


def filled() -> Book:
    """A check that is critical since the second 20."""
    book = Book()
    book.register("a", checks=(check("c"),))
    book.later_s = 20.0
    book.register("a", checks=(check("c", BAD),))
    book.later_s = 30.0
    return book


def test_it_is_the_time_of_the_last_change_of_status_and_not_of_output() -> None:
    book = filled()
    assert since_s(book) == 20
    book.register("a", checks=(check("c", BAD, output="timeout"),))
    assert since_s(book) == 20
    book.register("a", checks=(check("c"),))
    assert since_s(book) == 30


def test_a_transaction_sets_it_too() -> None:
    book = filled()
    book.run(CheckOperation(CatalogVerb.SET, Check("a", "c", "c", HealthStatus.WARNING)))
    assert since_s(book) == 30


def test_a_check_that_was_removed_begins_anew() -> None:
    book = filled()
    book.deregister("a", check_id="c")
    book.register("a", checks=(check("c", BAD),))
    assert since_s(book) == 30


def test_what_a_client_sends_is_ignored() -> None:
    book = filled()
    before = save(book.state)
    sent = registration("a", checks=(check("c", BAD, status_since_ns=5 * 10**9),))
    encoded = encode_command(sent, b"")
    assert not book.ok(sent).touched
    assert since_s(book) == 20
    assert len(save(book.state)) == len(before)
    message = command_pb2.Command.FromString(encoded.data)
    assert not message.register.checks[0].status_since_ns
    message.register.checks[0].status_since_ns = 7
    assert level_of(message) == 1


def test_a_catalog_that_does_not_know_it_sees_the_same_changes() -> None:
    """A server that was upgraded knows 0 for the checks in its snapshot."""
    known, unknown = filled(), filled()
    found = unknown.check("a", "c")
    assert found is not None
    unknown.state.store.set_check(("a", "c"), replace(found, status_since_ns=0))
    unknown.state.store.commit()
    for status, output in ((BAD, ""), (BAD, "x"), (BAD, "x"), (HealthStatus.PASSING, "x")):
        command = registration("a", checks=(check("c", status, output=output),))
        assert known.ok(command) == unknown.ok(command)
    assert save(known.state) == save(unknown.state)


def test_watchers_do_not_get_it() -> None:
    book = filled()
    entry = topic_entry(book.state.store, ANY_CHECKS, check_key("a", "c"), book.state.applied_index)
    assert isinstance(entry.value, Check)
    assert encode_entry(entry) == encode_entry(replace(entry, value=replace(entry.value, status_since_ns=0)))


def test_it_goes_through_a_snapshot() -> None:
    assert since_s(Book(load(save(filled().state)))) == 20


def test_a_restore_keeps_what_is_known_here_and_takes_the_rest_from_the_backup() -> None:
    source = filled()
    source.register("gone", checks=(check("c"),))
    source.register("same", checks=(check("c"),))
    source.register("other", checks=(check("c"),))
    file = b"".join(Backup(source.state, "cluster", "dc1").file())
    book = Book()
    book.later_s = 40.0
    book.register("same", checks=(check("c"),))
    book.register("other", checks=(check("c", BAD),))
    book.later_s = 50.0
    restore(book, file)
    assert {node: since_s(book, node=node) for node in ("a", "gone", "same", "other")} == {"a": 20, "gone": 30, "same": 40, "other": 50}


def test_a_member_that_gossip_has_not_seen_is_critical_since_the_restore() -> None:
    source, book = Book(), Book()
    source.register("here", node_id=ID_1, checks=alive(), service=service())
    source.register("gone", node_id=ID_2, checks=alive())
    book.later_s = 40.0
    book.register("here", node_id=ID_1, checks=alive())
    book.later_s = 50.0
    restore(book, b"".join(Backup(source.state, "cluster", "dc1").file()))
    assert [since_s(book, SERF_HEALTH, node) for node in ("here", "gone")] == [40, 50]
