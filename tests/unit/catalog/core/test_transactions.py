"""Transactions take effect together or not at all, and report every failure with the text of Consul 1.8.7."""

import pytest

from rostra.catalog.core import transactions
from rostra.catalog.serving.key_reads import is_read_only, read_transaction
from rostra.common.model.catalog import Check, HealthStatus, Node, Service
from rostra.common.model.keys import (
    CatalogVerb,
    CheckOperation,
    KeyValue,
    NodeOperation,
    OperationError,
    ServiceOperation,
    Transaction,
)
from rostra.errors import Conflict

from ..helpers import ID_1, ID_2, Book, check, load, op, save, service, session


@pytest.fixture
def book() -> Book:
    book = Book()
    book.register("a", node_id=ID_2, service=service(), checks=(check("c"),))
    book.ok(session(ID_1, node_checks=("c",)))
    book.ok(op("set", b"k", b"v"))
    return book


def failures(book: Book, *operations) -> tuple[OperationError, ...]:
    """The errors of a transaction, which must change nothing."""
    assert isinstance(book.refusal(Transaction(operations)), Conflict)
    return book.run(*operations).errors


def test_each_operation_sees_the_ones_before_it(book) -> None:
    done = book.run(
        op("set", b"a/1", b"one"),
        op("lock", b"a/2", b"two", session=ID_1),
        op("get", b"a/1"),
        op("get-tree", b"a/"),
        op("delete", b"a/1"),
        op("check-not-exists", b"a/1"),
        op("get-or-empty", b"a/1"),
        op("delete-tree", b"a/"),
        op("cas", b"a/2", b"again", index=0),
    )
    index = book.state.applied_index
    one = KeyValue(b"a/1", b"one", create_index=index, modify_index=index)
    two = KeyValue(b"a/2", b"two", 0, ID_1, 1, index, index)
    bare = [KeyValue(b"a/1", create_index=index, modify_index=index), KeyValue(b"a/2", b"", 0, ID_1, 1, index, index)]
    again = KeyValue(b"a/2", create_index=index, modify_index=index)
    assert done.results == (*bare, one, one, two, KeyValue(b"a/1"), again)
    assert not done.errors
    assert book.key(b"a/2").value == b"again"


def test_every_failure_is_reported_and_nothing_is_changed(book) -> None:
    errors = failures(
        book,
        op("set", b"new", b"1"),
        op("get", b"gone"),
        op("delete-tree", b""),
        op("check-not-exists", b"new"),
        op("lock", b"k", session=ID_2),
        op("cas", b"k", index=4),
    )
    assert errors == (
        OperationError(1, 'key "gone" doesn\'t exist'),
        OperationError(4, f'invalid session "{ID_2}"'),
        OperationError(5, 'failed to set key "k", index is stale'),
    )


@pytest.mark.parametrize(
    ("operation", "why"),
    [
        (op("check-index", b"k", index=1), 'failed index check for key "k", current modify index 3 != 1'),
        (op("check-index", b"x", index=1), 'failed to check index, key "x" doesn\'t exist'),
        (op("check-session", b"k", session="abc"), 'failed session check for key "k", current session "" != "abc"'),
        (op("check-session", b"x"), 'failed to check session, key "x" doesn\'t exist'),
        (op("check-not-exists", b"k"), 'key "k" exists'),
        (op("get", b""), "Must provide key"),
        (NodeOperation(CatalogVerb.GET, Node("n", "")), 'node "n" doesn\'t exist'),
        (NodeOperation(CatalogVerb.GET, Node("", "")), "Must provide node"),
        (NodeOperation(CatalogVerb.CAS, Node("a", "")), 'failed to set node "a", index is stale'),
        (NodeOperation(CatalogVerb.DELETE_CAS, Node("a", "", modify_index=9)), 'failed to delete node "a", index is stale'),
        (ServiceOperation(CatalogVerb.GET, "a", Service("w1", "")), 'service "w1" on node "a" doesn\'t exist'),
        (ServiceOperation(CatalogVerb.SET, "n", Service("w1", "web")), "Missing node registration"),
        (ServiceOperation(CatalogVerb.SET, "a", Service("w1", "")), "Must provide service name with ID"),
        (ServiceOperation(CatalogVerb.CAS, "a", Service("web", "web")), 'failed to set service "web" on node "a", index is stale'),
        (CheckOperation(CatalogVerb.GET, Check("n", "c", "")), 'check "c" on node "n" doesn\'t exist'),
        (CheckOperation(CatalogVerb.CAS, Check("a", "c", "")), 'failed to set check "c" on node "a", index is stale'),
        (CheckOperation(CatalogVerb.DELETE_CAS, Check("a", "c", "")), 'failed to delete check "c" on node "a", index is stale'),
    ],
)
def test_the_text_of_a_failure(book, operation, why) -> None:
    assert failures(book, operation) == (OperationError(0, why),)


