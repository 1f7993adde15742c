"""The watch of a service, and how it and the watch of keys end."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import grpc
import pytest
from grpc import aio

from rostra.catalog.topics import publisher
from rostra.common.loop import time_slices
from rostra.common.model.catalog import Check, Deregistration, Node, Registration, Service
from rostra.common.model.keys import KeyOperation, KeyVerb, Transaction
from rostra.common.rpc.caller import acting_for
from rostra.v1.keys_pb2 import WatchKeysRequest
from rostra.v1.keys_pb2_grpc import KeyValueServiceStub

from ..conftest import World, stop
from ..guarded import MANAGEMENT, settings, start, token
from .callers import change_rules, delete_token, watch

pytestmark = pytest.mark.ci

WEB = 'service "web" { policy = "read" } '


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    world = await start(settings(tmp_path))
    yield world
    await stop(world.task)


async def nodes(call: Any) -> list[str]:
    return [each.node.name for each in (await call.read()).instances]


async def status(call: Any) -> grpc.StatusCode:
    with pytest.raises(aio.AioRpcError) as ended:
        await call.read()
    return ended.value.code()


async def offer(world: World, node: str, *tags: str, checks: tuple[Check, ...] = ()) -> int:
    return await world.role.writes.write(Registration(Node(node, "10.0.0.2"), service=Service("web", "web", tags=tags), checks=checks))


async def test_each_change_brings_the_whole_list(world: World) -> None:
    call = watch(world, service="WEB")
    assert await nodes(call) == ["n1"]
    index = await offer(world, "n2")
    message = await call.read()
    assert (len(message.instances), message.meta.index) == (2, index)
    for gone, left in (("n1", ["n2"]), ("n2", [])):
        await world.role.writes.write(Deregistration(gone))
        assert await nodes(call) == left
    call.cancel()


@pytest.mark.parametrize("fields", [{"tags": ["new"]}, {"passing_only": True}, {"options": {"filter": "new in Service.Tags"}}])
async def test_a_change_outside_the_selection_sends_nothing(world: World, fields: dict[str, Any]) -> None:
    call = watch(world, **fields)
    assert await nodes(call) == []
    await offer(world, "n2", checks=(Check("n2", "critical", "critical"),))
    await offer(world, "n3", "new")
    assert await nodes(call) == ["n3"]
    call.cancel()


async def test_the_list_follows_the_permissions_and_ends_with_the_token(world: World) -> None:
    secret = await token(world, WEB + 'node "n1" { policy = "read" }')
    call = watch(world, secret)
    assert await nodes(call) == ["n1"]
    await offer(world, "n2")
    await change_rules(world, secret, WEB + 'node "n2" { policy = "read" }')
    assert await nodes(call) == ["n2"]
    await delete_token(world, secret)
    assert await status(call) is grpc.StatusCode.PERMISSION_DENIED


async def test_a_bad_request_ends_it(world: World) -> None:
    assert await status(watch(world, "unknown")) is grpc.StatusCode.PERMISSION_DENIED
    assert await status(watch(world, service="")) is grpc.StatusCode.INVALID_ARGUMENT
    assert await status(watch(world, options={"filter": "Nonsense == 1"})) is grpc.StatusCode.INVALID_ARGUMENT


async def test_watches_outlast_an_election_and_end_without_a_leader(world: World) -> None:
    with acting_for(MANAGEMENT):
        keys = KeyValueServiceStub(world.channel).WatchKeys(WatchKeysRequest(key=b"app/", with_prefix=True))
        service, stale = watch(world), watch(world, options={"consistency": "CONSISTENCY_STALE"})
        for call in (keys, service, stale):
            await call.read()
    rounds = len(world.consensus.rounds)
    world.consensus.lead(0)
    await world.until(lambda: not world.role.leadership.current.leader and len(world.consensus.rounds) > rounds)
    world.consensus.lead(2)
    await offer(world, "n2")
    assert await nodes(service) == await nodes(stale) == ["n1", "n2"]
    with world.short_hold():
        world.consensus.lead(0)
        assert await status(keys) is await status(service) is grpc.StatusCode.UNAVAILABLE
    world.consensus.do(Deregistration("n1"))
    assert await nodes(stale) == ["n2"]
    stale.cancel()


async def test_the_first_list_of_many_keys_takes_turns(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """The channel has room for all parts, so it does not make the sender wait."""
    parts = 40
    for number in range(parts):
        await world.role.writes.write(Transaction((KeyOperation(KeyVerb.SET, b"many/%d" % number),)))
    monkeypatch.setattr(publisher, "MAX_PART_ENTRIES", 1)
    monkeypatch.setattr(time_slices, "SLICE_S", 0.0)
    with acting_for(MANAGEMENT):
        call = KeyValueServiceStub(world.channel).WatchKeys(WatchKeysRequest(key=b"many/", with_prefix=True))

    async def read_all() -> None:
        for number in range(1, parts + 1):
            assert (await call.read()).more == (number < parts)

    reading, turns = asyncio.create_task(read_all()), 0
    while not reading.done():
        turns += 1
        await asyncio.sleep(0)
    await reading
    call.cancel()
    assert turns >= parts
