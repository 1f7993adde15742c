"""The checks are themselves checked, on histories that are known to be good and bad."""

import math
from dataclasses import replace

import pytest

from . import checks, truth
from .history import Absence, Call, Fault, History, Kind, Rollback, Shift, Stall, Term
from .schedule import LEADER_LOSES_AGENTS, PUT_BACK, SURROUNDINGS
from .values import SIZE_MAX, label_of, value_of

pytestmark = pytest.mark.ci


def write(began: float, ended: float, value: str, *, is_certain: bool = True) -> Call:
    return Call(Kind.WRITE, "s1", "r", began, ended, is_certain, value)


def read(began: float, ended: float, value: str, position: int) -> Call:
    return Call(Kind.READ, "s2", "r", began, ended, True, value, position)


def history(*calls: Call) -> History:
    return History(0.0, list(calls))


GOOD = [
    [],
    [write(0, 1, "a"), read(2, 3, "a", 5)],
    [write(0, 9, "a"), read(1, 2, "a", 5), read(3, 4, "a", 5)],
    [read(0, 1, "", 0), write(0, 1, "a"), write(2, 3, "b"), read(2, 4, "a", 5), read(5, 6, "b", 7)],
    [write(0, 1, "a", is_certain=False), write(2, 3, "b"), read(4, 5, "b", 7), read(6, 7, "a", 8)],  # one that came late after all
]
BAD = [
    ([write(0, 1, "a"), read(2, 3, "", 0)], "a write that nobody saw is missing"),
    ([write(0, 1, "a"), read(1, 2, "a", 5), write(3, 4, "b"), read(5, 6, "a", 5)], "an acknowledged write is missing"),
    ([write(0, 1, "a"), write(2, 3, "b"), read(4, 5, "b", 7), read(6, 7, "a", 5)], "reads go back"),
    ([write(0, 9, "a"), read(1, 2, "a", 5), read(3, 4, "", 0)], "a read goes back behind a write under way"),
    ([read(0, 1, "a", 5), write(2, 3, "a")], "a read of what was not written yet"),
    ([read(0, 1, "b", 5)], "a value out of nowhere"),
    ([write(0, 1, "a"), read(2, 3, "a", 5), read(4, 5, "a", 9)], "a write done twice"),
]


@pytest.mark.parametrize("calls", GOOD)
def test_good_histories_pass(calls: list[Call]) -> None:
    assert checks.reads_are_linearizable(history(*calls)) == []


@pytest.mark.parametrize(("calls", "why"), BAD)
def test_bad_histories_are_found(calls: list[Call], why: str) -> None:
    assert checks.reads_are_linearizable(history(*calls)) != [], why


def watch(began: float, ended: float) -> Call:
    return Call(Kind.WATCH, "s1", "r", began, ended, True, "b", 7)


def test_a_watch_that_slept_through_a_change_is_found_unless_something_was_wrong() -> None:
    slept = history(write(1, 2, "b"), watch(0, 30))
    assert checks.watches_wake_in_time(slept) != []
    slept.faults.append(Fault("kill a server", ("s1",), 0, 3, 4))
    assert checks.watches_wake_in_time(slept) == []
    assert checks.watches_wake_in_time(history(write(1, 2, "b"), watch(0, 2.5))) == []


def test_a_dead_client_in_dns_is_found_once_all_agents_knew_it() -> None:
    look_ups = [Call(Kind.DNS, "s1", "web", at, at + 0.1, True, "10.0.0.4 10.0.0.5") for at in (1.0, 5.0, 20.0, 26.0)]
    found = history(*look_ups)
    found.absences.append(Absence("c1", "10.0.0.4", 8, 25))
    (problem,) = checks.dns_forgets_the_dead(found)
    assert problem.startswith("[20.00 to 20.10 s at s1: dns")


def test_damage_by_an_intruder_is_found_although_it_was_repaired() -> None:
    found = history(*(Call(Kind.INTRUSION, "c1", "web", at, at + 1, True, text) for at, text in enumerate(["", "seen c1:99", ""])))
    (problem,) = checks.intruders_change_nothing(found)
    assert "c1:99" in problem


