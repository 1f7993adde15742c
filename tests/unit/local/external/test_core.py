"""What a runner writes, and when."""

from typing import Any

import pytest
from msgspec.structs import replace

from rostra.common.model.catalog import Check, CheckDefinition, HealthStatus
from rostra.common.model.topics import check_key
from rostra.local.external.core import ExternalState

PASSING, WARNING, CRITICAL = HealthStatus
KEY = check_key("db", "port")


def check(check_id: str = "port", **definition: Any) -> Check:
    return Check("db", check_id, "", PASSING, output="ok", definition=CheckDefinition(tcp="db:1", **definition))


def state_with(*checks: Check) -> ExternalState:
    state = ExternalState(300.0, 10)
    state.set_node("db", checks, 0.0)
    return state


def due(state: ExternalState, now: float = 0.0) -> list[tuple[HealthStatus, str]]:
    return [(each.wanted.status, each.wanted.output) for each in state.due(now)]


def test_a_status_is_due_at_once_and_an_output_after_the_interval() -> None:
    state = state_with(check())
    for now, output in enumerate(["ok", "fine", "very fine indeed"]):
        state.record_result(KEY, PASSING, output, now)
    assert (due(state, 300), due(state, 301)) == ([], [(PASSING, "very fine ")])
    state.record_result(KEY, CRITICAL, "down", 3)
    assert due(state, 3) == [(CRITICAL, "down")]


def test_thresholds_start_from_the_status_in_the_catalog() -> None:
    state, seen = state_with(check(failures_before_warning=2, failures_before_critical=3)), []
    for _ in range(3):
        state.record_result(KEY, CRITICAL, "down", 0)
        seen.append(due(state))
    assert seen == [[], [(WARNING, "down")], [(CRITICAL, "down")]]


def test_a_result_is_dropped_with_its_definition() -> None:
    state = state_with(check())
    state.record_result(KEY, CRITICAL, "down", 0)
    state.set_node("db", [check(timeout_s=1)], 0)
    assert due(state) == []


def test_an_old_result_does_not_undo_what_another_runner_has_written() -> None:
    state = state_with(check())
    state.record_result(KEY, PASSING, "ok", 0)
    state.set_node("db", [replace(check(), status=CRITICAL, modify_index=9)], 0)
    assert due(state) == []


@pytest.mark.parametrize(("given_s", "used_s"), [(0.0, 30.0), (0.01, 1.0), (5.0, 5.0)])
def test_the_interval_has_a_default_and_a_minimum(given_s: float, used_s: float) -> None:
    [(_, running)] = ExternalState(300.0, 10).set_node("db", [check(interval_s=given_s)], 0)
    assert running.definition.interval_s == used_s


def test_a_ttl_check_is_left_to_its_program() -> None:
    assert not state_with(replace(check(), definition=CheckDefinition(ttl_s=5))).checks


@pytest.mark.ci
def test_a_check_beyond_the_limit_says_so_and_gets_the_next_free_slot() -> None:
    state, checks = ExternalState(300.0, 10), [*(check(str(number)) for number in range(2000)), check(interval_s=0.01)]
    assert len(state.set_node("db", checks, 0)) == 2000
    assert (list(state.left_out), due(state)) == ([KEY], [(WARNING, "Not run: its runner already has 2,000 checks")])
    assert state.set_node("db", checks[1:], 0) == [(check_key("db", "0"), None), (KEY, replace(check(interval_s=1.0), type="tcp"))]
    assert (list(state.left_out), due(state)) == ([], [])
