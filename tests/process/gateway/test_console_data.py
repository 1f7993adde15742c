"""``/v1/console`` of real processes."""

import json
from collections.abc import Iterator
from typing import Any

import httpx
import pytest

from tests.support.waiting import eventually

from ..harness.deployment import Deployment
from ..harness.http import PLAIN

pytestmark = pytest.mark.process

CRITICAL = {"CheckID": "http", "Name": "http", "Status": "critical", "ServiceID": "web-1", "Output": "timeout\nafter 10 s"}

OPEN_STREAMS = "rostra_gateway_console_streams {}.0"


def events(lines: Iterator[str]) -> Iterator[tuple[str, Any]]:
    """Names and data of the events in a stream."""
    for line in lines:
        if line.startswith("event: "):
            yield line.removeprefix("event: "), json.loads(next(lines).removeprefix("data: "))


def test_a_failed_check_is_shown_with_its_reason_and_in_the_stream(node: Deployment) -> None:
    api = node.api
    api.register("app-9", "127.0.0.9", Service={"ID": "web-1", "Service": "web", "Port": 8080, "Tags": ["<eu>"]})
    api.register("app-8", "127.0.0.8", Service={"Service": "newer"})
    try:
        with httpx.stream("GET", f"http://{api.address}/v1/console/watch?list=services", timeout=30, **PLAIN) as response:
            assert response.headers["content-type"] == "text/event-stream"
            assert response.headers["content-encoding"] == "gzip"
            assert OPEN_STREAMS.format(1) in api.get("/v1/agent/metrics?format=prometheus").text
            found = events(response.iter_lines())
            name, services = next(found)
            assert (name, [row["name"] for row in services["rows"] if row["state"] == "passing"]) == ("all", ["newer", "web", "consul"])
            api.register("app-9", "127.0.0.9", Check=CRITICAL)
            name, change = next(found)
            assert (name, change["set"]["web"]["state"], change["set"]["web"]["reason"]) == ("change", "critical", "timeout")
            assert change["order"] == ["web", "newer", "consul"], "the worst first"
        eventually(lambda: OPEN_STREAMS.format(0) in api.get("/v1/agent/metrics?format=prometheus").text, 10, "the stream has ended")
        (row,) = api.get("/v1/console/instances?service=web").json()["rows"]
        assert (row["node"], row["port"], row["tags"], row["state"]) == ("app-9", 8080, ["<eu>"], "critical")
        (change,) = api.get("/v1/console/changes?last=10m&kind=check&service=web").json()["rows"]
        assert (change["before"], change["after"], change["node"], change["detail"]) == ("", "critical", "app-9", "timeout")
        steps = api.get("/v1/console/history?service=web&last=10m").json()["steps"]
        assert steps[-1]["instances"]["critical"] == 1
        now = api.get("/v1/console/now").json()
        assert "web" in [each["service"] for each in now["changes"]]
        assert [(problem["service"], problem["usable"]) for problem in now["problems"]] == [("web", 0)]
        assert (now["cluster"]["state"], now["datacenters"]) == ("passing", ["dc1"])
        first, *_ = api.get("/v1/console/find?q=app-9").json()["hits"]
        assert (first["kind"], first["name"]) == ("node", "app-9")
        assert api.get("/v1/console/impact?node=app-9").json()["services"] == [{"service": "web", "usable": 0, "left": 0, "lost": 0}]
    finally:
        api.deregister("app-9")
        api.deregister("app-8")


def test_a_locked_key_names_its_holder(node: Deployment) -> None:
    api = node.api
    session = api.put("/v1/session/create", {"Name": "worker"}).json()["ID"]
    try:
        assert api.put(f"/v1/kv/jobs/leader?acquire={session}", "x").json() is True
        (row,) = api.get("/v1/console/locks").json()["rows"]
        assert (row["key"], row["name"], row["node"], row["session"]) == ("jobs/leader", "worker", node.node, session)
    finally:
        api.put(f"/v1/session/destroy/{session}")
        api.ask("DELETE", "/v1/kv/jobs/leader")


def test_a_mistake_is_named_by_the_agent_or_by_the_servers(agent: Deployment) -> None:
    for target, name in (("services?limit=5000", "limit"), ("services?after=nonsense", "after"), ("instances", "service")):
        response = agent.api.get(f"/v1/console/{target}")
        assert response.status_code == 400
        assert f"parameter {name}" in response.text