def test_nxdomain_is_found_once_the_service_is_registered() -> None:
    responses = ((0, "NXDOMAIN"), (5, "SERVFAIL"), (7, "NXDOMAIN"))
    found = history(*(Call(Kind.DNS, "s1", "web", at, at + 1, False, problem=problem) for at, problem in responses))
    found.shifts.append(Shift(3, "all"))
    (problem,) = checks.dns_never_denies_the_service(found)
    assert problem.startswith("[7.00 to")


def test_a_lost_registration_is_found() -> None:
    kept = history(Call(Kind.REGISTER, "s1", "kept-1", 0, 1, True, "kept-1"), Call(Kind.REGISTER, "s1", "kept-2", 0, 1, False, "kept-2"))
    assert checks.nothing_acknowledged_is_lost(kept, {"s1": {"kept-1"}, "s2": set()}) == ["s2 lacks kept-1, which was acknowledged"]


def test_an_error_without_words_or_with_the_wrong_code_is_found() -> None:
    calls = [Call(Kind.READ, "s1", "r", 0, 1, False, problem=text) for text in ("500 No cluster leader", "500 ", "404 ", "ReadTimeout")]
    assert len(checks.errors_are_clear(history(*calls))) == 2


@pytest.mark.parametrize(("status", "is_good"), [(500, True), (403, False)])
def test_no_server_is_an_error_that_clients_repeat(status: int, is_good: bool) -> None:
    call = Call(Kind.READ, "s1", "r", 0, 1, False, problem=f"{status} no server answers, so the token cannot be checked")
    assert (checks.errors_are_clear(history(call)) == []) == is_good


@pytest.mark.parametrize(("agent", "at", "is_good"), [("s2", 15, False), ("c1", 25, False), ("s1", 15, True), ("s2", 35, True)])
def test_dns_may_lose_an_address_only_at_the_server_that_is_cut_off(agent: str, at: float, is_good: bool) -> None:
    found = history(Call(Kind.DNS, "s2", "web", 5, 6, True, "10.0.0.4 10.0.0.5"), Call(Kind.DNS, agent, "web", at, at, True, "10.0.0.4"))
    found.faults.append(Fault(LEADER_LOSES_AGENTS, ("s1",), 10, 20, 30))
    assert (checks.dns_keeps_the_living(found) == []) == is_good


def rolled_back(*calls: Call) -> History:
    """The storage is copied at second 10, and put back at second 20."""
    found = history(*calls)
    found.rollbacks.append(Rollback(10, 20))
    found.faults.append(Fault(PUT_BACK, ("s1",), 12, 20, 30))
    return found


def stale(began: float, ended: float, value: str, position: int) -> Call:
    return replace(read(began, ended, value, position), kind=Kind.STALE_READ)


KEPT_AND_UNDONE = [write(0, 1, "a"), read(2, 3, "a", 5), write(11, 12, "b"), read(13, 14, "b", 9)]


@pytest.mark.parametrize(
    ("calls", "is_good", "why"),
    [
        ([read(21, 22, "a", 5)], True, "the copy's value is back"),
        ([write(21, 22, "c"), read(23, 24, "c", 7)], True, "indexes go on from the copy"),
        ([write(19, 21, "c"), read(23, 24, "c", 7)], True, "a write that waited for the servers"),
        ([write(19, 21, "c"), read(23, 24, "a", 5)], True, "a write whose answer was late"),
        ([stale(21, 22, "b", 9)], True, "a stale read, before the agent has reached a server"),
        ([stale(31, 32, "b", 9)], False, "a stale read, long after"),
        ([read(21, 22, "b", 9)], False, "a view that was not dropped"),
        ([read(21, 22, "", 0)], False, "what was in the copy is gone too"),
        ([read(15, 16, "a", 5)], False, "reads go back before the storage does"),
        ([write(21, 22, "c"), read(23, 24, "a", 5)], False, "a new write is missing"),
    ],
)
def test_storage_that_is_put_back_undoes_exactly_what_came_after_the_copy(calls: list[Call], is_good: bool, why: str) -> None:
    assert (checks.reads_are_linearizable(rolled_back(*KEPT_AND_UNDONE, *calls)) == []) == is_good, why


