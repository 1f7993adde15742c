"""What changed lately, and how the instances of a service were at any time since."""

from collections import Counter
from typing import Any

import pytest
from hypothesis import given, settings

from rostra.catalog.backup.backup import Backup
from rostra.catalog.console.change_lists import ChangeList
from rostra.catalog.console.history import ServiceHistory
from rostra.catalog.store import changes as rings
from rostra.catalog.store.health_summary import State, summarize_health
from rostra.common.access.caller import Caller, unrestricted
from rostra.common.access.levels import Level
from rostra.common.access.permissions import Permissions, Policy
from rostra.common.access.rules import read_rules
from rostra.common.model.catalog import SERF_HEALTH, Check, Deregistration, HealthStatus
from rostra.common.model.changes import CommandGroup
from rostra.common.model.sessions import DestroySession
from rostra.v1.console_pb2 import GetServiceHistoryRequest, ListChangesRequest, ListChangesResponse
from tests.support.tiers import examples

from ..backup.restoring import restore
from ..core.strategies import REQUESTS
from ..helpers import ID_1, Book, alive, check, load, op, registration, save, service, session

BAD = HealthStatus.CRITICAL
DAY_MS = 24 * 3_600_000


NODE, SERVICE, CHECK, KEY = range(1, 5)
PASSING, CRITICAL, MAINTENANCE = "PASSING", "CRITICAL", "MAINTENANCE"


def now_ms(book: Book) -> int:
    return book.state.time_ns // 10**6 + 1


def changes(book: Book, caller: Caller | None = None, **request: Any) -> ListChangesResponse:
    found = ChangeList(book.state.changes, ListChangesRequest(**request), caller or unrestricted(), now_ms(book))
    list(found.scan())
    return found.response()


def rows(book: Book, caller: Caller | None = None, **request: Any) -> list[tuple[Any, ...]]:
    """Kind, node, service, ID, states and number of instances, the newest first."""
    return [
        (row.kind, row.node, row.service, row.id, name_of(row.before), name_of(row.after), row.instances)
        for row in changes(book, caller, **request).rows
    ]


def name_of(state: int) -> str:
    return State(state).name if state else ""


def filled() -> Book:
    """Two instances on a node, one of them critical; then the node fails."""
    book = Book()
    book.register("a", checks=alive(), service=service("web", "w1"))
    book.later_s = 10.0
    book.register("a", service=service("web", "w2"), checks=(check("c2", BAD, service_id="w2", output="refused\nby the host"),))
    book.later_s = 20.0
    book.register("a", checks=(check(SERF_HEALTH, BAD, output="lost"),))
    return book


def test_the_newest_change_is_first_and_says_which_instances_it_concerns() -> None:
    assert rows(filled()) == [
        (CHECK, "a", "", SERF_HEALTH, PASSING, CRITICAL, 1),
        (SERVICE, "a", "web", "w2", "", CRITICAL, 1),
        (NODE, "a", "", "", "", PASSING, 0),
        (SERVICE, "a", "web", "w1", "", PASSING, 1),
    ]
    newest = changes(filled()).rows[0]
    assert (newest.index, newest.time_ms, newest.detail, newest.count) == (3, 20_000, "lost", 1)


def test_writes_that_change_no_state_are_no_changes() -> None:
    book = filled()
    before = rows(book)
    book.register("a", service=service("web", "w1", port=80), checks=(check("c2", BAD, service_id="w2", output="other"),))
    book.register("a", checks=(check("new"),))
    assert rows(book) == before


def test_a_refused_command_and_a_failed_transaction_leave_nothing() -> None:
    book = filled()
    before = rows(book)
    book.refusal(CommandGroup((Deregistration("a"), registration("b", service=service(""), skip=False))))
    book.run(op("set", b"k"), op("check-index", b"none", index=1))
    assert rows(book) == before
    assert not book.state.store.effects
    assert book.state.store.faults.worst(("a", "w2")) == BAD.severity + 1


def test_a_node_that_goes_takes_its_instances_with_it() -> None:
    book = filled()
    book.deregister("a")
    assert rows(book, limit=1) == [
        (NODE, "a", "", "", CRITICAL, "", 0),
        (SERVICE, "a", "web", "", CRITICAL, "", 2),
    ]
    assert [(row.removed, row.count) for row in changes(book, limit=1).rows] == [(True, 1), (True, 2)]


