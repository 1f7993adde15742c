"""The checker is itself checked: on histories that are known to be good and bad, and against trying every order."""

import itertools
import math
from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from .linearizable import first_unexplained
from .model import Call, Key, Kind, step

pytestmark = pytest.mark.ci

NEVER = math.inf


def call(kind: Kind, began: float, ended: float, value: str | None = None, **more: object) -> Call:
    return Call(kind, "k", "s1", began, ended, value, **more)


def put(began: float, ended: float, value: str) -> Call:
    return call(Kind.PUT, began, ended, value)


def read(began: float, ended: float, value: str | None, session: str = "") -> Call:
    return call(Kind.READ, began, ended, value, session=session)


def cas(began: float, ended: float, expected: str | None, value: str, done: bool = True) -> Call:
    return call(Kind.CAS, began, ended, value, expected=expected, done=done)


def acquire(began: float, ended: float, session: str, done: bool = True) -> Call:
    return call(Kind.ACQUIRE, began, ended, f"by {session} at {began}", session=session, done=done)


def release(began: float, ended: float, session: str, done: bool = True) -> Call:
    return call(Kind.RELEASE, began, ended, f"free at {began}", session=session, done=done)


def end(began: float, ended: float, session: str) -> Call:
    return call(Kind.END, began, ended, session=session)


GOOD = {
    "nothing": [],
    "a write and a read": [put(0, 1, "a"), read(2, 3, "a")],
    "a read beside a write sees either": [put(0, 9, "a"), read(1, 2, None), read(3, 4, "a")],
    "two writes at once, in either order": [put(0, 5, "a"), put(0, 5, "b"), read(6, 7, "a")],
    "a write of unknown outcome comes late": [put(0, NEVER, "a"), put(1, 2, "b"), read(3, 4, "b"), read(5, 6, "a")],
    "a write of unknown outcome never comes": [put(0, NEVER, "a"), read(3, 4, None), read(5, 6, None)],
    "one of two compare-and-sets": [put(0, 1, "a"), cas(2, 5, "a", "b"), cas(2, 5, "a", "c", done=False), read(6, 7, "b")],
    "an unseen write makes one fail": [put(0, 1, "a"), put(2, NEVER, "b"), cas(3, 4, "a", "c", done=False), read(5, 6, "b")],
    "a lock changes hands": [acquire(0, 1, "s"), acquire(2, 3, "t", done=False), release(4, 5, "s"), acquire(6, 7, "t")],
    "a lock is free when its session ends": [acquire(0, 1, "s"), end(2, 6, "s"), acquire(3, 4, "t")],
    "a write does not take a lock away": [acquire(0, 1, "s"), put(2, 3, "a"), read(4, 5, "a", "s"), acquire(6, 7, "t", done=False)],
}
BAD = {
    "a lost write": [put(0, 1, "a"), read(2, 3, None)],
    "a lost write that nobody ever saw": [put(0, 1, "a"), put(2, 3, "b"), read(4, 5, "a")],
    "reads go back": [put(0, 9, "a"), read(1, 2, "a"), read(3, 4, None)],
    "a value from nowhere": [read(0, 1, "a")],
    "a read before the write": [read(0, 1, "a"), put(2, 3, "a")],
    "a write done twice": [put(0, 1, "a"), put(2, 3, "b"), read(4, 5, "b"), read(6, 7, "a")],
    "both of two compare-and-sets": [put(0, 1, "a"), cas(2, 5, "a", "b"), cas(2, 5, "a", "c")],
    "a compare-and-set that fails for nothing": [put(0, 1, "a"), cas(2, 3, "a", "b", done=False)],
    "a compare-and-set that said no and was done": [put(0, 1, "a"), cas(2, 3, "b", "c", done=False), read(4, 5, "c")],
    "two holders of a lock": [acquire(0, 1, "s"), acquire(2, 3, "t"), release(4, 5, "s", done=False)],
    "a lock that stays with an ended session": [acquire(0, NEVER, "s"), end(1, 2, "s"), acquire(3, 4, "t", done=False)],
}


def explained(calls: Sequence[Call]) -> bool:
    return first_unexplained(calls, Key(), step) is None


@pytest.mark.parametrize("name", GOOD)
def test_good_histories_pass(name: str) -> None:
    assert explained(GOOD[name])


@pytest.mark.parametrize("name", BAD)
def test_bad_histories_are_found(name: str) -> None:
    assert not explained(BAD[name])


values = st.sampled_from([None, "a", "b", "c"])
times = st.tuples(st.integers(0, 8), st.one_of(st.integers(1, 8), st.just(NEVER)))
changes = st.builds(
    lambda kind, time, value, expected, done: call(
        kind, time[0], sum(time), value or "a", expected=expected, done=done or sum(time) == NEVER
    ),
    st.sampled_from([Kind.PUT, Kind.CAS]),
    times,
    values,
    values,
    st.booleans(),
)
reads = st.builds(lambda began, long, value: read(began, began + long, value), st.integers(0, 8), st.integers(1, 4), values)


@given(st.lists(st.one_of(changes, reads), max_size=6))
def test_it_agrees_with_trying_every_order(calls: list[Call]) -> None:
    assert explained(calls) == has_an_order(calls)


def has_an_order(calls: Sequence[Call]) -> bool:
    certain = [each for each in calls if each.ended != NEVER]
    unknown = [each for each in calls if each.ended == NEVER]
    chosen = (certain + list(some) for count in range(len(unknown) + 1) for some in itertools.combinations(unknown, count))
    return any(is_an_order(order) for each in chosen for order in itertools.permutations(each))


def is_an_order(calls: Sequence[Call]) -> bool:
    key: Key | None = Key()
    for number, each in enumerate(calls):
        if any(later.ended < each.began for later in calls[number + 1 :]) or (key := step(key, each)) is None:
            return False
    return True
