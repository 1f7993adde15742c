"""A server that has loaded a snapshot behaves like one that has applied the log."""

from rostra.catalog.store.health_summary import State
from rostra.common.model.catalog import HealthStatus
from rostra.errors import Conflict

from ..helpers import Book, check, load, op, save, service


def test_a_refused_request_is_refused_again_when_it_is_repeated():
    book, command = Book(), op("cas", b"key", index=7)
    refusal = book.do(command, b"request").outcome.error
    repeated = Book(load(save(book.state))).do(command, b"request").outcome.error
    assert isinstance(repeated, Conflict)
    assert str(repeated) == str(refusal)


def test_a_critical_instance_still_counts_as_critical():
    book = Book()
    book.register("a", service=service(), checks=(check("c", HealthStatus.CRITICAL, service_id="web"),))
    assert load(save(book.state)).store.faults.of_instance(("a", "web")) == State.CRITICAL


def test_a_removed_tree_needs_no_alignment_of_indexes():
    book = Book()
    book.ok(op("set", b"jobs/1"))
    book.ok(op("delete-tree", b"jobs/"))
    assert not load(save(book.state)).needs_alignment


def test_indexes_from_an_older_server_still_need_alignment():
    state = Book().state
    state.topics.load(5, ())
    state.topics.forgotten.is_inherited = True
    assert load(save(state)).needs_alignment
