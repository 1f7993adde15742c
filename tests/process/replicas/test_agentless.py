"""An application registers, sends heartbeats and creates sessions through a replica. The server's roles run in separate processes."""

import http.client
import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import grpc
import pytest

from rostra.v1 import agent_pb2, agent_pb2_grpc, catalog_pb2, sessions_pb2, sessions_pb2_grpc
from tests.process.harness.deployment import six_processes
from tests.process.harness.replicas import Replica
from tests.support.waiting import eventually

pytestmark = pytest.mark.ci

REGISTER = "/v1/agent/service/register"


@pytest.fixture(scope="module")
def replica(tmp_path_factory):
    server = six_processes(tmp_path_factory.mktemp("server"))
    replica = Replica(tmp_path_factory.mktemp("replica"), [server], '-hcl=agentless { client_address = "X-Forwarded-For" }')
    with ExitStack() as stack:
        for each in (server, replica):
            stack.callback(each.stop)
            each.start()
        yield replica


def put(replica, client, path, body=None):
    return replica.api.ask("PUT", path, body, headers={"X-Forwarded-For": client})


def test_two_hosts_use_the_same_id(replica):
    for client in ("10.0.0.1", "10.0.0.2"):
        assert put(replica, client, REGISTER, {"Name": "web", "Port": 80, "Check": {"TTL": "1h"}}).text == ""
        assert put(replica, client, "/v1/agent/check/pass/service:web").text == ""
    eventually(lambda: sorted(replica.dns.addresses("web.service.consul")) == ["10.0.0.1", "10.0.0.2"], 20, "both are in DNS")
    put(replica, "10.0.0.1", "/v1/agent/check/pass/service:web?note=busy")
    assert replica.api.get("/v1/agent/checks", headers={"X-Forwarded-For": "10.0.0.1"}).json()["service:web"]["Output"] == "busy"
    put(replica, "10.0.0.1", "/v1/agent/service/maintenance/web?enable=true")
    assert replica.api.get("/v1/agent/health/service/name/web", headers={"X-Forwarded-For": "10.0.0.1"}).status_code == 503
    put(replica, "10.0.0.1", "/v1/agent/service/deregister/web")
    assert [each["Node"] for each in replica.api.get("/v1/catalog/service/web").json()] == ["agentless-10-0-0-2"]
    assert put(replica, "10.0.0.1", "/v1/agent/check/pass/service:web").text == 'CheckID "service:web" does not have associated TTL'


@pytest.mark.parametrize("kind", ["service", "check"])
def test_the_deregistration_of_an_unknown_id_is_logged(replica, kind):
    assert put(replica, "10.0.0.9", f"/v1/agent/{kind}/deregister/elsewhere").status_code == 200
    eventually(lambda: f"not registered on this node: {kind}=elsewhere" in replica.output, 20, "the warning")


def test_errors_name_the_setting(replica):
    service = {"Name": "db", "Address": "10.0.0.1", "Check": {"TTL": "1h", "Status": "passing"}}
    assert replica.api.put(REGISTER, service).status_code == 200
    responses = [replica.api.put(REGISTER, service | {"Address": each}) for each in ("", "10.0.0.2")]
    responses.append(put(replica, "unknown", REGISTER, service))
    assert [each.status_code for each in responses] == [400, 409, 400]
    assert all("agentless.client_address" in each.text for each in responses)
    assert replica.api.put("/v1/agent/check/register", {"Name": "disk", "TTL": "1h"}).status_code == 501


def test_the_last_header_line_selects_the_node(replica):
    with closing(http.client.HTTPConnection(replica.http_address, timeout=20)) as connection:
        connection.putrequest("PUT", "/v1/session/create")
        connection.putheader("X-Forwarded-For", "10.9.9.9")
        connection.putheader("X-Forwarded-For", "10.8.8.8, 10.0.0.3")
        connection.endheaders()
        session = json.load(connection.getresponse())["ID"]
    assert replica.api.get(f"/v1/session/info/{session}").json()[0]["Node"] == "agentless-10-0-0-3"


def test_a_session_that_the_virtual_node_cannot_take_goes_to_a_server(replica):
    response = replica.api.put("/v1/session/create", {"NodeChecks": ["missing"]})
    assert (response.status_code, response.text) == (500, "Missing check 'missing' registration")
    replica.only.wait_for_line("session cannot use a virtual node")


def test_a_hash_query_returns_when_the_service_changes(replica):
    service = {"Name": "cache", "Address": "10.0.0.1"}
    replica.api.put(REGISTER, service)
    known = replica.api.get("/v1/agent/service/cache").json()["ContentHash"]
    with ThreadPoolExecutor() as pool:
        blocked = pool.submit(replica.api.get, f"/v1/agent/service/cache?hash={known}", within_s=30)
        eventually(lambda: replica.api.get("/v1/agent/self").json()["Stats"]["gateway"]["blocked_queries"] == "1", 10, "it blocks")
        replica.api.put(REGISTER, service | {"Port": 81})
        assert blocked.result().json()["Port"] == 81


def test_grpc_with_an_ipv6_client(replica):
    options = {"timeout": 20, "metadata": (("x-forwarded-for", "fd00::7"),)}
    with grpc.insecure_channel(replica.grpc_address) as channel:
        agent, sessions = agent_pb2_grpc.AgentServiceStub(channel), sessions_pb2_grpc.SessionServiceStub(channel)
        request = agent_pb2.RegisterServiceRequest(service={"name": "api"}, checks=[{"definition": {"ttl_ms": 600_000}}])
        (check_id,) = agent.RegisterService(request, **options).check_ids
        agent.UpdateTtl(agent_pb2.UpdateTtlRequest(check_id=check_id, status=catalog_pb2.HEALTH_STATUS_PASSING), **options)
        virtual = sessions.CreateSession(sessions_pb2.CreateSessionRequest(), **options).id
        named = sessions.CreateSession(sessions_pb2.CreateSessionRequest(session={"node": "split"}), **options).id
    (instance,) = replica.api.get("/v1/health/service/api?passing").json()
    assert instance["Node"]["Address"] == "fd00::7"
    assert [replica.api.get(f"/v1/session/info/{each}").json()[0]["Node"] for each in (virtual, named)] == [
        instance["Node"]["Node"],
        "split",
    ]
