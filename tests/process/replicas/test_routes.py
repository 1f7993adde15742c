"""What a replica answers, with one open server."""

import http.client
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import grpc
import pytest

from rostra.standard.health_pb2 import HealthCheckRequest, HealthCheckResponse
from rostra.v1 import agent_pb2, agent_pb2_grpc, gossip_pb2, gossip_pb2_grpc
from tests.process.harness.deployment import TRUSTING, Deployment, dev_agent
from tests.process.harness.http import index_of
from tests.process.harness.replicas import Replica
from tests.support.ports import Ports
from tests.support.waiting import eventually

pytestmark = pytest.mark.ci


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    server = dev_agent(tmp_path_factory.mktemp("server"), TRUSTING)
    try:
        server.start()
        yield server
    finally:
        server.stop()


@pytest.fixture(scope="module")
def replica(server, tmp_path_factory):
    replica = Replica(tmp_path_factory.mktemp("replica"), f"localhost:{server.ports.server}")
    try:
        replica.start()
        yield replica
    finally:
        replica.stop()


def serves(replica):
    with grpc.insecure_channel(replica.grpc_address) as channel:
        check = channel.unary_unary("/grpc.health.v1.Health/Check", HealthCheckRequest.SerializeToString, HealthCheckResponse.FromString)
        return check(HealthCheckRequest(), timeout=20).status == HealthCheckResponse.SERVING


def test_it_answers_like_its_server_and_is_neither_node_nor_member(server, replica):
    for path in ("status/leader", "status/peers", "catalog/services", "catalog/datacenters"):
        assert replica.api.get(f"/v1/{path}").json() == server.api.get(f"/v1/{path}").json()
    for path, field in (("catalog/nodes?near=_agent", "Node"), ("coordinate/nodes", "Node"), ("agent/members", "Name")):
        assert [each[field] for each in replica.api.get(f"/v1/{path}").json()] == ["solo"]
    assert replica.dns.addresses("solo.node.consul") == ["127.0.0.1"]
    assert [path for path in replica.directory.rglob("*") if path.is_file()] == []


def test_it_describes_itself(replica):
    own = replica.api.get("/v1/agent/self").json()
    assert own["Config"]["NodeName"].startswith("edge-")
    assert (own["Member"]["Name"], own["Member"]["Tags"]["dc"]) == (own["Config"]["NodeName"], "dc1")
    assert own["Member"]["Addr"]


def test_a_session_without_a_node_uses_the_virtual_node(replica):
    session = replica.api.put("/v1/session/create").json()["ID"]
    assert replica.api.get(f"/v1/session/info/{session}").json()[0]["Node"] == "agentless"
    replica.api.deregister("agentless")


def test_commands_work_through_it(replica):
    assert "solo" in replica.cli("members")
    assert "held" in replica.cli("lock", "jobs/one", "echo held")
    assert "Saved" in replica.cli("snapshot", "save", str(replica.directory.parent / "replica.snap"))
    eventually(lambda: "is well" in replica.cli("status"), 20)
    assert "disk" not in [each["subject"] for each in replica.api.get("/v1/console/status").json()["verdicts"]]


@pytest.mark.parametrize(
    "route",
    [
        "GET agent/host",
        "GET agent/monitor",
        "GET event/list",
        "GET operator/keyring",
        "PUT agent/check/register",
        "PUT agent/maintenance?enable=true",
        "PUT agent/join/127.0.0.1",
        "PUT agent/force-leave/solo",
        "PUT agent/leave",
        "PUT agent/reload",
    ],
)
def test_routes_of_a_node_advise_an_agent(replica, route):
    method, path = route.split()
    response = replica.api.ask(method, f"/v1/{path}", {"Name": "web", "TTL": "1h"} if "register" in path else None)
    assert (response.status_code, "to an agent" in response.text) == (501, True), response.text