def test_maintenance_is_a_state_of_its_own() -> None:
    book = filled()
    book.register("a", checks=(Check("", "_service_maintenance:w1", "m", BAD, notes="disk swap", service_id="w1"),))
    assert rows(book, limit=1) == [(CHECK, "a", "web", "_service_maintenance:w1", "", MAINTENANCE, 1)]
    assert changes(book, limit=1).rows[0].detail == "disk swap"
    book.deregister("a", check_id="_service_maintenance:w1")
    assert rows(book, limit=1) == [(CHECK, "a", "web", "_service_maintenance:w1", MAINTENANCE, "", 1)]


def test_keys_show_their_name_and_lock_and_never_their_value() -> None:
    book = filled()
    book.register("b")
    book.ok(session(node="b"))
    book.ok(op("set", b"x/secret", b"value"))
    book.later_s = 30.0
    book.ok(op("lock", b"x/lock", session=ID_1))
    assert book.state.changes.locked_since() == {b"x/lock": 30 * 10**9 + book.state.applied_index * 1000}
    book.ok(DestroySession(ID_1))
    book.ok(op("delete", b"x/secret"))
    book.ok(op("delete-tree", b"x/"))
    found = changes(book, kind=KEY).rows
    assert [(row.id, row.detail, row.removed, row.count) for row in found] == [
        ("x/", "prefix", True, 1),
        ("x/secret", "", True, 1),
        ("x/lock", "released", False, 1),
        ("x/lock", "locked", False, 1),
        ("x/secret", "", False, 1),
    ]
    assert b"value" not in changes(book).SerializeToString()


@pytest.mark.ci
@pytest.mark.parametrize(
    ("request_", "ids"),
    [
        ({"kind": CHECK}, [SERF_HEALTH]),
        ({"kind": NODE}, [""]),
        ({"service": "WEB"}, [SERF_HEALTH, "w2", "w1"]),
        ({"service": "db"}, []),
        ({"node": "A"}, [SERF_HEALTH, "w2", "", "w1"]),
        ({"node": "b"}, []),
        ({"query": "W2"}, ["w2"]),
        ({"since_ms": 10_000, "until_ms": 20_000}, ["w2"]),
        ({"since_ms": 20_000}, [SERF_HEALTH]),
        ({"before_index": 2}, ["", "w1"]),
    ],
)
def test_filters(request_: dict[str, Any], ids: list[str]) -> None:
    assert [row.id for row in changes(filled(), **request_).rows] == ids


def test_pages_follow_each_other_and_do_not_split_an_entry() -> None:
    book, seen, before = filled(), [], 0
    for number in range(7):
        book.register(f"n{number}", service=service())
    while True:
        page = changes(book, limit=3, before_index=before)
        seen += page.rows
        assert bool(page.per_step) is not bool(before)
        if not page.next:
            break
        before = page.next
        assert len(page.rows) <= 3
    assert seen == list(changes(book).rows)


def test_like_changes_of_one_entry_are_one_row() -> None:
    book = Book()
    book.ok(CommandGroup(tuple(registration(f"n{number}", service=service()) for number in range(5))))
    found = changes(book).rows
    assert [(row.kind, row.node, row.service, row.count, row.instances) for row in found] == [
        (NODE, "", "", 5, 0),
        (SERVICE, "", "web", 5, 5),
    ]


def test_the_number_of_changes_over_time() -> None:
    per_step = changes(filled(), since_ms=0, until_ms=30_000).per_step
    assert len(per_step) == 60
    assert {step: count for step, count in enumerate(per_step) if count} == {0: 2, 20: 1, 40: 1}


def limited(rules: str) -> Caller:
    return Caller("1234", Permissions([Policy("p", read_rules(rules).rules)], datacenter="dc1", default=Level.DENY))


def test_a_caller_sees_only_what_it_may_read() -> None:
    book = filled()
    book.register("b", service=service("db"))
    book.ok(op("set", b"a/1"))
    book.ok(op("delete-tree", b"a/"))
    assert rows(book, limited("")) == []
    assert rows(book, limited('service "web" { policy = "read" }')) == []
    assert [row[:4] for row in rows(book, limited('node "a" { policy = "read" }'))] == [(CHECK, "a", "", SERF_HEALTH), (NODE, "a", "", "")]
    assert rows(book, limited('node "a" { policy = "read" }'))[0][-1] == 0
    assert [row[3] for row in rows(book, limited('key "a/1" { policy = "read" }'))] == ["a/1"]
    assert [row[3] for row in rows(book, limited('key_prefix "a/" { policy = "read" }'))] == ["a/", "a/1"]


