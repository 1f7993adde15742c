"""A stream holds a bounded number of bytes at the server, whatever its caller sends, and whether or not it reads."""

import asyncio
import itertools
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing
from pathlib import Path
from typing import Any

import pytest

from rostra.catalog.authorization import token_topics
from rostra.catalog.streams import backlog, watch_stream
from rostra.common.model.access import digest
from rostra.common.model.topics import Topic, TopicKind, key_topic
from rostra.common.role_clients.messages import Ended, SnapshotPart, Subscribe, Unsubscribe
from rostra.common.rpc.hello import make_hello
from rostra.errors import BadRequest, Busy
from rostra.v1 import catalog_stream_pb2 as pb

from ..conftest import World, stop
from ..fake_consensus_servicer import IDENTITY
from ..guarded import settings, start
from .watching import next_event

LONG = "x" * 20_000
LIMIT = 64 * 1024
TURNS = 500


@pytest.fixture
async def guarded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[World]:
    monkeypatch.setattr(backlog, "MAX_BYTES", LIMIT)
    world = await start(settings(tmp_path))
    yield world
    await stop(world.task)


def subscribe(number: int, kind: TopicKind, name: str = "", token: str = "") -> pb.WatchRequest:
    return pb.WatchRequest(subscribe=pb.Subscribe(subscription=number, topic=pb.Topic(kind=kind.value, name=name), token=token))


def write(number: int, token: str = "") -> pb.WriteRequest:
    return pb.WriteRequest(batch=pb.WriteBatch(writes=[pb.Write(sequence=number, token=token)]))


class Flood:
    """The requests of a stream, without end."""

    def __init__(self, world: World, request: Callable[[int], Any]) -> None:
        self.taken = 0
        self._request = request
        kind, servicer = type(request(0)), world.role.stream_servicer
        method = servicer.Write if kind is pb.WriteRequest else servicer.Watch
        self.responses: Any = method(self._requests(kind(hello=make_hello(IDENTITY, "gateway", ""))), None)

    async def _requests(self, opening: Any) -> AsyncIterator[Any]:
        yield opening
        for self.taken in itertools.count(1):
            yield self._request(self.taken)
            await asyncio.sleep(0)


async def turns() -> None:
    for _ in range(TURNS):
        await asyncio.sleep(0)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("request_of", "most"),
    [
        (lambda number: subscribe(number, TopicKind.SERVICE), 70),
        (lambda number: subscribe(number, TopicKind.NODES, LONG), 8),
        (lambda number: pb.WatchRequest(barrier=pb.Barrier(barrier=number)), 70),
        (write, 70),
    ],
    ids=["refused", "long", "barriers", "writes"],
)
async def test_a_stream_is_not_read_while_its_answers_wait(guarded: World, request_of: Callable[[int], Any], most: int) -> None:
    flood = Flood(guarded, request_of)
    async with aclosing(flood.responses) as responses, asyncio.timeout(60):
        for _ in range(2):
            await anext(responses)
        await turns()
        assert 0 < flood.taken <= most
        while flood.taken < 3 * most:
            await anext(responses)


@pytest.mark.parametrize(
    "request_of",
    [lambda number: subscribe(number, TopicKind.NODES, token=LONG), lambda number: write(number, LONG)],
    ids=["watch", "write"],
)
async def test_requests_that_wait_for_their_token_count_too(guarded: World, request_of: Callable[[int], Any]) -> None:
    known = asyncio.Event()
    guarded.role.stream_servicer._access._catch_up = known.wait
    flood = Flood(guarded, request_of)

    async def read() -> None:
        async for _ in flood.responses:
            if flood.taken > 20:
                return

    async with aclosing(flood.responses), asyncio.timeout(60):
        reading = asyncio.create_task(read())
        await turns()
        assert 0 < flood.taken <= 4
        known.set()
        await reading


@pytest.mark.parametrize("kind", [TopicKind.SERVICE, TopicKind.KEY])
async def test_long_names_have_a_limit_that_short_ones_do_not(
    in_process_world: World, monkeypatch: pytest.MonkeyPatch, kind: TopicKind
) -> None:
    monkeypatch.setattr(watch_stream, "MAX_LONG_NAME_BYTES", 5 * len(LONG))
    async with in_process_world.streams.watch() as watch:

        async def answer(number: int, name: str) -> type:
            await watch.send(Subscribe(number, Topic(kind, name), 0, ""))
            event = await next_event(watch)
            return type(event.error if isinstance(event, Ended) else event)

        assert [await answer(number, f"{number}{LONG}") for number in (1, 2, 3)] == [SnapshotPart, SnapshotPart, Busy]
        assert in_process_world.role.driver.publications.size > 4 * len(LONG)
        assert await answer(4, "short") is SnapshotPart
        await watch.send(Unsubscribe(1))
        assert await answer(5, LONG) is SnapshotPart
        assert await answer(6, 10 * LONG) is (Busy if kind is TopicKind.KEY else BadRequest)


async def test_topics_that_were_left_do_not_pile_up(guarded: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(token_topics, "MAX_NEW_PUBLISHERS", 10)
    publications, tokens = guarded.role.driver.publications, guarded.role.stream_servicer._tokens
    publications._max_bytes = publications._trim_at = 10 * 1024
    tokens._trim_at = 10
    watched = tokens.open(digest("watched"))
    watched.listen(lambda: None)
    for number in range(100):
        publications.open(key_topic(b"%d" % number))
        tokens.open(digest(f"{number}"))
    assert max(len(publications), len(tokens._publishers)) <= 12
    assert tokens.open(digest("watched")) is watched
