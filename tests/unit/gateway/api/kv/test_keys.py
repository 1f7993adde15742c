"""``/v1/kv``, as clients of Consul see it."""

import asyncio
import base64
import uuid

import msgspec
import pytest

from rostra.common.model.keys import KeyOperation, KeyVerb
from rostra.common.model.topics import TopicKind
from rostra.errors import Busy
from rostra.gateway.settings import GatewaySettings, Limits
from tests.support.waiting import until

from ...conftest import World
from .blocking import answered, parked

pytestmark = pytest.mark.ci

NAMES = [
    b"a",
    b"a/b",
    b"//x",
    b"x//y",
    b"x/../y",
    b"..",
    b"./",
    b"/",
    b"f/",
    b"\xff\xfe",
    "é".encode(),
    b"a%2Fb",
    b"q?x#",
    b"a b+c",
    b"\x00\n",
]


def in_url(name: bytes) -> str:
    return "/v1/kv/" + "".join(f"%{byte:02X}" if byte in b"%?# " or not 32 < byte < 127 else chr(byte) for byte in name)


@pytest.mark.parametrize("name", NAMES)
async def test_a_key_has_the_name_that_the_client_wrote(world: World, name: bytes) -> None:
    assert (await world.put(in_url(name), b"value")).text == "true"
    record = world.hub.state.store.keys.get(name)
    assert record is not None
    assert record.value == b"value"
    assert (await world.get(in_url(name) + "?raw")).body == b"value"
    shown = await world.get(in_url(name))
    assert shown.json[0]["Value"] == "dmFsdWU="
    assert (await world.ask("DELETE", in_url(name))).text == "true"
    assert (await world.get(in_url(name))).status == 404


@pytest.mark.parametrize("blocking", ["", "&index=99&wait=1ms"])
@pytest.mark.parametrize(
    ("odd", "clean"),
    [
        ("/cfg/app/db?raw", "cfg/app/db?raw"),
        ("cfg//app/db?", "cfg/app/db?"),
        ("cfg/x/../app/./db?", "cfg/app/db?"),
        ("cfg%2F/app/100%25?", "cfg/app/100%25?"),
        ("cfg//app?recurse", "cfg/app?recurse"),
        ("cfg//?keys&separator=/", "cfg/?keys&separator=/"),
        ("/?recurse", "?recurse"),
    ],
)
async def test_a_read_that_finds_nothing_under_its_name_reads_the_clean_name(world: World, odd: str, clean: str, blocking: str) -> None:
    await world.put("/v1/kv/cfg/app/db", b"1")
    await world.put("/v1/kv/cfg/app/100%25", b"2")
    response = await world.get(f"/v1/kv/{odd}{blocking}")
    assert (response.status, response.body) == (200, (await world.get(f"/v1/kv/{clean}")).body)


@pytest.mark.parametrize("query", ["?", "?recurse", "?keys"])
async def test_a_watch_follows_the_clean_name_until_its_own_has_a_key(world: World, query: str) -> None:
    await world.put("/v1/kv/other")
    response = await world.get(f"/v1/kv/a//b{query}")
    for method, written, shown in (("PUT", "a/b", '"a/b"'), ("PUT", "a//b", '"a//b"'), ("DELETE", "a//b", '"a/b"')):
        watch = asyncio.create_task(world.get(f"/v1/kv/a//b{query}&index={response.index}"))
        await until(lambda: world.blocked == 1)
        await world.ask(method, f"/v1/kv/{written}")
        response = await watch
        assert shown in response.text
        assert (await world.get(f"/v1/kv/a//b{query}")).body == response.body


async def test_a_write_never_uses_the_clean_name(world: World) -> None:
    await world.put("/v1/kv/a/b", b"1")
    await world.ask("DELETE", "/v1/kv/a//b")
    await world.ask("DELETE", "/v1/kv//?recurse")
    await world.put("/v1/kv/a//b", b"2")
    assert (await world.get("/v1/kv/a/b?raw")).body == b"1"


