"""The last update of a TTL check outlives the process, until its time ends."""

import logging
from pathlib import Path

import pytest

from rostra.common.model.catalog import HealthStatus
from rostra.local.ttl_states import TtlStates


def test_a_state_is_found_again_with_the_time_that_is_left(tmp_path: Path) -> None:
    TtlStates(tmp_path / "ttl").save("service:web", HealthStatus.WARNING, "so so", 110.0)
    TtlStates(tmp_path / "ttl").save("mem", HealthStatus.PASSING, "old", 100.0)
    TtlStates(tmp_path / "ttl").save("mem", HealthStatus.PASSING, "new", 120.0)
    found = sorted(TtlStates(tmp_path / "ttl").load(100.0))
    assert found == [("mem", HealthStatus.PASSING, "new", 20.0), ("service:web", HealthStatus.WARNING, "so so", 10.0)]


def test_what_is_over_is_forgotten_and_so_is_what_cannot_be_read(tmp_path: Path) -> None:
    states = TtlStates(tmp_path)
    states.save("over", HealthStatus.PASSING, "", 100.0)
    (tmp_path / f"{'a' * 32}.json").write_text('{"check_id": "x", "sta')
    (tmp_path / f"{'b' * 32}.json").write_text('{"check_id": "x", "status": "fine", "output": "", "expires": 1e9}')
    assert states.load(100.0) == []
    assert list(tmp_path.iterdir()) == []


def test_a_check_that_is_gone_leaves_nothing_behind(tmp_path: Path) -> None:
    states = TtlStates(tmp_path)
    states.save("../etc/passwd", HealthStatus.PASSING, "", 100.0)
    assert len(list(tmp_path.iterdir())) == 1
    states.forget("../etc/passwd")
    states.forget("never there")
    assert list(tmp_path.iterdir()) == []


def test_without_a_directory_nothing_is_kept() -> None:
    states = TtlStates(None)
    states.save("a", HealthStatus.PASSING, "", 1.0)
    states.forget("a")
    assert states.load(0.0) == []


def test_a_heartbeat_that_cannot_be_written_down_is_reported_once(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    (tmp_path / "ttl").write_text("a file where the folder should be")
    states = TtlStates(tmp_path / "ttl")
    with caplog.at_level(logging.WARNING, "rostra.local"):
        for _ in range(3):
            states.save("a", HealthStatus.PASSING, "", 1.0)
    assert len(caplog.records) == 1


def test_the_last_state_is_found_whatever_the_lengths_before_it(tmp_path: Path) -> None:
    states = TtlStates(tmp_path)
    for length in (30, 0, 90, 500, 1, 5000, 4000, 2):
        states.save("a", HealthStatus.PASSING, "x" * length, 1.0)
        assert TtlStates(tmp_path).load(0.0) == [("a", HealthStatus.PASSING, "x" * length, 1.0)]


def test_a_heartbeat_makes_a_new_file_only_if_there_is_none(tmp_path: Path) -> None:
    states = TtlStates(tmp_path)
    states.save("a", HealthStatus.PASSING, "", 1.0)
    (path,) = tmp_path.iterdir()
    with path.open("rb") as first:
        states.save("a", HealthStatus.CRITICAL, "gone", 2.125)
        assert b"gone" in first.read()
    path.unlink()
    states.save("a", HealthStatus.WARNING, "", 3.0)
    assert states.load(0.0) == [("a", HealthStatus.WARNING, "", 3.0)]


def test_a_state_that_cannot_be_written_does_not_leave_the_previous_one(tmp_path: Path) -> None:
    states = TtlStates(tmp_path)
    states.save("web", HealthStatus.PASSING, "", 100.0)
    (file,) = tmp_path.iterdir()
    file.with_suffix(".new").mkdir()  # a longer state needs this file
    states.save("web", HealthStatus.CRITICAL, "x" * 1000, 100.0)
    assert TtlStates(tmp_path).load(0.0) == []
