"""The line that Testcontainers waits for on the standard output of the image."""

import subprocess
import sys
from contextlib import contextmanager

import httpx
import pytest

from tests.support.ports import Ports
from tests.support.tiers import TESTS

IMAGE = (sys.executable, TESTS.parent / "deploy/docker/entrypoint")
PACKAGE = (sys.executable, "-m", "rostra.cli")
LINE = "agent: Consul agent running!"
TOKEN = "5f1c0d7b-e2a4-4c1e-9d55-0a0b0c0d0e0f"
ACL = f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{TOKEN}" }} }}'


@contextmanager
def running(program, ports, directory, *flags):
    command = [*program, "agent", "-bind=127.0.0.1", "-data-dir=data", *ports.flags(), *flags]
    with subprocess.Popen(command, cwd=directory, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.mark.parametrize(
    "flags",
    [pytest.param(["-dev"], marks=pytest.mark.ci), ["-dev", "-log-level=error"], ["-dev", ACL], ["-server", "-bootstrap"]],
    ids=["default", "quiet", "acl", "durable"],
)
def test_the_first_request_after_the_line_succeeds(flags, tmp_path):
    ports = Ports.free()
    with httpx.Client(headers={"X-Consul-Token": TOKEN}, timeout=60) as client, running(IMAGE, ports, tmp_path, *flags) as agent:
        assert any(LINE in line for line in agent.stdout)
        assert client.put(f"http://127.0.0.1:{ports.http}/v1/kv/a", content="1").text.strip() == "true"


def test_the_first_of_three_servers_logs_the_line_without_a_leader(tmp_path):
    with running(IMAGE, Ports.free(), tmp_path, "-server", "-bootstrap-expect=3") as agent:
        assert any(LINE in line for line in agent.stdout)


@pytest.mark.parametrize(("program", "flags"), [(PACKAGE, []), (IMAGE, ["-hcl=ports { http = -1 }"])], ids=["package", "no-api"])
def test_the_line_needs_the_image_and_the_api(program, flags, tmp_path):
    with running(program, Ports.free(), tmp_path, "-dev", *flags) as agent:
        output = ""
        for line in agent.stdout:
            output += line
            if "cluster leadership acquired" in line:
                agent.terminate()
        assert agent.wait() == 0
        assert LINE not in output
