"""What machines do to an agent: directories of other users, signals at any moment, few open files, scripts that mind how it was started."""

import os
import re
import resource
import shutil
import signal
import socket
import stat
import sys
import tempfile
from collections.abc import Generator, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from tests.support.waiting import eventually

from .conftest import Start
from .harness.deployment import HOST, Deployment, dev_agent, durable_agent
from .harness.program import Program, this_rostra
from .harness.running import Running

pytestmark = pytest.mark.process

STRANGER = 65534
"""Another user than the one who runs the tests: "nobody" on most machines."""


@pytest.mark.skipif(os.geteuid() != 0 or shutil.which("setpriv") is None, reason="needs root and setpriv")
def test_a_server_runs_on_a_volume_of_another_user_that_its_group_can_write_to(tmp_path: Path) -> None:
    """As Kubernetes leaves a volume with ``fsGroup``. The second start finds all files given to the group, which is what the kubelet does
    whenever it mounts the volume. Without capabilities root is a user as any other."""
    agent = durable_agent(tmp_path)
    program, data = agent.program, tmp_path / "data"
    agent.program = Program(["setpriv", "--bounding-set=-all", "--inh-caps=-all", "--no-new-privs", *program.command], program.environment)
    data.mkdir()
    os.chown(data, STRANGER, os.getegid())
    data.chmod(0o2775)
    try:
        agent.start()
        assert data.stat().st_uid == STRANGER
        secrets = [path for path in data.rglob("*") if path.is_file()]
        assert {path.name for path in secrets} >= {"node-id", "log.mdb"}
        assert {stat.S_IMODE(path.stat().st_mode) for path in secrets} == {0o600}
        agent.kill()
        for path in data.rglob("*"):
            path.chmod(path.stat().st_mode | (0o2770 if path.is_dir() else 0o660))
        agent.start()
    finally:
        agent.stop()


def caught(process: Running, number: signal.Signals) -> bool:
    """Whether the process has a handler for the signal (proc(5), SigCgt)."""
    mask = re.search(r"SigCgt:\s*(\w+)", Path(f"/proc/{process.pid}/status").read_text())
    return mask is not None and bool(int(mask[1], 16) >> (number - 1) & 1)


FROZEN_BEFORE_LIBRARIES = """
import signal, sys
sys.addaudithook(lambda event, arguments: event == "import" and arguments[0] == "asyncio" and signal.raise_signal(signal.SIGSTOP))
from rostra.cli.entry import main
sys.exit(main())
"""


@pytest.fixture
def starting(tmp_path: Path) -> Iterator[Deployment]:
    """A server whose process has only just begun: its libraries are not loaded yet. It waits for SIGCONT."""
    agent = durable_agent(tmp_path)
    agent.program = Program([sys.executable, "-c", FROZEN_BEFORE_LIBRARIES], this_rostra().environment)
    process = agent.start_one("agent")
    try:
        eventually(lambda: "State:\tT" in Path(f"/proc/{process.pid}/status").read_text(), 20.0, "the process has stopped itself")
        assert caught(process, signal.SIGUSR1)
        assert "uvloop" not in Path(f"/proc/{process.pid}/maps").read_text()
        yield agent
    finally:
        agent.stop()


def test_a_reload_that_comes_while_it_starts_is_made_when_it_has_started(starting: Deployment) -> None:
    for number in (signal.SIGHUP, signal.SIGUSR1, signal.SIGCONT):
        starting.only.send(number)
    starting.only.wait_for_line("configuration reloaded", 30.0)
    starting.assert_alive()


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGUSR2])
def test_an_agent_that_is_stopped_while_it_starts_ends_in_good_order(starting: Deployment, number: signal.Signals) -> None:
    starting.only.send(number)
    starting.only.send(signal.SIGCONT)
    assert starting.only.wait() == 0
    assert starting.only.errors == []


def test_sigusr1_writes_the_metrics(start_dev: Start) -> None:
    agent = start_dev("-log-level=error")
    agent.only.send(signal.SIGUSR1)
    agent.only.wait_for_line(r"metric: metric=consul\.raft\.applied_index value=\d+")
    agent.assert_alive()


@contextmanager
def started_with(directory: Path, before: str, *flags: str) -> Generator[Deployment]:
    """A dev agent that a shell starts after ``before``."""
    agent = dev_agent(directory / "node", *flags)
    agent.program = Program(["sh", "-c", f'{before}; exec "$0" "$@"', *agent.program.command], agent.program.environment)
    try:
        agent.start()
        yield agent
    finally:
        agent.stop()


def test_scripts_and_files_for_others_are_as_the_agent_was_started(tmp_path: Path) -> None:
    script = tmp_path / "report"
    script.write_text(
        f"#!/bin/sh\numask > {tmp_path}/seen.new; ulimit -Sn >> {tmp_path}/seen.new; mv {tmp_path}/seen.new {tmp_path}/seen\n"
    )
    script.chmod(0o755)
    check = f'check = {{ id = "u", name = "u", args = ["{script}"], interval = "1s" }}'
    with started_with(tmp_path, "umask 027; ulimit -Sn 500", f"-hcl={check}", "-enable-local-script-checks", f"-pid-file={tmp_path}/pid",
                      f"-log-file={tmp_path}/log") as agent:  # fmt: skip
        eventually(lambda: (tmp_path / "seen").exists(), 20.0, "the check ran")
        assert (tmp_path / "seen").read_text().split() == ["0027", "500"]
        assert stat.S_IMODE((tmp_path / "pid").stat().st_mode) == 0o640, "0644 without that umask"
        assert stat.S_IMODE((tmp_path / "log").stat().st_mode) == 0o640
        soft, hard = resource.prlimit(agent.only.pid, resource.RLIMIT_NOFILE)
        assert soft == hard


@pytest.mark.parametrize("is_replaced", [False, True])
def test_an_agent_removes_its_pid_file_and_sockets_but_not_those_of_a_successor(start_dev: Start, is_replaced: bool) -> None:
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))  # short enough for sockets
        addresses = " ".join(f'{name} = "{HOST} unix://{directory}/{name}"' for name in ("http", "dns"))
        agent = start_dev(f"-pid-file={directory}/pid", f"-hcl=addresses {{ {addresses} }}")
        eventually(lambda: len(os.listdir(directory)) == 3, 20.0)
        if is_replaced:
            (directory / "pid").write_text(f"{os.getpid()}\n")
            for name in ("http", "dns"):
                (directory / name).unlink()
                stack.enter_context(socket.create_server(str(directory / name), family=socket.AF_UNIX))
        agent.only.send(signal.SIGTERM)
        agent.only.wait_for_line("agent: stopped")
        assert sorted(os.listdir(directory)) == (["dns", "http", "pid"] if is_replaced else [])


def test_the_log_says_that_no_more_files_can_be_opened(tmp_path: Path) -> None:
    with started_with(tmp_path, "ulimit -n 100") as agent, ExitStack() as connections:
        silent = connections.enter_context(socket.create_server(("127.0.0.1", 0)))
        for number in range(100):
            check = {"Name": f"hangs-{number}", "HTTP": f"http://127.0.0.1:{silent.getsockname()[1]}", "Interval": "1s", "Timeout": "1h"}
            agent.api.put("/v1/agent/check/register", check)
        agent.only.wait_for_line(r": the limit of open files is reached.*limit=100")
        connections.close()
        agent.wait_until_ready()