def test_a_rolled_back_registration_must_be_gone_and_one_under_way_may_be() -> None:
    times = {"before": (0, 1), "during the copy": (9, 11), "undone": (11, 12), "after": (21, 22)}
    found = rolled_back(*(Call(Kind.REGISTER, "s1", node, *span, True, node) for node, span in times.items()))
    catalogs = {"s1": {"before", "after"}, "s2": {"before", "during the copy", "after"}, "c1": {"before", "undone"}}
    assert checks.nothing_acknowledged_is_lost(found, catalogs) == [
        "c1 lacks after, which was acknowledged",
        "c1 has undone, which was rolled back",
    ]


@pytest.mark.parametrize(
    ("found", "possible"),
    [
        (history(), {""}),
        (history(write(0, 1, "a"), write(2, 3, "b")), {"b"}),
        (history(write(0, 1, "a", is_certain=False), write(2, 3, "b")), {"a", "b"}),
        (history(write(0, 1, "a"), write(39, 41, "b")), {"a", "b"}),
        (History(0.0, [write(0, 1, "a")], under_way=[write(39, math.inf, "b", is_certain=False)]), {"a", "b"}),
        (rolled_back(write(0, 1, "a"), write(11, 12, "b")), {"a"}),
        (rolled_back(write(11, 12, "a")), {""}),
        (rolled_back(write(0, 1, "a"), write(9, 11, "b")), {"a", "b"}),
    ],
)
def test_a_read_may_see_the_last_value_that_stands_or_one_of_unknown_outcome(found: History, possible: set[str]) -> None:
    assert checks.possible_values(found, 40)["r"] == possible


def test_a_token_is_valid_again_only_if_its_deletion_was_rolled_back() -> None:
    changes = [("old", 0, "valid"), ("new", 11, "valid"), ("old", 13, ""), ("deleted", 1, "valid"), ("deleted", 21, "")]
    found = rolled_back(*(Call(Kind.TOKEN, "s1", name, at, at + 1, True, value) for name, at, value in changes))
    possible = checks.possible_values(found, 40)
    assert [possible[name] for name in ("old", "new", "deleted")] == [{"valid"}, {""}, {""}]


def test_a_value_is_whole_only_with_every_byte() -> None:
    label = f"large/0/1/{SIZE_MAX}"
    value = value_of(label)
    assert (len(value), label_of(value)) == (SIZE_MAX, label)
    mixed = value[:1000] + value_of(f"large/0/2/{SIZE_MAX}")[1000:]
    for corrupt in (value[:-1], value + b"x", value[:-1] + bytes([value[-1] ^ 1]), mixed, b""):
        assert "damaged" in label_of(corrupt)


def test_the_truth_has_only_living_instances_and_keeps_a_dead_client_listed() -> None:
    addresses = {"s1": "10.0.0.1", "s2": "10.0.0.2", "c1": "10.0.0.4", "c2": "10.0.0.5"}
    expected = truth.Truth(addresses, ["s1", "s2"], ["s2", "c2"], ["c1:80", "c1:81", "c2:80"], ["c1:81"]).expected()
    right = {
        "living members": "c1@10.0.0.4 s1@10.0.0.1",
        "passing nodes": "c1 s1",
        "instances in DNS": "c1:80@10.0.0.4",
        "addresses in DNS": "10.0.0.4",
        "passing instances": "c1:80@10.0.0.4",
        "passing instances, stale": "c1:80@10.0.0.4",
        "all instances": "c1:80 c1:81 c2:80",
        "the holder of the lock": "c1",
        "node s1": "listed, passing",
        "node s2": "not listed",
        "node c1": "listed, passing",
        "node c2": "listed, critical",
        "server s1": "votes",
    }
    assert checks.differences("s1", expected, right) == []
    assert len(checks.differences("s1", expected, {})) == len(right)
    wrong = [
        ("instances in DNS", "c1:80@10.0.0.4 c2:80@10.0.0.5"),
        ("instances in DNS", "c1:80@10.0.0.5"),
        ("passing instances", ""),
        ("node c2", "not listed"),
        ("node s2", "listed, passing"),
        ("the holder of the lock", "c2"),
        ("the holder of the lock", ""),
    ]
    for query, response in wrong:
        (problem,) = checks.differences("s1", expected, right | {query: response})
        assert problem.startswith(f"at s1, {query}: expected ")
        assert problem.endswith(f", seen {response!r}")


