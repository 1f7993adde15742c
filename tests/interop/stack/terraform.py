"""Projects of Terraform and OpenTofu in an ``@isolated`` test."""

from collections.abc import Callable
from pathlib import Path

import pytest

from ...process.admission.granted import Grant, SecureCluster
from ..provisioning.tools import TOOLS, run
from .agent import grant_by_guide
from .isolation import own_directory
from .programs import QUIET, from_guide

TERRAFORM = TOOLS / "terraform" / "bin" / "terraform"
needs_terraform = pytest.mark.skipif(not TERRAFORM.exists(), reason="needs Terraform: tests/interop/provisioning/install terraform")


def project(program: Path, grant: Grant, resources: str) -> Callable[[str], str]:
    """Returns a function that runs a command of the program, which must succeed."""
    directory = own_directory() / "project"
    directory.mkdir()
    (directory / "main.tf").write_text(grant.settings + resources)
    return lambda words: run(["sh", "-c", f". {grant.file} && {program} {words}"], directory, HOME=str(directory), **QUIET)


def register_by_guide(cluster: SecureCluster) -> Callable[[str], str]:
    """Applies the guide's node without an agent. Returns as ``project`` does."""
    terraform = project(TERRAFORM, grant_by_guide(cluster, "databases"), from_guide('resource "consul_node"'))
    terraform(f"init -plugin-dir={TOOLS / 'terraform' / 'plugins'}")
    terraform("apply -auto-approve")
    return terraform
