"""Writes in a node with one server and its log in memory."""

import asyncio

import pytest

from rostra.common.model.catalog import Node, Registration, Service
from rostra.common.model.consistency import Consistency
from rostra.common.model.keys import KeyOperation, KeyVerb
from rostra.common.model.topics import Topic, TopicKind
from rostra.errors import Conflict

from .conftest import World


def put(key: str, value: str = "") -> KeyOperation:
    return KeyOperation(KeyVerb.SET, key.encode(), value.encode())


@pytest.mark.ci
async def test_each_write_is_applied_once_whichever_way_it_takes(world: World) -> None:
    """Writes bound to a term are mixed with others, so their batches take the stream."""
    await world.hub.writer.write(put("first"))
    writes, core = world.catalog_role.writes, world.consensus_role.consensus.core
    indexes = await asyncio.gather(*(writes.write(put("mixed", str(each)), only_in_term=core.term * (each % 3 == 0)) for each in range(90)))
    entries = core.log.slice(core.log.first_index, core.log.last_index + 1)  # with those of the node's own background writes
    assert sorted(indexes) == [entry.index for entry in entries if b"mixed" in entry.data]
    (last,) = (number for number, index in enumerate(indexes) if index == max(indexes))
    found = world.catalog_role.driver.state.store.keys.get(b"mixed")
    assert found is not None
    assert found.value == str(last).encode()
    again = await writes.write(put("k", "again"), request_id=b"1")
    assert await writes.write(put("k", "again"), request_id=b"1") == again


async def test_a_refusal_reaches_the_writer(world: World) -> None:
    await world.hub.writer.write(put("a"))
    with pytest.raises(Conflict):
        await world.hub.writer.write(KeyOperation(KeyVerb.CAS, b"a", b"", index=0))


async def test_views_show_a_write_when_it_is_answered(world: World) -> None:
    topic = Topic(TopicKind.SERVICE, "web")
    for number in range(20):
        await world.hub.writer.write(Registration(Node(f"other{number}", "127.0.0.9"), service=Service("web", "web")))
        assert len((await world.hub.read([topic], Consistency.STALE)).views[0]) == number + 1


@pytest.mark.ci
async def test_other_tasks_run_while_one_task_writes_without_a_pause(world: World) -> None:
    turns = 0

    async def count() -> None:
        nonlocal turns
        while True:
            turns += 1
            await asyncio.sleep(0)

    counter = asyncio.create_task(count())
    for number in range(500):
        await world.catalog_role.writes.write(put(f"k{number}"))
    counter.cancel()
    assert turns > 5