def test_the_rings_are_bounded_and_say_how_far_back_they_reach(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rings, "MAX_EFFECTS", 3)
    monkeypatch.setattr(rings, "MAX_KEYS", 1)
    book = filled()
    assert changes(book, kind=CHECK).reaches_ms == 1
    assert len(book.state.changes.effects) == 3
    monkeypatch.setattr(rings, "MAX_MOVE_FIELDS", 0)
    book.later_s = 40.0
    book.register("b", service=service("db"))
    assert changes(book, kind=CHECK).reaches_ms == 20_001
    book.ok(op("set", b"a"))
    book.ok(op("set", b"b"))
    assert [row.id for row in changes(book, kind=KEY).rows] == ["b"]
    book.ok(op("set", b"k" * 2000))
    assert [row.id for row in changes(book, kind=KEY).rows] == ["b"]


def test_a_snapshot_and_a_restore_begin_anew() -> None:
    book = filled()
    loaded = Book(load(save(book.state)))
    assert (rows(loaded), changes(loaded).reaches_ms) == ([], 20_001)
    loaded.later_s = 30.0
    loaded.deregister("a", "w1")
    assert [row[3] for row in rows(loaded)] == ["w1"]
    restore(loaded, b"".join(Backup(book.state, "cluster", "dc1").file()))
    assert (rows(loaded), changes(loaded).reaches_ms) == ([], 30_001)


# --- history ---


def history(book: Book, **request: Any) -> list[tuple[int, dict[str, int]]]:
    found = ServiceHistory(book.state, GetServiceHistoryRequest(**request), unrestricted(), now_ms(book))
    list(found.scan())
    response = found.response()
    return [(step.time_ms, {field.name: value for field, value in step.instances.ListFields()}) for step in response.steps]


def test_the_history_of_a_service_and_of_an_instance() -> None:
    book = filled()
    assert history(book, service="Web") == [(0, {"passing": 1}), (10_000, {"passing": 1, "critical": 1}), (20_000, {"critical": 2})]
    assert history(book, service="web", node="a", id="w2") == [(0, {}), (10_000, {"critical": 1})]
    assert history(book, service="web", last_ms=5_000) == [(15_001, {"passing": 1, "critical": 1}), (20_000, {"critical": 2})]
    assert history(book, service="db") == [(0, {})]


def test_an_instance_goes_back_to_the_state_of_its_own_check_when_its_node_recovers() -> None:
    book = Book()
    book.register("a", service=service(), checks=(check("c", HealthStatus.WARNING, service_id="web"), *alive()))
    for second, status in ((10.0, BAD), (20.0, HealthStatus.PASSING)):
        book.later_s = second
        book.register("a", checks=(check(SERF_HEALTH, status),))
    assert [counts for _, counts in history(book, service="web")] == [{"warning": 1}, {"critical": 1}, {"warning": 1}]


def test_a_long_history_keeps_the_worst_and_the_last_of_each_part() -> None:
    book = Book()
    book.register("a", service=service(), checks=(check("c", service_id="web"),))
    for number in range(2000):
        book.later_s = 1.0 + number / 100
        book.register("a", checks=(check("c", BAD if number % 2 else HealthStatus.PASSING, service_id="web"),))
    steps = history(book, service="web")
    assert 120 <= len(steps) <= 240
    assert steps == sorted(steps, key=lambda step: step[0])
    assert steps[-1][1] == {"critical": 1}
    assert {tuple(step[1]) for step in steps} == {("passing",), ("critical",)}


@pytest.mark.small_tables
@given(REQUESTS)
@settings(max_examples=examples(300), deadline=None)
def test_the_history_is_what_was_so_at_each_time(requests: list[Any]) -> None:
    book, seen = Book(), list[tuple[int, dict[str, dict[str, int]]]]()
    for number, (command, request_id) in enumerate(requests, 1):
        book.later_s = 1e9 + number
        book.do(command, request_id)
        seen.append((book.state.time_ns // 10**6, {name: present(book, name) for name in ("web", "db")}))
    for name in ("web", "db"):
        steps = history(book, service=name, last_ms=DAY_MS)
        for time_ms, counts in seen:
            if time_ms <= book.state.changes.before_ns // 10**6:  # forgotten, with small tables
                continue
            known = [at for start, at in steps if start <= time_ms]
            assert (known[-1] if known else {}) == counts[name]


def present(book: Book, name: str) -> dict[str, int]:
    return dict(Counter(summarize_health(instance.checks).state.name.lower() for instance in book.state.store.instances(name)))
