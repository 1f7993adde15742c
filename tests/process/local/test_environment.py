"""Script checks and watch handlers get the operator's environment."""

import json
import os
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
