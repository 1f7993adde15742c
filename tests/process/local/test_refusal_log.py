"""Registrations and heartbeats that ACLs or a replica refuse are in the log at its default level, over HTTP and gRPC."""

from contextlib import ExitStack

import grpc
import pytest

from rostra.v1 import agent_pb2, agent_pb2_grpc, catalog_pb2, catalog_pb2_grpc
from tests.support.waiting import eventually

from ..harness.deployment import durable_agent, six_processes
from ..harness.replicas import Replica

pytestmark = pytest.mark.process

TOKEN = "0b5c1f0e-6a3d-4c59-9d0a-2f6d3c7e8a41"
TOKENS = " ".join(f'{kind} = "{TOKEN}"' for kind in ("initial_management", "agent", "dns"))
ACLS = f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ {TOKENS} }} }}'
ANONYMOUS = {"X-Consul-Token": ""}


@pytest.fixture(scope="module", params=["agent", "six processes", "replica"])
def gateway(request, tmp_path_factory):
    directory = tmp_path_factory.mktemp("refusals")
    deployments = [(six_processes if request.param == "six processes" else durable_agent)(directory / "server", ACLS)]
    if request.param == "replica":
        deployments.append(Replica(directory / "replica", deployments, ACLS))
    with ExitStack() as started:
        for deployment in deployments:
            started.callback(deployment.stop)
            deployment.api.act_for(TOKEN)
            deployment.start()
        yield deployments[-1]


def logged(gateway, start):
    """Returns the rest of the one warning that starts with this text."""
    [rest] = eventually(lambda: [line.partition(start)[2] for line in gateway.output.splitlines() if start in line], 20, start)
    return rest


def test_http(gateway):
    service = {"ID": "web-1", "Name": "web", "Address": "10.0.0.1", "Check": {"TTL": "1h"}}
    for _ in range(3):
        assert gateway.api.ask("PUT", "/v1/agent/service/register", service, headers=ANONYMOUS).status_code == 403
    gateway.api.put("/v1/agent/service/register", service).raise_for_status()
    assert gateway.api.ask("PUT", "/v1/agent/check/pass/service:web-1", headers={"X-Consul-Token": "unknown-secret"}).status_code == 403
    assert "ACL not found" in logged(gateway, "heartbeat refused: check=service:web-1 from=127.0.0.1 status=403")
    assert "lacks permission 'service:write'" in logged(gateway, "registration refused: service=web-1 from=127.0.0.1 status=403")
    assert "unknown-secret" not in gateway.output


def test_grpc(gateway):
    long_service = {"id": "db-2", "name": "db", "address": "10.0.0.1", "tags": ["x" * 100] * 500}
    with grpc.insecure_channel(gateway.grpc_address) as channel:
        agent, catalog = agent_pb2_grpc.AgentServiceStub(channel), catalog_pb2_grpc.CatalogServiceStub(channel)
        undecodable = channel.unary_unary("/rostra.v1.AgentService/RegisterService")
        calls = [
            (agent.RegisterService, agent_pb2.RegisterServiceRequest(service={"name": "db", "address": "10.0.0.1"}), "service=db "),
            (agent.RegisterService, agent_pb2.RegisterServiceRequest(service=long_service), "service=db-2 "),
            (agent.RegisterCheck, agent_pb2.RegisterCheckRequest(check={"name": "disk"}), "check=disk "),
            (agent.UpdateTtl, agent_pb2.UpdateTtlRequest(check_id="absent"), "check=absent "),
            (catalog.Register, catalog_pb2.RegisterRequest(registration={"node": {"name": "n9", "address": "10.0.0.9"}}), "node=n9 "),
            (undecodable, b"\xff", ""),
        ]
        for method, request, ids in calls:
            with pytest.raises(grpc.RpcError) as raised:
                method(request, timeout=60)
            escaped = raised.value.details().replace('"', r"\"")
            assert escaped in logged(gateway, f" refused: {ids}from=127.0.0.1 status={raised.value.code().name} ")
