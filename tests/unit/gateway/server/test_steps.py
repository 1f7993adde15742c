"""Every request takes the same steps, from a browser or a program, with or without the memo."""

import asyncio
import sys
from collections.abc import AsyncIterator
from types import FrameType

import pytest

from rostra.common.access.caller import unrestricted
from rostra.common.backup.records import Restored
from rostra.common.model.keys import KeyOperation, KeyVerb
from rostra.common.model.topics import TopicKind
from rostra.common.rpc.caller import TOKEN
from rostra.gateway.server.cycle import STREAM_BUFFER_BYTES
from rostra.gateway.settings import ConsoleSettings, GatewaySettings, Limits
from rostra.views.access.callers import TokenPermissions
from tests.support.waiting import until

from ..conftest import Connection, World

pytestmark = pytest.mark.ci

NODE_FETCH = {"Accept-Language": "*", "Sec-Fetch-Mode": "cors"}
BROWSER = {"Accept-Language": "en"}


async def statuses(connection: Connection, request: bytes) -> set[int]:
    """Of a request that is parsed, then known by its headers, then by its whole head."""
    found = set()
    for _ in range(3):
        connection.writer.write(request)
        found.add((await connection.receive()).status)
    return found


@pytest.mark.parametrize("headers", [{}, NODE_FETCH, BROWSER])
async def test_a_read_needs_no_task_whatever_language_it_accepts(world: World, headers: dict[str, str]) -> None:
    world.hub.register("n1", "web")
    connection = await world.connect()
    for _ in range(2):
        connection.send("GET", "/v1/catalog/nodes", headers=headers)
        index = (await connection.receive()).index
    assert (await world.get("/v1/kv/a", {**headers, "Connection": "close"})).status == 404
    assert [world.answered_from(way) for way in ("view", "memo", "catalog")] == [1, 1, 1]
    connection.send("GET", f"/v1/catalog/nodes?index={index}", headers=headers)
    await until(lambda: world.blocked == 1)
    assert world.role.listener.parking._groups


@pytest.mark.parametrize("target", [b"/v1/catalog/nodes", b"/v1/catalog/nodes?stale", b"/v1/kv/a"])
async def test_the_rules_for_web_pages_hold_for_known_reads_and_follow_a_reload(world: World, target: bytes) -> None:
    await world.put("/v1/kv/a", "1")
    connection = await world.connect()
    program = b"GET %b HTTP/1.1\r\nHost: evil.example\r\n\r\n" % target
    page = b"GET %b HTTP/1.1\r\nHost: evil.example\r\nAccept-Language: en\r\n\r\n" % target
    assert await statuses(connection, program) == {200}
    assert await statuses(connection, page) == {403}
    world.role.reload(Limits(), ("http://evil.example",), read_only=False)
    assert await statuses(connection, page) == {200}
    world.role.reload(Limits(), (), read_only=False)
    assert await statuses(connection, page) == {403}


