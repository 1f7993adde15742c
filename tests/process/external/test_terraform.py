"""Terraform registers an external node. The results of the runner, here in six processes, are no change for it."""

import contextlib
import shutil
from pathlib import Path

import pytest

from tests.interop.provisioning.tools import TOOLS, run
from tests.support.waiting import eventually

from ..harness.deployment import six_processes
from .targets import ALLOW, INSIDE, isolated, listening

TERRAFORM = TOOLS / "terraform" / "bin" / "terraform"

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]


@pytest.mark.skipif(not TERRAFORM.exists(), reason="needs Terraform: tests/interop/provisioning/install terraform")
@isolated
def test_a_second_plan_shows_no_change(tmp_path: Path) -> None:
    agent = six_processes(tmp_path, f'-hcl=external_checks {{ enabled = true allow = ["{ALLOW}"] }}')
    shutil.copy(Path(__file__).with_name("main.tf"), tmp_path)
    (settings := tmp_path / "terraform.rc").write_text("")

    def terraform(*words: str) -> str:
        environment = {"CHECKPOINT_DISABLE": "1", "TF_CLI_CONFIG_FILE": str(settings), "CONSUL_HTTP_ADDR": agent.http_address}
        return run([str(TERRAFORM), *words, "-input=false", "-no-color"], tmp_path, **environment)

    with listening() as targets, contextlib.ExitStack() as stack:
        stack.callback(agent.stop)
        agent.start()
        database = targets.open(port=5432)
        terraform("init", f"-plugin-dir={TOOLS / 'terraform' / 'plugins'}")
        terraform("apply", "-auto-approve")
        eventually(lambda: database.calls and agent.dns.addresses("db.service.consul") == [INSIDE], 3.0)
        assert "No changes." in terraform("plan", "-detailed-exitcode")
        targets.close(database)
        eventually(lambda: agent.dns.addresses("db.service.consul") == [], 3.0)
        assert "No changes." in terraform("plan", "-detailed-exitcode")
