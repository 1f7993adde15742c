"""The examples of the last release run unchanged, and its client works with this version's agent."""

import re
import shutil
import subprocess

import pytest

from tests.support.older_python import OLDER_PYTHON

from ..compatibility.release import released_tree
from ..deploy.previous import LAST, ROOT, commit_of, prepared_version

pytest_plugins = ["pytester"]
pytestmark = [pytest.mark.ci, pytest.mark.process]

FILE = re.compile(r"<!-- file: (\w+)\.py -->\n```python\n(.*?)```", re.DOTALL)
SCRIPTS = """\
import os
import signal
import subprocess
import sys

import pytest

from tests.support.waiting import eventually


@pytest.fixture
def start(rostra_agent):
    started = []

    def start(*arguments):
        environment = {**os.environ, **rostra_agent.environment}
        started.append(subprocess.Popen([sys.executable, *arguments], env=environment, stdout=subprocess.PIPE, text=True))
        return started[-1]

    yield start
    for process in started:
        process.kill()
        process.communicate()


def test_the_servers(rostra_agent, start):
    grpc = rostra_agent.environment["CONSUL_GRPC_ADDR"]
    for name, arguments in {
        "hello": ("registered_app.py", rostra_agent.http_address),
        "queue": ("without_agent.py", "queue", "80", grpc),
    }.items():
        process = start(*arguments)
        eventually(lambda: rostra_agent.client.health.instances(name), 30.0)
        if name == "queue":
            assert process.stdout.readline().startswith("registered as ")
        process.send_signal(signal.SIGINT)
        assert process.wait() == 0
        eventually(lambda: not rostra_agent.client.health.instances(name), 30.0)
"""


def test_the_released_examples_run(project, monkeypatch):
    for name in ("registered_app.py", "without_agent.py", "testing/test_shop.py"):
        shutil.copy(released_tree() / "examples" / name, project.path)
    project.makepyfile(test_scripts=SCRIPTS)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    outcomes = project.runpytest_subprocess().parseoutcomes()
    assert (outcomes.keys() - {"warnings"}, outcomes["passed"] > 1) == ({"passed"}, True)


@pytest.mark.skipif(not OLDER_PYTHON, reason="needs a system Python before 3.15")
def test_the_released_client_works_on_an_older_python(rostra_agent):
    environment = {**rostra_agent.environment, **prepared_version(commit_of(LAST)).environment}
    programs = dict(FILE.findall((released_tree() / "docs/guides/use/python.md").read_text()))
    printed = [subprocess.check_output([OLDER_PYTHON, "-c", programs[name]], env=environment, text=True) for name in ("shop", "colour")]
    assert printed == [f"shop at {rostra_agent.host}:8080\ncounting\n", "green\n"]