def test_a_failed_instance_without_a_token_may_be_gone_and_must_not_pass() -> None:
    expected = truth.Truth({"c1": "10.0.0.4"}, [], [], ["c1:80", "c1:82"], ["c1:82"], orphaned=["c1:82"]).expected()
    assert expected["all instances"] == {"c1:80 c1:82", "c1:80"}
    assert expected["instances in DNS"] == {"c1:80@10.0.0.4"}


def test_the_truth_has_a_renamed_node_under_its_new_name_in_any_case() -> None:
    expected = truth.Truth({"c1": "10.0.0.4"}, [], [], ["c1:80"], [], {"c1": "C1X"}).expected()
    for name, is_right in (("C1X", True), ("c1x", True), ("c1", False)):
        entries = [{"Node": {"Node": name, "Address": "10.0.0.4"}, "Service": {"Port": 80}}]
        assert (truth.instances_in(entries) in expected["passing instances"]) == is_right
    assert expected["the holder of the lock"] == {"c1"}


def test_an_intruder_may_be_a_member_but_not_in_the_place_of_the_first_machine() -> None:
    members = [{"Name": "c1", "Addr": "10.0.0.9", "Status": 1}, {"Name": "c2", "Addr": "10.0.0.5", "Status": 1}]
    assert truth.members_in(members, "10.0.0.9") == "c2@10.0.0.5"


def hold(at: float, session: str, agent: str = "c1") -> Call:
    return Call(Kind.HOLD, agent, "lock", at, at + 1, True, session)


def loss(at: float, session: str, problem: str = "") -> Call:
    return Call(Kind.LOSS, "c1", "lock", at, at + 1, not problem, session, problem=problem)


@pytest.mark.parametrize(
    ("found", "is_good"),
    [
        (history(hold(0, "a"), hold(2, "a"), hold(4, "b"), hold(6, "b")), True),
        (history(hold(0, "a"), hold(2, "b"), hold(2.5, "a")), True),  # the two responses overlap
        (history(hold(0, "a"), hold(2, "b"), hold(4, "a")), False),
        (history(hold(0, "a"), hold(2, "b"), hold(2.5, "a"), hold(4, "c"), hold(6, "b")), False),
        (history(hold(0, "a"), hold(2, "b"), loss(4, "a")), True),
        (history(hold(0, "a"), hold(2, "b"), loss(4, "a", checks.SESSION_LIVES)), False),
        (rolled_back(hold(0, "a"), hold(12, "b"), hold(21, "a")), True),
        (rolled_back(hold(0, "a"), hold(21, "b"), hold(23, "a")), False),
        (rolled_back(hold(12, "a"), loss(21, "a", checks.SESSION_LIVES)), True),
    ],
)
def test_two_holders_of_a_lock_are_found(found: History, is_good: bool) -> None:
    assert (checks.locks_have_one_holder(found) == []) == is_good


