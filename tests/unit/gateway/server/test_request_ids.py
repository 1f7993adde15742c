"""``X-Request-Id`` is in the response to its own request, whatever way that takes, and in no other."""

import logging
import re

import pytest

from rostra.common.model.catalog import Node, Registration
from tests.support.waiting import until

from ..conftest import World
from .dialects import fill

TRACE = "4bf92f3577b34da6a3ce929d0e0e4736"
REQUESTS = [
    ("PUT", "/v1/kv/large", b"x" * 300_000),
    ("GET", "/v1/kv/large", b""),
    ("GET", "/v1/kv/?recurse", b""),
    ("GET", "/v1/kv/large?index=1&wait=1ms", b""),
    ("GET", "/v1/catalog/nodes?stale", b""),
    ("GET", "/v1/catalog/nodes", b""),
    ("GET", "/v1/catalog/nodes?index=x", b""),
    ("GET", "/v1/status/leader", b""),
    ("GET", "/nope", b""),
    ("PUT", "/v1/catalog/register", b"{"),
    ("OPTIONS", "*", b""),
]


async def test_the_answer_differs_only_by_the_id(world: World) -> None:
    fill(world)
    connection = await world.connect()
    for method, target, body in REQUESTS:
        responses = []
        for headers in ({}, {"X-Request-Id": "a"}, {"X-Request-Id": "a"}, {"traceparent": f"00-{TRACE}-00f067aa0ba902b7-01"}, {}):
            connection.send(method, target, body, headers)
            responses.append(await connection.receive())
        assert [response.headers.get("x-request-id") for response in responses] == [None, "a", "a", TRACE, None], target
        assert len({(response.status, response.body) for response in responses}) == 1, target


async def test_blocking_queries_that_share_an_answer_keep_their_ids(world: World) -> None:
    fill(world)
    index = (await world.get("/v1/catalog/nodes")).index
    connections = {name: await world.connect() for name in ("a", "", "b")}
    for name, connection in connections.items():
        connection.send("GET", f"/v1/catalog/nodes?index={index}", headers={"X-Request-Id": name})
    await until(lambda: world.blocked == 3)
    await world.hub.write(Registration(Node(name="new", address="10.0.0.9")))
    assert [(await each.receive()).headers.get("x-request-id", "") for each in connections.values()] == [*connections]


async def test_a_refusal_before_the_body_has_the_id(world: World) -> None:
    response = await world.put("/v1/kv/a", headers={"X-Request-Id": "a", "Content-Length": "999999999"})
    assert (response.status, response.headers["x-request-id"]) == (413, "a")


async def test_invalid_headers_fail_no_request_and_are_not_repeated(world: World, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.DEBUG, "rostra")
    response = await world.put("/v1/kv/a", "1", {"X-Request-Id": "<evil> ä", "traceparent": "evil"})
    assert response.status == 200
    made = response.headers["x-request-id"]
    assert re.fullmatch("[0-9a-f]{32}", made)
    await until(lambda: any(record.message == "request finished" and vars(record)["x_request_id"] == made for record in caplog.records))
    assert "evil" not in str([vars(record) for record in caplog.records])