async def test_a_known_read_acts_for_the_default_token_of_now(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    tokens, get, connection = [], world.keys.find, await world.connect()
    monkeypatch.setattr(world.keys, "find", lambda *arguments: tokens.append(TOKEN.get()) or get(*arguments))
    for default in ("first", "second", ""):
        monkeypatch.setattr(world.role.listener.guard, "default_token", lambda default=default: default)
        await statuses(connection, b"GET /v1/kv/a HTTP/1.1\r\nHost: test\r\n\r\n")
    assert tokens == ["first"] * 3 + ["second"] * 3 + [""] * 3


async def test_a_request_does_not_inherit_the_token_of_the_one_before(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    tokens, list_keys = [], world.keys.list

    async def noting(*arguments, **options):
        tokens.append(TOKEN.get())
        return await list_keys(*arguments, **options)

    monkeypatch.setattr(world.keys, "list", noting)
    connection = await world.connect()
    connection.writer.write(
        b"GET /v1/kv/?keys&limit=1&token=mine HTTP/1.1\r\nHost: t\r\n\r\nGET /v1/kv/?keys&limit=1 HTTP/1.1\r\nHost: t\r\n\r\n"
    )
    for _ in range(2):
        await connection.receive()
    assert tokens == ["mine", ""]


async def test_a_write_with_known_headers_has_the_limit_of_its_own_route(world: World) -> None:
    world.role.reload(Limits(value_bytes=4), (), read_only=False)
    connection = await world.connect()
    request = b"PUT %b HTTP/1.1\r\nHost: test\r\nContent-Length: 5\r\n\r\n12345"
    assert await statuses(connection, request % b"/v1/catalog/register") == {400}
    connection.writer.write(request % b"/v1/kv/a")
    assert (await connection.receive()).status == 413


async def test_the_answer_to_head_has_no_body_also_if_it_would_be_a_stream() -> None:
    world = World()
    await world.start(GatewaySettings(console=ConsoleSettings(enabled=True)))
    connection = await world.connect()
    connection.send("HEAD", "/ui/settings")
    connection.send("GET", "/v1/status/leader")
    assert (await connection.receive(head_only=True)).headers["transfer-encoding"] == "chunked"
    assert (await connection.receive()).text == '"127.0.0.1:8300"'
    await world.stop()


async def test_a_streamed_body_is_received_only_as_fast_as_its_handler_reads(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    go_on, sizes, length = asyncio.Event(), [], 32 * STREAM_BUFFER_BYTES

    async def restore(parts: AsyncIterator[bytes], **terms: object) -> AsyncIterator[Restored]:
        await go_on.wait()
        sizes.extend([len(part) async for part in parts])
        yield Restored(1)

    monkeypatch.setattr(world.snapshots, "restore", restore)
    connection = await world.connect()
    connection.send("PUT", "/v1/snapshot", bytes(length))
    await until(lambda: any(not served.transport.is_reading() for served in world.role.listener._connections))
    go_on.set()
    assert (await connection.receive()).status == 200
    assert sum(sizes) == length
    assert max(sizes) <= 2 * STREAM_BUFFER_BYTES


async def test_trailers_of_a_streamed_body_have_a_limit(world: World) -> None:
    connection = await world.connect()
    connection.send("PUT", "/v1/snapshot", headers={"Transfer-Encoding": "chunked"})
    connection.writer.write(b"1\r\na\r\n0\r\nX: " + b"a" * 1_000_000)
    assert (await connection.receive()).status == 431


async def test_tokens_that_see_the_same_share_a_prepared_read_unless_it_checks_a_right(world: World) -> None:
    router, numbers = world.role.listener.router, iter(range(100))

    def prepared(url: bytes, visible: str) -> object:
        head = router.head("GET", url, {})
        sets = dict.fromkeys(TopicKind, visible) | {TopicKind.KEYS: str(next(numbers))}
        return router.prepare(head, head.request(b"", "").with_token("secret", TokenPermissions(unrestricted(), sets)))

    assert prepared(b"/v1/health/service/web", "a") is prepared(b"/v1/health/service/web", "a")
    assert [topic.visible_set for topic in prepared(b"/v1/health/service/web", "b").topics] == ["b"]
    for url in (b"/v1/kv/a?index=1", b"/v1/session/list"):
        assert prepared(url, "a") is not prepared(url, "a")


async def test_a_request_in_the_log_of_a_failed_callback_has_no_token(world: World) -> None:
    index = (await world.get("/v1/catalog/nodes")).index
    connection = await world.connect()
    connection.send("GET", f"/v1/catalog/nodes?index={index}&token=hush", headers={"X-Consul-Token": "hush"})
    await until(lambda: world.blocked == 1)
    (cycle,) = (each._current for each in world.role.listener._connections if each._current is not None)
    assert "hush" not in repr((cycle.start, cycle._view_read.start))


@pytest.mark.parametrize(("target", "most"), [("/v1/kv/a/%d", 70), ("/v1/kv/a/?recurse&n=%d", 70), ("/v1/status/leader?n=%d", 58)])
async def test_the_common_path_stays_short(world: World, target: str, most: int) -> None:
    """Counts the gateway's function calls for a request with a new target. The keys of a list add none."""
    for number in range(20):
        world.hub.apply(KeyOperation(KeyVerb.SET, b"a/%d" % number, b"value"))
    connection, counts = await world.connect(), []

    def count(frame: FrameType, event: str, _: object) -> None:
        counts[-1] += event == "call" and frame.f_globals.get("__name__", "").startswith("rostra.gateway.")

    for number in range(10):
        counts.append(0)
        sys.setprofile(count)
        try:
            connection.send("GET", target % number)
            assert (await connection.receive()).status == 200
        finally:
            sys.setprofile(None)
    assert min(counts) <= most
