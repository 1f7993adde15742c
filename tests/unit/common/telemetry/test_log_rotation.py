"""Rotation of the agent log and the audit log: which files are deleted."""

from contextlib import closing
from pathlib import Path

import pytest

from rostra.common.telemetry.logs import RotatingFile


def write_files(path: Path, count: int, max_files: int) -> None:
    """Writes the numbers below ``count``, with a rotation between each two."""
    with closing(RotatingFile(path, 1, 0, max_files)) as file:
        for number in range(count):
            file.rotate_if_due(1)
            file.write(b"%d" % number)


def contents(directory: Path) -> list[str]:
    return [path.read_text() for path in sorted(directory.iterdir())]


@pytest.mark.parametrize("max_files", [-1, 1])
def test_other_files_are_neither_deleted_nor_counted(tmp_path: Path, max_files: int) -> None:
    others = ["rostra-audit.log", "rostra-audit-1700000000000000000.log", "rostra-2.log", "rostra-20260101.log"]
    for name in others:
        (tmp_path / name).write_text("other")
    write_files(tmp_path / "rostra.log", 4, max_files)
    assert sorted(contents(tmp_path)) == (["2", "3"] if max_files == 1 else ["3"]) + ["other"] * len(others)


@pytest.mark.parametrize("name", ["rostra.log", "audit[1].json"])
@pytest.mark.parametrize("count", [25, 40])
def test_the_configured_number_of_files_is_kept(tmp_path: Path, name: str, count: int) -> None:
    write_files(tmp_path / name, count, 30)
    assert contents(tmp_path) == [str(number) for number in range(count)][-31:]


def test_the_newest_files_are_kept_after_the_clock_was_set_back(tmp_path: Path) -> None:
    (tmp_path / "rostra-9000000000000000000.log").write_text("oldest")
    write_files(tmp_path / "rostra.log", 2, 1)
    assert contents(tmp_path) == ["0", "1"]


def test_retries_of_a_failed_write_do_not_replace_old_files_with_empty_ones(tmp_path: Path) -> None:
    write_files(tmp_path / "audit.log", 2, 2)
    with closing(RotatingFile(tmp_path / "audit.log", 1, 0, 2)) as file:
        for _ in range(5):
            file.rotate_if_due(1)
    assert contents(tmp_path) == ["0", "1", ""]


def test_an_old_file_that_cannot_be_deleted_does_not_stop_the_log(tmp_path: Path) -> None:
    (stuck := tmp_path / "rostra-1000000000000000000.log").mkdir()
    write_files(tmp_path / "rostra.log", 4, 1)
    stuck.rmdir()
    assert contents(tmp_path) == ["2", "3"]
