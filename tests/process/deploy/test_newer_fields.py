"""A cluster with servers of the last release takes what that release took, and can go back to it until a newer field is stored."""

import itertools
from pathlib import Path
from typing import Any

import pytest

from tests.support.waiting import eventually

from ..consensus.upgrades import roll
from ..harness.http import index_of
from ..harness.machines import Machine, servers_in, started
from ..harness.program import prepared_rostra
from .previous import NoHistory, commit_of, prepared_version

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]

MESH = {"Kind": "connect-proxy", "Proxy": {"DestinationServiceName": "db"}, "Connect": {"Native": True}}
EMPTY = {"Proxy": {"MeshGateway": {}, "Upstreams": [], "Mode": ""}, "Connect": {"Native": False}, "Locality": {}, "Ports": []}


def register(server: Machine, name: str, fields: dict[str, Any]) -> int:
    body = {"Node": "far", "Address": "192.0.2.1", "Service": {"Service": name, **fields}}
    return server.api.put("/v1/catalog/register", body, within_s=10).status_code


def destination(server: Machine, name: str) -> str:
    (found,) = eventually(lambda: (response := server.api.get(f"/v1/catalog/service/{name}")).is_success and response.json(), 20, name)
    return str(found["ServiceProxy"].get("DestinationServiceName", ""))


def author(server: Machine, name: str) -> str:
    rows = eventually(lambda: server.api.get(f"/v1/console/changes?service={name}").json()["rows"], 20, f"the change of {name}")
    return str(rows[0]["by"]["kind"])


def test_newer_fields_wait_for_the_last_old_server(tmp_path: Path) -> None:
    try:
        old = prepared_version(commit_of("0.2.0"))
    except NoHistory as reason:
        pytest.skip(str(reason))
    servers = servers_in(tmp_path, 3, first_host=78)
    first, _, last = servers.machines
    last.program = old
    with started(servers):
        for leader in (first, last):
            path = f"/v1/operator/raft/transfer-leader?id={leader.api.get('/v1/agent/self').json()['Config']['NodeID']}"
            eventually(lambda leader=leader, path=path: first.leader().startswith(leader.host) or not first.api.ask("POST", path), 30)
            eventually(lambda leader=leader: register(first, leader.name, MESH) == 200, 20, "a proxy is registered")
            assert [destination(server, leader.name) for server in servers.machines] == [""] * 3
            assert register(first, "many", {"Ports": [{"Name": "a", "Port": 1}]}) == 501
        assert first.api.put("/v1/agent/service/register", {"Name": "own", **MESH}).status_code == 200
        assert destination(last, "own") == ""
        assert first.api.put("/v1/agent/service/deregister/own").status_code == 200
        assert first.api.ask("POST", "/v1/query", {"Name": "q", "Service": {"Service": "a", "Tags": []}}).status_code == 200
        assert first.api.put("/v1/kv/a", 1).json() is True
        before = index_of(first.api.get("/v1/catalog/services"))
        assert register(last, "plain", {}) == 200
        assert "plain" in first.api.get(f"/v1/catalog/services?index={before}").json()

        roll(servers, last, prepared_rostra())
        eventually(lambda: register(last, "empty", EMPTY) == 200, 20, "a service with empty fields is registered")
        roll(servers, last, old)
        assert destination(last, "empty") == ""
        assert author(first, "empty") == "unknown"

        roll(servers, last, prepared_rostra())
        eventually(lambda: register(first, "proxy", MESH) == 200 and destination(last, "proxy") == "db", 30, "the proxy is stored")
        names = (f"later-{number}" for number in itertools.count())
        eventually(lambda: register(last, name := next(names), {}) == 200 and author(first, name) == "anonymous", 30, "an author")
        last.kill()
        last.program = old
        last.start()
        assert last.process.wait(30) != 0
        assert "has used commands of level 3" in last.process.output
