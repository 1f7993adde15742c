"""Programs that were written for the released ``rostra.client`` and ``rostra.testing`` run unchanged."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.support.older_python import OLDER_PYTHON

from ..deploy.previous import LAST, ROOT, NoHistory, commit_of, program_of, since

pytest_plugins = ["pytester"]
pytestmark = pytest.mark.process

INTERFACE = Path(__file__).with_name("interface.py")
GUIDES = r"docs/guides/(use/)?(python|testing)\.md"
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


def test_the_programs_of_the_guide(rostra_agent, start):
    assert start("shop.py").stdout.read() == f"shop at {rostra_agent.host}:8080\\ncounting\\n"
    assert start("follow.py").stdout.readline() == "shop/colour is green\\n"
    assert start("colour.py").stdout.read() == "green\\n"


def test_the_servers_of_the_guide_and_the_examples(rostra_agent, start):
    grpc = rostra_agent.environment["CONSUL_GRPC_ADDR"]
    for name, arguments in {
        "web": ("-m", "uvicorn", "web:app", "--port=0"),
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


@pytest.fixture(scope="module", params=[*since("0.2.0")[:-1], pytest.param(LAST, marks=pytest.mark.ci)])
def version(request: pytest.FixtureRequest) -> str:
    try:
        return commit_of(request.param)
    except NoHistory as reason:
        pytest.skip(str(reason))


def git(*arguments: str) -> str:
    return subprocess.run(["git", "-C", ROOT, *arguments], capture_output=True, text=True, check=True).stdout


def interface(environment: dict[str, str], directory: Path, part: str = "names") -> dict[str, Any]:
    printed = subprocess.run([sys.executable, "-P", INTERFACE], env={**os.environ, **environment}, stdout=subprocess.PIPE, check=True)
    found = json.loads(printed.stdout)
    assert Path(found["file"]).is_relative_to(directory)
    return found[part]


def keeps_default(name: str, old: str | None, new: str | None) -> bool:
    """One default was corrected: a ``lock_delay`` of 15 s gave a lock with a longer ``ttl`` two holders. It now follows such a ``ttl``."""
    return old in (None, new) or (name, old, new) == ("lock_delay", "15.0", "None")


def accepts(new: list[Any], old: list[Any]) -> bool:
    """Old parameters keep their name, position and default. New ones have a default."""
    (new_kind, news), (old_kind, olds) = new, old
    defaults = {name: default for name, _, default in news}
    positional = [[name for name, kind, _ in each if kind != "KEYWORD_ONLY"] for each in (news, olds)]
    return (
        new_kind == old_kind
        and positional[0][: len(positional[1])] == positional[1]
        and all(name in defaults and keeps_default(name, default, defaults[name]) for name, _, default in olds)
        and all(default is not None for name, default in defaults.items() if name not in [each[0] for each in olds])
    )


def test_each_released_name_is_there_and_takes_the_same_arguments(version: str, tmp_path: Path) -> None:
    old, new = interface(dict(program_of(version, tmp_path).environment), tmp_path), interface({}, ROOT)
    assert {"rostra.client.Client()", "rostra.client.sync.Client.keys.put", "rostra.testing.Agent.add_service"} <= old.keys()
    assert {name: (was, new.get(name)) for name, was in old.items() if name not in new or not accepts(new[name], was)} == {}


@pytest.mark.ci
@pytest.mark.parametrize("version", [LAST], indirect=True)
def test_undocumented_definitions_of_public_modules_stay_too(version: str, tmp_path: Path) -> None:
    old = interface(dict(program_of(version, tmp_path).environment), tmp_path, "definitions")
    new = interface({}, ROOT, "definitions")
    assert {"rostra.testing.Agent", "rostra.client.stream.Registration"} <= old.keys()
    assert {name: (was, new.get(name)) for name, was in old.items() if name not in new or not accepts(new[name], was)} == {}


def test_the_released_guide_and_examples_run(version: str, project: pytest.Pytester, monkeypatch: pytest.MonkeyPatch) -> None:
    for path in git("ls-tree", "-r", "--name-only", version, "docs/guides", "examples").split():
        if re.fullmatch(GUIDES, path):
            project.makepyfile(**dict(FILE.findall(git("show", f"{version}:{path}"))))
        elif path in ("examples/registered_app.py", "examples/without_agent.py"):
            project.makepyfile(**{Path(path).stem: git("show", f"{version}:{path}")})
    project.makepyfile(test_example=git("show", f"{version}:examples/testing/test_shop.py"), test_scripts=SCRIPTS)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    project.runpytest_subprocess().assert_outcomes(passed=9 if version == commit_of("0.2.0") else 10)


@pytest.mark.ci
@pytest.mark.skipif(not OLDER_PYTHON, reason="needs a system Python before 3.15")
@pytest.mark.parametrize("version", [LAST], indirect=True)
def test_the_released_client_works_on_an_older_python(version, rostra_agent, tmp_path):
    environment = {**rostra_agent.environment, **program_of(version, tmp_path).environment}
    programs = dict(FILE.findall(git("show", f"{version}:docs/guides/use/python.md")))
    printed = [subprocess.check_output([OLDER_PYTHON, "-c", programs[name]], env=environment, text=True) for name in ("shop", "colour")]
    assert printed == [f"shop at {rostra_agent.host}:8080\ncounting\n", "green\n"]