async def test_a_record_has_consuls_form(world: World) -> None:
    await world.put("/v1/kv/a&%FF?flags=18446744073709551615", b"hello")
    response = await world.get("/v1/kv/a&%FF")
    expected = '[{"LockIndex":0,"Key":"a\\u0026\\ufffd","Flags":18446744073709551615,"Value":"aGVsbG8=","CreateIndex":1,"ModifyIndex":1}]'
    assert response.text == expected
    assert (response.index, response.headers["x-consul-knownleader"], response.headers["x-consul-lastcontact"]) == (1, "true", "0")
    assert "x-consul-effective-consistency" not in response.headers
    await world.put("/v1/kv/empty")
    assert '"Value":null' in (await world.get("/v1/kv/empty")).text


async def test_a_missing_key_is_404_with_an_index_and_no_body(world: World) -> None:
    for target in (
        "/v1/kv/none",
        "/v1/kv/none?raw",
        "/v1/kv/none?recurse",
        "/v1/kv/none?keys",
        "/v1/kv/?recurse",
        "/v1/kv/none?index=9&wait=1ms",
    ):
        response = await world.get(target)
        assert (response.status, response.body, response.index) == (404, b"", 1), target
        assert "content-type" not in response.headers
    assert (await world.get("/v1/kv/?keys")).json == []


async def test_a_raw_value_is_never_run_by_a_browser(world: World) -> None:
    await world.put("/v1/kv/page?flags=7", b"<script>alert(1)</script>")
    response = await world.get("/v1/kv/page?raw")
    assert response.body == b"<script>alert(1)</script>"
    assert response.headers["content-type"] == "text/plain"
    assert response.headers["content-security-policy"] == "sandbox"
    assert response.headers["x-content-type-options"] == "nosniff"
    assert (response.index, response.headers["x-rostra-flags"]) == (1, "7")


REFUSED = [
    *((method, "/v1/kv/", 400, "Missing key name") for method in ("PUT", "GET", "DELETE")),
    ("PUT", "/v1/kv/b?flags=abc", 500, 'strconv.ParseUint: parsing "abc": invalid syntax'),
    ("PUT", "/v1/kv/b?flags", 500, 'strconv.ParseUint: parsing "": invalid syntax'),
    ("PUT", "/v1/kv/b?flags=%22a%0A", 500, 'strconv.ParseUint: parsing "\\"a\\n": invalid syntax'),
    ("PUT", "/v1/kv/b?flags=18446744073709551616", 500, 'strconv.ParseUint: parsing "18446744073709551616": value out of range'),
    ("PUT", "/v1/kv/b?cas=0&acquire=abc&x=a%20b~*()&x=c", 400, "Conflicting flags: acquire=abc&cas=0&x=a+b~%2A%28%29&x=c"),
    ("PUT", "/v1/kv/b?cas=1.5", 500, 'strconv.ParseUint: parsing "1.5": invalid syntax'),
    ("PUT", "/v1/kv/b?acquire=", 500, "missing session"), ("PUT", "/v1/kv/b?release=", 500, "missing session"),
    ("PUT", "/v1/kv/b?acquire=abc", 500, "failed session lookup: index error: UUID must be 36 characters"),
    ("PUT", f"/v1/kv/b?acquire={'1' * 36}", 500, f'invalid session "{"1" * 36}"'),
    ("PUT", "/v1/kv/b?dc=nope", 500, "No path to datacenter"), ("GET", "/v1/kv/b?dc=nope", 500, "No path to datacenter"),
    ("PUT", "/v1/kv/b?stale&consistent", 400, "Cannot specify ?stale with ?consistent, conflicting semantics."),
    ("DELETE", "/v1/kv/b?cas=1&recurse", 400, "Conflicting flags: cas=1&recurse="),
    ("GET", "/v1/kv/b?index=abc", 400, "Invalid index"), ("GET", "/v1/kv/b?keys&limit=x", 400, "Invalid limit"),
    ("GET", "/v1/kv/b?index=5&keys&limit=1", 400, '"limit" and "start-after" cannot be used with "index"'),
    ("PUT", "//v1/kv/b", 400, "The path must start with /v1/kv/"), ("POST", "/v1/kv/b", 405, "method POST not allowed"),
]  # fmt: skip


