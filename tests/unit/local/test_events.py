"""The user events of a node: what it keeps, what its readers get, and what strangers cannot break."""

import asyncio
import random
import uuid
from collections.abc import AsyncGenerator, AsyncIterator, Sequence

import msgpack
import pytest

from rostra.common.model.catalog import Node, Service
from rostra.common.model.events import Event, encode_event
from rostra.common.role_clients.gossip import UserEvent
from rostra.errors import Unavailable
from rostra.local.core import LocalState
from rostra.local.event_buffer import MAX_EVENTS, EventBuffer
from rostra.local.events import EventBatch, EventLog

LIMIT_S = 60.0


def made(name: str = "deploy", **fields: object) -> Event:
    return Event(str(uuid.uuid4()), name, **fields)


def test_the_buffer_keeps_the_last_events_in_order_and_each_once() -> None:
    buffer = EventBuffer()
    events = [made(str(number % 2)) for number in range(MAX_EVENTS + 10)]
    for event in events:
        assert buffer.add(event)
        assert not buffer.add(event)
    assert buffer.read(0) == (events[10:], 10)
    assert buffer.read(buffer.end - 3, "1") == ([events[-3], events[-1]], 0)
    assert buffer.read(buffer.end) == ([], 0)


def test_the_buffer_finds_the_position_after_an_event_until_it_is_forgotten() -> None:
    buffer = EventBuffer()
    first, *others = [made() for _ in range(MAX_EVENTS + 1)]
    for event in (first, *others):
        buffer.add(event)
    assert buffer.position_after(first.id) is None
    assert buffer.position_after(others[-1].id) == buffer.end
    position = buffer.position_after(others[0].id)
    assert position is not None
    assert buffer.read(position) == (others[1:], 0)


class Pool:
    """Gossip that delivers what a test puts in, and breaks off where it puts None."""

    def __init__(self) -> None:
        self.events: asyncio.Queue[UserEvent | None] = asyncio.Queue()

    def put(self, event: Event, ltime: int = 1) -> None:
        self.events.put_nowait(UserEvent(*encode_event(event), ltime, False, 0))

    async def watch_user_events(self) -> AsyncGenerator[UserEvent]:
        while (event := await self.events.get()) is not None:
            yield event
        raise Unavailable("gossip restarts")


@pytest.fixture
async def pool() -> Pool:
    return Pool()


@pytest.fixture
async def log(pool: Pool) -> AsyncIterator[EventLog]:
    state = LocalState(Node("n1", "127.0.0.1"), own=[Service("consul", "consul")])
    for number in range(20):
        state.register_service(Service(f"w{number}", "web", tags=("blue",)), now=0.0)
    log = EventLog(state, pool)
    task = asyncio.create_task(log.run())
    yield log
    assert not task.done()
    task.cancel()


async def following(reader: AsyncGenerator[EventBatch], count: int = 0) -> Sequence[str]:
    """The names of the next events, at least ``count``. Events that arrive together are one message."""
    found: list[str] = []
    async with asyncio.timeout(LIMIT_S):
        while True:
            found += [event.name for event in (await anext(reader)).events]
            if len(found) >= count:
                return found


async def test_a_reader_gets_the_remembered_events_and_then_new_ones(log: EventLog, pool: Pool) -> None:
    everything, only_b = log.follow(), log.follow("b")
    assert await following(everything) == []
    pool.put(made("a"))
    pool.put(made("b"))
    assert await following(everything, 2) == ["a", "b"]
    assert await following(only_b) == ["b"]
    pool.put(made("a"))
    pool.put(made("b"))
    assert await following(only_b, 1) == ["b"]
    assert await following(log.follow()) == ["a", "b", "a", "b"]


async def test_a_watch_is_resumed_after_the_last_event_that_was_received(log: EventLog, pool: Pool) -> None:
    events = [made(name) for name in "abc"]
    waiting = log.follow("c")
    await following(waiting)
    for event in events:
        pool.put(event)
    assert await following(waiting) == ["c"]
    resumed = await anext(log.follow(after_id=events[0].id))
    assert ([event.name for event in resumed.events], resumed.resumed) == (["b", "c"], True)
    assert await anext(log.follow(after_id=events[2].id)) == EventBatch([], resumed=True)
    unknown = await anext(log.follow(after_id=made().id))
    assert ([event.name for event in unknown.events], unknown.resumed) == (["a", "b", "c"], False)


async def test_a_slow_reader_learns_how_many_events_it_missed(log: EventLog, pool: Pool) -> None:
    slow, waiting = log.follow(), log.follow("last")
    await following(slow)
    await following(waiting)
    waits = asyncio.ensure_future(anext(waiting))
    await asyncio.sleep(0)
    for _ in range(MAX_EVENTS + 5):
        pool.put(made())
    pool.put(made("last"))
    # This one waited for its name only, so the others are no loss for it.
    assert (await asyncio.wait_for(waits, LIMIT_S)).lost == 0
    arrived = await anext(slow)
    assert (len(arrived.events), arrived.lost) == (MAX_EVENTS, 6)


async def test_an_event_is_kept_only_if_its_filters_match_this_node(log: EventLog, pool: Pool) -> None:
    reader = log.follow()
    await following(reader)
    for event in (
        made("other node", node_filter="n2"),
        made("other service", service_filter="db"),
        made("other tag", service_filter="web", tag_filter="green"),
        made("by id", node_filter="N1", service_filter="w19", tag_filter="blue"),
        made("own service", service_filter="consul"),
    ):
        pool.put(event)
    assert await following(reader, 2) == ["by id", "own service"]


async def test_events_arrive_again_after_gossip_restarts(log: EventLog, pool: Pool) -> None:
    reader = log.follow()
    await following(reader)
    pool.events.put_nowait(None)
    pool.put(made("after"))
    assert await following(reader) == ["after"]


async def test_nothing_that_strangers_send_stops_it(log: EventLog, pool: Pool) -> None:
    rng = random.Random(7)
    reader = log.follow()
    await following(reader)
    values = [
        None,
        1,
        -1,
        "",
        "(",
        "a{9}{9}",
        "(" * 60,
        "(a{500})",
        "^(a+)+$",
        b"\xff",
        [[]],
        {"a": {}},
        2**64 - 1,
        "\udcff".encode("utf-8", "replace"),
    ]
    for _ in range(1000):
        fields = {key: rng.choice(values) for key in ("ID", "n", "nf", "sf", "tf", "p", "v") if rng.random() < 0.5}
        fields |= {"ID": str(uuid.uuid4()), "n": "x"} if rng.random() < 0.7 else {}
        payload = msgpack.packb(fields)
        if rng.random() < 0.2:
            payload = payload[: rng.randrange(len(payload) + 1)] + rng.randbytes(rng.randrange(5))
        pool.events.put_nowait(UserEvent(rng.choice(["consul:event:x", "consul:event:", "deploy", "_rexec"]), payload, 1, False, 0))
    pool.put(made("end"))
    while "end" not in await following(reader):
        pass
