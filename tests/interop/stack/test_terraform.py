"""OpenTofu and Terraform on a secure cluster, with the file and the settings of ``rostra grant``."""

from __future__ import annotations

import shlex
from collections.abc import Callable
from pathlib import Path

import pytest

from ...process.admission.granted import Grant
from ..provisioning.tools import TOOLS, run
from .agent import cluster_of_init
from .isolation import BINARIES, isolated, own_folder
from .programs import QUIET, from_guide

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]

TERRAFORM = TOOLS / "terraform" / "bin" / "terraform"
LARGE = """
output "large" {
  value     = format("%600000s", "x")
  sensitive = true
}
"""
"""More than one key holds, so the state is stored in chunks."""


def project(program: Path, grant: Grant, resources: str) -> Callable[[str], str]:
    """Returns a function that runs a command of the program, which must succeed."""
    folder = own_folder() / "project"
    folder.mkdir()
    (folder / "main.tf").write_text(grant.settings + resources)
    return lambda words: run(["sh", "-c", f". {grant.file} && {program} {words}"], folder, HOME=str(folder), **QUIET)


@isolated
def test_opentofu_keeps_a_large_state_and_workspaces_over_https() -> None:
    with cluster_of_init("-https-port=8501") as cluster:
        tofu = project(BINARIES / "tofu", cluster.grant("opentofu", "-for=state/infra", "-addr=127.0.0.1:8501"), LARGE)
        for words in ("init", "apply -auto-approve", "workspace new blue", "apply -auto-approve"):
            tofu(words)
        keys = cluster.client.api.get("/v1/kv/state/?keys").json()
        assert {key.split("/")[1] for key in keys if "/tfstate." in key} == {"infra", "infra-env:blue"}
        assert tofu("workspace list").split() == ["default", "*", "blue"]
        for words in ("workspace select default", "workspace delete blue", "plan -detailed-exitcode"):
            tofu(words)


@pytest.mark.skipif(not TERRAFORM.exists(), reason="needs Terraform: tests/interop/provisioning/install terraform")
@isolated
def test_terraform_registers_a_node_without_an_agent_by_the_guide() -> None:
    with cluster_of_init() as cluster:
        api = cluster.client.api
        _, policy, (_, _, name, _, *flags) = map(shlex.split, from_guide("rostra grant databases").splitlines())
        cluster.client.cli(*policy[1:])
        resources = from_guide('resource "consul_node"').replace("10.20.0.5", "127.0.0.5")
        terraform = project(TERRAFORM, cluster.grant(*flags, name=name), resources)
        terraform(f"init -plugin-dir={TOOLS / 'terraform' / 'plugins'}")
        terraform("apply -auto-approve")
        (entry,) = api.get("/v1/health/service/billing").json()
        assert entry["Node"]["Meta"]["external-node"] == "true"
        assert [(each["Status"], each["Definition"]["TCP"]) for each in entry["Checks"]] == [("critical", "127.0.0.5:5432")]
        terraform("plan -detailed-exitcode")
        terraform("destroy -auto-approve")
        assert api.get("/v1/catalog/node/ext-billing").json() is None
