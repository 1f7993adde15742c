"""Which statuses of checks outlive the process."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from rostra.common.model.catalog import Check, CheckDefinition, HealthStatus, Node, Service
from rostra.local.checks.stored_results import StoredResults
from rostra.local.core import Definitions, LocalState
from rostra.local.records import Origin

PASSING, CRITICAL = HealthStatus.PASSING, HealthStatus.CRITICAL
PORT = Check("", "port", "port", definition=CheckDefinition(tcp="127.0.0.1:1", interval_s=10.0, success_before_passing=2))
OPEN = replace(PORT, status=PASSING, output="open")


@pytest.fixture
def restarted(tmp_path: Path) -> StoredResults:
    """Of the second process. The first one stopped at the time 0."""
    first, second = StoredResults(tmp_path, "boot"), StoredResults(tmp_path, "boot")
    first.mark_observed("port")
    first.store([OPEN, replace(OPEN, check_id="never run")], 0.0)
    assert second.load(1.0) == [("port", PASSING, "open", 69.0)]
    return second


def test_further_restarts_do_not_renew_a_status(restarted: StoredResults, tmp_path: Path) -> None:
    restarted.store([OPEN], 50.0)
    assert [len(StoredResults(tmp_path, "boot").load(now)) for now in (69.0, 70.0)] == [1, 0]


@pytest.mark.usefixtures("restarted")
def test_no_status_outlives_a_reboot(tmp_path: Path) -> None:
    assert StoredResults(tmp_path, "next boot").load(2.0) == []


def test_a_crash_does_not_bring_back_an_older_status(restarted: StoredResults, tmp_path: Path) -> None:
    restarted.mark_observed("port")
    assert StoredResults(tmp_path, "boot").load(2.0) == []


def test_leaving_removes_a_restored_status(restarted: StoredResults, tmp_path: Path) -> None:
    restarted.clear()
    assert StoredResults(tmp_path, "boot").load(2.0) == []


def test_a_check_that_was_critical_still_needs_all_its_successes() -> None:
    state = LocalState(Node("n1", "127.0.0.1"))
    state.restore([], [PORT], 0.0)
    state.restore_status("port", CRITICAL, "closed", 60.0, 0.0)
    for expected in (CRITICAL, PASSING):
        state.record_result("port", PASSING, "open", 1.0)
        assert state.checks()["port"].status is expected


def test_the_check_of_a_container_gets_its_status_when_the_engine_answers() -> None:
    state = LocalState(Node("n1", "127.0.0.1"))
    state.await_source("containers")
    state.restore_status("port", PASSING, "open", 60.0, 0.0)
    state.define(Definitions([(Service("web", "web"), [PORT])]), 1.0, Origin("containers", "web"))
    assert state.checks()["port"].status is PASSING
