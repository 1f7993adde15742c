"""Virtual nodes with a failing leader, etcd, and access control."""

import grpc
import pytest

from rostra.v1.common_pb2 import GATEWAY_PRESENCE_CONNECTED
from rostra.v1.console_pb2 import CountUnrunChecksRequest, ListInstancesRequest
from rostra.v1.console_pb2_grpc import ConsoleServiceStub
from tests.process.etcd.cluster import on_etcd
from tests.process.harness import etcd
from tests.process.harness.defaults import SOON_S
from tests.process.harness.deployment import Deployment, dev_agent
from tests.process.harness.machines import servers_in, started
from tests.process.harness.replicas import Replica
from tests.support.ports import Ports
from tests.support.waiting import eventually

from .tokens import ROOT, acl, token_with

REGISTER = "/v1/agent/service/register"
HEARTBEAT = "/v1/agent/check/pass/service:web"


def web(ttl="1h"):
    return {"Name": "web", "Address": "10.0.0.1", "Check": {"TTL": ttl, "Status": "passing"}}


def node_of_new_session(replica):
    session = replica.api.put("/v1/session/create").json()["ID"]
    return replica.api.get(f"/v1/session/info/{session}").json()[0]["Node"]


def test_a_follower_forwards_and_a_session_outlives_the_leader(owned, tmp_path):
    with started(servers_in(tmp_path, network="127.60.72")) as servers:
        servers.wait_for_voters(3)
        leader = servers.wait_for_leader()
        follower = next(each for each in servers.machines if each is not leader)
        ports = Ports.free()
        command = ["gateway", f"-catalog={follower.host}:{follower.ports.server}", *ports.flags("http", "grpc")]
        gateway = owned(Deployment(tmp_path / "gateway", "", ports, {"gateway": command}))
        gateway.bring_back("gateway")
        api = gateway.api
        eventually(lambda: api.put(REGISTER, web(), within_s=20).status_code == 200, 30, "it registers")
        assert api.put(f"{HEARTBEAT}?note=busy").text == ""
        assert api.get("/v1/agent/checks").json()["service:web"]["Output"] == "busy"
        session = api.put("/v1/session/create", {"TTL": "1h"}).json()["ID"]
        leader.kill()
        eventually(lambda: api.put(HEARTBEAT, within_s=20).status_code == 200, 30, "the new leader takes heartbeats")
        assert api.put(f"/v1/session/renew/{session}").json()[0]["Node"] == "agentless"


@pytest.mark.interop
def test_a_check_expires_on_etcd(owned, tmp_path):
    with etcd.started(etcd.Etcd(tmp_path)) as cluster, started(on_etcd(tmp_path, cluster, count=1)) as servers:
        (server,) = servers.machines
        replica = owned(Replica(tmp_path / "replica", f"{server.host}:{server.ports.server}"))
        replica.start()
        assert replica.api.put(REGISTER, web("200ms")).text == ""
        eventually(lambda: "TTL expired" in replica.api.get("/v1/health/checks/web").text, 30, "it expires")


def test_an_older_token_keeps_its_sessions_and_writes_are_audited(owned, tmp_path):
    file = tmp_path / "audit.json"
    audit = f'-hcl=audit {{ enabled = true sink "file" {{ path = "{file}" }} }}'
    server = owned(dev_agent(tmp_path / "server", acl(initial_management=ROOT, agent=ROOT, dns=ROOT), audit, token=ROOT))
    server.start()
    replica = owned(Replica(tmp_path / "replica", [server], acl(agent=ROOT), '-hcl=agentless { client_address = "peer" }', roles="gateway"))
    replica.start()
    assert replica.api.put("/v1/session/create").status_code == 403
    replica.api.act_for(token_with(server, "old", 'session "solo" { policy = "write" }'))
    assert node_of_new_session(replica) == "solo"
    assert replica.api.put(REGISTER, web()).status_code == 403
    replica.api.act_for(token_with(server, "new", 'session_prefix "agentless" { policy = "write" } service "web" { policy = "write" }'))
    assert replica.api.put(REGISTER, web()).text == replica.api.put(HEARTBEAT).text == ""
    assert node_of_new_session(replica) == "agentless-127-0-0-1"

    def lines():
        return [line for line in file.read_text().splitlines() if "agentless-127-0-0-1" in line]

    eventually(lambda: '"session"' in "".join(lines()), 20, "the last write is recorded")
    denied, registered, _ = lines()
    assert "Permission denied" in denied
    assert "service:web" in registered


