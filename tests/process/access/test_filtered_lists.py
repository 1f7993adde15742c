"""Hidden is not absent: every list that permissions have filtered says so, and settings outlast a lost right."""

import re
import uuid
from collections.abc import Iterator
from typing import Final

import grpc
import pytest

from rostra.client import Forbidden, sync
from rostra.v1 import (
    agent_pb2,
    agent_pb2_grpc,
    catalog_pb2,
    catalog_pb2_grpc,
    event_pb2,
    event_pb2_grpc,
    gossip_pb2,
    gossip_pb2_grpc,
    keys_pb2,
    keys_pb2_grpc,
    queries_pb2,
    queries_pb2_grpc,
    sessions_pb2,
    sessions_pb2_grpc,
)
from tests.support.waiting import eventually

from ..harness.deployment import Deployment, durable_agent
from ..replicas.tokens import token_with
from .entrances.routes import TABLE
from .guarded import ROOT, ask

pytestmark = [pytest.mark.process, pytest.mark.timeout(120)]

SETTINGS: Final = f"""-hcl=acl {{
  enabled = true default_policy = "deny"
  tokens {{ initial_management = "{ROOT}" agent = "{ROOT}" dns = "{ROOT}" }}
}}"""
HEADER: Final = "X-Consul-Results-Filtered-By-ACLs"
READ: Final = 'key_prefix "%s" { policy = "read" }'
DENY: Final = 'key_prefix "%s" { policy = "deny" }'


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    node = durable_agent(tmp_path_factory.mktemp("filtered"))
    node.commands = {name: [*command, SETTINGS] for name, command in node.commands.items()}
    node.api.act_for(ROOT)
    try:
        node.start(60)
        yield node
    finally:
        node.stop()


@pytest.fixture(scope="module")
def names(node: Deployment) -> dict[str, str]:
    """Something of every kind, by the placeholders of the routes."""
    api = node.api
    api.put("/v1/agent/service/register", {"Name": "web", "Check": {"TTL": "1h", "Status": "passing"}})
    eventually(lambda: ask(node, ROOT, "/v1/health/checks/web").json(), 30, "the service is in the catalog")
    eventually(lambda: ask(node, ROOT, "/v1/coordinate/nodes").json(), 30, "the node has a coordinate")
    eventually(lambda: api.put("/v1/session/create").status_code == 200, 30, "the node has its check")
    assert api.put("/v1/operator/kv-history/app/").status_code == 200
    api.put("/v1/kv/app/a", "x")
    assert ask(node, ROOT, "/v1/query", {"Name": "near", "Service": {"Service": "web"}}, method="POST").status_code == 200
    session = ask(node, ROOT, "/v1/session/list").json()[0]
    return {"service": "web", "node": session["Node"], "session": session["ID"], "state": "any", "query": "near", "key": "app/"}


class Token:
    def __init__(self, node: Deployment, rules: str) -> None:
        self._api, self._name = node.api, str(uuid.uuid4())
        self._policy = node.api.put("/v1/acl/policy", {"Name": self._name, "Rules": rules}).json()["ID"]
        self.secret = node.api.put("/v1/acl/token", {"Policies": [{"ID": self._policy}]}).json()["SecretID"]

    def change(self, rules: str) -> None:
        assert self._api.put(f"/v1/acl/policy/{self._policy}", {"Name": self._name, "Rules": rules}).status_code == 200


def lists(names: dict[str, str]) -> Iterator[str]:
    """A request for each route with a right that hides. The console names what is hidden in its responses, and has its own tests."""
    for route in TABLE.routes:
        permissions = (*route.permissions, *(route.permissions_if[1] if route.permissions_if else ()))
        if any(right.hides for right in permissions) and not route.path.startswith("/v1/console/"):
            path = re.sub(r"\{(\w+)\}", lambda found: names[found[1]], route.path)
            for form in [each for each in ("recurse", "keys") if each in route.parameters] or [""]:
                for more in ("", "stale", "cached", "index=1&wait=1ms", "filter=", "node-meta=a:b"):
                    if not more or more.partition("=")[0] in route.parameters:
                        yield f"{path}?{form}&{more}"


