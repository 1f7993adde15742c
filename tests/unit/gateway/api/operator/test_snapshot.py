"""``/v1/snapshot``: files of any length in both directions, and never held as a whole."""

import asyncio
import json
import random

import pytest

from rostra.common.backup.archive import BadSnapshot
from rostra.common.backup.records import Finding, Restored, TokenChange
from rostra.common.model.catalog import Revived
from rostra.common.model.consistency import Consistency
from rostra.errors import Unavailable
from rostra.gateway.settings import GatewaySettings, Limits
from tests.support.waiting import until

from ...conftest import World

LARGE = random.Random(1).randbytes(5 << 20)


async def test_a_file_comes_with_its_index_as_consuls_does(world: World) -> None:
    world.snapshots.file = LARGE
    response = await world.get("/v1/snapshot")
    assert response.status == 200
    assert response.body == LARGE
    assert response.headers["content-type"] == "application/x-gzip"
    assert (response.index, response.headers["x-consul-knownleader"], response.headers["x-consul-lastcontact"]) == (7, "true", "0")


@pytest.mark.parametrize(
    ("query", "consistency"), [("", Consistency.DEFAULT), ("?stale", Consistency.STALE), ("?consistent", Consistency.CONSISTENT)]
)
async def test_it_is_as_fresh_as_asked(world: World, query: str, consistency: Consistency) -> None:
    assert (await world.get(f"/v1/snapshot{query}")).status == 200
    assert world.snapshots.consistency is consistency


@pytest.mark.ci
@pytest.mark.parametrize(("query", "is_consuls"), [("", True), ("?format=consul", True), ("?format=rostra", False)])
@pytest.mark.parametrize("headers", [{}, {"User-Agent": "curl"}])
async def test_the_format_is_consuls_unless_the_request_names_another(
    world: World, query: str, headers: dict[str, str], is_consuls: bool
) -> None:
    assert (await world.get(f"/v1/snapshot{query}", headers=headers)).status == 200
    assert world.snapshots.in_consuls_format is is_consuls
    assert (await world.get("/v1/snapshot?format=other")).status == 400


async def test_a_restore_answers_with_what_it_skipped_and_with_its_progress_if_asked(world: World) -> None:
    world.snapshots.result = Restored(8, (Finding("intention", "a => b", "no mesh"),))
    found = {"Kind": "intention", "Name": "a => b", "Problem": "no mesh", "IsKept": False, "IsInternal": False}
    restored = {"Index": 8, "Findings": [found], "Unlisted": 0, "Warnings": [], "Tokens": [], "UnlistedTokens": 0, "Revived": []}
    assert json.loads((await world.put("/v1/snapshot", b"x")).body) == restored
    progress = {"Progress": {"DoneBytes": 0, "TotalBytes": 10}}
    assert [*map(json.loads, (await world.put("/v1/snapshot?progress", b"x")).body.splitlines())] == [progress, {"Restored": restored}]
    world.snapshots.result = Unavailable("lost")
    assert [*map(json.loads, (await world.put("/v1/snapshot?progress", b"x")).body.splitlines())] == [progress, {"Error": "lost"}]
    world.snapshots.error = BadSnapshot("damaged")
    assert (await world.put("/v1/snapshot?progress", b"x")).status == 400


async def test_tokens_are_revived_only_if_asked_and_are_named(world: World) -> None:
    world.snapshots.result = Restored(8, tokens=(TokenChange("id", "app", "comes"),))
    for query, revives in (("", False), ("?revive-tokens", True), ("?revive-tokens=false", False)):
        (token,) = json.loads((await world.put(f"/v1/snapshot{query}", b"x")).body)["Tokens"]
        assert (token["AccessorID"], token["Change"], world.snapshots.revives_tokens) == ("id", "comes", revives)
    assert (await world.put("/v1/snapshot?revive-tokens=no", b"x")).status == 400


async def test_a_file_that_is_cut_short_does_not_look_whole(world: World) -> None:
    world.snapshots.error = Unavailable("the catalog is shutting down")
    with pytest.raises(asyncio.IncompleteReadError):
        await world.get("/v1/snapshot")


@pytest.mark.ci
async def test_a_body_is_taken_beyond_the_limit_of_others(world: World) -> None:
    assert len(LARGE) > 2 * Limits().body_bytes
    response = await world.put("/v1/snapshot", LARGE)
    assert (response.status, response.body) == (200, b"")
    assert world.snapshots.restored == LARGE


async def test_a_body_in_chunks_is_taken_too_and_the_connection_goes_on(world: World) -> None:
    connection = await world.connect()
    connection.send("PUT", "/v1/snapshot", headers={"Transfer-Encoding": "chunked"})
    for start in range(0, len(LARGE), 1 << 20):
        piece = LARGE[start : start + (1 << 20)]
        connection.writer.write(b"%x\r\n%b\r\n" % (len(piece), piece))
    connection.writer.write(b"0\r\n\r\n")
    assert (await connection.receive()).status == 200
    assert world.snapshots.restored == LARGE
    connection.send("GET", "/v1/status/leader")
    assert (await connection.receive()).status == 200


async def test_a_client_that_goes_in_the_middle_restores_nothing(world: World) -> None:
    connection = await world.connect()
    connection.writer.write(b"PUT /v1/snapshot HTTP/1.1\r\nHost: test\r\nContent-Length: 1000000\r\n\r\n" + LARGE[:1000])
    await until(lambda: world.role.listener.connections == 1)
    connection.writer.close()
    await until(lambda: world.role.listener.connections == 0)
    assert world.snapshots.restored == b""


async def test_a_refusal_is_reported_and_the_other_limits_stand(world: World) -> None:
    world.snapshots.error = BadSnapshot("the snapshot is corrupt: it cannot be decompressed")
    response = await world.put("/v1/snapshot", b"hello")
    assert (response.status, response.text) == (400, "the snapshot is corrupt: it cannot be decompressed")
    assert (await world.put("/v1/catalog/register", bytes(2 << 20))).status == 413


async def test_another_datacenter_is_out_of_reach(world: World) -> None:
    for response in (await world.get("/v1/snapshot?dc=dc2"), await world.put("/v1/snapshot?dc=dc2", b"x")):
        assert (response.status, response.text) == (500, "No path to datacenter")


async def test_a_body_that_stops_coming_is_given_up() -> None:
    world = World()
    await world.start(GatewaySettings(limits=Limits(body_timeout_s=0.0)))
    connection = await world.connect()
    connection.send("PUT", "/v1/snapshot", headers={"Content-Length": "1000000"})
    await until(lambda: world.role.listener.connections == 1)
    while not connection.reader.at_eof():
        world.role.listener.sweep()
        await asyncio.sleep(0)
        if connection.reader._buffer:
            break
    assert (await connection.receive()).status == 408
    await world.stop()


async def test_the_records_that_return_are_named_by_parameters(world: World) -> None:
    await world.put("/v1/snapshot?revive-policy=a&revive-policy=b&revive-role=c&revive-auth-method=d&revive-binding-rule=e", b"x")
    assert world.snapshots.revived == Revived(("a", "b"), ("c",), ("d",), ("e",))
