"""The checks find what they are for."""

import math

import pytest

from rostra.v1 import keys_pb2

from .checks import broken_fences, miscounted, too_early, unexplained
from .clients import COUNTER, DELAYED_LOCK, Record, Written
from .model import Call, Kind
from .stores import Seen
from .watchers import Stream

pytestmark = pytest.mark.ci


def counted(*calls: Call, last: str) -> Record:
    return Record(list(calls), [Seen(COUNTER, last)])


def attempt(ended: float, done: bool = True) -> Call:
    return Call(Kind.CAS, COUNTER, "s1", 0, ended, "1 c1-1", done=done)


def test_a_counter_has_each_success_once() -> None:
    assert not miscounted(counted(attempt(1), attempt(2, done=False), last="1 c1-1"))
    assert miscounted(counted(attempt(1), attempt(2), last="1 c1-1"))
    assert miscounted(counted(attempt(1), attempt(2, done=False), last="2 c1-1"))


def test_a_success_of_unknown_outcome_counts_or_not() -> None:
    assert not miscounted(counted(attempt(1), attempt(math.inf), last="1 c1-1"))
    assert not miscounted(counted(attempt(1), attempt(math.inf), last="2 c1-1"))
    assert miscounted(counted(attempt(1), attempt(math.inf), last="3 c1-1"))


def lock(kind: Kind, began: float, session: str, done: bool = True) -> Call:
    return Call(kind, DELAYED_LOCK, "s1", began, began + 0.1, session, session=session, done=done)


def test_nobody_has_a_lock_within_its_delay() -> None:
    before = [lock(Kind.ACQUIRE, 1, "s"), lock(Kind.END, 2, "s")]
    assert too_early([*before, lock(Kind.ACQUIRE, 2.5, "t")])
    assert not too_early([*before, lock(Kind.ACQUIRE, 2.5, "t", done=False), lock(Kind.ACQUIRE, 3, "t")])
    assert not too_early([lock(Kind.ACQUIRE, 1, "s"), lock(Kind.END, 2, "t"), lock(Kind.ACQUIRE, 2.5, "u")]), "t held nothing"


def test_a_delayed_lock_has_one_holder_and_may_be_refused_without_one() -> None:
    refused = [lock(Kind.ACQUIRE, 1, "s"), lock(Kind.END, 2, "s"), lock(Kind.ACQUIRE, 2.5, "t", done=False)]
    assert not unexplained(Record(refused))
    assert unexplained(Record([lock(Kind.ACQUIRE, 1, "s"), lock(Kind.ACQUIRE, 4, "t")]))


def test_a_lock_index_is_a_fencing_token() -> None:
    assert not broken_fences([Seen("k", "a", "s", 5, 1), Seen("k", "b", "", 6, 1), Seen("k", "c", "t", 7, 2)])
    assert broken_fences([Seen("k", "a", "s", 5, 1), Seen("k", "b", "s", 6, 0)]), "it fell"
    assert broken_fences([Seen("k", "a", "s", 5, 1), Seen("k", "b", "", 6, 1), Seen("k", "c", "t", 7, 1)]), "two holders have the same"


def test_a_watch_must_have_each_change_that_no_series_of_present_keys_stands_for() -> None:
    stream = Stream(skipped=[(0, 10)])
    change = keys_pb2.WatchKeysResponse(changed=[keys_pb2.KeyValue(key=b"k", value=b"b")], position=keys_pb2.WatchPosition(index=12))
    stream.apply(change)
    known = [Written("k", "a", 9), Written("k", "b", 12), Written("k", None, 13)]
    assert stream.missed(known) == []
    lost = [Written("k", "c", 11), Written("k", "c", 12)]
    assert stream.missed([*known, *lost]) == lost
