"""The health of each service in the scrapes of a secure cluster."""

import math

import httpx
from prometheus_client.parser import text_string_to_metric_families

from tests.process.harness.defaults import SOON_S
from tests.process.harness.http import PLAIN
from tests.support.ports import free_port
from tests.support.waiting import eventually

from .granted import secure_cluster


def scrape(machine, token):
    """Returns the nonzero counts by service and status, the value of ``omitted``, and the checks by status."""
    text = machine.api.get("/v1/agent/metrics?format=prometheus", headers={"X-Consul-Token": token}).raise_for_status().text
    families = {family.name: family.samples for family in text_string_to_metric_families(text)}
    counts = {(each.labels["service"], each.labels["status"]): each.value for each in families.get("rostra_service_instances", ())}
    omitted = next((each.value for each in families.get("rostra_services_omitted", ())), None)
    checks = {each.labels["status"]: each.value for each in families.get("rostra_catalog_checks_by_status_count", ())}
    return {key: value for key, value in counts.items() if value and key[0] != "consul"}, omitted, checks


def test_servers_show_what_the_token_may_read_while_they_have_a_leader(tmp_path):
    def all_show(counts, *, critical, maintenance):
        def is_so():
            for server in cluster.servers:
                found, omitted, checks = scrape(server, token)
                assert (found, omitted, checks["critical"], checks["maintenance"]) == (counts, 0, critical, maintenance)
            return True

        eventually(is_so, SOON_S)

    def token_with(name, rules):
        client.cli("acl", "policy", "create", f"-name={name}", f'-rules=agent_prefix "" {{ policy = "read" }} {rules}')
        return client.api.put("/v1/acl/token", {"Policies": [{"Name": name}]}).json()["SecretID"]

    with secure_cluster(tmp_path, servers=3) as cluster:
        client, server = cluster.client, cluster.servers[0]
        token = cluster.grant("prometheus").token
        narrow = token_with("narrow", 'service "web" { policy = "read" } node_prefix "" { policy = "read" }')
        blind = token_with("blind", "")
        for name, status in (("web", "passing"), ("billing", "critical")):
            client.api.put("/v1/agent/service/register", {"Name": name, "Check": {"TTL": "1h", "Status": status}}).raise_for_status()
        all_show({("web", "passing"): 1, ("billing", "critical"): 1}, critical=1, maintenance=0)
        assert scrape(server, narrow)[:2] == ({("web", "passing"): 1}, 0)
        assert (scrape(server, blind)[0], math.isnan(scrape(server, blind)[1])) == ({}, True)
        assert scrape(client, token)[:2] == ({}, None)

        client.cli("maint", "-service=billing", "-enable")
        all_show({("web", "passing"): 1, ("billing", "maintenance"): 1}, critical=0, maintenance=2)
        client.cli("maint", "-service=billing", "-disable")
        client.cli("maint", "-enable")
        all_show({("web", "maintenance"): 1, ("billing", "maintenance"): 1}, critical=0, maintenance=2)

        # The restarted server loads its state again, and opens the port without tokens.
        address = f"{server.host}:{free_port(server.host)}"
        server.stop().start(f"-init-from={tmp_path}/secrets/cluster.json", "-bootstrap-expect=3", f"-metrics-addr={address}").serves()
        all_show({("web", "maintenance"): 1, ("billing", "maintenance"): 1}, critical=0, maintenance=2)
        without_token = httpx.get(f"http://{address}/metrics", **PLAIN).text
        assert ("rostra_catalog_nodes_count" in without_token, "billing" in without_token) == (True, False)

        client.cli("maint", "-disable")
        all_show({("web", "passing"): 1, ("billing", "critical"): 1}, critical=1, maintenance=0)
        client.kill()
        all_show({("web", "critical"): 1, ("billing", "critical"): 1}, critical=2, maintenance=0)
        for other in cluster.servers[1:]:
            other.kill()
        eventually(lambda: (found := scrape(server, token))[0] == {} and math.isnan(found[1]), SOON_S)
