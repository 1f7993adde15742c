"""Coordinates: stored for nodes without an agent, and watched."""

import asyncio
import json
from typing import Any
from unittest.mock import AsyncMock

import pytest

from rostra.common.model.coordinates import Coordinate
from rostra.gateway.api.operator import coordinates
from rostra.gateway.api.operator.node_coordinates import CoordinateIndex, NodeCoordinates
from tests.support.virtual_time import in_virtual_time, skip

from ...conftest import World
from ...reads.blocking import block


def at(position: float) -> Coordinate:
    return Coordinate((position, *[0.0] * 7), 0.5, 0.0, 0.0001)


def body(position: float, **more: Any) -> str:
    return json.dumps(
        {"Node": "ext", "Segment": "", "Coord": {"Vec": [position, *[0] * 7], "Error": 0.5, "Adjustment": 0, "Height": 0.0001}, **more}
    )


async def test_a_coordinate_that_is_stored_is_listed_and_used_by_near(world: World) -> None:
    world.gossip.coordinates = {"n1": at(0.0), "n2": at(0.05)}
    for node in ("ext", "n1", "n2"):
        world.hub.register(node)
    assert (await world.get("/v1/catalog/nodes?near=n1")).status == 200
    assert (await world.put("/v1/coordinate/update", body(0.01))).status == 200
    shown = (await world.get("/v1/coordinate/node/EXT")).json[0]
    assert shown == {"Node": "ext", "Segment": "", "Coord": json.loads(body(0.01))["Coord"]}
    assert [each["Node"] for each in (await world.get("/v1/coordinate/nodes")).json] == ["ext", "n1", "n2"]
    by_distance = (await world.get("/v1/catalog/nodes?near=n1")).json
    assert [each["Node"] for each in by_distance] == ["n1", "ext", "n2"]


async def test_a_node_that_is_not_registered_is_passed_over(world: World) -> None:
    assert (await world.put("/v1/coordinate/update", body(0.01, Node="ghost"))).status == 200
    assert (await world.get("/v1/coordinate/node/ghost")).status == 404


@pytest.mark.ci
@pytest.mark.parametrize(
    ("sent", "status", "text"),
    [
        (body(0.01, Coord={"Vec": [1, 2]}), 400, "incompatible coordinate: Vec has 2 dimensions, expected 8"),
        (body(0.01, Coord=None), 400, "Missing Coord"),
        (body(0.01, Node=""), 400, "Must provide node"),
        (body(0.01, Segment="x"), 400, "Network segments are not supported"),
        (body(0.01, Foo=1), 400, 'unknown field "Foo"'),
        (body(0.01, Datacenter="dc9"), 500, "No path to datacenter"),
        ("", 400, "EOF"),
    ],
)
async def test_what_is_no_coordinate_is_refused_and_changes_nothing(world: World, sent: str, status: int, text: str) -> None:
    response = await world.put("/v1/coordinate/update", sent)
    assert (response.status, text in response.text) == (status, True), response.text
    assert not world.coordinates.stored


@pytest.mark.parametrize("path", ["/v1/coordinate/nodes", "/v1/coordinate/node/n1"])
async def test_a_watcher_waits_until_something_moves(world: World, path: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(coordinates, "POLL_INTERVAL_S", 0.01)
    world.gossip.coordinates = {"n1": at(0.0), "n2": at(0.0)}
    first = await world.get(path)
    same = await world.get(f"{path}?index={first.index}&wait=50ms")
    assert (same.index, same.body) == (first.index, first.body)
    waiting = [await block(world, f"{path}?index={first.index}") for _ in range(5)]
    if path.endswith("n1"):
        world.gossip.coordinates = {"n1": at(0.0), "n2": at(0.7)}
        await skip(0.05)
        assert world.blocked == 5
    world.gossip.coordinates = {"n1": at(0.9), "n2": at(0.0)}
    for each in waiting:
        response = await each.receive()
        assert response.index > first.index
        assert "0.9" in response.text
    assert world.blocked == 0


async def test_a_silent_datacenter_does_not_delay_local_watchers(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(coordinates, "POLL_INTERVAL_S", 0.01)
    is_asked, responds = asyncio.Event(), asyncio.Event()

    async def silent(datacenter: str) -> dict[str, Coordinate]:
        is_asked.set()
        await responds.wait()
        return {}

    path = "/v1/coordinate/nodes"
    local = await block(world, f"{path}?index={(await world.get(path)).index}")
    remote = await block(world, f"{path}?dc=dc2&index={(await world.get(f'{path}?dc=dc2')).index}")
    monkeypatch.setattr(world.datacenters, "coordinates", silent)
    await is_asked.wait()
    world.gossip.coordinates = {"n1": at(0.9)}
    assert "0.9" in (await asyncio.wait_for(local.receive(), 10)).text
    responds.set()
    assert (await remote.receive()).json == []


def test_an_index_grows_with_every_change_and_is_the_time() -> None:
    changes = CoordinateIndex()
    changes.update({"a": at(1), "b": at(1)}, 0.0, 1000.5)
    assert changes.select(None)[0] == changes.select("a")[0] == 1000
    changes.update({"a": at(2), "b": at(1)}, 1.0, 1000.6)
    assert (changes.select(None)[0], changes.select("A")[0], changes.select("b")[0]) == (1001, 1001, 1000)
    changes.update({"b": at(1)}, 2.0, 900.0)  # the clock was set back
    assert (changes.select(None)[0], changes.select("a"), changes.select("b")[0]) == (1002, (1002, []), 1000)


@pytest.mark.parametrize("is_first_cancelled", [False, True])
@in_virtual_time
async def test_a_read_waits_for_another_one_only_while_no_coordinates_are_known(is_first_cancelled: bool) -> None:
    async def slowly(*_: Any, **__: Any) -> dict[str, Coordinate]:
        await asyncio.sleep(0.5)
        return {"ext": at(1)}

    nodes = NodeCoordinates(AsyncMock(list_coordinates=AsyncMock(return_value={})), AsyncMock(list_node_coordinates=slowly))
    first = asyncio.create_task(nodes())
    await asyncio.sleep(0.1)
    if is_first_cancelled:
        first.cancel()
    assert await nodes() == {"ext": at(1)}
    await asyncio.sleep(2)
    refreshing = asyncio.create_task(nodes())
    await asyncio.sleep(0.1)
    assert (await nodes(), refreshing.done()) == ({"ext": at(1)}, False)
    await refreshing
