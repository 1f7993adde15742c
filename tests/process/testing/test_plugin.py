"""The pytest plugin in runs of pytest: clean agents, logs of failed tests, errors, and nothing left behind."""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from tests.support.waiting import eventually

pytest_plugins = ["pytester"]
pytestmark = pytest.mark.process

EXAMPLE = Path(__file__).parents[3] / "examples" / "testing" / "test_shop.py"

CLEAN = """\
import socket

import pytest

seen = []


@pytest.mark.parametrize("number", range(3))
def test_nothing_is_left_of_the_agent_before(rostra_agent, number):
    get = lambda path: rostra_agent.request("GET", path).value
    assert get("/v1/kv/?keys") == get("/v1/session/list") == get("/v1/event/list") == get("/v1/query") == []
    assert get("/v1/catalog/services") == {"consul": []}
    assert [check["Status"] for check in get("/v1/health/state/any")] == ["passing"]
    assert rostra_agent.request("PUT", "/v1/kv/a", 1).value is True
    assert rostra_agent.request("PUT", "/v1/session/create").value["ID"]
    assert rostra_agent.request("PUT", "/v1/event/fire/deploy").value["ID"]
    assert rostra_agent.request("POST", "/v1/query", {"Name": "q", "Service": {"Service": "web"}}).value["ID"]
    rostra_agent.add_service("web", port=80)
    (node,) = get("/v1/catalog/nodes")
    assert (rostra_agent.host, node["ID"]) not in seen
    seen.append((rostra_agent.host, node["ID"]))


def test_a_test_without_an_agent_may_be_in_between():
    pass


@pytest.mark.rostra("-datacenter=east", token="root")
def test_flags_and_access_control(rostra_agent):
    assert rostra_agent.request("GET", "/v1/catalog/datacenters").value == ["east"]
    assert rostra_agent.environment["CONSUL_HTTP_TOKEN"] == "root"
    rostra_agent.token = ""
    assert rostra_agent.request("PUT", "/v1/kv/a", 1).status == 403


def test_the_one_after_it_has_neither(rostra_agent):
    assert rostra_agent.request("GET", "/v1/catalog/datacenters").value == ["dc1"]
    assert rostra_agent.request("GET", "/v1/acl/tokens").status == 401
"""


def test_each_test_has_a_clean_agent(project: pytest.Pytester) -> None:
    project.makepyfile(CLEAN)
    project.runpytest_subprocess().assert_outcomes(passed=6)


FAILING = """\
import os
import signal
import time

import pytest


def test_fails(rostra_agent):
    rostra_agent.request("GET", "/v1/kv/sought")
    rostra_agent.request("GET", "/v1/status/leader")  # a request is logged after its answer, and before the next one
    assert False


@pytest.mark.rostra("-no-such-flag")
def test_refused(rostra_agent):
    pass


@pytest.mark.rostra(tokn="root")
def test_misspelt(rostra_agent):
    pass


def test_crash(rostra_agent):
    os.kill(rostra_agent.pid, signal.SIGKILL)
    while rostra_agent.is_running:
        time.sleep(0.001)


def test_ended_by_the_test(rostra_agent):
    rostra_agent.kill()
    rostra_agent.restart()
    rostra_agent.stop()
"""


def test_what_went_wrong_is_shown(project: pytest.Pytester) -> None:
    project.makepyfile(FAILING)
    result = project.runpytest_subprocess("-rN")
    result.assert_outcomes(passed=2, failed=1, errors=3)
    result.stdout.fnmatch_lines_random(
        [
            "*- Log of the rostra agent agent -*",
            "*request finished: method=GET url=/v1/kv/sought*",
            "rostra: -no-such-flag: unknown flag*",
            "*pytest.mark.rostra takes flags of rostra agent and token=, not 'tokn'*",
            "*the agent agent has ended by itself with exit code -9*",
        ]
    )


ENVIRONMENT = """\
import consul


def test_a_client_without_arguments_finds_the_agent(rostra_agent, monkeypatch):
    for name, value in rostra_agent.environment.items():
        monkeypatch.setenv(name, value)
    assert consul.Consul().kv.put("a", "1")
    assert rostra_agent.client.keys.get("a").value == b"1"
"""


def test_the_examples_pass(project: pytest.Pytester) -> None:
    project.makepyfile(ENVIRONMENT)
    shutil.copy(EXAMPLE, project.path)
    project.runpytest_subprocess().assert_outcomes(passed=5)


SIDE_BY_SIDE = """\
import asyncio

import pytest


@pytest.mark.parametrize("number", range(2))
async def test_async(rostra_agent, number):
    reader, writer = await asyncio.open_connection(rostra_agent.host, rostra_agent.ports.http)
    writer.write(b"GET /v1/status/leader HTTP/1.0\\r\\n\\r\\n")
    assert b" 200 OK" in await reader.read()
    writer.close()
"""


def test_with_asyncio_and_in_several_processes(project: pytest.Pytester) -> None:
    project.makepyfile(SIDE_BY_SIDE)
    plugins = (
        "-p",
        "pytest_asyncio.plugin",
        "-p",
        "xdist.plugin",
        "-n2",
        "-oasyncio_mode=auto",
        "-oasyncio_default_fixture_loop_scope=function",
    )
    project.runpytest_subprocess(*plugins).assert_outcomes(passed=2)


WAITING = """\
import os
import time
from pathlib import Path


def test_first(rostra_agent):
    pass


def test_waits(rostra_agent):
    Path("pids").write_text(f"{rostra_agent.pid} {os.getpid()}")
    Path("pids").rename("ready")
    time.sleep(60)


def test_next(rostra_agent):
    pass
"""


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL], ids=["Ctrl-C", "kill -9"])
def test_nothing_is_left_behind(project: pytest.Pytester, number: signal.Signals) -> None:
    project.makepyfile(WAITING)
    scratch = project.mkdir("scratch")
    environment = {**os.environ, "TMPDIR": str(scratch)}
    ready = project.path / "ready"
    with subprocess.Popen([sys.executable, "-m", "pytest", "-x"], env=environment, cwd=project.path, stdout=subprocess.DEVNULL) as run:
        try:
            eventually(ready.exists, 30.0, "the agent runs")
            started = psutil.Process(run.pid).children(recursive=True)
            agent, pytest_itself = map(int, ready.read_text().split())
            assert pytest_itself == run.pid
            assert agent in [process.pid for process in started]
            assert len(started) == 3, "the fork server, this agent, and the next one"
            run.send_signal(number)
            run.wait(30)
        finally:
            run.kill()
    eventually(lambda: not any(process.is_running() for process in started) and not list(Path(scratch).iterdir()), 10.0, "all is gone")


def test_a_run_without_agents_imports_nothing(project: pytest.Pytester) -> None:
    project.makepyfile(
        """
        import sys

        def test_imports():
            found = {name for name in sys.modules if name.startswith("rostra")}
            assert found == {"rostra", "rostra.version", "rostra.testing", "rostra.testing.plugin"}
        """
    )
    project.runpytest_subprocess().assert_outcomes(passed=1)