@pytest.mark.parametrize(("method", "target", "status", "text"), REFUSED)
async def test_bad_input_changes_nothing(world: World, method: str, target: str, status: int, text: str) -> None:
    world.hub.apply(KeyOperation(KeyVerb.SET, b"b", b"before"))
    response = await world.ask(method, target, b"x" if method == "PUT" else b"")
    assert (response.status, response.text) == (status, text)
    record = world.hub.state.store.keys.get(b"b")
    assert record is not None
    assert record.value == b"before"


async def test_conditions_decide_whether_a_key_is_written(world: World) -> None:
    async def write(target: str, method: str = "PUT") -> str:
        response = await world.ask(method, "/v1/kv/k" + target, b"x")
        assert response.status == 200
        return response.text + response.headers.get("x-rostra-reason", "")

    assert await write("?cas=0") == "true"
    assert await write("?cas=0") == 'falsefailed to set key "k", index is stale'
    assert await write("?cas=9") == 'falsefailed to set key "k", index is stale'
    assert await write("?cas=1&flags=3") == "true"
    assert await write("?cas=1", "DELETE") == 'falsefailed to delete key "k", index is stale'
    assert await write("?cas=0", "DELETE") == 'falsefailed to delete key "k", index is stale'
    modified = (await world.get("/v1/kv/k")).index
    assert await write(f"?cas={modified}", "DELETE") == "true"
    assert await write("?cas=5", "DELETE") == "true"


async def test_locks_are_taken_and_given_back(world: World) -> None:
    world.hub.register("n1")
    first, second = [(await world.put("/v1/session/create", '{"NodeChecks":[]}')).json["ID"] for _ in range(2)]
    assert (await world.put(f"/v1/kv/lock?acquire={first.upper()}", b"me")).text == "true"
    (record,) = (await world.get("/v1/kv/lock")).json
    assert (record["Session"], record["LockIndex"]) == (first, 1)
    refused = await world.put(f"/v1/kv/lock?acquire={second}", b"me")
    assert (refused.text, refused.headers["x-rostra-reason"]) == ("false", 'failed to lock key "lock", lock is already held')
    assert (await world.put(f"/v1/kv/lock?release={second}")).text == "false"
    assert (await world.get("/v1/kv/lock?raw")).headers["x-rostra-session"] == first
    await world.put(f"/v1/session/destroy/{first}")
    refused = await world.put(f"/v1/kv/lock?acquire={second}", b"me")
    assert refused.text == "false"
    assert 0 < float(refused.headers["x-rostra-lock-delay"]) <= 15


async def test_the_name_of_a_key_cannot_add_a_header(world: World) -> None:
    await world.put("/v1/kv/a%0D%0ASet-Cookie:x=y%C3%A9")
    response = await world.put("/v1/kv/a%0D%0ASet-Cookie:x=y%C3%A9?cas=0")
    assert "set-cookie" not in response.headers
    assert "a??Set-Cookie:x=y?" in response.headers["x-rostra-reason"]


async def test_a_value_may_have_512_kib(world: World) -> None:
    largest = b"x" * 512 * 1024
    assert (await world.put("/v1/kv/big", largest)).text == "true"
    assert (await world.get("/v1/kv/big?raw")).body == largest
    refused = await world.put("/v1/kv/big", largest + b"x")
    assert (refused.status, refused.headers["connection"]) == (413, "close")
    assert refused.text == (
        "Request body(524289 bytes) too large, max size: 524288 bytes. See https://www.consul.io/docs/agent/options.html#kv_max_value_size."
    )


async def test_a_chunked_value_is_refused_before_it_is_complete(world: World) -> None:
    connection = await world.connect()
    connection.send("PUT", "/v1/kv/big", headers={"Transfer-Encoding": "chunked"})
    chunk = b"10000\r\n" + b"x" * 65536 + b"\r\n"
    for _ in range(9):
        connection.writer.write(chunk)
    response = await asyncio.wait_for(connection.receive(), 60)
    assert response.status == 413
    assert "too large, max size: 524288 bytes" in response.text
    assert world.hub.state.store.keys.get(b"big") is None


async def test_limits_are_settings() -> None:
    world = World()
    await world.start(GatewaySettings(limits=Limits(value_bytes=3, transaction_bytes=10)))
    assert (await world.put("/v1/kv/a", b"123")).text == "true"
    assert (await world.put("/v1/kv/a", b"1234")).text.endswith("#kv_max_value_size.")
    assert (await world.put("/v1/txn", b"[        ]")).status == 200
    assert (await world.put("/v1/txn", b"[         ]")).text.endswith("#txn_max_req_len.")
    await world.stop()


