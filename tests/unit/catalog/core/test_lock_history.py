"""What the state knows about past locks and recoveries, also after a snapshot of an old release."""

import pytest

from rostra.common.model.changes import RaiseIndexes
from rostra.common.model.first_index import SKIPPED_TERMS

from ..backup.lock_tokens import log_at, next_token
from ..helpers import ID_1, Book, load, op, save
from .old_snapshots import as_old_snapshot


@pytest.mark.parametrize(
    ("start", "verbs", "has_locks", "has_locks_if_old"),
    [
        (Book, ("set", "delete"), False, False),
        (lambda: log_at(0), ("set",), False, False),
        (lambda: log_at(0), ("set", "delete"), False, True),
        (lambda: log_at(0), ("lock", "unlock"), True, True),
        (lambda: log_at(0), ("lock", "delete"), True, True),
    ],
)
def test_a_snapshot_shows_every_past_lock(start, verbs, has_locks, has_locks_if_old):
    book = start()
    for verb in verbs:
        book.ok(op(verb, b"leader", session=ID_1 if "lock" in verb else ""))
    data = save(book.state)
    assert (book.state.has_locks, load(data).has_locks, load(as_old_snapshot(data)).has_locks) == (has_locks, has_locks, has_locks_if_old)


def test_a_lock_that_is_rolled_back_does_not_count():
    book = log_at(0)
    book.run(op("lock", b"leader", session=ID_1), op("get", b"missing"))
    assert not book.state.has_locks


@pytest.mark.parametrize(("gap", "awaits_raise"), [(1001, False), (SKIPPED_TERMS, True)])
def test_a_gap_in_the_terms_is_remembered_until_the_indexes_are_raised(gap, awaits_raise):
    state = log_at(0).state
    state.skip(state.log_index + 1, state.applied_term + gap, state.time_ns)
    state = load(save(state))
    assert state.awaits_raise is awaits_raise
    state.apply(state.log_index + 1, state.applied_term, state.time_ns, RaiseIndexes(5000))
    assert (state.awaits_raise, state.applied_index) == (False, 5000)


def test_a_second_raise_to_a_lower_index_lowers_nothing():
    book = log_at(0)
    book.ok(RaiseIndexes(5000))
    book.ok(RaiseIndexes(100))
    assert next_token(book) == 5001
