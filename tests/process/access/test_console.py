"""The console shows what the token may read, and nothing once the token is deleted."""

import json
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from typing import Any

import httpx
import pytest

from tests.support.waiting import eventually

from ..harness.deployment import Deployment
from ..harness.http import PLAIN
from .guarded import REFUSED, ROOT, Guarded, ask, status

pytestmark = [pytest.mark.process, pytest.mark.timeout(240)]

WEB_ONLY = 'node_prefix "" { policy = "read" } service "web" { policy = "read" }'


def healthy_cluster(node: Deployment, secret: str) -> Any:
    """Waits for a passing answer. A server that stalls for half a second is unhealthy for a moment."""

    def passing() -> Any:
        found = ask(node, secret, "/v1/console/cluster").json()
        assert found["state"] == "passing", found
        return found

    return eventually(passing, 20.0, "all servers are healthy")


def test_lists_have_only_what_the_token_may_read(fleet: Guarded) -> None:
    fleet.up[0].api.register("console-1", "127.0.0.9", Service={"Service": "web"})
    reader, operator = fleet.create(WEB_ONLY), fleet.create('operator = "read"')
    for node in (fleet.followers()[0], fleet.nodes["extend-cache"]):
        assert [row["name"] for row in ask(node, reader.secret, "/v1/console/services").json()["rows"]] == ["web"]
        assert ask(node, operator.secret, "/v1/console/services").json()["rows"] == []
        assert ask(node, "", "/v1/console/coordinates").json()["nodes"] == []
        shown = healthy_cluster(node, operator.secret)
        hidden = ask(node, reader.secret, "/v1/console/cluster").json()
        assert (hidden["servers"], len(shown["servers"])) == ([], 3)
        assert [(each["state"], each["can_lose"]) for each in (hidden, shown)] == [("unknown", 0), ("passing", 1)]
        assert (hidden["members"]["alive"], shown["members"]["alive"]) == (len(fleet.nodes), 0)
        assert status(node, "5c8ee8e1-6a0d-4a3f-9b0e-5a7f6b1f2a01", "/v1/console/services") == REFUSED
    fleet.up[0].api.deregister("console-1")
    fleet.delete(reader)
    fleet.delete(operator)


def test_operator_read_is_enough_for_the_roles_of_all_servers(fleet: Guarded) -> None:
    operator = fleet.create('operator = "read"')

    def states() -> list[str]:
        nodes = (fleet.followers()[0], fleet.nodes["extend-cache"])
        servers = [server for node in nodes for server in ask(node, operator.secret, "/v1/console/cluster").json()["servers"]]
        return [server["roles"]["gateway"]["state"] for server in servers]

    eventually(lambda: states() == ["running"] * 6, 40.0, "all servers report their roles")
    fleet.delete(operator)


HIDDEN_FROM_WEB = {
    "now": ["key", "operator", "service"],
    "services": ["service"],
    "services?service=web": ["service"],
    "nodes": ["service"],
    "instances?service=web": [],
    "instances?service=nothing": ["service"],
    "instances?node=nowhere": ["service"],
    "changes": ["key", "service"],
    "changes?service=web": [],
    "changes?kind=key": ["key"],
    "history?service=web": [],
    "history?service=nothing": ["service"],
    "impact?node=nowhere": ["service"],
    "locks": ["key", "session"],
    "find?q=nothing": ["key", "query", "service"],
    "cluster": ["operator"],
    "coordinates": [],
}


def test_every_answer_says_what_the_token_may_hide_whatever_exists(fleet: Guarded) -> None:
    reader, node = fleet.create(WEB_ONLY), fleet.nodes["extend-cache"]
    for path, expected in HIDDEN_FROM_WEB.items():
        for secret, hidden in ((reader.secret, expected), (ROOT, [])):
            response = ask(node, secret, f"/v1/console/{path}")
            assert (response.json()["hidden"], "X-Consul-Results-Filtered-By-ACLs" in response.headers) == (hidden, bool(hidden)), path
        assert ask(node, "", f"/v1/console/{path}").json()["hidden"], path
    fleet.delete(reader)


@contextmanager
def stream(node: Deployment, secret: str, name: str = "services") -> Generator[tuple[Any, Iterator[str]]]:
    """The first response in the stream of a list, and the lines after it."""
    url, headers = f"http://{node.api.address}/v1/console/watch?list={name}", {"X-Consul-Token": secret}
    with httpx.stream("GET", url, headers=headers, timeout=30, **PLAIN) as response:
        lines = response.iter_lines()
        assert next(lines) == "event: all"
        yield json.loads(next(lines).removeprefix("data: ")), lines


def test_a_stream_ends_when_its_token_is_deleted(fleet: Guarded) -> None:
    for node in (fleet.followers()[0], fleet.nodes["extend-cache"]):
        token = fleet.create(WEB_ONLY)
        with stream(node, ROOT) as (everything, _), stream(node, token.secret) as (nothing, lines):
            assert [row["name"] for row in everything["rows"]] == ["consul"]
            assert (nothing["rows"], nothing["hidden"]) == ([], ["service"])
            fleet.delete(token)
            assert "event: all" not in list(lines)
        assert status(node, token.secret, "/v1/console/watch?list=nodes") == REFUSED


def test_a_token_without_acl_read_gets_no_authors_from_the_stream_of_another(fleet: Guarded) -> None:
    auditor, reader = fleet.create(WEB_ONLY + ' acl = "read"'), fleet.create(WEB_ONLY)
    node = fleet.followers()[0]
    for name, field in (("changes", "rows"), ("now", "changes")):
        with stream(node, auditor.secret, name) as (shown, _), stream(node, reader.secret, name) as (hidden, _):
            assert [any(row["by"]["kind"] for row in each[field]) for each in (shown, hidden)] == [True, False]
    fleet.delete(auditor)
    fleet.delete(reader)
