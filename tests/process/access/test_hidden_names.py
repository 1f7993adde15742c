"""With ``enable_key_list_policy``, a token that may only read learns no name of a key. Reserved check IDs need the right on the node."""

import uuid
from collections.abc import Iterator
from contextlib import ExitStack
from typing import Final

import grpc
import httpx
import pytest

from rostra.v1 import keys_pb2, keys_pb2_grpc
from tests.support.pressure import stretched

from ..harness.deployment import Deployment, durable_agent, six_processes
from ..harness.http import PLAIN
from .guarded import FIND, REFUSED, ROOT, ask, status

pytestmark = [pytest.mark.ci, pytest.mark.process, pytest.mark.timeout(240)]

SETTINGS: Final = f"""-hcl=acl {{
  enabled = true default_policy = "deny" enable_key_list_policy = true
  tokens {{ initial_management = "{ROOT}" agent = "{ROOT}" dns = "{ROOT}" }}
}}"""
NAME: Final = "app/unguessable"


@pytest.fixture(scope="module", params=[durable_agent, six_processes])
def node(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    node: Deployment = request.param(tmp_path_factory.mktemp("names"))
    node.commands = {name: [*command, SETTINGS] for name, command in node.commands.items()}
    node.api.act_for(ROOT)
    try:
        node.start(60)
        yield node
    finally:
        node.stop()


def token(node: Deployment, rules: str) -> str:
    policy = node.api.put("/v1/acl/policy", {"Name": str(uuid.uuid4()), "Rules": rules}).json()
    return str(node.api.put("/v1/acl/token", {"Policies": [{"ID": policy["ID"]}]}).json()["SecretID"])


@pytest.fixture(params=["", "app/"])
def pair(request: pytest.FixtureRequest, node: Deployment) -> tuple[str, str]:
    """Two tokens that may read the same. The first may list it too. The latest change is a lock on the key."""
    rules = f'{FIND} session_prefix "" {{ policy = "read" }} key_prefix "{request.param}" {{ policy = "%s" }}'
    tokens = token(node, rules % "list"), token(node, rules % "read")
    node.api.ask("DELETE", f"/v1/kv/{NAME}")
    session = node.api.put("/v1/session/create").json()["ID"]
    assert node.api.put(f"/v1/kv/{NAME}?acquire={session}").json()
    return tokens


def test_lists_of_services_do_not_reveal_hidden_ones(node: Deployment) -> None:
    secret = token(node, 'service "open" { policy = "read" } node_prefix "" { policy = "read" }')

    def index_after(name: str, port: int) -> str:
        node.api.register("far", "192.0.2.1", Service={"Service": name, "Port": port})
        return ask(node, secret, "/v1/catalog/services").headers["X-Consul-Index"]

    assert index_after("open", 1) == index_after("hidden", 1) == index_after("hidden", 2) != index_after("open", 2)
    listed = ask(node, secret, "/v1/internal/ui/services")
    assert ([each["Name"] for each in listed.json()], listed.headers["X-Consul-Results-Filtered-By-ACLs"]) == (["open"], "true")
    assert [status(node, each, "/v1/operator/usage") for each in (secret, token(node, 'operator = "read"'))] == [403, 200]


def test_the_console_names_keys_only_to_a_token_that_may_list_them(node: Deployment, pair: tuple[str, str]) -> None:
    lister, reader = pair
    assert status(node, reader, f"/v1/kv/{NAME}") == 200
    for path in ("now", "changes", "changes?kind=key", "locks", "find?q=app"):
        assert NAME in ask(node, lister, f"/v1/console/{path}").text, path
        response = ask(node, reader, f"/v1/console/{path}")
        assert (NAME in response.text, "key" in response.json()["hidden"]) == (False, True), path
    assert sum(ask(node, reader, "/v1/console/changes?kind=key").json()["per_step"]) == 0
    assert "key" not in ask(node, reader, "/v1/console/changes?service=web").json()["hidden"]


@pytest.mark.parametrize("name", ["now", "changes", "locks"])
def test_the_two_tokens_share_no_stream(node: Deployment, pair: tuple[str, str], name: str) -> None:
    url = f"http://{node.http_address}/v1/console/watch?list={name}"
    with ExitStack() as stack:
        streams = [
            stack.enter_context(httpx.stream("GET", url, headers={"X-Consul-Token": each}, timeout=stretched(5.0), **PLAIN)).iter_lines()
            for each in pair
        ]
        first = [next(line for line in lines if line.startswith("data:")) for lines in streams]
        assert [NAME in line for line in first] == [True, False]


def test_the_two_tokens_share_no_view(node: Deployment, pair: tuple[str, str]) -> None:
    lister, reader = pair
    for query in ("keys", "keys&index=1", "recurse&index=1"):
        for _ in range(2):
            assert NAME in ask(node, lister, f"/v1/kv/app/?{query}").text, query
            assert status(node, reader, f"/v1/kv/app/?{query}") == REFUSED, query


def test_transactions_and_watches_need_the_right_to_list(node: Deployment, pair: tuple[str, str]) -> None:
    lister, reader = pair
    tree = [{"KV": {"Verb": "get-tree", "Key": "app/"}}]
    assert NAME in ask(node, lister, "/v1/txn", tree, method="PUT").text
    refused = ask(node, reader, "/v1/txn", tree, method="PUT")
    assert (refused.status_code, refused.json()["Results"]) == (409, None)
    assert "lacks permission 'key:list'" in refused.json()["Errors"][0]["What"]
    request = keys_pb2.WatchKeysRequest(key=b"app/", with_prefix=True)
    with grpc.insecure_channel(node.grpc_address) as channel, pytest.raises(grpc.RpcError, match="key:list"):
        next(keys_pb2_grpc.KeyValueServiceStub(channel).WatchKeys(request, metadata=[("x-consul-token", reader)], timeout=10))


def test_reserved_ids_in_the_catalog_need_the_right_on_the_node(node: Deployment) -> None:
    web, tool = token(node, 'service "web" { policy = "write" }'), token(node, 'node "outside" { policy = "write" }')
    outside_node = {"Node": "outside", "Address": "127.0.0.9"}
    node.api.register("outside", "127.0.0.9", Service={"Service": "web"})

    def register(secret: str, **check: str) -> int:
        return ask(node, secret, "/v1/catalog/register", {**outside_node, "Check": {"Name": "c", **check}}, method="PUT").status_code

    for check_id in ("serfHealth", "SERFHEALTH", "_node_maintenance", "_service_maintenance:db"):
        assert register(web, CheckID=check_id, ServiceID="web") == REFUSED
    assert register(web, CheckID="_service_maintenance:web", ServiceID="web") == 200
    assert register(tool, CheckID="serfHealth", Status="passing") == 200
    for removal in ({"CheckID": "serfHealth"}, {}):
        assert ask(node, web, "/v1/catalog/deregister", {"Node": "outside", **removal}, method="PUT").status_code == REFUSED
        assert ask(node, tool, "/v1/catalog/deregister", {"Node": "outside", **removal}, method="PUT").status_code == 200
    service = {"Name": "web", "Check": {"CheckID": "serfHealth", "TTL": "1h"}}
    assert ask(node, web, "/v1/agent/service/register", service, method="PUT").status_code == 400


@pytest.mark.parametrize("query", ["", "index=1", "index=1&stale", "keys&index=1&stale", "recurse&index=1&stale", "recurse&index=1"])
def test_a_blocking_query_is_refused_like_a_single_read(node: Deployment, query: str) -> None:
    assert node.api.put(f"/v1/kv/{NAME}", "x").status_code == 200
    secret = token(node, FIND)
    assert [status(node, secret, f"/v1/kv/{name}?{query}") for name in (NAME, NAME, "missing")] == [REFUSED] * 3
