"""``rostra query``: what it asks the API, and what it shows."""

import json
from pathlib import Path
from typing import Any

import pytest

from rostra.cli import exits

from .conftest import FakeAgent, Rostra

ID = "11111111-1111-1111-1111-111111111111"


def query(name: str, **more: Any) -> dict[str, Any]:
    service = {"Service": "web", "Failover": {"NearestN": 0, "Datacenters": None}}
    return {"ID": ID, "Name": name, "Template": {"Type": ""}, "Service": service} | more


def instance(service_id: str, address: str, port: int = 80) -> dict[str, Any]:
    node = {"Node": "n1", "Address": "10.0.0.1", "Datacenter": "dc2"}
    return {"Node": node, "Service": {"ID": service_id, "Address": address, "Port": port}}


def test_the_list_shows_templates_and_failover(agent: FakeAgent, rostra: Rostra) -> None:
    failover = {"Service": {"Service": "${name.suffix}", "Failover": {"NearestN": 2, "Datacenters": ["dc3"]}}}
    agent.responses["GET /v1/query"] = [query("web"), query("geo-", Template={"Type": "name_prefix_match"}, **failover)]
    done = rostra("query", "list")
    assert done.code == exits.OK
    assert done.out == (
        "Name   Service         Failover        ID\n"
        f"geo-*  ${{name.suffix}}  2 nearest, dc3  {ID}\n"
        f"web    web             -               {ID}\n"
    )


def test_a_definition_comes_from_a_file(agent: FakeAgent, tmp_path: Path, rostra: Rostra) -> None:
    agent.responses |= {"POST /v1/query": {"ID": ID}, "GET /v1/query": [query("web")], f"PUT /v1/query/{ID}": b""}
    (tmp_path / "web.json").write_text('{"Name": "web"}')
    assert rostra("query", "create", f"@{tmp_path}/web.json").out == f"Created query: {ID}\n"
    assert rostra("query", "update", "WEB", f"@{tmp_path}/web.json").out == f"Updated query: {ID}\n"
    assert [json.loads(request.body) for request in agent.requests if request.body] == [{"Name": "web"}] * 2


def test_an_execution_lists_instances(agent: FakeAgent, rostra: Rostra) -> None:
    agent.responses["GET /v1/query/a%2Fb/execute"] = {"Service": "web", "Nodes": [instance("w1", ""), instance("w2", "2001:db8::1")]}
    done = rostra("query", "execute", "-limit=2", "-near=_agent", "-datacenter=dc2", "a/b")
    assert done.code == exits.OK
    assert done.out == (
        "Instance  Node  Address           DC\n"
        "w1        n1    10.0.0.1:80       dc2\n"
        "w2        n1    [2001:db8::1]:80  dc2\n"
    )  # fmt: skip
    assert agent.requests[0].query == {"limit": ["2"], "near": ["_agent"], "dc": ["dc2"]}


def test_no_instance_is_an_exit_code(agent: FakeAgent, rostra: Rostra) -> None:
    agent.responses["GET /v1/query/web/execute"] = {"Service": "web", "Nodes": []}
    done = rostra("query", "execute", "web")
    assert done.code == exits.NO_MATCH
    assert "no healthy instance" in done.err


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        (["create"], "Missing argument: the definition"),
        (["create", "web.json"], "write @FILE"),
        (["create", "[]"], "no JSON object"),
        (["update", "web"], "Missing argument: the definition"),
        (["delete", "wep"], 'did you mean "web"?'),
        (["read", ""], "Missing argument: the name or ID of a query"),
        (["execute", "none"], 'There is no prepared query for the name "none"'),
    ],
)
def test_mistakes_are_named(agent: FakeAgent, rostra: Rostra, arguments: list[str], text: str) -> None:
    agent.responses |= {"GET /v1/query": [query("web")], "GET /v1/query/none/execute": (404, "Query not found")}
    done = rostra("query", *arguments)
    assert done.code == exits.FAILED
    assert text in done.err
    assert not any(request.method != "GET" for request in agent.requests)


@pytest.mark.parametrize(("name", "request_count"), [("payments-database-primary-eu-west-01", 2), (ID, 1)])
def test_a_name_may_be_as_long_as_an_id(agent: FakeAgent, rostra: Rostra, name: str, request_count: int) -> None:
    agent.responses |= {"GET /v1/query": [query(name)], f"DELETE /v1/query/{ID}": b""}
    assert rostra("query", "delete", name).out == f"Deleted query: {ID}\n"
    assert len(agent.requests) == request_count


def test_the_list_shows_failover_targets(agent: FakeAgent, rostra: Rostra) -> None:
    failover = {"NearestN": 0, "Datacenters": None, "Targets": [{"Peer": "", "Datacenter": "dc2"}]}
    agent.responses["GET /v1/query"] = [query("web", Service={"Service": "web", "Failover": failover})]
    assert rostra("query", "list").out.split()[-2] == "dc2"
