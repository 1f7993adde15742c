"""The HTTP API of the release. Routes and request bodies come from OpenAPI, which has no response schemas: these come from real agents."""

import json
import re

import pytest

from tests.support.waiting import eventually

from ..harness.defaults import SOON_S
from .agents import PATH_VALUES, READS, secure_server, write_records
from .facts import assert_eventually_kept, assert_kept, json_nodes
from .release import MANUAL, found_in

pytestmark = [pytest.mark.ci, pytest.mark.process]

JSON_TYPES = {bool: "boolean", int: "number", float: "number", str: "string", list: "array", dict: "object"}
GOSSIP_KEY = re.compile(r"[\w+/]{43}=")
"""The keyring has these random values as field names."""
NOT_READ = {
    "/dns-query",  # not JSON
    "/v1/snapshot",
    "/v1/agent/monitor",  # endless streams
    "/v1/console/watch",
    "/v1/agent/metrics",  # test_metrics.py compares these
    "/v1/openapi.json",  # the names of its schemas are internal
}


@pytest.fixture(scope="module")
def old(released_program, tmp_path_factory):
    with secure_server(tmp_path_factory.mktemp("old"), released_program) as server:
        yield server


@pytest.fixture(scope="module")
def new(tmp_path_factory):
    with secure_server(tmp_path_factory.mktemp("new")) as server:
        yield server


def schema_facts(schema, path, components, parents=()):
    """Follows references, so that no fact has the name of a class."""
    if reference := schema.get("$ref"):
        if reference not in parents:
            yield from schema_facts(components[reference.rpartition("/")[2]], path, components, (*parents, reference))
        return
    yield path, "exists"
    if "type" in schema:
        yield path, "accepts the type", schema["type"]
    for value in schema.get("enum", ()):
        yield path, "accepts", value
    for option in schema.get("anyOf", ()):
        yield from schema_facts(option, path, components, parents)
    for keyword, suffix in (("items", "[]"), ("additionalProperties", ".*")):
        if isinstance(schema.get(keyword), dict):
            yield from schema_facts(schema[keyword], path + suffix, components, parents)
    for name, field in schema.get("properties", {}).items():
        yield from schema_facts(field, f"{path}.{name}", components, parents)
        if name not in schema.get("required", ()):
            yield f"{path}.{name}", "is optional"


def operation_facts(route, operation, components):
    yield route, "exists"
    for parameter in operation["parameters"]:
        if parameter["in"] == "query":
            name = f"{route}?{parameter['name']}"
            yield from schema_facts(parameter["schema"], name, components)
            if not parameter["required"]:
                yield name, "is optional"
    body = operation.get("requestBody", {})
    if not body.get("required"):
        yield route, "needs no body"
    for media_type, content in body.get("content", {}).items():
        yield from schema_facts(content["schema"], f"{route} {media_type} ", components)
    for media_type in operation["responses"]["200"]["content"]:
        yield route, "returns", media_type


def route_facts(server):
    document = server.api.get("/v1/openapi.json").json()
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            route = f"{method.upper()} {re.sub(r'{.*?}', '{}', path)}"
            yield from operation_facts(route, operation, document["components"]["schemas"])


def response_facts(request, response):
    yield request, "has the status", response.status_code
    for header in response.headers:
        if header.startswith(("x-consul-", "x-rostra-")):
            yield request, "has the header", header
    if response.headers.get("content-type", "").startswith("application/json") and response.content:
        for path, value in json_nodes(json.loads(GOSSIP_KEY.sub("KEY", response.text))):
            yield request, path, "exists"
            if value is not None:
                yield request, path, "has the type", JSON_TYPES[type(value)]


def all_response_facts(server, requests, writes, ids):
    reads = {f"GET {request}": server.api.get(request.format_map(PATH_VALUES | ids)) for request in requests}
    return {fact for request, response in (writes | reads).items() for fact in response_facts(request, response)}


def is_promised(fact, known_names):
    """The console's routes have many fields that only its own pages read. The others are Consul's, or the release's commands read them."""
    request, path = fact[:2]
    return not request.startswith("GET /v1/console/") or known_names.issuperset(re.findall(r"\.(\w+)", path))


def test_each_released_route_keeps_its_parameters_and_body(old, new):
    released = set(route_facts(old))
    assert ("GET /v1/kv/{}?recurse", "exists") in released
    assert ("PUT /v1/catalog/register application/json .Service.Port", "accepts the type", "integer") in released
    assert_kept("route", released, set(route_facts(new)))


def test_each_released_response_keeps_its_fields(release, old, new):
    old_records, new_records = write_records(old.api), write_records(new.api)
    paths = old.api.get("/v1/openapi.json").json()["paths"]
    requests = [request for path in paths.keys() - NOT_READ if "get" in paths[path] for request in READS.get(path, [path])]
    known_names = found_in(release, r'[`"](\w+)[`"]', *MANUAL, "services/rostra/cli/**/*.py")

    def released():
        return {fact for fact in all_response_facts(old, requests, *old_records) if is_promised(fact, known_names)}

    eventually(lambda: old.api.get("/v1/health/service/web?passing").json(), SOON_S, "the catalog has the service")
    facts = released()
    assert ("GET /v1/console/status", ".verdicts[].subject", "exists") in facts
    assert {fact for fact in facts if fact[1] == "has the status" and fact[2] != 200} == set(), "correct agents.py"
    assert_eventually_kept("response", released, lambda: all_response_facts(new, requests, *new_records))
