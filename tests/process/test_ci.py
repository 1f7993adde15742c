"""Each test has one tier, and CI hides no failure. The real ``conftest.py`` judges a small tree of tests."""

import json
import os
import re
import runpy
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from tests.support.tiers import TESTS

PYTEST = Path(sys.executable).with_name("pytest")
THIRD_PARTY_TESTS = TESTS.parent / ".ci" / "third-party-tests"
PASSES = "def test_it():\n    pass\n"
FAILS = "def test_it():\n    assert False\n"
MARKED = "import pytest\n@pytest.mark.ci\n" + PASSES
IS_SKIPPED = "import pytest\n@pytest.mark.guard\ndef test_it():\n    pytest.skip('no namespaces')\n"
FAILS_ONCE = """\
import pathlib
def test_it():
    mark = pathlib.Path(__file__).with_suffix(".ran")
    has_run = mark.exists()
    mark.touch()
    assert has_run
"""
WORKER_CRASHES_ONCE = "import os\n" + FAILS_ONCE.replace("assert has_run", "assert has_run or os.abort()")
CHILD_CRASHES_ONCE = "import subprocess, sys\n" + FAILS_ONCE.replace(
    "assert has_run", "assert has_run or subprocess.call([sys.executable, '-c', 'import os; os.abort()']) == 0"
)
WARNINGS = ["DeprecationWarning", "PendingDeprecationWarning", "FutureWarning", "CryptographyDeprecationWarning", "UserWarning"]
WARNS = f"""\
import pytest, warnings
from cryptography.utils import CryptographyDeprecationWarning
@pytest.mark.parametrize("category", [{", ".join(WARNINGS)}])
def test_it(category):
    warnings.warn("old", category)
"""
LISTED = [name.removeprefix("tests/") for name in runpy.run_path(str(THIRD_PARTY_TESTS))["REPEATABLE"]]
PROPERTY = "from hypothesis import given, strategies\n@given(strategies.none())\ndef test_it(value):\n    pass\n"


class Project:
    def __init__(self, directory: Path, files: dict[str, str]) -> None:
        self.directory = directory
        for name, text in files.items():
            path = directory / "tests" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        shutil.copy(TESTS / "conftest.py", directory / "tests")
        shutil.copy(TESTS / "__init__.py", directory / "tests")
        shutil.copytree(TESTS / "support", directory / "tests/support")
        shutil.copy(TESTS.parent / "pyproject.toml", directory)

    def run(self, *command: str | Path, **variables: str) -> subprocess.CompletedProcess[str]:
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("PYTEST_", "REQUIRE_", "PYTHONFAULT"))}
        return subprocess.run(command, cwd=self.directory, env=inherited | variables, capture_output=True, text=True, check=False)

    def third_party_tests(self, *options: str) -> int:
        return self.run(THIRD_PARTY_TESTS, "repeated", PYTEST, "tests", *options).returncode


TIERS = {
    "quick": {"unit/test_a.py": PASSES, "smoke/test_b.py": PASSES, "unit/test_d.py": PROPERTY},
    "ci": {"unit/test_c.py": MARKED, "unit/test_d.py": PROPERTY, "simulation/test_e.py": PASSES, "process/test_f.py": MARKED},
    "full": {"process/test_g.py": PASSES, "new/test_h.py": PASSES},
}


@pytest.mark.ci
@pytest.mark.parametrize(("arguments", "tiers"), [("", ["quick"]), ("-m ci", ["ci"]), ("-m full", ["full"]), ("tests", list(TIERS))])
def test_the_directory_or_a_marker_decides_the_tier(tmp_path, arguments, tiers):
    project = Project(tmp_path, TIERS["quick"] | TIERS["ci"] | TIERS["full"])
    listed = project.run(PYTEST, "-q", "--collect-only", *arguments.split()).stdout
    assert set(re.findall(r"tests/(.*)::test_it", listed)) == {name for tier in tiers for name in TIERS[tier]}


@pytest.mark.ci
@pytest.mark.parametrize(("arguments", "counts"), [("", "15 15"), ("-m ci", "100 40")])
def test_a_property_test_draws_few_examples_only_in_the_quick_tier(tmp_path, arguments, counts):
    counting = """\
from hypothesis import given, settings, strategies
from tests.support.tiers import examples
default, own = [], []
@given(strategies.integers())
def test_default(value):
    default.append(value)
@settings(max_examples=examples(40))
@given(strategies.integers())
def test_own(value):
    own.append(value)
def teardown_module():
    print("drawn:", len(default), len(own))
"""
    assert f"drawn: {counts}\n" in Project(tmp_path, {"unit/test_a.py": counting}).run(PYTEST, "-s", *arguments.split()).stdout


def test_a_unit_test_cannot_leave_ci(tmp_path):
    done = Project(tmp_path, {"unit/test_a.py": MARKED.replace("mark.ci", "mark.full")}).run(PYTEST)
    assert (done.returncode, "only the marker ci" in done.stderr) == (4, True)


@pytest.mark.ci
def test_the_examples_of_a_property_test_do_not_depend_on_earlier_imports(tmp_path):
    compares = """\
from hypothesis import given, strategies
def examples():
    found = []
    given(strategies.text())(lambda text: found.append(text))()
    return found
def test_it():
    before = examples()
    import rostra.dns.core.core
    assert examples() == before
"""
    done = Project(tmp_path, {"unit/test_a.py": compares}).run(PYTEST)
    assert done.returncode == 0, done.stdout


