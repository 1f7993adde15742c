"""When sessions end, on a clock of the test's own."""

import pytest

from rostra.catalog.sessions.timers import SessionTimers
from rostra.catalog.store.session_table import SessionTable
from rostra.catalog.store.undo import Journal
from rostra.common.model.sessions import Session


def session(number: int, ttl: str = "10s") -> Session:
    return Session(f"{number:08d}-0000-0000-0000-000000000000", "node", ttl=ttl)


class CountingTable(SessionTable):
    """Counts the sessions that are read."""

    read = 0

    def get(self, key: str) -> Session | None:
        self.read += 1
        return super().get(key)

    def __iter__(self):
        self.read += len(self)
        return super().__iter__()


def table(*sessions: Session) -> CountingTable:
    """Each call gives another table, as a restore does."""
    made = CountingTable(Journal())
    for each in sessions:
        made.set(each.id, each)
    return made


def test_a_session_ends_after_twice_its_time_to_live() -> None:
    timers = SessionTimers()
    one = session(1)
    timers.follow(table(one), 100.0)
    assert timers.next_deadline == 120.0
    assert timers.due(119.99) == []
    assert timers.due(120.0) == [one.id]
    assert timers.due(200.0) == []


@pytest.mark.parametrize("ttl", ["", "0s", "0"])
def test_a_session_without_time_to_live_never_ends(ttl: str) -> None:
    timers = SessionTimers()
    timers.follow(table(session(1, ttl)), 0.0)
    assert timers.next_deadline is None
    assert timers.renew(session(1, ttl), 5.0) is None
    assert timers.due(1e9) == []


def test_a_renewal_starts_the_time_again_and_says_how_much_is_left() -> None:
    timers = SessionTimers(multiplier=1)
    one = session(1)
    timers.follow(table(one), 0.0)
    assert timers.renew(one, 9.0) == 10.0
    assert timers.due(18.9) == []
    assert timers.due(19.0) == [one.id]


def test_following_the_sessions_again_does_not_renew_them() -> None:
    timers = SessionTimers(multiplier=1)
    one, two = session(1), session(2)
    timers.follow(table(one), 0.0)
    timers.follow(table(one, two), 6.0)
    assert timers.due(10.0) == [one.id]
    assert timers.due(16.0) == [two.id]


def test_a_destroyed_session_is_forgotten() -> None:
    timers = SessionTimers()
    timers.follow(table(session(1), session(2)), 0.0)
    timers.follow(table(session(2)), 1.0)
    assert timers.due(100.0) == [session(2).id]


def test_after_a_restart_all_sessions_have_their_whole_time_again() -> None:
    timers = SessionTimers()
    timers.follow(table(session(1)), 0.0)
    timers.restart()
    assert timers.next_deadline is None
    timers.follow(table(session(1)), 15.0)
    assert timers.due(34.9) == []
    assert timers.due(35.0) == [session(1).id]


def test_many_renewals_do_not_grow_the_queue() -> None:
    timers = SessionTimers()
    one = session(1)
    for moment in range(10_000):
        timers.renew(one, float(moment))
    assert len(timers._queue) < 100
    assert timers.due(9999.0 + 19.9) == []
    assert timers.due(9999.0 + 20.0) == [one.id]


@pytest.mark.parametrize("others", [20, 2000])
def test_following_a_change_costs_the_same_beside_any_number_of_sessions(others: int) -> None:
    timers = SessionTimers(multiplier=1)
    sessions = table(session(0), *(session(number, "1h") for number in range(2, others)))
    timers.follow(sessions, 0.0)
    sessions.set(session(0).id, None)
    sessions.set(session(1).id, session(1))
    sessions.read = 0
    timers.follow(sessions, 5.0)
    assert sessions.read == 2
    assert timers.due(14.9) == []
    assert timers.due(15.0) == [session(1).id]


def test_a_former_leader_collects_no_changes_and_sees_them_when_it_leads_again() -> None:
    timers, sessions = SessionTimers(multiplier=1), table(session(1))
    timers.follow(sessions, 0.0)
    timers.restart()
    sessions.set(session(2).id, session(2))
    assert sessions.changed is None
    timers.follow(sessions, 50.0)
    assert timers.due(60.0) == [session(1).id, session(2).id]


def test_an_expired_session_that_is_created_again_before_the_next_scan_gets_a_timer() -> None:
    """A program without an agent keeps its session ID."""
    timers, one = SessionTimers(), session(1)
    sessions = table(one)
    timers.follow(sessions, 0.0)
    assert timers.due(20.0) == [one.id]
    sessions.set(one.id, None)
    sessions.set(one.id, one)
    timers.follow(sessions, 21.0)
    assert timers.due(41.0) == [one.id]
