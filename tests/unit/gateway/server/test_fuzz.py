"""No input makes the gateway fail: whatever a client sends, the response is 2xx, 3xx or 4xx, and comes."""

import json
import random
from typing import Any
from urllib.parse import quote

import msgspec
import pytest

from ..conftest import World

pytestmark = pytest.mark.ci

LEAVES: list[Any] = [None, True, False, 0, -1, 1.5, 10**30, "", "x", "10s", "\u0000", "\U0001f600", "a" * 300, [], {}, "dc1", "passing"]


def random_value(rng: random.Random, names: list[str], depth: int = 0) -> Any:
    """JSON that often uses the names that the API knows."""
    kind = rng.random()
    if depth > 3 or kind < 0.5:
        return rng.choice(LEAVES)
    if kind < 0.65:
        return [random_value(rng, names, depth + 1) for _ in range(rng.randrange(3))]
    return {rng.choice(names): random_value(rng, names, depth + 1) for _ in range(rng.randrange(5))}


def known_names(document: dict[str, Any]) -> list[str]:
    schemas = document["components"]["schemas"].values()
    return [*sorted({name for schema in schemas for name in schema.get("properties", {})}), "odd"]


@pytest.mark.small_tables
@pytest.mark.parametrize("seed", range(4))
async def test_no_body_makes_it_fail(world: World, seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    # each session would wait for a node that nobody registers
    monkeypatch.setattr("rostra.catalog.sessions.servicer.NEW_MEMBER_WAIT_S", 0.0)
    rng = random.Random(seed)
    names = known_names(msgspec.json.decode((await world.get("/v1/openapi.json")).body))
    connection = await world.connect()
    for route in world.role.table.routes:
        if route.body is None:
            continue
        for _ in range(60):
            body = {rng.choice(names): random_value(rng, names) for _ in range(rng.randrange(6))} | (
                {"Node": "n1", "Address": "1.1.1.1", "Name": "x"} if rng.random() < 0.5 else {}
            )
            encoded = json.dumps(body).encode()
            if rng.random() < 0.1:
                encoded = encoded[: rng.randrange(len(encoded) + 1)] + bytes([rng.randrange(256)])
            connection.send(route.method, route.prefix + ("x" if route.path != route.prefix else ""), encoded)
            response = await connection.receive()
            # Consul's status for refusals of sessions and queries, and for an unknown datacenter, is 500 too.
            refused = response.text == "No path to datacenter" or route.path.startswith(("/v1/session/create", "/v1/query"))
            assert response.status < 500 or (refused and response.text != "internal error"), (route.path, encoded, response.text)


@pytest.mark.small_tables
@pytest.mark.parametrize("seed", range(4))
async def test_no_target_makes_it_fail(world: World, seed: int) -> None:
    rng = random.Random(seed)
    world.hub.register("n1", "web")
    connection = await world.connect()
    names = [
        "stale",
        "consistent",
        "filter",
        "index",
        "wait",
        "near",
        "node-meta",
        "tag",
        "passing",
        "pretty",
        "hash",
        "format",
        "enable",
        "odd",
    ]
    values = ["", "1", "true", "x:y", "web", "Node == n1", "(", "5ms", "-1", "9" * 30, "\u0000", "%", "é", "`"]
    # The first has no end. The small services of ``world`` cannot answer the others.
    left_out = ("/v1/agent/monitor", "/v1/internal/ui/services", "/v1/operator/usage")
    for _ in range(300):
        route = rng.choice([route for route in world.role.table.routes if route.method == "GET" and route.path not in left_out])
        tail = (
            quote(rng.choice(["web", "n1", "", "a/b", "..", "\u0000", "é", "%", "x" * 500]), safe="/.")
            if route.path != route.prefix
            else ""
        )
        query = "&".join(f"{name}={quote(rng.choice(values))}" for name in rng.sample(names, rng.randrange(4)))
        if "index=1" in query or "index=9" in query or "hash=" in query:
            query += "&wait=1ms"
        connection.send("GET", f"{route.prefix}{tail}{route.suffix}?{query}")
        response = await connection.receive()
        shows_health, refuses_ids = "health" in route.path, route.path.startswith(("/v1/session/info/", "/v1/query/{query}"))
        assert response.status < 500 or shows_health or refuses_ids, (route.path, tail, query, response.text)
        assert response.text != "internal error", (route.path, tail, query)
