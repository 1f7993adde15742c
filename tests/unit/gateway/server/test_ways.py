"""The shortcuts behave exactly like the steps that they shorten: with or without the memo and a task, a request gets the same bytes,
however it arrives."""

import asyncio
import random

import pytest

from rostra.common.model.keys import KeyOperation, KeyVerb
from rostra.gateway.server.memo import MAX_MISSES, TRY_EVERY

from ..conftest import World
from .dialects import DIALECTS, by_steps, expected, fill, random_target, read_responses

pytestmark = pytest.mark.ci


def request_bytes(target: str) -> bytes:
    return f"GET {target} HTTP/1.1\r\nHost: test\r\n\r\n".encode()


@pytest.mark.parametrize("seed", range(8))
async def test_every_way_answers_the_same_bytes(world: World, seed: int) -> None:
    fill(world)
    rng = random.Random(seed)
    listener = world.role.listener
    connection = await world.connect()
    for _ in range(60):
        target, dialect = random_target(rng), rng.choice([DIALECTS[0], rng.choice(DIALECTS)])
        request = dialect.says("GET", target, [("Host", "test")])
        connection.writer.write(request)
        (parsed,) = await read_responses(connection.reader, 1)
        connection.writer.write(request)
        (again,) = await read_responses(connection.reader, 1)
        assert parsed == again, request
        assert parsed == await expected(listener, dialect, "GET", target, [("Host", "test")]), request
    assert world.answered_from("memo") > 5
    assert world.answered_from("view") > 5


WRITES = [
    *(("/v1/catalog/register", body) for body in (b'{"Node":"n3","Address":"127.0.0.3"}', b'{"Node":"n3"}', b"", b"{", b"null", b"[]")),
    ("/v1/catalog/register?pretty", b'{"node":"n3","address":"127.0.0.3","service":{"service":"web","port":70000}}'),
    ("/v1/catalog/register?dc=dc9", b'{"Node":"n3","Address":"127.0.0.3","Color":"red"}'),
    ("/v1/catalog/deregister", b'{"Node":"none"}'),
    ("/v1/agent/service/register", b'{"Name":"web","Port":80}'),
    ("/v1/agent/service/deregister/none%2Fsuch?x=y", b""),
    ("/v1/agent/check/pass/", b""),
    *((path, b"{}") for path in ("/v1/catalog/nodes", "/v1/catalog//register", "/v1/catalog/register/", "/v1/catalog/register%0A", "/no")),
]
SENDERS = [
    (),
    (("Origin", "http://elsewhere"),),
    (("Origin", "http://test"), ("Origin", "http://elsewhere")),
    (("Accept-Encoding", "gzip"),),
]


async def test_a_write_is_answered_the_same_with_and_without_shortcuts(world: World) -> None:
    fill(world)
    connection = await world.connect()
    for target, body in WRITES:
        for dialect in DIALECTS:
            if body in (b"", b"{}") and bool(dialect.body) is bool(body):
                request = dialect.says("PUT", target, [("Host", "test")])
                connection.writer.write(request)
                (response,) = await read_responses(connection.reader, 1)
                assert response == await expected(world.role.listener, dialect, "PUT", target, [("Host", "test")]), request
        for more in SENDERS:
            headers = [("Host", "test"), *more]
            lines = "".join(f"{name}: {value}\r\n" for name, value in headers)
            request = f"PUT {target} HTTP/1.1\r\n{lines}Content-Length: {len(body)}\r\n\r\n".encode() + body
            connection.writer.write(request)
            (response,) = await read_responses(connection.reader, 1)
            assert response == await by_steps(world.role.listener, target, "PUT", headers, body), request
            for byte in request:  # torn, and behind another that is under way
                connection.writer.write(bytes((byte,)))
                await asyncio.sleep(0)
            connection.writer.write(request)
            assert await read_responses(connection.reader, 2) == [response, response], request
            connection.writer.write(request)
            assert await read_responses(connection.reader, 1) == [response], "with known headers"


async def test_a_write_with_known_headers_has_its_own_path_and_body(world: World) -> None:
    connection = await world.connect()
    for number in range(20):
        request = b"PUT /v1/kv/key-%02d?flags=%d HTTP/1.1\r\nHost: test\r\nContent-Length: 2\r\n\r\n%02d" % (number, number, number)
        connection.writer.write(request)
        (response,) = await read_responses(connection.reader, 1)
        assert response.startswith(b"HTTP/1.1 200")
        assert world.hub.commands[-1] == KeyOperation(KeyVerb.SET, b"key-%02d" % number, b"%02d" % number, number)


