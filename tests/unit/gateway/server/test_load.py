"""What one client can cost: long lists in requests, long responses, answers without a reader, and request rates."""

import asyncio
import json

import pytest

from rostra.common.listener.rates import RateSettings
from rostra.common.loop.time_slices import start_request
from rostra.common.model.catalog import Node, Registration
from rostra.common.model.keys import KeyOperation, KeyVerb
from rostra.common.model.list_limits import MAX_ALL_ITEMS, MAX_ITEMS
from rostra.errors import Unavailable
from rostra.gateway.api.kv import transactions
from rostra.gateway.http import bodies
from rostra.gateway.reads import slices
from rostra.gateway.settings import Limits
from tests.support.waiting import until

from ..conftest import World

OVER = MAX_ITEMS + 1
TREE = json.dumps([{"KV": {"Verb": "get", "Key": "t/0"}}, {"KV": {"Verb": "get-tree", "Key": "t/"}}])
TOO_LONG = {
    "Checks has 1025 items, which exceeds the limit of 1024": (
        "/v1/agent/service/register",
        {"Name": "a", "Checks": [{"TTL": "1h"}] * 1025},
    ),
    "checks has 1025 items, which exceeds the limit of 1024": ("/v1/agent/service/register", {"name": "a", "checks": [None] * 1025}),
    f"Checks has {OVER} items, which exceeds the limit of {MAX_ITEMS}": ("/v1/catalog/register", {"Checks": [{}] * OVER}),
    f"Checks[1].Header.a has {OVER} items": ("/v1/agent/service/register", {"Checks": [{}, {"Header": {"a": [""] * OVER}}]}),
    f"NodeMeta has {OVER} items": ("/v1/catalog/register", {"NodeMeta": dict.fromkeys(range(OVER), "")}),
    f"Locality has {OVER} items": ("/v1/catalog/register", {"Locality": [0] * OVER}),
    f"the body has {OVER} items": ("/v1/txn", [{}] * OVER),
    f"the request exceeds the limit of {MAX_ALL_ITEMS} items": ("/v1/catalog/register", {"Checks": [{"ServiceTags": [0] * MAX_ITEMS}] * 8}),
}


