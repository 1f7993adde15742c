"""``/v1/query``: from requests to calls of the client, and from its responses to Consul's."""

import json
from typing import Any

import pytest

from rostra.catalog.queries.execution import QueryExecution
from rostra.common.model.consistency import Consistency
from rostra.common.model.proto import consistency_from_proto
from rostra.common.model.queries import QueryFailover
from rostra.common.model.sessions import CreateSession, Session

from ...conftest import Response, World

ID = "11111111-1111-1111-1111-111111111111"
WHOLE = {
    "Name": "geo-",
    "Session": ID,
    "Token": "secret",
    "Template": {"Type": "name_prefix_match", "Regexp": "^geo-(.*)$", "RemoveEmptyTags": True},
    "Service": {
        "Service": "${match(1)}",
        "Failover": {"NearestN": 2, "Datacenters": ["dc3"]},
        "OnlyPassing": True,
        "IgnoreCheckIDs": ["c"],
        "Near": "_agent",
        "Tags": ["a", "!b"],
        "NodeMeta": {"k": "v"},
        "ServiceMeta": {"l": "w"},
        "Connect": False,
    },
    "DNS": {"TTL": "5s"},
}


async def create(world: World, **fields: Any) -> str:
    response = await world.ask("POST", "/v1/query", json.dumps({"Name": "q", "Service": {"Service": "web"}} | fields))
    assert response.status == 200, response.text
    assert isinstance(response.json, dict)
    return str(response.json["ID"])


