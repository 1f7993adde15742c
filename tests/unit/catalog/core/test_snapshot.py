"""Equal states have equal bytes; a snapshot is loaded whole or not at all."""

import hashlib
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from rostra.catalog.core.frames import PIECE_SIZE
from rostra.catalog.core.snapshot import Loader, Saver, empty_state
from rostra.catalog.core.state import CatalogState
from rostra.catalog.store.topic_types import normalized, topic_entry
from rostra.common.model.autopilot import AutopilotChange, AutopilotConfiguration
from rostra.common.model.catalog import Check, Deregistration, HealthStatus
from rostra.common.model.keys import Transaction
from rostra.common.model.topics import NODES, Topic, TopicKind, Value
from rostra.errors import Conflict
from tests.support.tiers import examples

from ..helpers import Book, check, content, load, op, registration, save, service
from .old_snapshots import as_old_snapshot
from .strategies import (
    REQUESTS,
    TOPICS,
)

pytestmark = pytest.mark.ci


@pytest.mark.small_tables
@given(REQUESTS, st.data())
@settings(max_examples=examples(150), deadline=None)
def test_a_catalog_that_went_through_a_snapshot_ends_with_the_same_bytes(requests: list[Any], data: st.DataObject) -> None:
    straight, restored = Book(), Book()
    snapshot_at = data.draw(st.integers(0, len(requests)))
    for number, (command, request_id) in enumerate(requests):
        if number == snapshot_at:
            restored = Book(load(save(restored.state), step=data.draw(st.integers(1, 400))))
        assert straight.do(command, request_id).outcome.index == restored.do(command, request_id).outcome.index
    assert save(straight.state) == save(restored.state)
    for topic in TOPICS:
        assert content(straight.state, topic) == content(restored.state, topic)
        assert straight.state.topics.of(topic) == restored.state.topics.of(topic)


@pytest.mark.small_tables
@given(REQUESTS)
@settings(max_examples=examples(150), deadline=None)
def test_following_what_is_touched_gives_every_topic_as_it_is(requests: list[Any]) -> None:
    book = Book()
    followed: dict[Topic, dict[str, Value]] = {topic: {} for topic in TOPICS}
    for command, request_id in requests:
        before = {topic: content(book.state, topic) for topic in TOPICS}
        applied = book.do(command, request_id)
        for topic, keys in applied.touched.items():
            assert topic == normalized(topic)
            for key in keys:
                entry = topic_entry(book.state.store, topic, key, book.state.applied_index)
                if entry.value is None:
                    followed[topic].pop(key, None)
                else:
                    followed[topic][key] = entry.value
        for topic in TOPICS:
            now = content(book.state, topic)
            assert followed[topic] == now
            if now != before[topic]:
                assert book.state.topics.of(topic) == book.state.applied_index


@pytest.mark.small_tables
@given(REQUESTS)
@settings(max_examples=examples(50), deadline=None)
def test_apply_is_total_whatever_comes_and_indexes_only_grow(requests: list[Any]) -> None:
    book = Book()
    last = dict.fromkeys(TOPICS, 0)
    for command, request_id in requests:
        book.do(command, request_id)
        for topic in TOPICS:
            assert last[topic] <= book.state.topics.of(topic) <= book.state.applied_index
            last[topic] = book.state.topics.of(topic)


RELEASED = "3d14049ef5978ee4331b91b61f7d20d85065428df9c1c3afa251cf993165f17c"
"""What the released version b9101ae saves after the commands below."""


def without_since(state: CatalogState) -> CatalogState:
    """The state as a server of the released version has it, which does not know since when a check is in its state, nor the
    subjects of outcomes."""
    state.results.load(state.results.capture().items())
    for key, each in tuple(state.store.checks.items()):
        state.store.set_check(key, replace(each, status_since_ns=0))
    state.store.commit()
    return state


def test_a_state_without_keys_has_the_bytes_of_the_released_version() -> None:
    book = Book()
    web, bad = service(tags=("a",)), Check("", "c", "c", HealthStatus.CRITICAL)
    nodes = [registration(f"n{number}", service=web, checks=(bad,)) for number in range(9)]
    rest = [AutopilotChange(AutopilotConfiguration()), Deregistration("n1"), Deregistration("n2", "web"), Deregistration("")]
    for number, command in enumerate([*nodes, *rest], 1):
        book.do(command, b"%d" % number)
    assert hashlib.sha256(as_old_snapshot(save(without_since(book.state)))).hexdigest() == RELEASED


def filled() -> CatalogState:
    book = Book()
    for number in range(400):
        book.do(registration(f"n{number}", service=service(), checks=(check("c"),)), number.to_bytes(2, "big"))
    book.do(registration("bad", service=service("", "x")), b"refused")
    return book.state


def test_pieces_are_small_and_a_capture_does_not_follow_the_state() -> None:
    state = filled()
    saver, whole = Saver(state), save(state)
    pieces = saver.pieces()
    first = next(pieces)
    Book(state).deregister("n1")
    rest = list(pieces)
    assert b"".join([first, *rest]) == whole
    assert len(rest) > 1
    assert max(len(piece) for piece in [first, *rest]) < 2 * PIECE_SIZE


@pytest.mark.parametrize("cut", [1, 100, 5000])
def test_a_snapshot_that_is_cut_off_is_refused(cut: int) -> None:
    with pytest.raises(Conflict):
        load(save(filled())[:-cut])


def test_bytes_after_the_end_are_refused() -> None:
    with pytest.raises(Conflict):
        load(save(filled()) + b"\0\0\0\0")


@pytest.mark.small_tables
@given(st.binary(max_size=200))
def test_bytes_that_are_no_snapshot_are_refused(data: bytes) -> None:
    with pytest.raises(Conflict):
        load(data)


def test_a_frame_that_is_missing_is_noticed() -> None:
    data = save(filled())
    preamble = 4 + int.from_bytes(data[:4], "big")
    node = 4 + int.from_bytes(data[preamble : preamble + 4], "big")
    with pytest.raises(Conflict):
        load(data[:preamble] + data[preamble + node :])


def test_a_check_that_is_larger_than_its_command_is_loaded_again() -> None:
    book = Book()
    book.register("n1", service=service(tags=("t" * 900_000,)))
    book.register("n1", checks=(check("c1", service_id="web", output="o" * 900_000),))
    assert save(load(save(book.state))) == save(book.state)


def test_the_state_of_a_log_that_begins_later_shows_no_older_index() -> None:
    state = empty_state(99, 1, 5)
    assert (state.applied_index, state.applied_term, state.time_ns) == (99, 1, 5)
    assert state.topics.of(Topic(TopicKind.SERVICE, "gone")) == state.topics.of(NODES) == 99
    assert state.store.keys.index_below(b"gone") == 99
    assert save(load(save(state))) == save(state)
    assert save(empty_state(0, 0, 0)) == save(CatalogState())


def test_a_value_that_the_former_state_has_too_is_in_memory_once() -> None:
    book = Book()
    book.ok(Transaction((op("set", b"same", bytes(1000)), op("set", b"changed", b"old"))))
    former = load(save(book.state)).store
    book.ok(Transaction((op("set", b"changed", b"new"),)))
    loader = Loader(former)
    loader.feed(save(book.state))
    while loader.step():
        pass
    state = loader.finish()
    assert state.store.keys.get(b"same") is former.keys.get(b"same")
    assert save(state) == save(book.state)
