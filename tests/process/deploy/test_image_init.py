"""The image's entry point as process 1 of a PID namespace, above shells that start a stand-in for the agent."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from tests.support.ports import Ports
from tests.support.tiers import TESTS
from tests.support.waiting import eventually

pytestmark = [pytest.mark.ci, pytest.mark.skipif(os.geteuid() != 0, reason="needs root")]

CONTAINER = ("unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "env", "--default-signal")
"""A container inherits no ignored signal, such as SIGHUP below nohup."""
ENTRY = (*CONTAINER, sys.executable, TESTS.parent / "deploy/docker/entrypoint")
AGENT = """
import signal
awaited = {signal.SIGTERM, signal.SIGHUP}
signal.pthread_sigmask(signal.SIG_BLOCK, awaited)
print("ready", flush=True)
while signal.sigwait(awaited) == signal.SIGHUP:
    print("reloaded", flush=True)
print("aborted" if signal.sigtimedwait(awaited, 0.3) else "left")
"""
RUN = '"$PYTHON" -c "$AGENT"'


@pytest.mark.parametrize(
    ("script", "reloads"),
    [
        (f"exec {RUN}", 1),
        (f"{RUN}; true", 0),
        (f"{RUN}; true", 2),
        (f"sh -c '{RUN} & wait'; true", 0),
        (f"trap 'kill $!' TERM; {RUN} & wait; wait", 0),
    ],
)
def test_the_agent_gets_each_signal_once_and_has_time_to_leave(script, reloads):
    environment = os.environ | {"PYTHON": sys.executable, "AGENT": AGENT}
    with subprocess.Popen([*ENTRY, "sh", "-c", script], env=environment, stdout=subprocess.PIPE, text=True) as container:
        try:
            assert container.stdout.readline() == "ready\n"
            init = int(Path(f"/proc/{container.pid}/task/{container.pid}/children").read_text())
            for _ in range(reloads):
                os.kill(init, signal.SIGHUP)
                assert container.stdout.readline() == "reloaded\n"
            os.kill(init, signal.SIGTERM)
            assert (container.communicate(timeout=60)[0], container.returncode) == ("left\n", 0)
        finally:
            container.kill()


@pytest.mark.parametrize(("script", "code"), [("sleep 600 & exit 3", 3), ("sleep 600 & kill -KILL $$", 137)])
def test_the_container_exits_with_its_command(script, code):
    assert subprocess.run([*ENTRY, "sh", "-c", script], timeout=60, check=False).returncode == code


def test_the_usual_command_reaps_the_orphans_of_probes():
    with subprocess.Popen([*ENTRY, "agent", "-dev", *Ports.free().flags()], stdout=subprocess.PIPE, text=True) as container:
        try:
            assert container.stdout.readline()
            (init,) = psutil.Process(container.pid).children()
            subprocess.run(["nsenter", f"--target={init.pid}", "--pid", "sh", "-c", "sleep 600 &"], check=True)
            (orphan,) = eventually(lambda: [each for each in init.children() if each.name() == "sleep"], 30)
            orphan.kill()
            eventually(lambda: not psutil.pid_exists(orphan.pid), 30, "the zombie is gone")
            init.terminate()
            container.communicate(timeout=60)
            assert container.returncode == 0
        finally:
            container.kill()