def test_every_route_that_hides_says_so(node: Deployment, names: dict[str, str]) -> None:
    nothing, paths = Token(node, READ % "other/").secret, list(lists(names))
    assert {"/v1/kv/app/?keys&index=1&wait=1ms", "/v1/event/list?&", "/v1/agent/checks?&"} <= set(paths)
    for _ in range(2):  # a repeated read may take another way
        assert [path for path in paths if HEADER in (response := ask(node, ROOT, path)).headers or response.status_code != 200] == []
        assert [path for path in paths if ask(node, nothing, path).headers.get(HEADER) != "true"] == []


@pytest.mark.parametrize("query", ["recurse", "keys", "recurse&limit=5", "recurse&index=1", "keys&separator=/&index=1"])
def test_the_rules_below_the_prefix_decide_for_keys(node: Deployment, names: dict[str, str], query: str) -> None:
    node.api.put("/v1/kv/top/a", "x")
    whole, part = Token(node, READ % "app/").secret, Token(node, READ % "app/" + DENY % "app/unused/").secret

    def found(secret: str, prefix: str) -> tuple[int, bool]:
        response = ask(node, secret, f"/v1/kv/{prefix}?{query}&wait=1ms")
        return response.status_code, HEADER in response.headers

    assert [found(whole, "app/"), found(part, "app/"), found(part, "app/none/")] == [(200, False), (200, True), (404, False)]
    assert found(whole, "top/") == found(whole, "missing/") == (404, True)


def test_a_transaction_says_if_its_reads_may_hide(node: Deployment, names: dict[str, str]) -> None:
    secret = Token(node, 'key_prefix "own/" { policy = "write" }').secret
    for write in ([], [{"KV": {"Verb": "set", "Key": "own/a"}}]):
        for verb, key, hides in (("get-tree", "own/", False), ("get-tree", "app/", True), ("get", "app/a", True)):
            response = ask(node, secret, "/v1/txn", [*write, {"KV": {"Verb": verb, "Key": key}}], method="PUT")
            assert (response.status_code, HEADER in response.headers) == (200, hides), (write, verb, key)


def test_lists_and_watches_say_so_over_grpc(node: Deployment, names: dict[str, str]) -> None:
    with grpc.insecure_channel(node.grpc_address) as channel:
        keys, catalog = keys_pb2_grpc.KeyValueServiceStub(channel), catalog_pb2_grpc.CatalogServiceStub(channel)
        agent, gossip = agent_pb2_grpc.AgentServiceStub(channel), gossip_pb2_grpc.GossipServiceStub(channel)
        queries = queries_pb2_grpc.QueryServiceStub(channel)
        tree = {"operations": [{"key": {"verb": "KEY_VERB_GET_TREE", "key": b"app/"}}]}
        calls = [
            (keys.ListKeyValues, keys_pb2.ListKeyValuesRequest(prefix=b"app/")),
            (keys.WatchKeys, keys_pb2.WatchKeysRequest(key=b"app/", with_prefix=True)),
            (keys.ListKeyVersions, keys_pb2.ListKeyVersionsRequest(key=b"app/", with_prefix=True)),
            (keys.Transact, keys_pb2.TransactRequest(transaction=tree)),
            (keys.StreamTransaction, keys_pb2.StreamTransactionRequest(transaction=tree)),
            (catalog.ListNodes, catalog_pb2.ListNodesRequest()),
            (catalog.ListServices, catalog_pb2.ListServicesRequest()),
            (catalog.ListServiceInstances, catalog_pb2.ListServiceInstancesRequest(service="web")),
            (catalog.WatchServiceInstances, catalog_pb2.WatchServiceInstancesRequest(service="web")),
            (catalog.ListNodeServices, catalog_pb2.ListNodeServicesRequest(node=names["node"])),
            (catalog.ListChecks, catalog_pb2.ListChecksRequest(service="web")),
            (catalog.ListInventory, catalog_pb2.ListInventoryRequest()),
            (catalog.ListNodeCoordinates, catalog_pb2.ListNodeCoordinatesRequest()),
            (sessions_pb2_grpc.SessionServiceStub(channel).ListSessions, sessions_pb2.ListSessionsRequest()),
            (queries.ListQueries, queries_pb2.ListQueriesRequest()),
            (queries.ExecuteQuery, queries_pb2.ExecuteQueryRequest(query="near")),
            (event_pb2_grpc.EventServiceStub(channel).WatchEvents, event_pb2.WatchEventsRequest()),
            (agent.ListLocalServices, agent_pb2.ListLocalServicesRequest()),
            (agent.ListLocalChecks, agent_pb2.ListLocalChecksRequest()),
            (agent.ListRefusedEntries, agent_pb2.ListRefusedEntriesRequest()),
            (gossip.ListMembers, gossip_pb2.ListMembersRequest()),
            (gossip.ListCoordinates, gossip_pb2.ListCoordinatesRequest()),
        ]
        for secret, hides in ((ROOT, False), (Token(node, READ % "other/").secret, True)):
            for call, request in calls:
                response = call(request, metadata=[("x-consul-token", secret)], timeout=10)
                first = next(response) if isinstance(response, Iterator) else response
                assert getattr(first, "meta", first).may_hide is hides, type(request)