@pytest.mark.ci
@pytest.mark.parametrize("refusal", TOO_LONG)
async def test_a_long_list_is_refused_by_name_before_it_is_converted(world: World, refusal: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(bodies, "_decode_fast")
    path, body = TOO_LONG[refusal]
    response = await world.put(path, json.dumps(body))
    assert (response.status, response.text[: len(refusal)]) == (413, refusal)


async def test_the_longest_list_and_any_number_of_commas_in_a_text_are_taken(world: World) -> None:
    body = {"Node": "n", "Address": "10.0.0.1", "Service": {"Service": "s", "Tags": ["t"] * MAX_ITEMS}, "Check": {"Name": "c"}}
    body["Check"]["Output"] = "[{," * MAX_ALL_ITEMS
    assert (await world.put("/v1/catalog/register", json.dumps(body))).status == 200


async def test_long_bodies_and_renderings_wait_for_their_turn_and_short_requests_do_not(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    world.hub.apply_all([Registration(Node(f"n{number}", "10.0.0.1")) for number in range(2 * slices.SMALL_VIEW_ENTRIES)])
    rests = []
    with monkeypatch.context() as patch:  # the lane rests until the test ends that
        patch.setattr("rostra.common.loop.time_slices.OVERRUN_S", -1.0)
        patch.setattr("rostra.common.loop.time_slices.SLICE_S", 0.0)
        patch.setattr(asyncio.get_running_loop(), "call_later", lambda _, go_on: rests.append(go_on))
        await start_request()
        await asyncio.sleep(0)
    body = '{"Node":"%s","Address":"10.0.0.2"}'
    long = [
        asyncio.create_task(world.put("/v1/catalog/register", (body % "long").ljust(2000))),
        asyncio.create_task(world.get("/v1/catalog/nodes?filter=Node==n1")),
        asyncio.create_task(world.get("/v1/kv/?keys")),
    ]
    for _ in range(5):
        assert (await world.put("/v1/catalog/register", body % "short")).status == 200
        assert (await world.put("/v1/kv/a", bytes(5000))).status == 200
    assert not any(task.done() for task in long)
    rests[0]()
    assert [response.status for response in await asyncio.gather(*long)] == [200] * 3


@pytest.mark.ci
@pytest.mark.parametrize(("method", "path"), [("PUT", "catalog/register"), ("PUT", "agent/service/register"), ("POST", "query")])
async def test_a_long_body_is_converted_within_its_slice(world: World, method: str, path: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """If the conversion came in a later turn, the slice would seem unused, and all waiting bodies would follow at once."""
    now, turn, turns = 0.0, 0, []

    def convert(*_) -> None:
        nonlocal now
        now += 1.0
        turns.append(turn)

    monkeypatch.setattr("rostra.common.loop.time_slices.perf_counter", lambda: now)
    monkeypatch.setattr("rostra.common.loop.time_slices.MAX_REST_S", 0.0)
    monkeypatch.setattr(bodies, "_decode_fast", convert)
    connections = [await world.connect() for _ in range(20)]
    for connection in connections:
        connection.send(method, f"/v1/{path}", b"{}".ljust(2000))
    responses = asyncio.gather(*(connection.receive() for connection in connections))
    while not responses.done():
        turn += 1
        await asyncio.sleep(0)
    assert len(turns) == len(set(turns)) == 20


@pytest.mark.parametrize("reads", [False, True])
async def test_a_read_ends_if_its_client_has_closed_and_not_if_it_only_sends_no_more(
    world: World, reads: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    await world.put("/v1/kv/a", "1")
    go_on, ends, list_keys = asyncio.Event(), [], world.keys.list

    async def slowly(*arguments, **options):
        try:
            await go_on.wait()
        except asyncio.CancelledError:
            ends.append("cancelled")
            raise
        return await list_keys(*arguments, **options)

    monkeypatch.setattr(world.keys, "list", slowly)
    monkeypatch.setattr("rostra.gateway.server.protocol.HALF_OPEN_S", 3600)
    connection = await world.connect()
    connection.send("GET", "/v1/kv/?keys&limit=1")
    if reads:
        connection.writer.write_eof()
        early = await connection.reader.readexactly(3)
        go_on.set()
        response = early + await connection.reader.read()
        assert response.startswith(b"HTTP/1.1 200 OK\r\n")
        assert response.endswith(b'\r\n\r\n["a"]')
    else:
        connection.writer.close()
        await until(lambda: ends == ["cancelled"])


@pytest.mark.ci
@pytest.mark.parametrize("query", ["", "?pretty"])
async def test_a_long_transaction_is_sent_in_parts_with_the_same_bytes(world: World, query: str, monkeypatch: pytest.MonkeyPatch) -> None:
    world.hub.apply_all([KeyOperation(KeyVerb.SET, b"t/%d" % number, bytes([number]) * 100_000) for number in range(30)])
    connection = await world.connect()
    for _ in range(2):
        connection.send("PUT", f"/v1/txn{query}", TREE.encode())
    parts, again = await connection.receive(), await connection.receive()
    assert (parts.status, parts.headers["transfer-encoding"], len(parts.json["Results"])) == (200, "chunked", 31)
    connection.writer.write(f"PUT /v1/txn{query} HTTP/1.0\r\nContent-Length: {len(TREE)}\r\n\r\n{TREE}".encode())
    until_closed = (await connection.reader.read()).partition(b"\r\n\r\n")[2]
    monkeypatch.setattr(transactions, "CHUNK_BYTES", 10**9)
    whole = await world.put(f"/v1/txn{query}", TREE)
    assert "content-length" in whole.headers
    assert parts.body == again.body == until_closed == whole.body


async def test_a_long_transaction_that_breaks_off_does_not_look_complete(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    world.hub.apply_all([KeyOperation(KeyVerb.SET, b"t/%d" % number, bytes(100_000)) for number in range(9)])
    read = world.keys.read

    async def breaking(*arguments):
        async for part in read(*arguments):
            yield part
        raise Unavailable("the server is gone")

    monkeypatch.setattr(world.keys, "read", breaking)
    with pytest.raises((asyncio.IncompleteReadError, ConnectionError)):
        await world.put("/v1/txn", TREE)


def limit(world: World, **settings) -> None:
    world.role.listener.rates.configure(RateSettings(**settings))
    world.role.reload(Limits(), (), read_only=False)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("method", "target"), [("GET", "/v1/catalog/nodes?stale"), ("GET", "/v1/kv/a"), ("PUT", "/v1/kv/a"), ("GET", "/v1/status/leader")]
)
async def test_the_rate_holds_for_requests_that_the_memos_knew(world: World, method: str, target: str) -> None:
    await world.put("/v1/kv/a", "1")
    connection = await world.connect()

    async def statuses() -> list[int]:
        found = []
        for _ in range(5):
            connection.send(method, target, b"1" if method == "PUT" else b"")
            found.append((await connection.receive()).status)
        return found

    assert await statuses() == [200] * 5
    limit(world, rpc_rate=1e-6, rpc_max_burst=3)
    assert await statuses() == [200, 200, 200, 429, 429]
    limit(world)
    assert await statuses() == [200] * 5


async def test_what_a_server_answers_above_its_rates(world: World) -> None:
    limit(world, mode="enforcing", read_rate=1e-6, write_rate=1e-6)
    await world.put("/v1/kv/b", "1")
    await world.get("/v1/kv/a")
    refused = await world.put("/v1/kv/a", "1")
    assert (refused.status, refused.headers["retry-after"]) == (503, "60")
    assert world.hub.state.store.keys.get(b"a") is None
    expected = {"kv/a": 503, "kv/a?stale": 429, "kv/a?%": 400, "catalog/services?cached": 200, "agent/services": 200, "status/leader": 200}
    assert {target: (await world.get(f"/v1/{target}")).status for target in expected} == expected
    assert (await world.put("/v1/session/renew/00000000-0000-0000-0000-000000000000")).status == 404


async def test_a_refused_client_that_waits_to_send_its_body_is_notified_and_closed(world: World) -> None:
    limit(world, rpc_rate=1e-6, rpc_max_burst=1)
    await world.get("/v1/kv/a")
    connection = await world.connect()
    connection.send("PUT", "/v1/kv/a", headers={"Expect": "100-continue", "Content-Length": "5"})
    response = await connection.receive()
    assert (response.status, response.text, response.headers["connection"]) == (429, "RPC rate limit exceeded", "close")