@pytest.mark.parametrize(
    ("fault", "is_good"),
    [
        (Fault("kill a client", ("c1",), 3, 4, 8), True),
        (Fault("split in two", ("s1", "c1"), 3, 4, 8), True),
        (Fault("split in two", ("s1", "c2"), 3, 4, 8), False),
        (Fault("cut off the leader", ("s1",), 3, 4, 8), False),
        (Fault("delay packets", ("s1", "s2", "c1"), 3, 4, 8), True),
        (Fault("delay packets", ("s1", "s2", "c2"), 3, 4, 8), False),
        *((Fault(name, ("c1",), 3, 4, 8), False) for name in ("a disk hangs", *SURROUNDINGS)),
        (Fault("kill all servers", ("s1", "s2", "s3"), 3, 4, 8), False),
        (Fault("kill a client", ("c2",), 3, 4, 8), False),
        (Fault("fill a disk", ("c1",), 3, 4, 8), False),
        (Fault("a namesake", ("c1",), 3, 4, 8), False),
        (Fault("a clock is wrong", ("c1",), 3, 4, 8), False),
        (Fault("a new name", ("c1",), 3, 4, 8), True),
        (Fault("kill a client", ("c1",), 0, 0.5, 1), False),
    ],
)
def test_a_holder_may_lose_its_lock_only_if_its_node_could_seem_dead(fault: Fault, is_good: bool) -> None:
    found = history(hold(0, "a"), hold(2, "a"), loss(6, "a"))
    found.faults.append(fault)
    assert (checks.living_holders_keep_locks(found) == []) == is_good


def test_a_rollback_takes_only_the_locks_that_were_taken_after_the_copy() -> None:
    assert checks.living_holders_keep_locks(rolled_back(hold(12, "a"), loss(21, "a"))) == []
    assert checks.living_holders_keep_locks(rolled_back(hold(0, "a"), hold(12, "a"), loss(21, "a"))) != []


def test_a_lock_that_passes_before_its_delay_is_found() -> None:
    found = history(*(Call(Kind.DELAY, "c1", "lock", 10, 10 + seconds, True) for seconds in (0.5, checks.LOCK_DELAY_S, 30)))
    (problem,) = checks.lock_delays_last(found)
    assert problem.startswith("[10.00 to 10.50 s")


def renewals(done: range, refused: range, ended: float) -> list[Call]:
    calls = [Call(Kind.RENEWAL, "c1", "a", at, at + 0.1, at in done, problem="" if at in done else "500 x") for at in (*done, *refused)]
    return [*calls, Call(Kind.RENEWAL, "c1", "a", ended, ended + 0.1, True, checks.ENDED)]


@pytest.mark.parametrize(
    ("found", "is_good", "why"),
    [
        (history(*renewals(range(5), range(5, 30), 30)[:-1]), True, "it lives"),
        (history(*renewals(range(5), range(0), 5)), False, "it ends right after a renewal"),
        (history(*renewals(range(5), range(5, 30), 30)), False, "renewals were refused"),
        (history(*renewals(range(5), range(20, 30), 30)), True, "the program was too slow"),
        (rolled_back(*renewals(range(12, 20), range(0), 21)), True, "it was made after the copy"),
        (rolled_back(*renewals(range(20), range(0), 21)), False, "it is in the copy"),
    ],
)
def test_a_session_may_end_only_if_its_program_did_not_ask(found: History, is_good: bool, why: str) -> None:
    assert (checks.renewed_sessions_live(found) == []) == is_good, why


@pytest.mark.parametrize(
    ("token", "at", "value", "clock_at", "is_good"),
    [
        ("dated", 50, checks.VALID, None, True),
        ("dated", 50, "", None, False),
        ("dated", 99.5, "", None, True),  # the response came after the date
        ("dated", 101, "", None, True),
        ("dated", 101, checks.VALID, None, False),
        ("dated", 50, "", 45, True),
        ("dated", 50, "", 35, False),  # the clock was right again when the token was made
        ("dated", 50, "", 60, False),
        ("dated", 101, checks.VALID, 100, True),
        ("dated", 101, checks.VALID, 45, False),
        ("load", 50, checks.VALID, None, True),
        ("load", 50, "", 49, False),
    ],
)
def test_a_token_is_valid_exactly_until_its_date(token: str, at: float, value: str, clock_at: float | None, is_good: bool) -> None:
    found = history(Call(Kind.USE, "c1", token, at, at + 1, True, value))
    found.terms["dated"] = Term(40, 100)
    if clock_at is not None:
        found.faults.append(Fault("a clock is wrong", ("s1",), clock_at, clock_at + 2, clock_at + 8))
    assert (checks.tokens_end_at_their_date(found) == []) == is_good


