"""The keys against a plain dictionary: what they hold, who holds them, when each prefix last changed, and who hears of it.

One catalog applies everything, another one goes through snapshots on the way. Both must end equal.
"""

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rostra.catalog.serving.key_reads import get_keys, list_keys, prefix_index
from rostra.catalog.store import deletions
from rostra.catalog.topics.watched_keys import WatchedKeys
from rostra.common.model.keys import KeyOperation, KeyValue, KeyVerb, Transaction
from rostra.common.model.sessions import CreateSession, DestroySession
from rostra.common.model.topics import key_topic, keys_topic
from rostra.errors import RostraError
from tests.support.tiers import examples

from ..helpers import ID_1, ID_2, Book, content, load, op, save, session

KEYS = [b"a", b"a/", b"a/1", b"a/1/x", b"a0", b"b", b"\xff", b"\xff\xff"]
PREFIXES = [b"", b"a", b"a/", b"a/1", b"a/2", b"c", b"\xff"]
TOPICS = [*map(key_topic, KEYS), *map(keys_topic, PREFIXES)]
DELAY_NS = 4000
"""Four entries of ``Book``."""


class Model:
    """Keys and sessions in dictionaries."""

    def __init__(self) -> None:
        self.keys: dict[bytes, KeyValue] = {}
        self.sessions: set[str] = set()
        self.free_at: dict[bytes, int] = {}
        self.changed: dict[bytes, int] = {}

    def do(self, command: Any, index: int) -> None:
        before = dict(self.keys)
        match command:
            case CreateSession(new):
                self.sessions.add(new.id)
            case DestroySession(session_id):
                self._end(session_id, index)
            case Transaction(operations):
                if not all([self._write(each, index) for each in operations]):  # noqa: C419 (all of them run)
                    self.keys = before
            case KeyOperation():
                self._write(command, index)
        for key in before.keys() | self.keys.keys():
            if before.get(key) != self.keys.get(key):
                self.changed[key] = index

    def last_change(self, prefix: bytes) -> int:
        return max((index for key, index in self.changed.items() if key.startswith(prefix)), default=0)

    def _write(self, operation: KeyOperation, index: int) -> bool:
        """Returns whether the condition held."""
        key, old = operation.key, self.keys.get(operation.key)
        held, count, at = (old.session, old.lock_index, old.modify_index) if old else ("", 0, 0)
        match operation.verb:
            case KeyVerb.DELETE_TREE:
                self.keys = {name: record for name, record in self.keys.items() if not name.startswith(key)}
                return True
            case KeyVerb.DELETE:
                self.keys.pop(key, None)
                return True
            case KeyVerb.CAS if operation.index != at:
                return False
            case KeyVerb.LOCK:
                if operation.session not in self.sessions or held not in ("", operation.session):
                    return False
                if not held:
                    if self.free_at.get(key, 0) > index * 1000:
                        return False
                    held, count = operation.session, count + 1
            case KeyVerb.UNLOCK:
                if not held or held != operation.session:
                    return False
                held = ""
            case _:
                pass
        new = KeyValue(key, operation.value, 0, held, count, old.create_index if old else index, index)
        if old is None or (old.value, old.session) != (new.value, new.session):
            self.keys[key] = new
        return True

    def _end(self, session_id: str, index: int) -> None:
        self.sessions.discard(session_id)
        for key, old in self.keys.items():
            if old.session == session_id:
                self.keys[key] = KeyValue(key, old.value, 0, "", old.lock_index, old.create_index, index)
                self.free_at[key] = index * 1000 + DELAY_NS


SESSIONS = st.sampled_from([ID_1, ID_2])
VALUES = st.sampled_from([b"", b"1", b"2"])
WRITES = st.one_of(
    st.builds(op, st.sampled_from(["set", "set", "delete"]), st.sampled_from(KEYS), VALUES),
    st.builds(op, st.just("cas"), st.sampled_from(KEYS), VALUES, index=st.integers(0, 5)),
    st.builds(op, st.sampled_from(["lock", "lock", "unlock"]), st.sampled_from(KEYS), VALUES, session=SESSIONS),
    st.builds(op, st.just("delete-tree"), st.sampled_from(PREFIXES)),
)
COMMANDS = st.one_of(
    WRITES,
    WRITES,
    st.lists(WRITES, max_size=4).map(lambda operations: Transaction(tuple(operations))),
    st.sampled_from(KEYS).map(lambda key: op("delete", key)),
    SESSIONS.map(lambda session_id: session(session_id, lock_delay_ns=DELAY_NS)),
    SESSIONS.map(DestroySession),
)


@pytest.mark.small_tables
@pytest.mark.parametrize("limit", [deletions.MAX_DELETIONS, 2])
@given(commands=st.lists(st.tuples(COMMANDS, st.booleans()), max_size=30))
@settings(max_examples=examples(150), deadline=None)
def test_the_keys_are_those_of_a_dictionary_on_every_catalog(limit: int, commands: list[tuple[Any, bool]]) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(deletions.Deletions.__init__, "__kwdefaults__", {"limit": limit})
        _compare(commands, is_exact=limit > 2)


def _compare(commands: list[tuple[Any, bool]], *, is_exact: bool) -> None:
    book, other, model, watched = Book(), Book(), Model(), WatchedKeys()
    full = Transaction(tuple(op("set", key, b"1") for key in KEYS))
    for each in (book, other):
        each.register("a")
        each.ok(full)
    model.do(full, 2)
    for topic in TOPICS:
        watched.add(topic)
    before = {topic: content(book.state, topic) for topic in TOPICS}
    for command, is_saved in commands:
        seen = {topic: book.state.topics.of(topic) for topic in TOPICS}
        applied = book.do(command)
        index = applied.outcome.index
        if is_saved:
            other = Book(load(save(other.state)))
        assert _error_summary(other.do(command).outcome.error) == _error_summary(applied.outcome.error)
        model.do(command, index)
        assert {record.key: record for part in list_keys(book.state, b"").parts() for record in part} == model.keys
        touched = watched.touched(applied.keys)
        for topic in TOPICS:
            now = content(book.state, topic)
            assert now == before[topic] or topic in touched, f"{topic} changed, and nobody heard of it"
            before[topic] = now
            assert (topic in touched) <= (book.state.topics.of(topic) == index)
            assert seen[topic] <= book.state.topics.of(topic) <= index
        _compare_indexes(book, model, is_exact=is_exact)
    assert save(book.state) == save(other.state)


def _compare_indexes(book: Book, model: Model, *, is_exact: bool) -> None:
    """No index is below the last change. It is higher only below a prefix that was removed, and after deletions were forgotten."""
    for prefix in PREFIXES:
        assert prefix_index(book.state, prefix) >= model.last_change(prefix)
    for found, key in zip(get_keys(book.state, KEYS), KEYS, strict=True):
        assert found.record == model.keys.get(key)
        assert found.index >= (model.changed.get(key, 0) if found.record is None else found.record.modify_index)
    if is_exact:
        assert prefix_index(book.state, b"") == max(1, model.last_change(b""))


def _error_summary(error: RostraError | None) -> tuple[str, str]:
    return type(error).__name__, str(error)
