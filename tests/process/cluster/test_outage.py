"""When its only server is gone, a client agent shows the state at the beginning of the outage, or an error."""

import pytest

from tests.process.harness.fleet import AGENTS, Fleet

pytestmark = [pytest.mark.process, pytest.mark.timeout(180)]

BLOCK = 133


def test_an_outage_brings_back_no_former_primary(tmp_path):
    fleet = Fleet(tmp_path, AGENTS, block=BLOCK, servers=1)
    server, client = fleet.servers[0], fleet.add_client("c1")

    def nodes(query):
        return [each["Node"]["Node"] for each in client.api.get(f"/v1/health/service/{query}").json()]

    with fleet.running():
        for name in ("db", "cached", "web"):
            server.api.register("a", "10.0.0.1", Service={"Service": name, "Tags": ["primary"]})
        assert nodes("db") == nodes("cached?cached") == ["a"]
        for name in ("db", "cached"):
            assert server.api.put("/v1/catalog/deregister", {"Node": "a", "ServiceID": name}).is_success
            server.api.register("b", "10.0.0.2", Service={"Service": name, "Tags": ["primary"]})
        assert nodes("web") == ["a"]
        assert nodes("cached") == ["b"]  # its barrier follows all changes
        server.running["agent"].kill()
        assert nodes("cached?cached") == ["b"]
        assert nodes("web?stale") == ["a"]
        assert client.dns.addresses("web.service.consul") == ["10.0.0.1"]
        assert client.dns.code("primary.db.service.consul") == "SERVFAIL"
        assert client.api.get("/v1/health/service/db?stale").is_server_error