def test_the_grpc_port_has_the_same_answers(replica):
    assert serves(replica)
    with grpc.insecure_channel(replica.grpc_address) as channel:
        gossip, agent = gossip_pb2_grpc.GossipServiceStub(channel), agent_pb2_grpc.AgentServiceStub(channel)
        assert [each.name for each in gossip.ListMembers(gossip_pb2.ListMembersRequest(), timeout=20).members] == ["solo"]
        assert agent.GetSelf(agent_pb2.GetSelfRequest(), timeout=20).node.name.startswith("edge-")
        with pytest.raises(grpc.RpcError, match=r"(?s)UNIMPLEMENTED.*to an agent"):
            agent.GetHost(agent_pb2.GetHostRequest(), timeout=20)


def test_a_balancer_may_open_more_connections_than_one_client_of_an_agent(replica):
    with ExitStack() as connections:
        for _ in range(220):
            connection = connections.enter_context(closing(http.client.HTTPConnection(replica.http_address, timeout=20)))
            connection.request("GET", "/v1/status/leader")
            assert connection.getresponse().status == 200


def test_it_reads_and_writes_in_another_datacenter(server, replica, owned, tmp_path):
    far = owned(dev_agent(tmp_path, TRUSTING, "-datacenter=far", f"-retry-join-wan=127.0.0.1:{server.ports.serf_wan}", node="there"))
    far.start()
    eventually(lambda: replica.dns.addresses("there.node.far.consul") == ["127.0.0.1"], 20, "the other datacenter is known")
    assert replica.api.put("/v1/kv/sent?dc=far", 1).json() is True
    assert far.api.get("/v1/kv/sent?raw").text == replica.api.get("/v1/kv/sent?raw&dc=far").text == "1"


def test_a_gateway_starts_with_only_a_catalog(server, owned, tmp_path):
    ports = Ports.free()
    command = ["gateway", f"-catalog=127.0.0.1:{server.ports.server}", *ports.flags("http", "grpc")]
    gateway = owned(Deployment(tmp_path, "", ports, {"gateway": command}))
    gateway.bring_back("gateway")
    for path in ("catalog/nodes", "agent/members"):
        assert "solo" in gateway.api.get(f"/v1/{path}").text
    assert gateway.api.get("/v1/agent/self").json()["Member"]["Addr"]
    assert gateway.api.get("/v1/agent/services").json() == {}


def test_after_sigterm_it_is_unready_and_still_answers(server, owned, tmp_path):
    replica = owned(Replica(tmp_path, [server], '-hcl=performance { leave_drain_time = "10m" }'))
    replica.start()
    replica.only.send(signal.SIGTERM)
    replica.only.wait_for_line("draining")
    assert not replica.is_ready("replica")
    assert not serves(replica)
    response = replica.api.put("/v1/kv/late", 1)
    assert (response.json(), response.headers["Connection"]) == (True, "close")
    assert replica.dns.addresses("solo.node.consul") == ["127.0.0.1"]


def test_a_blocking_query_gets_an_answer_when_the_replica_ends(server, owned, tmp_path):
    replica = owned(Replica(tmp_path, [server], '-hcl=performance { leave_drain_time = "10ms" }', roles="gateway"))
    replica.start()
    index = index_of(replica.api.get("/v1/health/service/none"))
    with ThreadPoolExecutor() as pool:
        blocked = pool.submit(replica.api.get, f"/v1/health/service/none?index={index}", within_s=30)
        eventually(lambda: replica.api.get("/v1/agent/self").json()["Stats"]["gateway"]["blocked_queries"] == "1", 10, "it blocks")
        replica.only.send(signal.SIGTERM)
        assert blocked.result().status_code == 200
    assert replica.only.wait() == 0


def test_it_exits_if_the_servers_are_of_another_datacenter(server, owned, tmp_path):
    process = owned(Replica(tmp_path, [server], "-datacenter=east", roles="dns")).start_one("replica")
    assert process.wait() == 1
    assert "-datacenter=dc1" in process.output
