"""The README's commands install exactly the versions of the lock file, also to build rostra."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from rostra.version import VERSION
from tests.support.lock import LOCK, not_locked
from tests.support.older_python import OLDER_PYTHON
from tests.support.proxies import with_proxies

from .harness.deployment import dev_agent
from .harness.program import Program

pytestmark = [pytest.mark.ci, pytest.mark.process, pytest.mark.timeout(600)]

ROOT = LOCK.parent
BUILD_INPUTS = ("pyproject.toml", LOCK.name, "LICENSE", "docs/package.md", "services", "gateway", "proto")


def command_in(page, word):
    """Returns the only line of a page that creates an environment and contains the word."""
    [line] = [line for line in (ROOT / page).read_text().splitlines() if line.startswith("python3.15 -m venv") and word in line]
    return line


def installation_of(command):
    return command.rpartition(" && ")[0]


def install(command, clone):
    """Runs the command in a copy of the sources. Returns the name and version of each library that pip installed, in any environment."""
    (clone / "docs").mkdir(parents=True)
    for name in BUILD_INPUTS:
        (shutil.copytree if (ROOT / name).is_dir() else shutil.copy)(ROOT / name, clone / name)
    environment = {name: value for name, value in with_proxies().items() if not re.fullmatch(r"PIP_\w*CONSTRAINT", name)}
    environment |= {"PATH": f"{Path(sys.executable).parent}:{environment['PATH']}", "PIP_LOG": str(clone / "pip.log")}
    done = subprocess.run(["sh", "-c", command], cwd=clone, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    lines = re.findall(r"Successfully installed (.+)", (clone / "pip.log").read_text())
    installed = {tuple(word.rsplit("-", 1)) for line in lines for word in line.split()}
    assert {"rostra", "grpcio", "hatchling"} <= dict(installed).keys()
    return installed - {("rostra", VERSION)}


def test_the_first_command_installs_only_locked_versions_and_serves_the_catalog(tmp_path):
    command = command_in("README.md", "agent -dev")
    assert not_locked(install(installation_of(command), tmp_path / "clone")) == []
    agent = dev_agent(tmp_path, node="locked")
    agent.program = Program([str(tmp_path / "clone/.venv/bin/rostra")])
    try:
        agent.start()
        assert [node["Node"] for node in agent.api.get("/v1/catalog/nodes").json()] == ["locked"]
    finally:
        agent.stop()


@pytest.mark.skipif(not OLDER_PYTHON, reason="needs a system Python before 3.15")
def test_an_older_python_is_refused_with_the_required_version(tmp_path):
    subprocess.run([OLDER_PYTHON, "-m", "venv", "--without-pip", tmp_path], check=True)
    command = [sys.executable, "-m", "pip", f"--python={tmp_path}", "install", "--no-deps", ROOT]
    done = subprocess.run(command, env=with_proxies(), capture_output=True, text=True, check=False)
    assert done.returncode != 0
    assert (ROOT / ".python-version").read_text().strip() in done.stderr


def test_the_test_command_installs_only_locked_versions(tmp_path):
    installed = install(installation_of(command_in("README.md", "pytest")), tmp_path / "clone")
    assert ("pytest" in dict(installed), not_locked(installed)) == (True, [])


@pytest.mark.parametrize("page", ["docs/tutorial.md", "docs/tutorial.zh.md", "docs/guides/operate/installation.md"])
def test_a_guide_installs_as_the_readme_does(page):
    assert command_in(page, "pip install") == installation_of(command_in("README.md", "agent -dev"))


@pytest.mark.parametrize("word", ["agent -dev", "pytest"])
def test_each_step_has_the_lock_file(word):
    """Right after a renewal, a command without it would install the same versions."""
    pip, rostra = (step for step in command_in("README.md", word).split(" && ") if "pip install" in step)
    assert pip.endswith(f" -c {LOCK.name} pip")
    assert f" -c {LOCK.name} --build-constraint {LOCK.name} " in rostra
