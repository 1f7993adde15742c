"""When a hub reuses a barrier (docs/design/processes.md#hints)."""

import pytest

from rostra.common.hints import Hint, Publishers
from rostra.common.model.consistency import Consistency
from tests.support.waiting import until

pytestmark = pytest.mark.parametrize("world", ["in-process"], indirect=True)


@pytest.fixture
def hint():
    return Hint("consensus", None, Publishers())


@pytest.fixture
async def hub(world, hint):
    await world.add_catalog()
    return await world.add_hub(hint=hint)


async def test_a_barrier_does_not_cover_a_commit_after_it_was_sent(world, hub, hint):
    catalog = world.serving()
    catalog.barrier_gate.clear()
    catalog.barriers.clear()
    sent = hub.barrier(Consistency.DEFAULT)
    await until(lambda: catalog.barriers)
    hint.count_change()
    catalog.barrier_gate.set()
    await sent
    assert hub.immediate_barrier(Consistency.DEFAULT, 1) is None
    assert await hub.barrier(Consistency.DEFAULT) == hub.immediate_barrier(Consistency.DEFAULT, 1)


async def test_a_consistent_read_reuses_no_barrier(hub):
    await hub.barrier(Consistency.DEFAULT)
    assert hub.immediate_barrier(Consistency.CONSISTENT, 1) is None


async def test_a_barrier_ends_with_its_stream(world, hub):
    await hub.barrier(Consistency.DEFAULT)
    catalog = world.serving()
    catalog.subscribes.clear()
    catalog.break_watches()
    await until(lambda: catalog.subscribes)
    await hub.barrier(Consistency.CONSISTENT)
    assert hub.immediate_barrier(Consistency.DEFAULT, 1) is None


async def test_a_read_shares_the_barrier_in_flight_until_the_next_commit(world, hub, hint):
    catalog = world.serving()
    catalog.barrier_gate.clear()
    catalog.barriers.clear()
    sent = hub.barrier(Consistency.DEFAULT)
    await until(lambda: catalog.barriers)
    assert hub.barrier(Consistency.DEFAULT) is sent
    others = [hub.barrier(Consistency.CONSISTENT), hub.stream.barrier(Consistency.DEFAULT)]
    hint.count_change()
    others.append(hub.barrier(Consistency.DEFAULT))
    assert sent not in others
    catalog.barrier_gate.set()
    for other in others[1:]:
        assert (await other).sent_seq > (await sent).reached_seq
    await others[0]
