"""``?cached`` at a client of a secure cluster whose server is lost."""

from pathlib import Path

import pytest

from tests.support.waiting import eventually

from ..harness.defaults import SOON_S
from ..harness.machines import site_in

QUERY, LIST = "/v1/query/q/execute?cached", "/v1/catalog/datacenters?cached"


@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_queries_and_datacenters_outlast_the_server_but_not_a_change_of_permissions(tmp_path: Path, fault: str) -> None:
    with site_in(tmp_path, '-hcl=performance { rpc_hold_timeout = "3s" }') as site:
        server = site.first("server")
        client = site.machine("client").start(f"-invite={server.invite()}").serves()
        server.api.register("db1", "127.0.0.9", Service={"Service": "db"})
        server.api.ask("POST", "/v1/query", {"Name": "q", "Service": {"Service": "db"}}).raise_for_status()
        permissions = {"ServiceIdentities": [{"ServiceName": "web"}]}
        kept, limited = (server.api.put("/v1/acl/token", permissions).json() for _ in range(2))
        for token in (kept, limited):
            assert client.api.get(QUERY, headers={"X-Consul-Token": token["SecretID"]}).json()["Nodes"]
        client.api.get(LIST).raise_for_status()
        server.api.put(f"/v1/acl/token/{limited['AccessorID']}", {}).raise_for_status()
        client.api.act_for(limited["SecretID"])
        eventually(lambda: client.api.get("/v1/health/service/db?stale").json() == [], SOON_S)

        getattr(server, fault)()
        assert client.api.get(QUERY).status_code == 500
        client.api.act_for(kept["SecretID"])
        response = client.api.get(QUERY).raise_for_status()
        assert ([each["Node"]["Node"] for each in response.json()["Nodes"]], response.headers["X-Consul-KnownLeader"]) == (["db1"], "false")
        assert client.api.get(LIST).json() == ["dc1"]
