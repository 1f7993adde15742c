"""ConsoleService of real agents: what is wrong, since when, and only what a token may see."""

import time

import grpc
import pytest

from rostra.v1 import console_pb2, console_pb2_grpc
from rostra.v1.common_pb2 import ReadOptions
from tests.support.waiting import eventually

from .conftest import Start
from .harness.deployment import Deployment

pytestmark = pytest.mark.process

LIMIT_S = 30.0
ROOT = "secret of the management token"
GUARDED = f'acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{ROOT}" agent = "{ROOT}" dns = "{ROOT}" }} }}'
SHOWN = 'service "api" { policy = "read" } node_prefix "" { policy = "read" }'
Services = console_pb2.ListServiceHealthRequest


def register(node: Deployment, name: str) -> None:
    """A service whose check is critical until somebody says that it passes."""
    body = {"Name": name, "Port": 80, "Tags": ["eu"], "Check": {"CheckID": f"{name}-ttl", "TTL": "1h"}}
    assert node.api.put("/v1/agent/service/register", body).status_code == 200


def test_a_waiting_list_says_at_once_that_a_service_is_well_and_since_when(node: Deployment) -> None:
    with grpc.insecure_channel(node.grpc_address) as channel:
        console = console_pb2_grpc.ConsoleServiceStub(channel)

        def services(index: int = 0) -> console_pb2.ListServiceHealthResponse:
            read = ReadOptions(wait_index=index, wait_ms=20_000)
            return console.ListServiceHealth(Services(window={"query": "web"}, read=read), timeout=LIMIT_S)

        before_ms = time.time() * 1000
        register(node, "web")
        eventually(lambda: services().rows, 10.0, "the service is in the catalog")
        found = services()
        assert (found.rows[0].state, found.rows[0].instances.critical) == (console_pb2.HEALTH_STATE_CRITICAL, 1)
        assert before_ms - 1000 < found.rows[0].since_ms <= found.summary.now_ms
        (problem,) = console.GetOverview(console_pb2.GetOverviewRequest(), timeout=LIMIT_S).problems
        assert (problem.service, problem.usable, problem.instances) == ("web", 0, 1)
        assert node.api.put("/v1/agent/check/pass/web-ttl").status_code == 200
        while found.rows[0].state != console_pb2.HEALTH_STATE_PASSING:
            found = services(found.summary.meta.index)
        (instance,) = console.ListInstances(console_pb2.ListInstancesRequest(service="web"), timeout=LIMIT_S).rows
        assert [(check.id, check.type, check.of_node) for check in instance.checks] == [("serfHealth", "", True), ("web-ttl", "ttl", False)]
        assert node.api.put("/v1/agent/service/deregister/web").status_code == 200


def test_a_token_sees_and_counts_only_its_service(start_dev: Start) -> None:
    node = start_dev(f"-hcl={GUARDED}", token=ROOT)
    for name in ("web", "api"):
        register(node, name)
    policy = node.api.put("/v1/acl/policy", {"Name": "shown", "Rules": SHOWN}).json()
    secret = node.api.put("/v1/acl/token", {"Policies": [{"ID": policy["ID"]}]}).json()["SecretID"]
    with grpc.insecure_channel(node.grpc_address) as channel:
        console = console_pb2_grpc.ConsoleServiceStub(channel)

        def names(token: str) -> tuple[list[str], int]:
            found = console.ListServiceHealth(Services(), timeout=LIMIT_S, metadata=[("x-consul-token", token)])
            return [row.name for row in found.rows], found.summary.total

        eventually(
            lambda: names(ROOT) == (["web", "api", "consul"], 3) or names(ROOT) == (["api", "web", "consul"], 3), 10.0, "both are there"
        )
        assert names(secret) == (["api"], 1)
        assert names("") == ([], 0)