@pytest.mark.parametrize("has_instance", [False, True], ids=["for status", "for a runner"])
def test_a_follower_knows_the_replicas_with_acls_and_without_tls(owned, tmp_path, has_instance):
    flags = [acl(initial_management=ROOT, agent=ROOT, default=ROOT)]
    with started(servers_in(tmp_path, 2, flags, network="127.60.73")) as servers:
        leader = servers.wait_for_leader()
        follower = next(each for each in servers.machines if each is not leader)
        address, token = f"{follower.host}:{follower.ports.server}", [("x-consul-token", ROOT)]
        replica = owned(Replica(tmp_path / "replica", address, acl(agent=ROOT, default=ROOT), roles="gateway"))
        replica.start()
        with grpc.insecure_channel(address) as channel:
            console = ConsoleServiceStub(channel)
            if has_instance:
                eventually(lambda: replica.api.put(REGISTER, web()).status_code == 200, SOON_S)
                request = ListInstancesRequest(node="agentless", id="web")
                eventually(lambda: console.ListInstances(request, metadata=token).gateways == GATEWAY_PRESENCE_CONNECTED, SOON_S)
            for _ in range(10):
                eventually(lambda: console.CountUnrunChecks(CountUnrunChecksRequest(), metadata=token).replicas, SOON_S)
        metrics = leader.api.get("/v1/agent/metrics?format=prometheus").text.splitlines()
        assert sum(float(each.split()[-1]) for each in metrics if "door_refused_total" in each and "TrackReplicas" in each) < 5


@pytest.mark.parametrize("check", [{"TTL": "1h", "Status": "passing"}, {"TCP": "127.0.0.1:1", "Interval": "1h"}], ids=["ttl", "tcp"])
def test_a_refused_application_cannot_change_the_instance_that_has_its_id(owned, tmp_path, check):
    """As with Spring's defaults: the same ID on each host, and the host name as the address."""
    server = owned(dev_agent(tmp_path / "server"))
    server.start()
    replica = owned(Replica(tmp_path / "replica", [server], roles="gateway"))
    replica.start()

    def put(host, path, body=None):
        return replica.api.ask("PUT", path, body, headers={"X-Forwarded-For": f"10.0.0.{host}"}).status_code

    def checks():
        return [each["CheckID"] for each in server.api.get("/v1/health/checks/web").json()]

    assert [put(host, REGISTER, {"Name": "web", "Address": f"host-{host}", "Check": check}) for host in (1, 2, 3)] == [200, 409, 409]
    for host in (2, 3):
        put(host, "/v1/agent/service/deregister/web")
        put(host, "/v1/agent/check/deregister/service:web")
        assert checks() == ["service:web"]
        assert put(host, "/v1/agent/service/maintenance/web?enable=true") >= 400
        assert put(host, "/v1/agent/check/register", {"Name": "extra", "ServiceID": "web", "TTL": "1h"}) >= 400
        assert put(host, "/v1/agent/check/fail/service:web") >= 400
    assert checks() == ["service:web"]
    assert put(9, "/v1/agent/service/maintenance/web?enable=true") == 200  # an operator
    assert put(1, "/v1/agent/service/deregister/web") == 200
    assert checks() == []
    assert put(2, REGISTER, {"Name": "web", "Address": "host-2", "Check": check}) == put(2, "/v1/agent/service/deregister/web") == 200
    assert checks() == []