def test_checks_return_the_record_without_its_value(book) -> None:
    bare = KeyValue(b"k", create_index=3, modify_index=3)
    assert book.run(op("check-index", b"k", index=3), op("check-session", b"k")).results == (bare, bare)


def test_the_catalog_changes_with_the_keys(book) -> None:
    done = book.run(
        NodeOperation(CatalogVerb.SET, Node("ext", "10.0.0.9")),
        ServiceOperation(CatalogVerb.CAS, "EXT", Service("db", "db", port=5432)),
        CheckOperation(CatalogVerb.SET, Check("Ext", "alive", "alive", HealthStatus.PASSING, service_id="db")),
        NodeOperation(CatalogVerb.GET, Node("", "", id=ID_2)),
        op("set", b"ext", b"registered"),
    )
    index = book.state.applied_index
    assert [getattr(record, "modify_index", None) for record in done.results] == [index, index, index, 1, index]
    assert done.results[3].name == "a"
    assert book.check("ext", "alive").service_name == "db"
    assert not book.run(
        CheckOperation(CatalogVerb.DELETE, Check("ext", "alive", "")),
        ServiceOperation(CatalogVerb.DELETE, "ext", Service("db", "")),
        NodeOperation(CatalogVerb.DELETE, Node("ext", "")),
        NodeOperation(CatalogVerb.DELETE, Node("never was", "")),
    ).results
    assert book.node("ext") is None


def test_a_session_that_ends_within_a_transaction_holds_nothing_afterwards(book) -> None:
    book.ok(op("lock", b"k", session=ID_1))
    critical = CheckOperation(CatalogVerb.SET, Check("a", "c", "c", HealthStatus.CRITICAL))
    errors = failures(book, critical, op("check-session", b"k"), op("lock", b"other", session=ID_1))
    assert errors == (OperationError(2, f'invalid session "{ID_1}"'),)
    assert book.state.store.sessions.get(ID_1) is not None
    assert book.key(b"k").session == ID_1
    assert not book.run(critical, op("check-session", b"k")).errors
    assert ID_1 not in book.state.store.sessions


def test_a_transaction_that_only_reads_needs_no_log(book) -> None:
    reads = Transaction((op("get", b"k"), NodeOperation(CatalogVerb.GET, Node("a", ""))))
    assert is_read_only(reads)
    assert [type(record) for record in read_transaction(book.state, reads).results] == [KeyValue, Node]
    assert read_transaction(book.state, Transaction((op("get", b"x"),))).errors
    assert not is_read_only(Transaction((op("get", b"k"), op("delete", b"k"))))


def test_a_result_has_a_limit(book, monkeypatch) -> None:
    monkeypatch.setattr(transactions, "MAX_RESULT_BYTES", 100)
    operations = [op("set", b"k%d" % number) for number in range(3)]
    assert [error.operation for error in failures(book, *operations)] == [2]


def test_a_repeated_transaction_gets_its_first_result_unless_that_was_large(book) -> None:
    small, large = Transaction((op("set", b"n", b"1"),)), Transaction((op("set", b"n", bytes(2000)), op("get", b"n")))
    first = book.do(small, b"small").outcome
    assert first.transaction is not None
    assert len(book.do(large, b"large").outcome.transaction.results) == 2
    for state in (book, Book(load(save(book.state)))):
        assert state.do(small, b"small").outcome == first
        assert state.do(large, b"large").outcome.transaction is None


def test_a_key_that_comes_and_goes_within_a_transaction_wakes_nobody(book) -> None:
    applied = book.ok(Transaction((op("set", b"n"), op("delete", b"n"))))
    assert not applied.keys
    assert book.state.store.keys.index_below(b"n") == 0