def test_a_watch_of_an_empty_list_learns_of_a_lost_right(node: Deployment) -> None:
    token = Token(node, 'node_prefix "" { policy = "read" } service "rare" { policy = "read" }')
    with grpc.insecure_channel(node.grpc_address) as channel:
        request, stub = catalog_pb2.WatchServiceInstancesRequest(service="rare"), catalog_pb2_grpc.CatalogServiceStub(channel)
        watch = stub.WatchServiceInstances(request, metadata=[("x-consul-token", token.secret)], timeout=30)
        assert not next(watch).meta.may_hide
        token.change(READ % "other/")
        assert next(watch).meta.may_hide


def warnings(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [record.getMessage() for record in caplog.records if record.name == "rostra.client"]


def test_the_client_warns_once_and_raises_only_if_asked(node: Deployment, names: dict[str, str], caplog: pytest.LogCaptureFixture) -> None:
    with sync.Client(node.http_address, token=Token(node, READ % "other/").secret) as client:
        for _ in range(3):
            assert (client.keys.settings("app"), client.keys.list("app/"), client.keys.settings("other", strict=True)) == ({}, (), {})
        with pytest.raises(Forbidden, match="settings under app/"):
            client.keys.settings("app", strict=True)
    assert warnings(caplog) == [
        'settings under app/: none were found, and all may be hidden: the token needs key_prefix "app/" { policy = "read" }',
        "GET /v1/kv/app/: results may be hidden: the token may not read all of them",
    ]


def test_settings_outlast_a_lost_right_but_not_a_deletion(node: Deployment, caplog: pytest.LogCaptureFixture) -> None:
    token = Token(node, READ % "orders/")
    with sync.Client(node.http_address, token=ROOT) as root, sync.Client(node.http_address, token=token.secret) as client:

        def become(values: dict[str, str], *, is_old: bool) -> None:
            eventually(lambda: ((now := client.keys.settings("orders")), now.is_old) == (values, is_old), 20, f"the settings are {values}")

        for name in ("currency", "size", "tax"):
            root.keys.put(f"orders/{name}", "1")
        become({"currency": "1", "size": "1", "tax": "1"}, is_old=False)
        token.change(READ % "orders/" + DENY % "orders/currency")
        root.keys.delete("orders/tax")
        root.keys.put("orders/size", "2")
        become({"currency": "1", "size": "2"}, is_old=True)
        token.change(READ % "other/")
        eventually(lambda: len(warnings(caplog)) == 2, 20, "the second loss is logged")
        become({"currency": "1", "size": "2"}, is_old=True)
        root.keys.delete_all("orders/")
        token.change(READ % "orders/")
        become({}, is_old=False)
    assert warnings(caplog) == ["settings under orders/: the token can no longer read 1 of them; using their last known values"] * 2


def test_a_refused_key_name_does_not_reveal_a_hidden_key(node: Deployment) -> None:
    token = token_with(node, "keys", 'key_prefix "app/" { policy = "write" } key "app/secret" { policy = "deny" }')
    for key, status in (("secret", 200), ("open", 400)):
        node.api.put(f"/v1/kv/app/{key}", "1").raise_for_status()
        assert ask(node, token, f"/v1/kv/app//{key}", method="DELETE").status_code == status