@pytest.fixture
def executed(monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    """The request of each execution, as the catalog got it."""
    requests, run = [], QueryExecution.run
    monkeypatch.setattr(QueryExecution, "run", lambda self, query, request: requests.append(request) or run(self, query, request))
    return requests


def keys(response: Response) -> list[str]:
    assert isinstance(response.json, dict)
    return list(response.json)


async def test_a_query_is_shown_as_it_was_written(world: World) -> None:
    world.hub.register("n1")
    world.hub.apply(CreateSession(Session(ID, "n1")))
    query_id = await create(world, **WHOLE)
    shown = await world.get(f"/v1/query/{query_id}")
    assert shown.json == [{"ID": query_id, **WHOLE, "CreateIndex": 3, "ModifyIndex": 3}]
    assert (shown.index, shown.headers["x-consul-effective-consistency"]) == (3, "leader")
    assert (await world.get("/v1/query?stale")).headers["x-consul-effective-consistency"] == "stale"


async def test_what_a_read_returned_can_be_written_back(world: World) -> None:
    query_id = await create(world)
    shown = (await world.get(f"/v1/query/{query_id}")).json
    assert isinstance(shown, list)
    response = await world.ask("PUT", f"/v1/query/{query_id}", json.dumps(shown[0] | {"Name": "new"}))
    assert (response.status, response.body) == (200, b"")
    assert world.hub.state.store.queries.get(query_id).name == "new"


async def test_field_names_match_in_any_case(world: World) -> None:
    body = '{"name":"low","service":{"service":"web","failover":{"nearestn":1,"datacenters":null}},"dns":{"ttl":"5s"},"template":null}'
    assert (await world.ask("POST", "/v1/query", body)).status == 200
    (stored,) = world.hub.state.store.queries
    assert (stored.service.failover, stored.dns_ttl) == (QueryFailover(1), "5s")


@pytest.mark.ci
@pytest.mark.parametrize(
    ("body", "text"),
    [
        ("", "EOF"),
        ('{"Bogus":1}', 'json: unknown field "Bogus"'),
        ('{"Service":{"Bogus":1}}', 'json: unknown field "Bogus"'),
        ('{"Service":{"Tags":"x"}}', "Service.Tags"),
        ('{"Service":{"Failover":{"NearestN":9223372036854775808}}}', "Service.Failover.NearestN"),
        ('{"Service":{"Peer":"other"}}', '"Peer" is not supported'),
        ('{"Service":{"Failover":{"Targets":[{"Peer":"other"}]}}}', '"Peer" is not supported'),
    ],
)
async def test_a_bad_body_changes_nothing(world: World, body: str, text: str) -> None:
    response = await world.ask("POST", "/v1/query", body)
    assert response.status == 400
    assert response.text.startswith("Request decode failed: ")
    assert text in response.text
    assert not world.hub.state.store.queries


async def test_refusals_have_consuls_status(world: World) -> None:
    responses = [
        await world.ask("POST", "/v1/query", "{}"),
        await world.ask("PUT", f"/v1/query/{ID}", "{}"),
        await world.ask("DELETE", f"/v1/query/{ID}"),
        await world.get("/v1/query/web"),
        await world.get("/v1/query/"),
        await world.get(f"/v1/query/{ID}"),
        await world.get("/v1/query/none/execute"),
        await world.get("/v1/query/none/explain"),
        await world.get("/v1/query/none/execute?dc=dc9"),
        await world.ask("DELETE", f"/v1/query/{ID}?dc=dc9"),
    ]
    assert [response.status for response in responses] == [500, 500, 500, 500, 500, 404, 404, 404, 500, 500]
    assert [responses[5].text, responses[8].text, responses[9].text] == [
        "Query not found",
        "No path to datacenter",
        "No path to datacenter",
    ]


@pytest.mark.ci
async def test_methods_depend_on_what_follows_the_name(world: World) -> None:
    assert (await world.ask("PUT", "/v1/query/q/execute", "{}")).headers["allow"] == "OPTIONS,GET"
    assert (await world.ask("POST", "/v1/query/q")).headers["allow"] == "OPTIONS,GET,PUT,DELETE"
    assert (await world.ask("PUT", "/v1/query")).headers["allow"] == "OPTIONS,GET,POST"


async def test_an_execution_lists_instances_as_health_does(world: World) -> None:
    world.hub.register("n1", "web", port=80)
    await create(world, DNS={"TTL": "5s"})
    response = await world.get("/v1/query/q/execute")
    assert keys(response) == [
        *("Service", "Nodes", "DNS", "Datacenter", "Failovers", "Index", "LastContact", "KnownLeader", "ConsistencyLevel")
    ]
    assert isinstance(response.json, dict)
    (found,), (health,) = response.json["Nodes"], (await world.get("/v1/health/service/web")).json
    assert found | {"Checks": found["Checks"] or []} == health
    assert (response.json["DNS"], response.json["Datacenter"], response.json["Failovers"], response.index) == ({"TTL": "5s"}, "dc1", 0, 1)
    assert (await world.get("/v1/query/q/execute?connect=true")).json == response.json | {"Nodes": []}


async def test_instances_of_another_datacenter_show_it(world: World, dc2) -> None:
    dc2.register("n1", "web", port=80)
    await create(world, Service={"Service": "web", "Failover": {"Datacenters": ["dc2"]}})
    response = (await world.get("/v1/query/q/execute")).json
    assert isinstance(response, dict)
    assert (response["Nodes"][0]["Node"]["Datacenter"], response["Datacenter"], response["Failovers"]) == ("dc2", "dc2", 1)


async def test_parameters_of_an_execution_reach_the_catalog(world: World, executed: list[Any]) -> None:
    await create(world)
    for query in ("", "?limit=3&near=n2&stale", "?limit=-1", "?limit=99999999999999999999", "?cached"):
        assert (await world.get(f"/v1/query/q/execute{query}")).status == 200
    assert [each.limit for each in executed] == [0, 3, 0, 2**63 - 1, 0]
    assert [each.near for each in executed][:2] == ["", "n2"]
    levels = [consistency_from_proto(each.options.consistency) for each in executed]
    assert levels == [Consistency.DEFAULT, Consistency.STALE, Consistency.DEFAULT, Consistency.DEFAULT, Consistency.STALE]
    assert (await world.get("/v1/query/q/execute?limit=x")).text == 'Bad limit: strconv.Atoi: parsing "x": invalid syntax'
    assert (await world.get("/v1/query/q/execute?cached")).headers["x-cache"] == "HIT"


async def test_a_proxy_names_its_client(world: World, executed: list[Any]) -> None:
    await create(world)
    await world.get("/v1/query/q/execute")
    await world.get("/v1/query/q/execute", {"X-Forwarded-For": "10.1.1.1, 10.2.2.2"})
    assert [(each.agent, each.client) for each in executed] == [("n1", "127.0.0.1"), ("n1", "10.1.1.1")]


async def test_an_explanation_shows_the_query(world: World) -> None:
    query_id = await create(world)
    response = await world.get("/v1/query/q/explain")
    assert isinstance(response.json, dict)
    assert response.json["Query"]["ID"] == query_id
    assert keys(response) == ["Query", "Index", "LastContact", "KnownLeader", "ConsistencyLevel"]


async def test_a_read_needs_a_leader_unless_it_is_stale(world: World) -> None:
    await create(world)
    world.hub.leader = False
    refused = await world.get("/v1/query/q/execute")
    assert (refused.status, refused.text, refused.index) == (500, "No cluster leader", 1)
    assert (await world.get("/v1/query/q/execute?stale")).headers["x-consul-knownleader"] == "false"
