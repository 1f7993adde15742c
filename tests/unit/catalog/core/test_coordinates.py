"""Where nodes are that have no agent: kept with the node, in snapshots and backups, and shown by no topic."""

import math

import pytest
from msgspec.structs import replace

from rostra.common.model.catalog import CoordinateUpdate, Node
from rostra.common.model.commands import check_command, command_from_proto, command_to_proto, level_of
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.topics import TopicKind
from rostra.errors import BadRequest

from ..backup.restoring import file_of, parts_of, restore
from ..helpers import Book, load, registration, save, service

HERE = Coordinate((0.25, *[0.0] * 7), 0.5, 0.0, 0.001)


def stored_coordinate(book: Book, name: str = "ext") -> Coordinate | None:
    node = book.node(name)
    assert node is not None
    return node.coordinate


def with_one() -> Book:
    book = Book()
    book.register("ext", service=service())
    book.ok(CoordinateUpdate("EXT", HERE))
    return book


def test_it_stays_while_the_node_is_registered_anew_and_goes_with_it() -> None:
    book = with_one()
    book.register("ext", "10.0.0.9", meta={"a": "b"})
    assert stored_coordinate(book) == HERE
    book.deregister("ext")
    book.register("ext")
    assert stored_coordinate(book) is None


def test_a_node_that_is_not_there_is_passed_over_and_a_registration_brings_none() -> None:
    book = Book()
    assert not book.ok(CoordinateUpdate("ghost", HERE)).touched
    given = registration("ext")
    book.ok(replace(given, node=replace(given.node, coordinate=HERE)))
    assert stored_coordinate(book) is None


def test_nobody_who_watches_is_notified() -> None:
    book = with_one()
    assert not book.ok(CoordinateUpdate("ext", Coordinate(height=0.5))).touched
    shown = [*book.topic(TopicKind.NODES).values(), *book.topic(TopicKind.NODE, "ext").values()]
    nodes = [each for each in shown if isinstance(each, Node)]
    nodes += [each.node for each in book.topic(TopicKind.SERVICE, "web").values()]
    assert [each.coordinate for each in nodes] == [None] * 3


def test_snapshots_and_backups_have_it() -> None:
    book, other = with_one(), Book()
    assert stored_coordinate(Book(load(save(book.state)))) == HERE
    restore(other, file_of(book.state))
    assert stored_coordinate(other) == HERE


def test_a_restore_that_every_version_understands_brings_none() -> None:
    """Servers of the first version drop what they do not know of a node: all must come to the same state."""
    other = Book()
    for part in parts_of(file_of(with_one().state)):
        assert level_of(command_to_proto(part)) == 2
        old = replace(part, has_coordinates=False)
        assert level_of(command_to_proto(old)) == 1
        other.ok(old)
    assert stored_coordinate(other) is None


def test_the_command_survives_its_message_and_needs_level_2() -> None:
    update = CoordinateUpdate("ext", HERE)
    assert command_from_proto(command_to_proto(update)) == update
    assert level_of(command_to_proto(update)) == 2


@pytest.mark.parametrize("bad", [Coordinate((0.0,) * 7), Coordinate(height=math.inf), Coordinate((math.nan, *[0.0] * 7))])
def test_what_is_no_coordinate_is_refused(bad: Coordinate) -> None:
    with pytest.raises(BadRequest, match="incompatible coordinate"):
        check_command(CoordinateUpdate("ext", bad))


def test_only_nodes_with_a_coordinate_are_listed() -> None:
    book = with_one()
    book.register("other")
    assert dict(book.state.store.coordinates) == {"ext": HERE}
