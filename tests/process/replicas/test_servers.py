"""How a replica finds servers, keeps them, and what it needs from them."""

import signal

import grpc
import pytest

from rostra.v1 import agent_pb2, agent_pb2_grpc, gossip_pb2, gossip_pb2_grpc
from tests.process.etcd.cluster import on_etcd
from tests.process.harness import etcd
from tests.process.harness.deployment import dev_agent, six_processes
from tests.process.harness.machines import servers_in, started
from tests.process.harness.replicas import Replica
from tests.support.waiting import eventually

from .tokens import ROOT, acl, token_with


def members(replica):
    response = replica.api.get("/v1/agent/members", within_s=20)
    assert response.status_code == 200, response.text
    return [each["Name"] for each in response.json()]


def stats(replica):
    return replica.api.get("/v1/agent/self").json()["Stats"]


def test_it_outlives_the_one_server_that_it_was_given(owned, tmp_path):
    with started(servers_in(tmp_path, network="127.60.7")) as servers:
        given = servers.machines[0]
        replica = owned(Replica(tmp_path / "replica", given.host, *given.ports.flags("server")))
        replica.start()
        eventually(lambda: stats(replica)["consul"]["known_servers"] == "3", 20, "it knows all servers")
        given.pause()
        assert members(replica) == ["s1", "s2", "s3"]
        eventually(lambda: replica.api.put("/v1/kv/after", 1, within_s=20).status_code == 200, 30, "it writes")
        eventually(lambda: stats(replica)["consul"]["known_servers"] == "2", 60, "it watches the members at another server")


def test_it_says_why_it_waits_stays_ready_in_an_outage_and_follows_a_new_cluster(owned, tmp_path):
    server = owned(dev_agent(tmp_path / "server"))
    replica = owned(Replica(tmp_path / "replica", [server]))
    replica.start_one("replica").wait_for_line(f"not ready.*{server.ports.server} cannot be reached")
    assert not replica.is_ready("replica")
    server.start()
    replica.wait_until_ready()
    nodes = replica.api.get("/v1/catalog/services?stale").json()
    server.kill()
    replica.only.wait_for_line("lost connection to catalog")
    assert replica.is_ready("replica")
    assert replica.api.get("/v1/catalog/services?stale").json() == nodes
    assert replica.api.get("/v1/agent/self").status_code == 200
    server.start()
    server.api.register("new", "127.0.0.9")
    eventually(lambda: replica.dns.addresses("new.node.consul") == ["127.0.0.9"], 30, "it serves the new cluster")


def test_the_gossip_of_its_server_may_be_another_process_and_may_be_down(owned, tmp_path):
    server = owned(six_processes(tmp_path / "server"))
    server.start()
    server.running["gossip"].kill()
    replica = owned(Replica(tmp_path / "replica", [server], roles="gateway"))
    replica.start()
    assert replica.api.put("/v1/kv/without-gossip", 1).json() is True
    assert "no server answers the gossip query" in replica.api.get("/v1/agent/members").text
    server.start()
    eventually(lambda: '"split"' in replica.api.get("/v1/agent/members").text, 20, "it lists the members")
    replica.only.send(signal.SIGINT)
    assert replica.only.wait() == 0
    assert "draining" not in replica.only.output


@pytest.mark.interop
def test_it_serves_a_log_on_etcd(owned, tmp_path):
    with etcd.started(etcd.Etcd(tmp_path)) as cluster, started(on_etcd(tmp_path, cluster, count=1)) as servers:
        (server,) = servers.machines
        replica = owned(Replica(tmp_path / "replica", f"{server.host}:{server.ports.server}"))
        replica.start()
        assert members(replica) == ["s1"]
        replica.api.register("printer", "127.0.0.9")
        eventually(lambda: replica.dns.addresses("printer.node.consul") == ["127.0.0.9"], 20)


def test_without_certificates_it_needs_a_token_for_all_nodes_and_its_clients_need_their_own(owned, tmp_path):
    server = owned(dev_agent(tmp_path / "server", acl(initial_management=ROOT, agent=ROOT, dns=ROOT), token=ROOT))
    server.start()
    for_all = token_with(server, "all", 'node_prefix "" { policy = "read" }')
    for_most = token_with(server, "most", 'node_prefix "" { policy = "read" } node "solo" { policy = "deny" }')
    lacking = owned(Replica(tmp_path / "lacking", [server], acl(agent=for_most), roles="dns"))
    lacking.start_one("replica").wait_for_line("acl.tokens.agent with node:read on all")

    replica = owned(Replica(tmp_path / "replica", [server], acl(agent=for_all), roles="gateway"))
    replica.start()
    assert members(replica) == []
    with grpc.insecure_channel(replica.grpc_address) as channel:
        assert not gossip_pb2_grpc.GossipServiceStub(channel).ListMembers(gossip_pb2.ListMembersRequest(), timeout=20).members
        with pytest.raises(grpc.RpcError, match="PERMISSION_DENIED"):
            agent_pb2_grpc.AgentServiceStub(channel).GetSelf(agent_pb2.GetSelfRequest(), timeout=20)
    replica.api.act_for(token_with(server, "one", 'node "solo" { policy = "read" }'))
    assert members(replica) == ["solo"]
    replica.api.act_for(ROOT)
    states = {each["subject"]: each["state"] for each in replica.api.get("/v1/console/status").json()["verdicts"]}
    assert states["access"] == "passing", "it has no node that its token would have to write"