def fill(world: World, *names: str) -> None:
    world.hub.apply_all([KeyOperation(KeyVerb.SET, name.encode(), name.encode()) for name in names])


async def test_lists_are_in_order_of_bytes(world: World) -> None:
    fill(world, "p/a", "p/c/2", "p/c/1", "p/b", "pl+us", "é", "q")
    assert (await world.get("/v1/kv/p/?keys")).json == ["p/a", "p/b", "p/c/1", "p/c/2"]
    assert (await world.get("/v1/kv/p/?keys&separator=/")).json == ["p/a", "p/b", "p/c/"]
    assert (await world.get("/v1/kv/p/?keys&seperator=/")).json == ["p/a", "p/b", "p/c/"]
    assert (await world.get("/v1/kv/p/?keys&seperator=/&index=1")).json == ["p/a", "p/b", "p/c/"]
    assert (await world.get("/v1/kv/p?keys&separator=/")).json == ["p/", "pl+us"]
    assert (await world.get("/v1/kv/?keys&raw&recurse")).json == ["p/a", "p/b", "p/c/1", "p/c/2", "pl+us", "q", "é"]
    assert [each["Key"] for each in (await world.get("/v1/kv/p?recurse&raw")).json] == ["p/a", "p/b", "p/c/1", "p/c/2", "pl+us"]
    assert (await world.get("/v1/kv/p/?keys&limit=2")).json == ["p/a", "p/b"]
    assert (await world.get("/v1/kv/p/?keys&limit=2&start-after=p/b")).json == ["p/c/1", "p/c/2"]


@pytest.mark.parametrize("pretty", ["", "&pretty"])
async def test_a_long_list_is_streamed(world: World, pretty: str) -> None:
    names = [f"k/{number:05}" for number in range(3000)]
    fill(world, *names)
    response = await world.get(f"/v1/kv/k/?recurse{pretty}")
    assert response.headers["transfer-encoding"] == "chunked"
    assert response.index == 3000
    assert [base64.b64decode(each["Value"]).decode() for each in response.json] == names
    if pretty:
        assert response.body == msgspec.json.format(response.body, indent=4) + b"\n"


async def test_deleting_a_prefix_leaves_the_others(world: World) -> None:
    fill(world, "p/a", "p/b", "q")
    assert (await world.ask("DELETE", "/v1/kv/p/?recurse")).text == "true"
    assert (await world.get("/v1/kv/?keys")).json == ["q"]
    assert (await world.ask("DELETE", "/v1/kv/?recurse=false")).text == "true"
    assert (await world.get("/v1/kv/?keys")).json == []


