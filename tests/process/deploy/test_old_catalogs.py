"""No process of this version uses a catalog of 0.11, whose Hello is that of 0.12. Each request fails, and names both versions."""

import dns.message
import dns.query
import dns.rcode
import pytest

from rostra.version import OLDEST_PEER, VERSION
from tests.process.harness.defaults import SOON_S
from tests.process.harness.deployment import Deployment
from tests.process.harness.fleet import AGENTS, Fleet
from tests.process.harness.machines import site_in
from tests.process.harness.replicas import Replica
from tests.process.links.clusters import POLICY, RULES, Cluster, Pair, cluster_in
from tests.process.links.network import Network
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.timeout(240)]

IMPATIENT = '-hcl=performance { rpc_hold_timeout = "1s" }'


def assert_names_both_versions(text: str) -> None:
    assert (OLDEST_PEER in text, VERSION in text) == (True, True), text


def assert_refused(node: Deployment, method: str, path: str) -> None:
    response = node.api.ask(method, path, None, within_s=SOON_S)
    assert response.is_server_error, response.text
    assert_names_both_versions(response.text)


def test_a_client_and_a_replica_refuse_the_server_until_it_is_upgraded(tmp_path, too_old) -> None:
    fleet = Fleet(tmp_path, AGENTS, block=234, servers=1)
    (server,) = fleet.servers
    new_program, server.program = server.program, too_old
    replica = Replica(tmp_path / "replica", [server], IMPATIENT)
    with fleet.running():
        client = fleet.add_client("c1", IMPATIENT)
        try:
            for node, name in ((client, "agent"), (replica, "replica")):
                node.start_one(name).wait_for_line(f"not using a catalog.*before {OLDEST_PEER}.*rostra {VERSION}")
                node.wait_until_live(name)
                for path in ("catalog/nodes", "catalog/nodes?stale", "health/service/consul?stale", "catalog/datacenters", "kv/a"):
                    assert_refused(node, "GET", f"/v1/{path}")
                assert_refused(node, "PUT", "/v1/kv/a")
                query = dns.message.make_query("consul.service.consul", "A", use_edns=True)
                response = dns.query.udp(query, node.http_address.split(":")[0], SOON_S, node.ports.dns)
                assert response.rcode() == dns.rcode.SERVFAIL
                assert_names_both_versions(response.to_text())
                assert node.output.count("not using a catalog") == 1
            assert (server.api.get("/v1/kv/a").status_code, replica.is_ready("replica")) == (404, False)

            server.kill()
            server.program = new_program
            fleet.start()
            for node in (client, replica):
                eventually(lambda node=node: node.api.put("/v1/kv/a").is_success, SOON_S, f"{node.node} writes")
        finally:
            replica.stop()


def test_an_old_datacenter_gets_no_request(tmp_path, too_old) -> None:
    new = Fleet(tmp_path, AGENTS, block=235, servers=1, datacenter="new", flags=[IMPATIENT])
    old = Fleet(tmp_path, AGENTS, block=236, servers=1, datacenter="old")
    client, old.servers[0].program = new.add_client("c1"), too_old
    with new.running(), old.running():
        new.servers[0].cli("join", "-wan", f"{old.servers[0].address}:{old.ports.serf_wan}")
        eventually(lambda: assert_refused(client, "GET", "/v1/catalog/nodes?dc=old") is None, SOON_S)
        for method, path in (("GET", "health/service/consul?stale&"), ("GET", "query?"), ("PUT", "kv/a?"), ("PUT", "session/create?")):
            assert_refused(client, method, f"/v1/{path}dc=old")
        assert (old.servers[0].api.get("/v1/kv/a").status_code, old.servers[0].api.get("/v1/session/list").json()) == (404, [])


def test_a_link_to_an_old_provider_is_down(tmp_path, too_old) -> None:
    (tmp_path / "west").mkdir()
    with cluster_in(tmp_path / "east", "east") as reader, site_in(tmp_path / "west") as site:
        site.program = too_old
        provider = Cluster(site, "west", 1, "raft")
        provider.start()
        for cluster in (reader, provider):
            cluster.serves()
        provider.policy(POLICY, RULES)
        reader.put("/v1/links/outbound", {"Invitation": Pair(reader, provider, Network()).invite(), "Name": "west"})
        eventually(lambda: assert_names_both_versions(reader.links("outbound")["west"]["Error"]) is None, SOON_S)
        assert reader.links("outbound")["west"]["State"] == "down"
        for path in ("catalog/services", "health/service/web"):
            assert_refused(reader.first, "GET", f"/v1/{path}?dc=west")
