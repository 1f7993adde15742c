"""One secret has the same permissions on every path, however it was set and however it is sent."""

import signal
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Final
from urllib.parse import quote

import grpc
import pytest

from rostra.v1 import agent_pb2, agent_pb2_grpc, keys_pb2, keys_pb2_grpc
from tests.support.waiting import eventually

from ..harness.deployment import Deployment, durable_agent, six_processes
from .guarded import REFUSED, ROOT, UNCHECKED, Guarded, ask, status

pytestmark = [pytest.mark.process, pytest.mark.timeout(240)]

SAME: Final = "management, agent and recovery"
SETTINGS: Final = """acl {{
  enabled = true default_policy = "deny" down_policy = "deny" enable_token_persistence = true
  tokens {{ initial_management = "{0}" agent = "{0}" dns = "{0}" agent_recovery = "{1}" }}
}}"""
OWN, KEY, POLICIES = "/v1/agent/self", "/v1/kv/a", "/v1/acl/policies"


@pytest.fixture(scope="module", params=[durable_agent, six_processes])
def node(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    directory = tmp_path_factory.mktemp("one")
    node: Deployment = request.param(directory)
    file = configure(directory, SAME)
    node.commands = {name: [*command, f"-config-file={file}"] for name, command in node.commands.items()}
    node.api.act_for(SAME)
    try:
        node.start(60)
        assert node.api.put(KEY, "value").status_code == 200
        yield node
    finally:
        node.stop()


def configure(directory: Path, recovery: str) -> Path:
    file = directory / "acl.hcl"
    file.write_text(SETTINGS.format(SAME, recovery))
    return file


def reload(node: Deployment) -> None:
    for process in node.running.values():
        process.send(signal.SIGHUP)


def reader(node: Deployment) -> str:
    """The secret of a new token that may read keys."""
    policy = node.api.put("/v1/acl/policy", {"Name": str(uuid.uuid4()), "Rules": 'key_prefix "" { policy = "read" }'}).json()
    return str(node.api.put("/v1/acl/token", {"Policies": [{"ID": policy["ID"]}]}).json()["SecretID"])


def test_the_management_token_may_be_the_recovery_token(node: Deployment) -> None:
    paths = (OWN, KEY, POLICIES, "/v1/kv/?keys&index=1", "/v1/snapshot", "/v1/acl/token/self", "/v1/operator/raft/configuration")
    assert {path: status(node, SAME, path) for path in paths} == dict.fromkeys(paths, 200)
    assert "consul" in node.api.get("/v1/catalog/services").json()
    for metadata in ([("x-consul-token", SAME)], [("authorization", f"Bearer {SAME}")]):
        with grpc.insecure_channel(node.grpc_address) as channel:
            agent_pb2_grpc.AgentServiceStub(channel).GetSelf(agent_pb2.GetSelfRequest(), metadata=metadata, timeout=10)
            keys_pb2_grpc.KeyValueServiceStub(channel).GetKeys(keys_pb2.GetKeysRequest(keys=[b"a"]), metadata=metadata, timeout=10)


def answers(node: Deployment, query: str, headers: dict[str, str]) -> set[tuple[int, str]]:
    """The responses on the ways through the gateway, the agent and the catalog, without the bodies of successes."""
    requests = [("GET", OWN), ("GET", KEY), ("PUT", KEY), ("GET", "/v1/agent/services"), ("GET", "/v1/acl/token/self")]
    found = [node.api.ask(method, f"{path}?{query}", headers={"X-Consul-Token": "", **headers}) for method, path in requests]
    return {(each.status_code, "" if each.is_success else each.text) for each in found}


def test_all_ways_to_send_a_secret_are_equal(node: Deployment) -> None:
    assert answers(node, f"token={quote(SAME)}", {}) == {(200, "")}
    for headers in ({"X-Consul-Token": SAME}, {"Authorization": f"Bearer {SAME}"}, {"Authorization": f"bearer   {SAME}"}):
        assert answers(node, "", headers) == {(200, "")}


@pytest.mark.parametrize("text", [f" {SAME}", f"{SAME}\n", f"\ufeff{SAME}", SAME.upper(), " ", "\0", "x" * 20_000], ids=range(7))
def test_what_only_resembles_a_secret_is_unknown_everywhere(node: Deployment, text: str) -> None:
    assert answers(node, f"token={quote(text)}", {}) == {(REFUSED, "ACL not found")}


def test_a_token_that_becomes_the_recovery_token_keeps_its_permissions_and_gains_only_the_agent(node: Deployment) -> None:
    first, second = reader(node), reader(node)

    def permissions(secret: str) -> list[int]:
        return [status(node, secret, path) for path in (OWN, KEY, POLICIES)]

    assert permissions(first) == [REFUSED, 200, REFUSED]
    configure(node.directory, first)
    reload(node)
    eventually(lambda: permissions(first) == [200, 200, REFUSED], 20, "the reload has set the token")
    assert ask(node, first, "/v1/catalog/nodes").json() == []
    assert len(ask(node, first, "/v1/agent/members").json()) == 1
    assert node.api.put("/v1/agent/token/agent_recovery", {"Token": second}).status_code == 200
    if len(node.running) > 1:
        reload(node)
    eventually(lambda: permissions(second) == [200, 200, REFUSED], 20, "the API has set the token")
    assert permissions(first) == [REFUSED, 200, REFUSED]
    if "catalog" in node.running:
        node.running["catalog"].kill()
        eventually(lambda: status(node, first, KEY) == UNCHECKED, 20, "the gateway has lost its catalog")
        assert [status(node, second, path) for path in ("/v1/agent/members", "/v1/agent/host")] == [200, REFUSED]
        assert status(node, second, OWN) == 200
        node.start(60)
        eventually(lambda: permissions(second) == [200, 200, REFUSED], 20, "the catalog is back")


def test_on_a_client_the_secret_stays_the_recovery_token_without_servers(fleet: Guarded) -> None:
    token = fleet.create('key_prefix "" { policy = "write" }')
    clients = [fleet.nodes["extend-cache"], fleet.nodes["deny"]]
    for client in clients:
        assert ask(client, ROOT, "/v1/agent/token/agent_recovery", {"Token": token.secret}, method="PUT").status_code == 200
        assert ask(client, token.secret, KEY, method="PUT").status_code == 200
        assert [status(client, token.secret, path) for path in (OWN, KEY, POLICIES)] == [200, 200, REFUSED]
    assert status(fleet.nodes["allow"], token.secret, OWN) == REFUSED
    for server in fleet.servers:
        server.kill()
    eventually(lambda: status(fleet.nodes["deny"], ROOT, OWN) == UNCHECKED, 20, "the client has lost its servers")
    assert {status(client, token.secret, OWN) for client in clients} == {200}
    fleet.start()
    for client in clients:
        eventually(lambda client=client: status(client, token.secret, KEY) == 200, 30, "the servers are back")
    fleet.delete(token)
    for client in clients:
        eventually(lambda client=client: status(client, token.secret, KEY) == REFUSED, 20, "the token is gone")
        assert status(client, token.secret, OWN) == 200
