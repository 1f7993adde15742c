"""Many readers that are woken at once leave the loop to the stream while a barrier is late."""

import asyncio

import pytest

from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.topics import NODES, SERVICES
from rostra.errors import NotReady
from rostra.views.reader import Reading
from rostra.views.reads.waiting_readers import MAX_WAKES_PER_TURN, THROTTLE_PERIOD_S, WaitingReaders
from rostra.views.subscriptions.subscription import TopicSubscription
from tests.support.virtual_time import in_virtual_time


@pytest.mark.parametrize(("asked_at", "woken"), [(None, 5 * MAX_WAKES_PER_TURN), (-1.0, MAX_WAKES_PER_TURN)])
@in_virtual_time
async def test_readers_are_woken_slowly_while_a_barrier_is_late(asked_at: float | None, woken: int) -> None:
    source = TopicSubscription(NODES, 0.0)
    reading = Reading((source.view,), Contact(), Consistency.STALE)
    readers = WaitingReaders(lambda _: (reading, [source]), lambda: asked_at, NotReady)
    waits = [asyncio.create_task(readers.wait((NODES,), lambda _: source.view.index > 0, 60.0)) for _ in range(5 * MAX_WAKES_PER_TURN)]
    await asyncio.wait(waits, timeout=1.0)
    source.view.load("history", 1, ())
    done, _ = await asyncio.wait(waits, timeout=THROTTLE_PERIOD_S / 2)
    assert len(done) == woken
    _, pending = await asyncio.wait(waits, timeout=6 * THROTTLE_PERIOD_S)
    assert not pending


@in_virtual_time
async def test_the_readers_of_a_view_without_a_snapshot_delay_no_others() -> None:
    nodes, services = TopicSubscription(NODES, 0.0), TopicSubscription(SERVICES, 0.0)
    reading = Reading((services.view,), Contact(), Consistency.STALE)
    found = {(NODES,): (None, [nodes]), (SERVICES,): (reading, [services])}
    readers = WaitingReaders(found.__getitem__, lambda: None, NotReady)
    loading, served = (asyncio.create_task(readers.wait(topics, lambda _: services.view.index > 0, 60.0)) for topics in found)
    await asyncio.sleep(0)
    nodes.view.notify_listeners()
    services.view.load("history", 1, ())
    for _ in range(10):
        await asyncio.sleep(0)
    assert (loading.done(), served.done()) == (False, True)
    loading.cancel()
