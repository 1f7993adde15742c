"""A session that owns its node: both begin together, and end together."""

import pytest
from msgspec.structs import replace

from rostra.common.model.catalog import Deregistration, HealthStatus, Node, Registration
from rostra.common.model.changes import CommandGroup
from rostra.common.model.sessions import CreateSession, DestroySession, Session
from rostra.errors import Conflict, NotFound

from ..helpers import ID_1, ID_2, Book, alive, check, load, registration, save, service, session

PROGRAM = registration("p", node_id=ID_1, service=service(), checks=(check("c", service_id="web"),))
OWNER = CreateSession(Session(ID_1, "P", owns_node=True))


@pytest.fixture
def book() -> Book:
    book = Book()
    book.register("a")
    book.ok(CommandGroup((PROGRAM, OWNER)))
    return book


def on_record(book: Book) -> tuple[int, int, int, int]:
    store = book.state.store
    return len(store.nodes), len(store.services), len(store.checks), len(store.sessions)


def test_the_end_of_the_session_removes_the_node_with_everything_on_it(book) -> None:
    book.register("p", node_id=ID_1, service=service("other"))
    assert on_record(book) == (2, 2, 1, 1)
    book.ok(DestroySession(ID_1))
    assert on_record(book) == (1, 0, 0, 0)


def test_the_session_ends_with_its_node(book) -> None:
    book.deregister("p")
    assert on_record(book) == (1, 0, 0, 0)


def test_a_snapshot_has_the_same_owner(book) -> None:
    book = Book(load(save(book.state)))
    book.ok(DestroySession(ID_1))
    assert on_record(book) == (1, 0, 0, 0)


@pytest.mark.parametrize(
    "named", [PROGRAM, replace(PROGRAM, node=Node("A", "10.0.0.9", ID_2)), replace(PROGRAM, node=Node("b", "10.0.0.9", ID_1))]
)
def test_a_node_that_exists_is_not_taken_over(book, named) -> None:
    """By the same ID, by the same name, and by a new name for the same ID."""
    owner = CreateSession(Session(named.node.id, named.node.name, owns_node=True))
    assert isinstance(book.refusal(CommandGroup((named, owner))), Conflict)


def test_a_session_cannot_own_a_node_without_registering_it(book) -> None:
    assert str(book.refusal(CreateSession(Session(ID_2, "a", owns_node=True)))) == 'node "a" is already registered'
    assert str(book.refusal(CreateSession(Session(ID_2, "b", owns_node=True)))) == 'node "b" is already registered'


def test_the_node_of_an_agent_that_took_the_name_stays(book) -> None:
    book.register("p", node_id=ID_2, checks=alive())
    book.ok(DestroySession(ID_1))
    assert book.node("p").id == ID_2


def test_the_node_goes_although_another_program_registered_it_without_an_id(book) -> None:
    book.register("p", "10.0.0.2", service=service("more"))
    assert book.node("p").id == ""
    book.ok(DestroySession(ID_1))
    assert on_record(book) == (1, 0, 0, 0)


def test_other_sessions_of_the_node_end_in_the_same_step(book) -> None:
    """A session that owns a node can itself be lost by a check. The state must not depend on the next command."""
    book.ok(session(ID_2, "p"))
    book.ok(DestroySession(ID_1))
    book.ok(CommandGroup((PROGRAM, CreateSession(Session(ID_1, "p", owns_node=True, service_checks=("c",))))))
    book.ok(session(ID_2, "p"))
    book.ok(registration("p", skip=True, checks=(check("c", HealthStatus.CRITICAL, service_id="web"),)))
    assert on_record(book) == (1, 0, 0, 0)


def test_a_registration_for_a_session_needs_that_session_of_that_node(book) -> None:
    changed = replace(PROGRAM, service=service(port=81), session=ID_1.upper())
    book.ok(changed)
    assert book.service("p", "web").port == 81
    assert isinstance(book.refusal(Registration(Node("a", "10.0.0.1"), session=ID_1)), NotFound)
    book.ok(DestroySession(ID_1))
    assert str(book.refusal(changed)) == f"the session {ID_1.upper()} was invalidated"


def test_a_refused_session_takes_its_node_back(book) -> None:
    owner = CreateSession(Session(ID_2, "b", owns_node=True, node_checks=("none",)))
    book.refusal(CommandGroup((Registration(Node("b", "10.0.0.2", ID_2)), owner)))
    assert book.node("b") is None
    assert book.ok(Deregistration("b"))
