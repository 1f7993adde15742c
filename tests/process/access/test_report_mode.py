"""Report mode: access control is on, and refuses nothing but changes of itself. What it would refuse is in the log."""

import re
from pathlib import Path

import pytest

from tests.support.waiting import eventually

from ..harness.deployment import Deployment
from ..harness.fleet import AGENTS, Fleet
from .guarded import REFUSED, ROOT, UNKNOWN, ask, status

pytestmark = [pytest.mark.process, pytest.mark.timeout(240)]

REPORT = f'acl {{ enabled = true default_policy = "deny" report_only = true tokens {{ initial_management = "{ROOT}" }} }}'
OPEN = ("/v1/agent/self", "/v1/agent/members", "/v1/catalog/nodes", "/v1/kv/?keys", "/v1/operator/raft/configuration")
MANAGEMENT = {"Policies": [{"Name": "global-management"}]}


def wait_for_report(node: Deployment, reason: str) -> None:
    eventually(lambda: re.search(f"would be refused: .*{reason}", node.output), 10, f"a process reports: {reason}")


def test_nothing_is_refused_but_access_control_itself(start_node) -> None:
    node: Deployment = start_node(f"-hcl={REPORT}")
    for secret in ("", UNKNOWN):
        assert {path: status(node, secret, path) for path in OPEN} == dict.fromkeys(OPEN, 200)
        assert ask(node, secret, "/v1/kv/x", "y", method="PUT").status_code == 200
        assert ask(node, secret, "/v1/agent/service/register", {"Name": "web"}, method="PUT").status_code == 200
        for method, path in (("PUT", "/v1/acl/token"), ("GET", "/v1/acl/tokens"), ("GET", "/v1/snapshot")):
            assert ask(node, secret, path, MANAGEMENT if method == "PUT" else None, method=method).status_code == REFUSED, path
    assert ask(node, ROOT, "/v1/acl/token", MANAGEMENT, method="PUT").status_code == 200
    for missing in ("agent:read", "key:write", "service:write", "operator:read", "acl:write"):
        wait_for_report(node, f"lacks permission '{missing}'")
    wait_for_report(node, "ACL not found")


def test_it_is_turned_on_one_server_after_the_other_without_a_refusal(tmp_path: Path) -> None:
    fleet = Fleet(tmp_path, AGENTS, block=114)
    with fleet.running():
        for node in [*fleet.followers(), fleet.leader()]:
            node.kill()
            node.commands = {"agent": [*node.commands["agent"], f"-hcl={REPORT}"]}
            node.start_one("agent")
            eventually(lambda node=node: node.api.get("/v1/kv/?keys").status_code == 200, 30, f"{node.node} serves")
            fleet.leader()
            for each in fleet.servers:
                for secret in ("", UNKNOWN):
                    assert {path: status(each, secret, path) for path in OPEN} == dict.fromkeys(OPEN, 200), each.node
                    assert ask(each, secret, "/v1/kv/x", "y", method="PUT").status_code == 200
        eventually(lambda: all(status(each, ROOT, "/v1/acl/tokens") == 200 for each in fleet.servers), 30, "the management token works")
