"""Script checks and watch handlers get the operator's environment."""

import json
import os
import subprocess
import sys
from dataclasses import replace

import pytest

from tests.support.waiting import eventually

from ..harness.deployment import dev_agent
from ..harness.program import this_rostra

pytestmark = [pytest.mark.process, pytest.mark.ci]


@pytest.mark.parametrize("given", [{}, {"GRPC_DNS_RESOLVER": "native", "GRPC_VERBOSITY": "ERROR"}], ids=["unset", "set"])
def test_the_agents_own_variables_are_not_inherited(tmp_path, monkeypatch, given):
    def dump(name):
        return ["sh", "-c", f"env > {tmp_path}/{name}.new && mv {tmp_path}/{name}.new {tmp_path}/{name}"]

    for name in [name for name in os.environ if name.startswith("GRPC_")]:
        monkeypatch.delenv(name)
    settings = {"check": {"name": "env", "args": dump("check"), "interval": "1s"}, "watches": [{"type": "nodes", "args": dump("watch")}]}
    (file := tmp_path / "agent.json").write_text(json.dumps(settings))
    agent = dev_agent(tmp_path, "-enable-local-script-checks", f"-config-file={file}")
    agent.program = replace(this_rostra(), environment={**given, "_ROSTRA_PARENT": str(os.getpid())})  # as under "rostra up"
    try:
        agent.start()
        for name in ("check", "watch"):
            eventually((tmp_path / name).exists, 20, name)
            lines = (tmp_path / name).read_text().splitlines()
            assert dict(line.split("=", 1) for line in lines if line.startswith(("GRPC_", "_ROSTRA_"))) == given
    finally:
        agent.stop()


@pytest.mark.parametrize("variable", ["PROMETHEUS_MULTIPROC_DIR", "prometheus_multiproc_dir"])
def test_the_metrics_directory_of_another_application_is_only_passed_on(tmp_path, variable):
    (directory := tmp_path / "metrics").mkdir()
    script = f"echo ${variable}"
    (file := tmp_path / "agent.json").write_text(json.dumps({"check": {"name": "env", "args": ["sh", "-c", script], "interval": "1s"}}))
    agent = dev_agent(tmp_path, "-enable-local-script-checks", f"-config-file={file}")
    agent.program = replace(this_rostra(), environment={variable: str(directory)})

    def run(*arguments):
        environment = {**os.environ, variable: str(directory / "missing"), "CONSUL_HTTP_ADDR": agent.http_address}
        done = subprocess.run([sys.executable, "-m", "rostra", *arguments], env=environment, capture_output=True, text=True, timeout=60)
        assert done.returncode == 0, done.stderr
        return done.stdout

    try:
        agent.start()
        assert eventually(lambda: agent.api.get("/v1/agent/checks").json()["env"]["Output"], 20) == f"{directory}\n"
        assert list(directory.iterdir()) == []
        assert run("lock", "env", script) == f"{directory / 'missing'}\n"
        run("up", "-h")  # it imports prometheus_client without being an agent
    finally:
        agent.stop()