@pytest.mark.parametrize("seed", range(8))
async def test_requests_answer_the_same_one_by_one_pipelined_or_in_pieces(world: World, seed: int) -> None:
    fill(world)
    rng = random.Random(seed)
    targets = [random_target(rng) for _ in range(30)]
    alone = await world.connect()
    expected = []
    for target in targets:
        alone.writer.write(request_bytes(target))
        expected += await read_responses(alone.reader, 1)
    stream = b"".join(map(request_bytes, targets))
    pipelined = await world.connect()
    pipelined.writer.write(stream)
    assert await read_responses(pipelined.reader, len(targets)) == expected
    torn = await world.connect()

    async def tear() -> None:
        offset = 0
        while offset < len(stream):
            size = rng.choice([1, 2, 7, 40, 200])
            torn.writer.write(stream[offset : offset + size])
            offset += size
            await asyncio.sleep(0)

    torn.writer.transport.get_extra_info("socket").setsockopt(6, 1, 1)  # TCP_NODELAY
    tearing = asyncio.create_task(tear())
    assert await read_responses(torn.reader, len(targets)) == expected
    await tearing


async def test_thousands_of_requests_in_one_chunk_are_answered_in_order(world: World) -> None:
    fill(world)
    connection = await world.connect()
    targets = ["/v1/catalog/nodes", "/v1/catalog/services?stale", "/v1/status/leader"] * 1000
    connection.writer.write(b"".join(map(request_bytes, targets)))
    responses = await read_responses(connection.reader, len(targets))
    assert len(set(responses)) == 3
    assert responses[:3] * 1000 == responses


async def test_a_known_head_answers_what_is_true_now(world: World) -> None:
    fill(world)
    connection = await world.connect()
    for number in range(3):
        world.hub.register(f"more-{number}")
        connection.writer.write(request_bytes("/v1/catalog/nodes?stale"))
        (response,) = await read_responses(connection.reader, 1)
        assert f"more-{number}".encode() in response
    world.hub.leader = False
    connection.writer.write(request_bytes("/v1/catalog/nodes?stale"))
    (response,) = await read_responses(connection.reader, 1)
    assert b"X-Consul-Knownleader: false" in response


async def test_heads_with_a_body_or_an_index_are_not_remembered(world: World) -> None:
    fill(world)
    connection = await world.connect()
    for _ in range(2):
        connection.writer.write(b"GET /v1/catalog/nodes HTTP/1.1\r\nHost: test\r\nContent-Length: 2\r\n\r\n{}")
        connection.writer.write(request_bytes("/v1/catalog/nodes?index=1"))
        await read_responses(connection.reader, 2)
    assert not world.role.listener.memo._heads


async def test_the_memo_is_bounded(world: World) -> None:
    connection = await world.connect()
    for number in range(1100):
        connection.writer.write(request_bytes(f"/v1/catalog/service/s{number}?stale"))
        await read_responses(connection.reader, 1)
    assert 0 < len(world.role.listener.memo._heads) <= 1024


async def test_a_client_that_never_repeats_itself_hardly_uses_the_memo_until_it_does(world: World) -> None:
    connection = await world.connect()

    async def ask(trace: int) -> None:
        connection.send("GET", "/v1/catalog/nodes?stale", headers={"X-Span": str(trace)})
        assert (await connection.receive()).status == 200

    for number in range(2 * TRY_EVERY):
        await ask(number)
    assert len(world.role.listener.memo._headers) == MAX_MISSES + 1
    for _ in range(TRY_EVERY + 5):
        await ask(-1)
    assert world.answered_from("memo") == 5


async def test_a_chunk_of_two_requests_is_never_taken_for_one(world: World) -> None:
    fill(world)
    connection = await world.connect()
    for _ in range(3):
        connection.writer.write(request_bytes("/v1/catalog/nodes?stale") + request_bytes("/v1/catalog/services?stale"))
        nodes, services = await read_responses(connection.reader, 2)
        assert b'"Node":"n1"' in nodes
        assert services.endswith(b'{"db":[],"web":["a","b"]}')