def test_a_rollback_takes_only_the_tokens_that_were_made_after_the_copy() -> None:
    found = rolled_back(*(Call(Kind.USE, "c1", token, 21, 22, True, "") for token in ("old", "new")))
    found.terms |= {"old": Term(0, 60), "new": Term(12, 72)}
    (problem,) = checks.tokens_end_at_their_date(found)
    assert "old" in problem


@pytest.mark.parametrize(
    ("leads_until", "other", "is_good"),
    [
        (8, None, True),
        (30, None, False),
        (30, Fault("a namesake", ("c1",), 0, 25, 40), False),
        (30, Fault("kill a server", ("s2",), 0, 3, 40), False),
        (30, Fault("kill a server", ("s2",), 0, 15, 40), True),
        (30, Fault("kill the leader", ("s1",), 0, 3, 40), True),
        (30, Fault("power cut, some stay off", ("s2",), 0, 3, 40), True),
    ],
)
def test_a_stuck_leader_may_stay_only_while_no_election_is_possible(leads_until: int, other: Fault | None, is_good: bool) -> None:
    found = history(*(Call(Kind.LEADER, "s2", "", at, at + 0.1, True, "s1" if at < leads_until else "s3") for at in range(30)))
    found.stalls.append(Stall("the leader's disk hangs", "s1", 0, 30))
    found.faults += filter(None, [Fault("the leader's disk hangs", ("s1",), 0, 30, 40), other])
    assert (checks.stuck_leaders_are_replaced(found) == []) == is_good


@pytest.mark.parametrize(
    ("right_at", "status", "is_good"),
    [
        (None, Call(Kind.STATUS, "c1", "c1", 65, 66, True, truth.WELL), False),
        (None, Call(Kind.STATUS, "c1", "c1", 55, 56, True, truth.WELL), True),
        (None, Call(Kind.STATUS, "c1", "c1", 85, 86, True, truth.WELL), True),
        (None, Call(Kind.STATUS, "c2", "c2", 65, 66, True, truth.WELL), True),
        (None, Call(Kind.STATUS, "c1", "c1", 65, 66, True, "servers: No leader."), True),
        (30, Call(Kind.STATUS, "c1", "c1", 65, 66, True, truth.WELL), True),
    ],
)
def test_well_is_a_false_claim_after_a_minute_of_wrong_answers(right_at: int | None, status: Call, is_good: bool) -> None:
    comparisons = [Call(Kind.COMPARISON, "c1", "c1", at, at + 0.5, True, "" if at == right_at else "an old address") for at in range(80)]
    assert (checks.status_admits_wrong_answers(history(*comparisons, status)) == []) == is_good


def test_only_the_warning_of_a_small_disk_counts_as_well() -> None:
    def said(subject: str, state: str) -> str:
        return truth.verdicts_in({"state": state, "verdicts": [{"subject": subject, "state": state, "text": "Text."}]})

    assert said("clock", "passing") == said("disk", "warning") == truth.WELL
    assert (said("disk", "critical"), said("clock", "warning")) == ("disk: Text.", "clock: Text.")


def test_only_an_answer_of_the_agent_admits_a_fault() -> None:
    said = (truth.WELL, "TimeoutError", "servers: There is no leader.", "sync: etcd is full.")
    assert [truth.admits(each, "") for each in said] == [False, False, True, True]
    assert [truth.admits(each, "etcd") for each in said] == [False, False, False, True]


def test_a_disk_that_no_fault_filled_is_found() -> None:
    found = history(Call(Kind.WRITE, "s1", "r", 5, 6, False, "a", problem="429 the server's disk is full"))
    assert checks.the_log_leaves_room(found) != []
    found.faults.append(Fault("fill a disk", ("s1",), 4, 8, 9))
    assert checks.the_log_leaves_room(found) == []
