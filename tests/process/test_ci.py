"""CI cannot pass without its guards, and names each test that it repeats. The real ``conftest.py`` judges a small tree of tests."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.conftest import TESTS

PYTEST = Path(sys.executable).with_name("pytest")
LONG_TESTS = TESTS.parent / ".ci" / "long-tests"
PASSES = "def test_it():\n    pass\n"
FAILS = "def test_it():\n    assert False\n"
IS_SKIPPED = "import pytest\ndef test_it():\n    pytest.skip('no namespaces')\n"
FAILS_ONCE = """\
import pathlib
def test_it():
    mark = pathlib.Path(__file__).with_suffix(".ran")
    has_run = mark.exists()
    mark.touch()
    assert has_run
"""
PROPERTY = "from hypothesis import given, strategies\n@given(strategies.none())\ndef test_it(value):\n    pass\n"


class Project:
    def __init__(self, folder: Path, files: dict[str, str]) -> None:
        self.folder = folder
        for name, text in files.items():
            path = folder / "tests" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        shutil.copy(TESTS / "conftest.py", folder / "tests")
        shutil.copy(TESTS.parent / "pyproject.toml", folder)

    def run(self, *command: str | Path, **variables: str) -> subprocess.CompletedProcess[str]:
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("PYTEST_", "REQUIRE_"))}
        return subprocess.run(command, cwd=self.folder, env=inherited | variables, capture_output=True, text=True, check=False)

    def long_tests(self) -> int:
        return self.run(LONG_TESTS, "repeated", PYTEST).returncode


def test_simulations_property_tests_and_fault_tests_are_the_guards(tmp_path: Path) -> None:
    guards = {"simulation/test_a.py": PASSES, "unit/test_b.py": PROPERTY, "process/faults/test_c.py": PASSES}
    project = Project(tmp_path, guards | {"unit/test_d.py": PASSES, "process/test_e.py": PASSES})
    listed = project.run(PYTEST, "-q", "--collect-only", "-m", "guard").stdout
    assert {line for line in listed.splitlines() if "::" in line} == {f"tests/{name}::test_it" for name in guards}


def test_a_skipped_guard_fails(tmp_path: Path) -> None:
    done = Project(tmp_path, {"process/faults/test_a.py": IS_SKIPPED}).run(PYTEST, "-q", "-m", "guard", REQUIRE_GUARDS="1")
    assert (done.returncode, "skipped although REQUIRE_GUARDS is set" in done.stdout) == (1, True), done.stdout


def test_a_test_that_passes_only_when_repeated_is_named_and_is_never_a_guard(tmp_path: Path) -> None:
    files = {"process/test_a.py": FAILS_ONCE, "process/test_b.py": PASSES, "process/faults/test_c.py": FAILS_ONCE}
    assert Project(tmp_path, files).long_tests() == 0
    assert (tmp_path / "repeated").read_text() == "tests/process/test_a.py::test_it\n"


@pytest.mark.parametrize("texts", [[FAILS], [FAILS_ONCE] * 4], ids=["one fails twice", "four fail once"])
def test_a_repetition_does_not_hide_more(tmp_path: Path, texts: list[str]) -> None:
    assert Project(tmp_path, {f"process/test_{number}.py": text for number, text in enumerate(texts)}).long_tests() == 1
