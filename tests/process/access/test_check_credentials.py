"""Only the tokens that manage an external node see the credentials in its checks, on every route and stream."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

import grpc
import pytest

from rostra.v1 import catalog_pb2, catalog_pb2_grpc
from tests.support.waiting import eventually

from ..harness.deployment import Deployment, durable_agent, six_processes
from ..harness.http import index_of
from ..replicas.tokens import ROOT, acl, token_with
from .guarded import FIND, ask

pytestmark = [pytest.mark.process, pytest.mark.timeout(120)]

SECRET: Final = "s3cret"
URL: Final = f"http://user:{SECRET}@127.0.0.1:1/health?key={SECRET}&{SECRET}"
DEFINITION: Final = {"HTTP": URL, "Header": {"Authorization": [SECRET], "Host": ["db.example"]}, "Body": SECRET, "Interval": "1h"}
RUNNER: Final = 'service "rostra-external-checks" { policy = "write" }'
RULES: Final = {
    "prefix": f'{FIND} node_prefix "ext-" {{ policy = "write" }}',
    "reader": FIND,
    "runner-of-one": f'{FIND} {RUNNER} node "ext-db" {{ policy = "write" }}',
    "narrow": 'node_prefix "ext-" { policy = "read" } service "db" { policy = "read" }',
    "other-prefix": f'{FIND} node_prefix "dmz-" {{ policy = "write" }}',
    "agent": f'{FIND} node "kept" {{ policy = "write" }}',
}
MANAGERS: Final = {"root", "prefix", "runner-of-one"}
LISTS: Final = ("health/service/db?", "health/checks/db?", "health/node/ext-db?", "health/state/any?", "health/state/critical?")


def register(node: Deployment, definition: Any = DEFINITION, status: str = "critical") -> Any:
    """The output is the one that consul-esm writes."""
    check = {"Name": "http", "ServiceID": "db", "Definition": definition, "Status": status, "Output": f"HTTP GET {URL}: 500"}
    return node.api.put("/v1/catalog/register", {"Node": "ext-db", "Address": "127.0.0.1", "Service": {"Service": "db"}, "Check": check})


@pytest.fixture(scope="module", params=["one process", "six processes"])
def node(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    deploy = durable_agent if request.param == "one process" else six_processes
    node = deploy(tmp_path_factory.mktemp("credentials"), acl(initial_management=ROOT, agent=ROOT, dns=ROOT))
    node.api.act_for(ROOT)
    try:
        node.start(60)
        eventually(lambda: register(node, status="passing").status_code == 200, 30, "the check is registered")
        register(node).raise_for_status()
        yield node
    finally:
        node.stop()


@pytest.fixture(scope="module")
def tokens(node: Deployment) -> dict[str, str]:
    return {"root": ROOT, **{name: token_with(node, name, rules) for name, rules in RULES.items()}}


def revealing(responses: dict[str, Any]) -> set[str]:
    """Returns the names of the tokens whose response has the secret. Each response must show the check."""
    assert [name for name, response in responses.items() if "127.0.0.1:1/health" not in str(response)] == [], responses
    return {name for name, response in responses.items() if SECRET in str(response)}


@pytest.mark.parametrize("options", ["", "stale", "cached", "index=1"])
@pytest.mark.parametrize("path", LISTS)
def test_http_lists(node: Deployment, tokens: dict[str, str], path: str, options: str) -> None:
    for _ in range(3):  # a repeated read comes from a view or a cache
        assert revealing({name: ask(node, token, f"/v1/{path}{options}").text for name, token in tokens.items()}) == MANAGERS


def test_a_blocking_query_gets_a_masked_change(node: Deployment, tokens: dict[str, str]) -> None:
    """The tokens share one publisher while the check has no credentials."""
    register(node, {"TCP": "127.0.0.1:1", "Interval": "1h"}).raise_for_status()
    indexes = {name: index_of(ask(node, token, "/v1/health/service/db?index=1")) for name, token in tokens.items()}
    with ThreadPoolExecutor(len(tokens)) as pool:
        waiting = {name: pool.submit(ask, node, token, f"/v1/health/service/db?index={indexes[name]}") for name, token in tokens.items()}
        register(node).raise_for_status()
        assert revealing({name: each.result().text for name, each in waiting.items()}) == MANAGERS


def test_a_filter_cannot_probe_the_output(node: Deployment, tokens: dict[str, str]) -> None:
    for path, field in (("health/state/any", "Output"), ("health/service/db", "Checks.Output")):
        found = {name: ask(node, token, f'/v1/{path}?filter={field} matches "{SECRET}"').json() for name, token in tokens.items()}
        assert {name for name, records in found.items() if records} == MANAGERS


def test_a_transaction(node: Deployment, tokens: dict[str, str]) -> None:
    body = [{"Check": {"Verb": "get", "Check": {"Node": "ext-db", "CheckID": "http"}}}]
    assert revealing({name: ask(node, token, "/v1/txn", body, method="PUT").text for name, token in tokens.items()}) == MANAGERS


@pytest.mark.parametrize("port", ["grpc", "server"])
def test_grpc(node: Deployment, tokens: dict[str, str], port: str) -> None:
    with grpc.insecure_channel(f"127.0.0.1:{getattr(node.ports, port)}") as channel:
        stub = catalog_pb2_grpc.CatalogServiceStub(channel)

        def watch(request: Any, **options: Any) -> Any:
            return next(stub.WatchServiceInstances(request, **options))

        for method, request in (
            (stub.ListServiceInstances, catalog_pb2.ListServiceInstancesRequest(service="db")),
            (stub.ListChecks, catalog_pb2.ListChecksRequest(state=catalog_pb2.HEALTH_STATUS_CRITICAL)),
            (stub.ListChecks, catalog_pb2.ListChecksRequest(service="db")),
            (stub.ListNodeServices, catalog_pb2.ListNodeServicesRequest(node="ext-db")),
            (watch, catalog_pb2.WatchServiceInstancesRequest(service="db")),
        ):
            for _ in range(4):
                responses = {name: method(request, metadata=[("x-consul-token", token)], timeout=30) for name, token in tokens.items()}
                assert revealing(responses) == MANAGERS, type(request)


def test_the_console_and_prepared_queries_mask_them_for_every_token(node: Deployment, tokens: dict[str, str]) -> None:
    query = {"Name": "db", "Token": tokens["prefix"], "Service": {"Service": "db", "IgnoreCheckIDs": ["http"]}}
    created = node.api.ask("POST", "/v1/query", query)
    assert created.status_code == 200, created.text
    for path in (f"query/{created.json()['ID']}/execute", "console/instances?service=db", "console/now", "console/changes"):
        assert revealing({name: ask(node, token, f"/v1/{path}").text for name, token in tokens.items()}) == set(), path


def test_a_masked_check_cannot_be_written_back(node: Deployment, tokens: dict[str, str]) -> None:
    (check,) = ask(node, tokens["reader"], "/v1/health/checks/db").json()
    assert check["Definition"]["Header"] == {"Authorization": ["<hidden>"], "Host": ["db.example"]}
    for response in (register(node, check["Definition"]), node.api.put("/v1/txn", [{"Check": {"Verb": "cas", "Check": check}}])):
        assert (response.status_code >= 400, "in place of a credential" in response.text) == (True, True)
    assert node.api.get("/v1/health/checks/db").json()[0]["Definition"]["HTTP"] == URL
