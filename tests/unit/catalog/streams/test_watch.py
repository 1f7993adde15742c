"""The Watch and Write streams: snapshots, deltas, resumption, barriers in stream order, contact."""

import asyncio

import pytest

from rostra.common.model.catalog import Node
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.topics import NODES, SERVICES, Topic, TopicKind
from rostra.common.role_clients.catalog_stream import NumberedWrite, WatchStream, prepare_write
from rostra.common.role_clients.messages import (
    BarrierRequest,
    BarrierResponse,
    Delta,
    Ended,
    Resumed,
    SnapshotPart,
    Subscribe,
    Unsubscribe,
    WriteResult,
)
from rostra.errors import BadRequest, Conflict, NoLeader, NotReady
from tests.support.virtual_time import stopped_clock

from ..conftest import World, stop
from ..helpers import ID_1, ID_2, alive, registration, service
from .watching import next_event


async def snapshot(watch: WatchStream) -> tuple[int, list[str]]:
    keys: list[str] = []
    while True:
        part = await next_event(watch)
        assert isinstance(part, SnapshotPart)
        keys += [entry.key for entry in part.entries]
        if not part.more:
            return part.index, keys


async def test_a_topic_is_a_snapshot_and_then_deltas(world: World) -> None:
    await world.client.register(registration("a"))
    async with world.streams.watch() as watch:
        await watch.send(Subscribe(7, NODES, 0, ""))
        assert await snapshot(watch) == (1, ["a"])
        await world.client.register(registration("b"))
        delta = await next_event(watch)
        assert isinstance(delta, Delta)
        assert (delta.subscription, delta.index, [entry.key for entry in delta.entries]) == (7, 2, ["b"])
        value = delta.entries[0].value
        assert isinstance(value, Node)
        assert value.create_index == 2
        await watch.send(Unsubscribe(7))


async def test_a_watcher_that_writes_is_notified_behind_the_deltas_how_far_it_has_come(world: World) -> None:
    is_in_process = world.streams.is_in_process
    async with world.streams.watch() as watch, world.streams.write(watch.watch_id) as writes, world.streams.write(7) as others:
        await watch.send(Subscribe(1, NODES, 0, ""))
        await snapshot(watch)
        write = prepare_write(registration("a"), b"1" * 16)
        await writes.send([NumberedWrite(1, write, 5.0)])
        (result,) = await writes.receive()
        assert (result.index, result.notifies_watch) == (1, not is_in_process)
        delta = await next_event(watch)
        assert isinstance(delta, Delta)
        if not is_in_process:
            assert await next_event(watch) == BarrierResponse(0, 1)
        await others.send([NumberedWrite(1, prepare_write(registration("b"), b"2" * 16), 5.0)])
        (result,) = await others.receive()
        assert (result.index, result.notifies_watch) == (2, False), "of a stream that is not there"
        await writes.send([NumberedWrite(2, write, 5.0)])
        (result,) = await writes.receive()
        assert (result.index, result.notifies_watch) == (1, not is_in_process), "of a write that was done before"


async def test_a_large_topic_comes_in_parts_in_order_of_key(in_process_world: World) -> None:
    names = [f"n{number:04}" for number in range(300)]
    for name in names:
        in_process_world.consensus.do(registration(name))
    async with in_process_world.streams.watch() as watch:
        await in_process_world.role.reads.wait_until_fresh(Consistency.DEFAULT)
        await watch.send(Subscribe(1, NODES, 0, ""))
        assert await snapshot(watch) == (300, names)


async def test_a_watcher_that_comes_back_gets_what_it_missed(world: World) -> None:
    await world.client.register(registration("a"))
    async with world.streams.watch() as watch:
        await watch.send(Subscribe(1, NODES, 0, ""))
        await snapshot(watch)
    await world.client.register(registration("b"))
    async with world.streams.watch() as watch:
        await watch.send(Subscribe(1, NODES, 1, watch.cluster_id))
        resumed, delta = await next_event(watch), await next_event(watch)
        assert isinstance(resumed, Resumed)
        assert resumed.index == 2
        assert isinstance(delta, Delta)
        assert delta.index == 2


async def test_a_position_of_another_cluster_is_answered_with_a_snapshot(in_process_world: World) -> None:
    await in_process_world.client.register(registration("a"))
    async with in_process_world.streams.watch() as watch:
        await watch.send(Subscribe(1, NODES, 1, "another"))
        assert await snapshot(watch) == (1, ["a"])


async def test_a_barrier_comes_after_the_deltas_up_to_its_index(world: World) -> None:
    async with world.streams.watch() as watch:
        await watch.send(Subscribe(1, NODES, 0, ""))
        await watch.send(Subscribe(2, Topic(TopicKind.SERVICE, "WEB"), 0, ""))
        await snapshot(watch)
        await snapshot(watch)
        seen: dict[int, int] = {1: 0, 2: 0}
        for number in range(1, 20):
            world.consensus.do(registration(f"n{number}", service=service()))
            last = world.consensus.last_index
            await watch.send(BarrierRequest(number, Consistency.DEFAULT, 5.0))
            while not isinstance(event := await next_event(watch), BarrierResponse):
                assert isinstance(event, Delta)
                seen[event.subscription] = event.index
            assert (event.number, event.error) == (number, None)
            assert event.index >= last
            assert min(seen.values()) >= last


