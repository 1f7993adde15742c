"""OpenTofu and Terraform on a secure cluster, with the file and the settings of ``rostra grant``."""

import pytest

from .agent import cluster_of_init
from .isolation import BINARIES, isolated
from .terraform import needs_terraform, project, register_by_guide

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]

LARGE = """
output "large" {
  value     = format("%600000s", "x")
  sensitive = true
}
"""
"""More than one key holds, so the state is stored in chunks."""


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


@isolated
def test_opentofu_keeps_a_state_whose_path_ends_with_a_slash() -> None:
    with cluster_of_init() as cluster:
        tofu = project(BINARIES / "tofu", cluster.grant("opentofu", "-for=state/app/"), LARGE)
        for words in ("init", "apply -auto-approve", "plan -detailed-exitcode"):
            tofu(words)
        assert cluster.client.api.get("/v1/kv/state/?keys").json()[0] == "state/app/"


@needs_terraform
@isolated
def test_terraform_registers_a_node_without_an_agent_by_the_guide() -> None:
    with cluster_of_init() as cluster:
        api = cluster.client.api
        terraform = register_by_guide(cluster)
        (entry,) = api.get("/v1/health/service/billing").json()
        assert entry["Node"]["Meta"]["external-node"] == "true"
        assert [(each["Status"], each["Definition"]["TCP"]) for each in entry["Checks"]] == [("critical", "10.20.0.5:5432")]
        terraform("plan -detailed-exitcode")
        terraform("destroy -auto-approve")
        assert api.get("/v1/catalog/node/ext-billing").json() is None
