"""Rules and transactions find records by name, on real servers."""

import uuid

import pytest

from ..cluster.acl_cluster import ACL, MANAGEMENT, put
from ..harness.deployment import dev_agent, six_processes

pytestmark = [pytest.mark.process, pytest.mark.timeout(180)]

ADDRESS = "127.0.0.9"
NODES = 'node_prefix "" { policy = "write" } '


@pytest.fixture(scope="module", params=[dev_agent, six_processes])
def node(request, tmp_path_factory):
    node = request.param(tmp_path_factory.mktemp("names"), ACL, token=MANAGEMENT)
    try:
        node.start()
        yield node
    finally:
        node.stop()


def token(node, rules):
    policy = put(node, "/v1/acl/policy", {"Name": uuid.uuid4().hex, "Rules": rules})
    return put(node, "/v1/acl/token", {"Policies": [{"ID": policy["ID"]}]})["SecretID"]


def transact(node, verb, name, node_id="", index=0):
    record = {"Node": name, "ID": node_id or str(uuid.uuid4()), "Address": ADDRESS, "ModifyIndex": index}
    return node.api.put("/v1/txn", [{"Node": {"Verb": verb, "Node": record}}]).status_code


def test_capital_letters_evade_no_rule(node):
    secret = token(node, NODES + 'service_prefix "" { policy = "write" } service "db" { policy = "deny" }')
    for name, status in (("DB", 403), ("Web", 200)):
        registration = {"Node": "external", "Address": ADDRESS, "Service": {"Service": name}}
        assert node.api.put(f"/v1/catalog/register?token={secret}", registration).status_code == status
        assert node.api.put(f"/v1/agent/service/register?token={secret}", {"Name": name}).status_code == status


def test_cached_lists_follow_a_renamed_service(node):
    secrets = {name: token(node, NODES + f'service "{name}" {{ policy = "read" }}') for name in ("old", "new")}
    for current, checks in (("old", [{"Name": "up", "ServiceID": "id"}]), ("new", [])):
        put(node, "/v1/catalog/register", {"Node": "a", "Address": ADDRESS, "Service": {"ID": "id", "Service": current}, "Checks": checks})
        for path in ("node/a?", "state/any?", "state/critical?", "state/critical?index=1&") * 4:
            for name, secret in secrets.items():
                found = node.api.get(f"/v1/health/{path}token={secret}").json()
                assert any(check["Name"] == "up" for check in found) == (name == current), path


def test_a_transaction_overwrites_no_node(node):
    assert [transact(node, "cas", "once") for _ in range(2)] == [200, 409]
    assert transact(node, "set", "copy", node.api.get("/v1/agent/self").json()["Config"]["NodeID"]) == 400
