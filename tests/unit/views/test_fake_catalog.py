"""The fake catalog and the real one answer the same script with the same messages."""

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Any

import pytest
from grpc import aio

from rostra.common.access.modes import AccessMode
from rostra.common.model.catalog import Deregistration, Node, Registration, Service
from rostra.common.model.changes import Command
from rostra.common.model.consistency import Consistency
from rostra.common.model.log_position import LogPosition
from rostra.common.model.topics import NODES
from rostra.common.role_clients.catalog_stream import CatalogStreamClient, NumberedWrite, WatchStream, prepare_write
from rostra.common.role_clients.messages import BarrierRequest, Keep, Subscribe, Unsubscribe, WatchRequest
from rostra.common.role_clients.token_messages import WatchTokens
from rostra.v1 import catalog_stream_pb2 as pb
from tests.unit.catalog.conftest import World as RealWorld
from tests.unit.catalog.conftest import in_process_world  # noqa: F401

from .conftest import World
from .fake_catalog import IDENTITY, service_topic

WEB = service_topic("web")


class Script:
    """Plays requests against a catalog. ``heard`` has the responses without their indexes, and without the regular contacts."""

    def __init__(self, channel: aio.Channel) -> None:
        self.heard: list[object] = []
        self._client = CatalogStreamClient(channel, IDENTITY, "dns", access=AccessMode.OFF)
        self._unread: deque[pb.WatchResponse] = deque()
        self._writes = 0

    async def play(self) -> list[object]:
        first = await self._write(Registration(Node("a", "127.0.0.1"), service=Service("web", "web")))
        async with self._watch(LogPosition()) as (watch, step):
            cluster = watch.cluster_id
            await step(2, Subscribe(1, WEB, 0, "", once=True), Subscribe(2, service_topic("none"), 0, "", once=True))
            await step(1, Subscribe(3, WEB, first, cluster, once=True))
            await step(1, Subscribe(4, NODES, 0, "", once=True))
            await step(1, Unsubscribe(4), Subscribe(5, WEB, first, cluster))
            second = await self._write(Registration(Node("b", "127.0.0.1"), service=Service("web", "web")))
            await step(2, BarrierRequest(1, Consistency.DEFAULT, 60.0))
            await watch.send_tokens(WatchTokens({1: "unknown"}))
            await step(2, BarrierRequest(2, Consistency.DEFAULT, 60.0))
            await step(1, Subscribe(6, WEB, 0, "", once=True, consistency=Consistency.DEFAULT, mark=1))
            await step(2, Unsubscribe(5), Keep(2, WEB, first), Keep(3, WEB, second))
            await self._write(Registration(Node("b", "127.0.0.1"), service=Service("web", "web", port=1)))
            await step(2)
        last = await self._write(Deregistration("a", "web"))
        async with self._watch(LogPosition(last + 1)) as (watch, step):
            await step(1, Subscribe(1, WEB, last + 1, cluster, once=True))
            await step(1, Subscribe(2, WEB, first, cluster, once=True))
            await step(4, Subscribe(3, WEB, first, cluster))
        return self.heard

    async def _write(self, command: Command) -> int:
        self._writes += 1
        async with self._client.write() as stream:
            await stream.send([NumberedWrite(1, prepare_write(command, b"%016d" % self._writes), 60.0)])
            (result,) = await stream.receive()
        self.heard.append(("written", stream.access, result.error))
        return result.index

    @asynccontextmanager
    async def _watch(self, position: LogPosition) -> AsyncGenerator[tuple[WatchStream, Callable[..., Awaitable[None]]]]:
        async def step(count: int, *requests: WatchRequest) -> None:
            await watch.send(*requests)
            while count:
                if not (message := await self._next(watch)).HasField("contact"):
                    self.heard.append(_outline(message))
                    count -= 1

        async with self._client.watch(position, receipts=True) as watch:
            first = await self._next(watch)
            self.heard.append((watch.access, watch.relation))
            self.heard.append((first.WhichOneof("content"), first.HasField("place")))
            yield watch, step

    async def _next(self, watch: WatchStream) -> pb.WatchResponse:
        if not self._unread:
            message = await watch.read()
            self._unread.extend(message.batch.responses or [message])
        return self._unread.popleft()


def _outline(message: pb.WatchResponse) -> tuple[str, dict[str, Any]]:
    """The kind of a message and its fields. Of entries it has the keys, and whether they exist."""
    kind = message.WhichOneof("content")
    assert kind is not None
    fields = {field.name: value for field, value in getattr(message, kind).ListFields() if field.name not in ("index", "stamp")}
    fields["changed_index"] = "changed_index" in fields
    fields["entries"] = [(entry.key, entry.WhichOneof("value")) for entry in fields.get("entries", ())]
    fields["states"] = [(state.number, state.grants) for state in fields.get("states", ())]
    return kind, fields


async def test_the_fake_catalog_answers_as_the_real_one(in_process_world: RealWorld, monkeypatch: pytest.MonkeyPatch) -> None:  # noqa: F811
    monkeypatch.setattr("rostra.common.role_clients.catalog_stream.LAYOUT", 0)  # the fake packs nothing
    world = World("in-process")
    await world.add_catalog()
    try:
        async with asyncio.timeout(60):
            assert await Script(world.upstreams[0].channel).play() == await Script(in_process_world.channel).play()
    finally:
        await world.close()
