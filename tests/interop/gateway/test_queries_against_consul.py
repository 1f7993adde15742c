"""The same requests for prepared queries to a real Consul 1.8.7 and to a rostra agent: status, headers and bytes.

IDs and indexes differ by nature and are masked. Requests whose responses differ on purpose are not here.
"""

import json
import re
from collections.abc import Iterator

import pytest

from ...process.harness.deployment import dev_agent
from .conftest import Response, Server
from .responses import masked

pytestmark = [pytest.mark.interop("consul"), pytest.mark.timeout(120)]

ID = "11111111-1111-1111-1111-111111111111"


def query(name: str = "", service: str = "web", **more: object) -> str:
    """A definition; further fields of its ``Service`` have names in lower case."""
    inner = {"Service": service} | {key: value for key, value in more.items() if key[0].islower()}
    return json.dumps({"Name": name, "Service": inner} | {key: value for key, value in more.items() if not key[0].islower()})


TEMPLATE = {"Type": "name_prefix_match", "Regexp": "^geo-(.*?)-([^-]+)$", "RemoveEmptyTags": False}
WHOLE = {
    "failover": {"nearestn": 1, "datacenters": ["dc2"]}, "onlypassing": True, "ignorecheckids": ["c"], "near": "_agent",
    "tags": ["a", "!b"], "nodemeta": {"k": "v"}, "servicemeta": {"l": "w"}, "DNS": {"TTL": "5s"},
}  # fmt: skip

REGISTRATIONS = [
    {"Node": "n2", "Address": "10.0.0.2", "Service": {"ID": "w1", "Service": "web", "Port": 80, "Tags": ["a"], "Meta": {"l": "w"}}},
    {"Node": "n3", "Address": "10.0.0.3", "Service": {"ID": "d1", "Service": "db", "Port": 5432, "Tags": ["a"]},
     "Check": {"CheckID": "c", "Name": "c", "ServiceID": "d1", "Status": "critical"}},
]  # fmt: skip

BAD = [
    "", "{", '{"Bogus":1}', '{"Service":{"Bogus":1}}', "{}", query(), query("x", ""), query("x", ID="x"), query("x", Session="abc"),
    query("x", Session=ID), query("Q1"), query("x", failover={"NearestN": -1}), query("x", DNS={"TTL": "abc"}),
    query("x", DNS={"TTL": "-5s"}), query("x", nodemeta={"": "x"}), query("x", Template={"Type": "bogus"}),
    query("x", "${name.nope}", Template={"Type": "name_prefix_match"}), query("x", "a${", Template={"Type": "name_prefix_match"}),
]  # fmt: skip

REQUESTS = [
    "GET /v1/query", f"POST /v1/query {query('q1')}", f"POST /v1/query {query('whole', **WHOLE)}",
    f"POST /v1/query {query('has.dot', 'db')}", f"POST /v1/query {query('ignores', 'db', ignorecheckids=['c'], onlypassing=True)}",
    f"POST /v1/query {query('geo-', '${match(1)}', tags=['${match(2)}'], Template=TEMPLATE)}",
    *(f"POST /v1/query {body}" for body in BAD),
    *(f"GET /v1/query/{name}" for name in ("$1", "$2", "q1", "", ID)),
    *(f"GET /v1/query/{name}/execute" for name in ("$1", "q1", "Q1", "has.dot", "ignores", "none", ID, "geo-web-a", "geo-web-b", "geo-x")),
    *(f"GET /v1/query/{name}/explain" for name in ("$1", "whole", "geo-web-a", "geo-x", "none")),
    *(f"GET /v1/query/q1/execute?{parameters}" for parameters in (
        "limit=1", "limit=-1", "limit=", "limit=x", "near=_agent", "near=none", "stale", "consistent", "stale&consistent",
        "cached&consistent", "dc=nope", "index=x", "index=1", "wait=x", "pretty",
    )),
    "GET /v1/query/q1/explain?dc=nope", "GET /v1/query?dc=nope", "GET /v1/query?stale&consistent",
    "PUT /v1/query", "DELETE /v1/query", "OPTIONS /v1/query", "HEAD /v1/query",
    "PUT /v1/query/$1", "PUT /v1/query/$1 {", f"PUT /v1/query/$1 {query('new', ID=ID, CreateIndex=5)}", "GET /v1/query/$1",
    f"PUT /v1/query/$1 {query('whole')}", f"PUT /v1/query/{ID} {query('y')}", f"PUT /v1/query/q1 {query('y')}",
    "DELETE /v1/query/q1", f"DELETE /v1/query/{ID}", "DELETE /v1/query/$1?dc=nope", "DELETE /v1/query/$1", "DELETE /v1/query/$1",
    "GET /v1/query/$1", f"POST /v1/query?dc=nope {query('z')}",
]  # fmt: skip


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A rostra agent in development mode, with the same name of its node."""
    agent = dev_agent(tmp_path_factory.mktemp("rostra"), node="n1")
    agent.start()
    try:
        host, _, port = agent.http_address.rpartition(":")
        yield Server(host, int(port))
    finally:
        agent.stop()


class Session:
    """Remembers the IDs of new queries: "$1" in a request is the first."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self.ids: list[str] = []
        for registration in REGISTRATIONS:
            assert server.ask("PUT", "/v1/catalog/register", json.dumps(registration)).status == 200

    def ask(self, request: str) -> Response:
        for number, query_id in enumerate(self.ids, 1):
            request = request.replace(f"${number}", query_id)
        method, target, *body = request.split(" ", 2)
        response = self.server.ask(method, target, body[0] if body else None)
        if method == "POST" and response.status == 200:
            self.ids.append(json.loads(response.body)["ID"])
        return Response(response.status, response.headers, re.sub(rb"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", b"UUID", response.body))


def test_queries_are_answered_the_same(consul: Server, agent: Server) -> None:
    theirs, ours = Session(consul), Session(agent)
    for request in REQUESTS:
        assert masked(ours.ask(request)) == masked(theirs.ask(request)), request
