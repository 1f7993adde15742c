"""Progress messages in ``WatchKeys``."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from grpc import aio

from rostra.common.model.keys import KeyOperation, KeyVerb, Transaction
from rostra.common.rpc.caller import acting_for
from rostra.v1.keys_pb2 import WatchKeysRequest, WatchKeysResponse
from rostra.v1.keys_pb2_grpc import KeyValueServiceStub
from tests.support.virtual_time import skip

from ..conftest import World, stop
from ..guarded import MANAGEMENT, settings, start, token

pytestmark = pytest.mark.ci


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[World]:
    world = await start(settings(tmp_path))
    yield world
    await stop(world.task)


def watch(world: World, secret: str = MANAGEMENT, **fields: Any) -> Any:
    with acting_for(secret):
        return KeyValueServiceStub(world.channel).WatchKeys(WatchKeysRequest(key=b"p/", with_prefix=True, **fields))


async def put(world: World, key: bytes) -> None:
    await world.role.writes.write(Transaction((KeyOperation(KeyVerb.SET, key),)))


async def test_only_a_watch_that_asks_gets_progress_and_can_resume_from_it(world: World) -> None:
    plain, asking = watch(world), watch(world, progress_interval_ms=60_000)
    await plain.read()
    position = (await asking.read()).position
    for _ in range(2):
        reading = asyncio.ensure_future(asking.read())
        await skip(90)
        assert reading.result() == WatchKeysResponse(progress=True, position=position)
    await put(world, b"p/new")
    for call in (plain, asking, watch(world, after=position, progress_interval_ms=60_000)):
        message = await call.read()
        assert ([each.key for each in message.changed], message.progress, message.present) == ([b"p/new"], False, False)
        call.cancel()


async def test_hidden_changes_neither_cause_nor_delay_progress(world: World) -> None:
    call = watch(world, await token(world, 'key "p/visible" { policy = "read" }'), progress_interval_ms=60_000)
    await call.read()
    reading = asyncio.ensure_future(call.read())
    await skip(30)
    await put(world, b"p/hidden")
    await skip(1)
    assert not reading.done()
    await skip(40)
    assert (reading.result().progress, reading.result().may_hide) == (True, True)
    call.cancel()


async def test_a_short_interval_is_rejected(world: World) -> None:
    with pytest.raises(aio.AioRpcError, match=r"(?s)INVALID_ARGUMENT.*progress_interval_ms must be 0, or at least 1000"):
        await watch(world, progress_interval_ms=999).read()


async def test_a_server_whose_leader_does_not_respond_reports_no_progress(world: World) -> None:
    call = watch(world, progress_interval_ms=60_000)
    await call.read()
    world.consensus.deaf = True
    with world.short_hold():
        await skip(90)
    with pytest.raises(aio.AioRpcError, match="UNAVAILABLE"):
        await call.read()
