"""The limits on the connections of one address: watches have their own."""

from collections.abc import AsyncIterator

import pytest

from rostra.gateway.settings import GatewaySettings, Limits
from tests.support.virtual_time import skip
from tests.support.waiting import until

from ..conftest import Connection, World

READ = "/v1/catalog/service/web"
WATCH = f"{READ}?wait=1m"
"""The first query of a watch, which has no index yet."""
OTHER = "/v1/status/leader"
LIMITS = Limits(connections_per_client=1, watches_per_client=3)


@pytest.fixture
async def world() -> AsyncIterator[World]:
    world = World()
    await world.start(GatewaySettings(limits=LIMITS))
    yield world
    await world.stop()


async def status(connection: Connection, path: str) -> int:
    connection.send("GET", path)
    return (await connection.receive()).status


async def test_watches_that_connect_at_once_leave_the_ordinary_connections_free(world: World) -> None:
    *watches, other = [await world.connect() for _ in range(4)]
    assert [await status(each, WATCH) for each in watches] == [200] * 3
    assert await status(other, OTHER) == 200
    assert [await status(each, path) for each in watches for path in (OTHER, WATCH)] == [200] * 6, "also between two queries"
    beyond = await world.connect()
    assert (await beyond.receive()).status == 429


async def test_a_watch_above_its_limit_is_refused_until_another_one_ends(world: World) -> None:
    *watches, refused = [await world.connect() for _ in range(4)]
    assert [await status(each, WATCH) for each in watches] == [200] * 3
    refused.send("GET", WATCH)
    assert "limits.http_max_watch_conns_per_client" in (await refused.receive()).text
    assert await refused.closed()
    watches[0].writer.close()
    await until(lambda: world.role.listener.connections == 2)
    assert await status(await world.connect(), WATCH) == 200


async def test_a_connection_that_begins_to_watch_frees_its_slot(world: World) -> None:
    first, second = await world.connect(), await world.connect()
    assert [await status(first, OTHER), await status(first, WATCH), await status(second, OTHER)] == [200] * 3


@pytest.mark.ci
@pytest.mark.parametrize(
    ("paths", "statuses"),
    [([OTHER], [429]), ([f"{OTHER}?wait=1m"], [429]), ([READ, READ], [200, 429]), ([READ, WATCH, READ], [200, 200, 200])],
)
async def test_above_the_ordinary_limit_a_connection_must_become_a_watch(world: World, paths: list[str], statuses: list[int]) -> None:
    assert await status(await world.connect(), OTHER) == 200
    connection = await world.connect()
    assert [await status(connection, path) for path in paths] == statuses


async def test_connections_above_the_limit_that_begin_no_watch_are_closed_soon(world: World) -> None:
    ordinary, watch, reader, silent = [await world.connect() for _ in range(4)]
    assert [await status(ordinary, OTHER), await status(watch, WATCH), await status(reader, READ)] == [200] * 3
    world.role.listener.sweep()
    await skip(LIMITS.header_timeout_s)
    world.role.listener.sweep()
    assert [await each.closed() for each in (reader, silent)] == [True, True]
    assert [await status(each, OTHER) for each in (ordinary, watch)] == [200, 200]