async def test_requests_of_one_turn_ask_once(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    fill(world, "a", "b")
    connections = [await world.connect() for _ in range(6)]
    asked, find = [], world.keys.find
    monkeypatch.setattr(world.keys, "find", lambda keys, *more: asked.extend(keys) or find(keys, *more))
    for number, connection in enumerate(connections):
        connection.send("GET", f"/v1/kv/{'ab'[number % 2]}")
    responses = await asyncio.gather(*(connection.receive() for connection in connections))
    assert [each.json[0]["Key"] for each in responses] == list("ababab")
    assert 2 <= len(asked) <= 4, "not once for each request"


async def test_tokens_share_a_call_and_a_large_value_holds_up_no_other_token(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    fill(world, "a")
    world.hub.apply_all([KeyOperation(KeyVerb.SET, b"large", b"x" * 100_000)])
    connections, go_on = [await world.connect() for _ in range(4)], asyncio.Event()
    shared, find = [], world.keys.find

    async def slow_alone(keys, consistency, tokens=()):
        shared.append(tokens) if tokens else await go_on.wait()
        return await find(keys, consistency, tokens)

    monkeypatch.setattr(world.keys, "find", slow_alone)
    for number, connection in enumerate(connections):
        connection.send("GET", f"/v1/kv/{'a' if number else 'large'}?raw&token=t{number}")
    assert [(await each.receive()).text for each in connections[1:]] == ["a"] * 3
    assert max(map(len, shared)) > 1
    go_on.set()
    assert len((await connections[0].receive()).text) == 100_000


async def test_a_repeated_get_shows_a_change_and_the_loss_of_the_leader(world: World) -> None:
    fill(world, "a", "b")
    for _ in range(3):
        assert (await world.get("/v1/kv/a?raw")).text == "a"
    fill(world, "c")
    assert (await world.get("/v1/kv/a?raw")).text == "a"
    world.hub.apply_all([KeyOperation(KeyVerb.SET, b"a", b"new")])
    assert (await world.get("/v1/kv/a?raw")).text == "new"
    world.hub.leader = False
    assert (await world.get("/v1/kv/a?raw")).status == 500
    assert (await world.get("/v1/kv/a?raw&stale")).text == "new"


async def test_a_defect_in_the_catalog_leaves_no_request_without_an_answer(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_):
        raise RuntimeError("a defect")

    monkeypatch.setattr(world.keys, "find", fail)
    assert (await world.get("/v1/kv/a")).status == 500


async def test_a_catalog_may_answer_a_part_of_the_keys(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    fill(world, *"abcdef")
    monkeypatch.setattr("rostra.catalog.kv.servicer.MAX_RESPONSE_BYTES", 3)
    connection = await world.connect()
    connection.writer.write(b"".join(f"GET /v1/kv/{name}?raw HTTP/1.1\r\nHost: x\r\n\r\n".encode() for name in "abcdef"))
    others = [await world.connect() for _ in "abcdef"]
    for name, other in zip("abcdef", others, strict=True):
        other.send("GET", f"/v1/kv/{name}?raw")
    assert [(await connection.receive()).text for _ in "abcdef"] == list("abcdef")
    assert [(await other.receive()).text for other in others] == list("abcdef")


@pytest.mark.parametrize("query", ["recurse", "recurse&pretty", "recurse&raw", "keys", "keys&separator=/", "keys&separator=/&pretty&stale"])
async def test_a_short_list_needs_no_stream_and_has_the_same_answer(world: World, monkeypatch: pytest.MonkeyPatch, query: str) -> None:
    async def answers(more: str) -> list[object]:
        found = [await world.get(f"/v1/kv/{prefix}?{query}{more}") for prefix in ("", "a", "a/", "none")]
        return [(each.status, each.body, {**each.headers, "date": ""}) for each in found]

    for names in ((), (b"a", b"a/<b>", b"a/gone", b"a/c/d", b"a/\xff", "a/\u2028".encode(), b"b")):
        world.hub.apply_all([KeyOperation(KeyVerb.SET, name, name[2:], flags=2**64 - 1) for name in names])
        world.hub.apply_all([KeyOperation(KeyVerb.DELETE, name) for name in names[2:3]])
        streamed = await answers("&limit=0")
        with monkeypatch.context() as patch:
            patch.setattr(world.keys, "list", None)
            assert await answers("") == streamed


async def test_a_known_request_shows_what_is_true_now(world: World) -> None:
    connection = await world.connect()
    for number in range(4):
        fill(world, f"a{number}")
        world.hub.apply(KeyOperation(KeyVerb.SET, b"a", b"%d" % number))
        for _ in range(2):
            connection.send("GET", "/v1/kv/a?raw")
            assert (await connection.receive()).text == str(number)
    assert world.answered_from("memo") >= 4


async def test_without_a_leader_only_stale_reads_are_answered(world: World) -> None:
    fill(world, "a")
    world.hub.leader = False
    stale = await world.get("/v1/kv/a?stale")
    assert (stale.status, stale.headers["x-consul-knownleader"]) == (200, "false")
    for target in ("/v1/kv/a", "/v1/kv/a?consistent", "/v1/kv/a?recurse", "/v1/kv/a?index=5"):
        refused = await world.get(target)
        assert (refused.status, refused.text) == (500, "No cluster leader"), target
    assert (await world.put("/v1/kv/a")).text == "No cluster leader"


# Blocking queries


async def test_a_parked_query_is_notified_that_there_is_no_room_for_its_view(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise Busy("no room")

    async def wait(*_: object, timeout_s: float) -> None:
        monkeypatch.setattr(world.hub, "peek", refuse)
        refuse()

    fill(world, "a")
    monkeypatch.setattr(world.hub, "wait", wait)
    response = await world.get(f"/v1/kv/a?index={(await world.get('/v1/kv/a')).index}")
    assert (response.status, response.text) == (429, "no room")


async def test_a_query_wakes_for_its_own_key_only(world: World) -> None:
    fill(world, "a", "b")
    known = await world.get("/v1/kv/a")
    connection = await parked(world, f"/v1/kv/a?index={known.index}")
    fill(world, "b", "a/child", "aa")
    world.hub.apply(KeyOperation(KeyVerb.SET, b"a", b"a"))
    assert world.blocked == 1
    world.hub.apply(KeyOperation(KeyVerb.SET, b"a", b"new"))
    response = await answered(connection)
    assert response.json[0]["Value"] == "bmV3"
    assert response.index == response.json[0]["ModifyIndex"] == world.hub.state.applied_index
    connection = await parked(world, f"/v1/kv/a?index={response.index}")
    world.hub.apply(KeyOperation(KeyVerb.DELETE, b"a"))
    gone = await answered(connection)
    assert (gone.status, gone.index) == (404, world.hub.state.applied_index)
    connection = await parked(world, f"/v1/kv/a?index={gone.index}")
    fill(world, "other")
    assert world.blocked == 1
    fill(world, "a")
    assert (await answered(connection)).status == 200


@pytest.mark.parametrize("kind", ["recurse", "keys", "keys&separator=/"])
async def test_a_query_of_a_prefix_wakes_for_every_change_below_it(world: World, kind: str) -> None:
    fill(world, "p/a", "p/b/c", "q")
    index = (await world.get(f"/v1/kv/p/?{kind}")).index
    for operation in (
        KeyOperation(KeyVerb.SET, b"p/a", b"new"),
        KeyOperation(KeyVerb.SET, b"p/b/d"),
        KeyOperation(KeyVerb.DELETE, b"p/a"),
        KeyOperation(KeyVerb.DELETE_TREE, b""),
    ):
        connection = await parked(world, f"/v1/kv/p/?{kind}&index={index}")
        fill(world, f"q{index}")
        assert world.blocked == 1
        changed = world.hub.apply(operation)
        response = await answered(connection)
        index = response.index
        assert index == changed
        now = await world.get(f"/v1/kv/p/?{kind}")
        assert (now.status, now.body, now.index) == (response.status, response.body, response.index)


async def test_flags_and_locks_wake_a_query_for_the_raw_value(world: World) -> None:
    fill(world, "a")
    connection = await parked(world, "/v1/kv/a?raw&index=1")
    world.hub.apply(KeyOperation(KeyVerb.SET, b"a", b"a", 5))
    response = await answered(connection)
    assert (response.body, response.headers["x-rostra-flags"], response.index) == (b"a", "5", 2)


async def test_a_query_ends_with_the_unchanged_answer(world: World) -> None:
    fill(world, "a")
    response = await world.get("/v1/kv/a?index=1&wait=10ms")
    assert (response.status, response.index) == (200, 1)


async def test_only_watched_keys_are_kept(world: World) -> None:
    fill(world, "a", "b")
    await world.get("/v1/kv/a")
    await world.get("/v1/kv/?recurse")
    assert not [topic for topic in world.hub.views if topic.kind >= TopicKind.KEY]
    connections = [await parked(world, "/v1/kv/a?index=1", number + 1) for number in range(20)]
    assert [topic.name for topic in world.hub.views if topic.kind >= TopicKind.KEY] == ["a"]
    fill(world, "a", "x")
    world.hub.apply(KeyOperation(KeyVerb.SET, b"a", uuid.uuid4().bytes))
    assert len({(await answered(connection)).body for connection in connections}) == 1


async def test_bytes_above_127_in_the_url_mean_the_same_as_their_escapes(world: World) -> None:
    fill(world, "größe/a€b")
    connection = await world.connect()
    connection.writer.write("GET /v1/kv/größe?keys&separator=€ HTTP/1.1\r\nHost: x\r\n\r\n".encode())
    assert (await connection.receive()).json == ["größe/a€"]
