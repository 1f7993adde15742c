"""What goes on while the disk hangs."""

import asyncio
import threading

import pytest

from rostra.common.files.disk_threads import MAX_THREADS, on_disk
from rostra.common.files.write_behind import WriteBehindQueue
from rostra.common.model.catalog import HealthStatus
from rostra.local.ttl_states import TtlStates


@pytest.mark.ci
async def test_heartbeats_do_not_wait_for_a_stalled_disk_and_the_last_state_wins(tmp_path):
    writes, thawed = WriteBehindQueue(), threading.Event()
    states = TtlStates(tmp_path, schedule=writes.schedule)
    states.save("gone", HealthStatus.PASSING, "", 9.0)
    writes.schedule("frozen", thawed.wait)
    for number in range(1000):
        states.save("web", HealthStatus.PASSING, str(number), 9.0)
        await writes.settle()
    states.forget("gone")
    thawed.set()
    await writes.finish()
    assert TtlStates(tmp_path).load(0.0) == [("web", HealthStatus.PASSING, "999", 9.0)]


async def test_calls_that_hang_on_a_disk_leave_threads_for_other_work():
    thawed = threading.Event()
    hanging = [on_disk(thawed.wait) for _ in range(2 * MAX_THREADS)]
    try:
        assert await asyncio.wait_for(asyncio.to_thread(sum, (1, 2)), 60) == 3
    finally:
        thawed.set()
    assert all(await asyncio.gather(*hanging))