def test_the_costs_include_child_processes(tmp_path):
    spin = "import time\nwhile time.process_time() < 1.1: pass"
    spends = f"import subprocess, sys\ndef test_it():\n    subprocess.run([sys.executable, '-c', {spin!r}])\n"
    done = Project(tmp_path, {"unit/test_a.py": PASSES, "unit/test_b.py": spends}).run(PYTEST, "-n1", "--costs=1")
    ((cpu_s, file),) = re.findall(r"([\d.]+) s CPU .* elapsed +(\S+)", done.stdout)
    assert (float(cpu_s) >= 1, file) == (True, "tests/unit/test_b.py")


def test_the_slow_clock_exposes_a_tight_deadline(tmp_path):
    tight = """\
import asyncio, time
async def test_it():
    async with asyncio.timeout(25):
        end = time.process_time() + 1
        while time.process_time() < end:
            pass
        await asyncio.sleep(0.01)
"""
    done = Project(tmp_path, {"unit/test_a.py": tight}).run(PYTEST, "--slow-clock")
    assert (done.returncode, "TimeoutError" in done.stdout) == (1, True)


def test_a_skipped_guard_fails(tmp_path: Path) -> None:
    done = Project(tmp_path, {"process/faults/test_a.py": IS_SKIPPED}).run(PYTEST, "-q", "-m", "guard", REQUIRE_GUARDS="1")
    assert (done.returncode, "skipped although REQUIRE_GUARDS is set" in done.stdout) == (1, True), done.stdout


def test_a_listed_test_that_passes_only_when_repeated_is_named(tmp_path: Path) -> None:
    files = {LISTED[0]: FAILS_ONCE, "process/test_b.py": PASSES}
    assert Project(tmp_path, files).third_party_tests() == 0
    assert (tmp_path / "repeated").read_text() == f"tests/{LISTED[0]}::test_it\n"


@pytest.mark.parametrize(
    "files",
    [
        pytest.param({LISTED[0]: FAILS}, id="one fails twice"),
        pytest.param(dict.fromkeys(LISTED[:4], FAILS_ONCE), id="four fail once"),
        pytest.param({LISTED[0]: FAILS_ONCE, "process/test_a.py": FAILS_ONCE}, id="one is not listed"),
        pytest.param({LISTED[0]: WORKER_CRASHES_ONCE}, id="the worker crashes"),
        pytest.param({LISTED[0]: CHILD_CRASHES_ONCE}, id="a child process crashes"),
    ],
)
def test_a_repetition_does_not_hide_more(tmp_path: Path, files: dict[str, str]) -> None:
    assert Project(tmp_path, files).third_party_tests("-n", "1") == 1


def test_only_existing_tests_of_third_party_programs_are_listed():
    assert [name for name in LISTED if not (name.startswith("interop/") and (TESTS / name).exists())] == []


@pytest.mark.ci
def test_the_workflow_and_the_manual_have_every_stage():
    script = (TESTS.parent / ".ci/run").read_text()
    ci, full = (names.split() for names in re.findall(r"(?m)^(?:ci|full)_stages=\((.*)\)", script))
    stages = {*ci, *full, "seeds"}
    assert set(re.findall(r"(?m)^stage_(\w+)", script)) == stages
    jobs = yaml.safe_load((TESTS.parent / ".github/workflows/checks.yml").read_text())["jobs"]
    nightly, each_commit = map(json.loads, re.findall(r"\[[^]]*]", jobs["stages"]["strategy"]["matrix"]["stage"]))
    assert (each_commit, {*nightly, "newest"}) == (ci, stages)
    manual = (TESTS.parent / "docs/contributing/tests.md").read_text()
    assert [stage for stage in stages if f"| `{stage}` |" not in manual] == []


@pytest.mark.ci
def test_the_workflow_runs_the_newest_libraries_weekly():
    workflow = yaml.safe_load((TESTS.parent / ".github/workflows/checks.yml").read_text())
    [weekly] = [each["cron"] for each in workflow[True]["schedule"] if not each["cron"].endswith("*")]  # YAML reads "on" as true
    conditions = {name: job["if"] for name, job in workflow["jobs"].items()}
    assert conditions.pop("newest") == f"github.event.schedule == '{weekly}'"
    assert set(conditions.values()) == {f"github.event.schedule != '{weekly}'"}
    assert workflow["jobs"]["newest"]["steps"][-1] == {"run": ".ci/run newest"}


@pytest.mark.ci
def test_ci_sets_no_variable_of_pip_and_only_one_stage_is_strict_about_deprecations():
    script = (TESTS.parent / ".ci/run").read_text()
    assert re.findall(r"\bPIP_\w+", script) == []
    stages = re.findall(r"(?ms)^stage_(\w+)(.*?)(?=^\w|\Z)", script)
    assert [name for name, body in stages if "--strict-deprecations" in body] == ["newest"]


@pytest.mark.ci
@pytest.mark.parametrize(("options", "failed"), [([], ["UserWarning"]), (["--strict-deprecations"], WARNINGS)])
def test_a_deprecation_fails_a_test_only_on_request(tmp_path, options, failed):
    done = Project(tmp_path, {"unit/test_a.py": WARNS}).run(PYTEST, "-q", *options)
    assert re.findall(r"FAILED \S+::test_it\[(\w+)", done.stdout) == failed


@pytest.mark.ci
def test_every_job_of_the_workflow_has_the_python_of_the_project():
    version = (TESTS.parent / ".python-version").read_text().strip()
    jobs = yaml.safe_load((TESTS.parent / ".github/workflows/checks.yml").read_text())["jobs"]
    assert jobs.pop("stages")["container"]["image"] == f"python:{version}-bookworm"
    for job in jobs.values():
        setups = [step["with"] for step in job["steps"] if step.get("uses", "").startswith("actions/setup-python@")]
        assert setups == [{"python-version-file": ".python-version"}]