@pytest.mark.ci
async def test_a_barrier_without_a_leader_is_answered_so(in_process_world: World) -> None:
    in_process_world.consensus.lead(0)
    async with in_process_world.streams.watch() as watch:
        await watch.send(BarrierRequest(1, Consistency.CONSISTENT, 0.05))
        response = await next_event(watch)
        assert isinstance(response, BarrierResponse)
        assert isinstance(response.error, NoLeader)


async def test_who_waits_for_a_barrier_hears_that_the_catalog_still_looks_for_a_leader(in_process_world: World) -> None:
    in_process_world.consensus.lead(0)
    async with in_process_world.streams.watch() as watch:
        while (contact := await watch.receive()) and isinstance(contact, Contact) and contact.known_leader:
            pass
        await watch.send(BarrierRequest(1, Consistency.DEFAULT, 5.0))
        assert isinstance(await watch.receive(), Contact), "the barrier itself takes the hold time"


async def test_contact_comes_at_once_and_whenever_it_changes(world: World) -> None:
    async with world.streams.watch() as watch:
        first = await watch.receive()
        assert isinstance(first, Contact)
        assert (first.known_leader, first.leader, first.leader_address) == (True, "n1", "10.0.0.9:8300")
        world.consensus.lead(0)
        while (contact := await watch.receive()) and isinstance(contact, Contact) and contact.known_leader:
            pass
        assert isinstance(contact, Contact)
        assert not contact.known_leader


@pytest.mark.parametrize("topic", [Topic(TopicKind.SERVICE), Topic(TopicKind.NODES, "x")])
async def test_a_topic_that_makes_no_sense_is_refused_and_the_stream_goes_on(in_process_world: World, topic: Topic) -> None:
    async with in_process_world.streams.watch() as watch:
        await watch.send(Subscribe(1, topic, 0, ""))
        ended = await next_event(watch)
        assert isinstance(ended, Ended)
        assert isinstance(ended.error, BadRequest)
        await watch.send(Subscribe(2, SERVICES, 0, ""))
        assert await snapshot(watch) == (0, [])


async def test_a_catalog_that_never_caught_up_is_not_ready_for_watchers(in_process_world: World) -> None:
    in_process_world.role.driver.caught_up = in_process_world.role.driver.attached = False
    with pytest.raises(NotReady):
        async with in_process_world.streams.watch():
            pass


@pytest.mark.ci
async def test_writes_of_a_stream_are_answered_each_with_its_own_result(world: World) -> None:
    async with world.streams.write() as writes:
        commands = [registration("a", node_id=ID_1, checks=alive()), registration("a", node_id=ID_2), registration("")]
        prepared = [prepare_write(command, bytes([number] * 16)) for number, command in enumerate(commands)]
        await writes.send(NumberedWrite(10 + number, write, 5.0) for number, write in enumerate(prepared))
        results: dict[int, WriteResult] = {}
        while len(results) < 3:
            results |= {result.sequence: result for result in await writes.receive()}
        assert (results[10].index, results[10].error) == (1, None)
        assert isinstance(results[11].error, Conflict)
        assert isinstance(results[12].error, BadRequest)


async def test_leaving_a_stream_lets_go_of_its_subscriptions(in_process_world: World) -> None:
    async with in_process_world.streams.watch() as watch:
        await watch.send(Subscribe(1, NODES, 0, ""))
        await snapshot(watch)
        assert in_process_world.role.driver.publications.open(NODES).watched
    await in_process_world.until(lambda: not in_process_world.role.driver.publications.open(NODES).watched)
    assert in_process_world.role.stream_servicer.watch_count == 0


async def test_a_catalog_whose_streams_break_as_it_is_stopped_stops(in_process_world: World) -> None:
    in_process_world.consensus.down = True
    in_process_world.consensus.break_streams()
    await asyncio.sleep(0)
    async with asyncio.timeout(60):
        await stop(in_process_world.task)
    in_process_world.task = asyncio.create_task(asyncio.sleep(0))


async def reached(watch: WatchStream) -> int:
    """The index of a barrier, after the reports that are on their way."""
    while not (index := watch.local_barrier_index(Consistency.DEFAULT)):
        assert isinstance(await watch.receive(), Contact)
    return index


async def test_a_barrier_beside_the_stream_holds_for_who_has_taken_all_that_was_sent(in_process_world: World) -> None:
    in_process_world.consensus.knows_at_once = True
    await in_process_world.client.register(registration("a"))
    with stopped_clock():  # a regular report would be one more message on its way
        async with in_process_world.streams.watch() as watch:
            await watch.send(Subscribe(7, NODES, 0, ""))
            assert watch.local_barrier_index(Consistency.DEFAULT) == 0, "the snapshot is still to be sent"
            assert await snapshot(watch) == (1, ["a"])
            assert await reached(watch) == 1
            await in_process_world.client.register(registration("b"))
            assert in_process_world.role.driver.state.applied_index == 2
            assert watch.local_barrier_index(Consistency.DEFAULT) == 0, "the delta is on its way"
            assert isinstance(await next_event(watch), Delta)
            assert await reached(watch) == 2
            in_process_world.consensus.knows_at_once = False
            assert watch.local_barrier_index(Consistency.DEFAULT) == 0
