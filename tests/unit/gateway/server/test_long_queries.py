"""What a caller writes into a query counts towards limits in bytes, while it waits and in the caches."""

import pytest

from rostra.gateway.reads import resultsets
from rostra.gateway.server import long_queries
from tests.support.waiting import until

from ..conftest import World

pytestmark = pytest.mark.ci

LONG = "x" * 30_000


@pytest.mark.parametrize(
    ("target", "headers"),
    [
        (f"/v1/health/service/{LONG[:5000]}?", {}),
        (f"/v1/kv/{LONG[:5000]}?", {}),
        (f"/v1/health/service/web?tag={LONG[:5000]}&", {}),
        ("/v1/health/service/web?" + "".join(f"{number}&" for number in range(140)), {}),
        ("/v1/health/service/web?", {"Cookie": LONG}),
    ],
    ids=["name", "key", "tag", "parameters", "header"],
)
async def test_long_queries_share_a_limit_that_usual_ones_do_not_have(
    world: World, monkeypatch: pytest.MonkeyPatch, target: str, headers: dict[str, str]
) -> None:
    monkeypatch.setattr(long_queries, "MAX_BYTES", 50_000)
    answered, gone, refused, usual = [await world.connect() for _ in range(4)]
    answered.send("GET", f"{target}index=999&wait=1ms", headers=headers)
    assert (await answered.receive()).status in (200, 404)
    for connection in (answered, gone):
        connection.send("GET", f"{target}index=999", headers=headers)
    await until(lambda: world.blocked == 2)
    refused.send("GET", f"{target}index=999", headers=headers)
    response = await refused.receive()
    assert (response.status, response.text) == (429, long_queries.TOO_LONG)
    usual.send("GET", "/v1/health/service/web?index=999")
    await until(lambda: world.blocked == 3)
    for connection in (answered, gone):
        connection.writer.close()
    await until(lambda: world.role.listener.excess_bytes == 0)


async def test_a_waiting_query_keeps_no_body(world: World) -> None:
    connection = await world.connect()
    connection.send("GET", "/v1/health/service/web?index=999", bytes(1000))
    await until(lambda: world.blocked == 1)
    (protocol,) = world.role.listener._connections
    await until(lambda: not protocol._in_message)
    assert not protocol._current._body


@pytest.mark.parametrize("start", ["web?tag=", "web?node-meta=", "web"])
async def test_long_requests_do_not_fill_the_caches(world: World, start: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(resultsets, "MAX_KEY_BYTES", 100_000)
    listener, connection = world.role.listener, await world.connect()
    for number in range(10):
        connection.send("GET", f"/v1/health/service/{start}{number}{LONG}")
        connection.send("GET", "/v1/health/service/web", headers={"Accept-Encoding": f"{number}{LONG}"})
        assert [(await connection.receive()).status for _ in range(2)] == [200, 200]
    assert (len(listener.reads.results), len(listener.router.prepared)) == (3 + 1, 0)
