"""The write queue in front of a simulated cluster, in virtual time."""

import asyncio
import math
import random

import pytest

from rostra.common.listener import write_queue
from rostra.common.listener.write_queue import MIN_WINDOW, WriteQueue
from rostra.common.rpc.hold_time import HOLD_S
from rostra.errors import Overloaded
from tests.support.virtual_time import in_virtual_time, never_stand_still

SMALL, TRANSACTION, LARGE = 10, 5000, 512 * 1024
CAPACITIES = [(SMALL, 600), (TRANSACTION, 100), (LARGE, 40)]


def now() -> float:
    return asyncio.get_running_loop().time()


class Cluster:
    """Applies ``per_s`` writes per second in order, and acknowledges them in batches."""

    def __init__(self, size: int, per_s: float, latency_s: float = 0.0) -> None:
        never_stand_still()
        self.queue = WriteQueue()
        self.size = size
        self.per_s = per_s
        self.latency_s = latency_s
        self.free_at = now()
        self.applied_s: list[float] = []
        self.refused_s: list[float] = []
        self.longest_inside_s = 0.0
        """How long a health update, which bypasses the queue, would have waited."""
        self._rng = random.Random(1)

    def stall(self, seconds: float) -> None:
        self.free_at = max(self.free_at, now()) + seconds

    async def write(self) -> None:
        began = now()
        try:
            if not self.queue.try_start(self.size):
                await self.queue.wait(self.size)
        except Overloaded:
            self.refused_s.append(now() - began)
            return
        self.stall(self._rng.uniform(0.8, 1.2) / self.per_s)
        self.longest_inside_s = max(self.longest_inside_s, self.free_at - now())
        await asyncio.sleep(math.ceil(self.free_at * 50) / 50 + self.latency_s - now())
        self.queue.finish(self.size)
        self.applied_s.append(now() - began)

    async def burst(self, count: int) -> None:
        await asyncio.gather(*(self.write() for _ in range(count)))

    async def offer(self, per_s: int, seconds: int) -> None:
        async with asyncio.TaskGroup() as tasks:
            for _ in range(seconds * 10):
                tasks.create_task(self.burst(per_s // 10))
                await asyncio.sleep(0.1)


@pytest.mark.ci
@pytest.mark.parametrize(("size", "per_s"), CAPACITIES)
@in_virtual_time
async def test_the_excess_of_three_times_the_capacity_is_refused_early(size: int, per_s: int) -> None:
    cluster, began = Cluster(size, per_s), now()
    await cluster.offer(3 * per_s, 10)
    assert sum(each < 1 for each in cluster.refused_s) > 0.95 * len(cluster.refused_s)
    assert max(cluster.applied_s) < HOLD_S + 0.2
    assert len(cluster.applied_s) > 0.98 * per_s * (now() - began), "no capacity is lost"
    assert now() - began < 10 + HOLD_S + 0.2
    assert cluster.longest_inside_s < 1


@pytest.mark.ci
@pytest.mark.parametrize(("size", "per_s"), CAPACITIES)
@in_virtual_time
async def test_a_burst_that_fits_the_hold_time_succeeds(size: int, per_s: int) -> None:
    cluster = Cluster(size, per_s)
    await cluster.burst(int(6.5 * per_s))
    await cluster.offer(3 * per_s, 2)
    assert not cluster.refused_s


@in_virtual_time
async def test_the_excess_of_a_sudden_burst_is_refused_once_the_throughput_is_known() -> None:
    cluster = Cluster(TRANSACTION, 100)
    await cluster.burst(2000)
    assert sum(each < 1 for each in cluster.refused_s) > 0.97 * len(cluster.refused_s)
    assert len(cluster.applied_s) > 650
    assert max(cluster.applied_s) < HOLD_S + 0.1


@pytest.mark.ci
@pytest.mark.parametrize("stalls", [{1: 6}, {1: 4, 5.1: 3}, {1: 2, 3.4: 4}])
@in_virtual_time
async def test_elections_and_stalls_cause_no_refusal_of_light_traffic(stalls: dict[float, float]) -> None:
    cluster = Cluster(TRANSACTION, 100)
    for at, seconds in stalls.items():
        asyncio.get_running_loop().call_later(at, cluster.stall, seconds)
    await cluster.offer(30, 15)
    assert not cluster.refused_s


@pytest.mark.parametrize(("size", "writers"), [(SMALL, 500), (LARGE, 32)])
@in_virtual_time
async def test_a_slow_machine_causes_no_refusal_of_light_traffic(size: int, writers: int) -> None:
    cluster = Cluster(size, 1)
    await cluster.burst(writers)
    await cluster.burst(writers)
    assert not cluster.refused_s


@pytest.mark.ci
@in_virtual_time
async def test_the_window_grows_for_a_distant_cluster() -> None:
    cluster = Cluster(TRANSACTION, 1000, latency_s=0.2)
    await cluster.offer(500, 8)
    assert not cluster.refused_s


@in_virtual_time
async def test_the_queue_is_bounded_in_time_and_bytes_if_nothing_completes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(write_queue, "MAX_WAITING_BYTES", 2 * LARGE)
    cluster = Cluster(LARGE, 40)
    cluster.stall(60)
    await cluster.burst(32 + 3)
    assert cluster.refused_s == pytest.approx([0, HOLD_S, HOLD_S], abs=0.1)


@in_virtual_time
async def test_cancelled_writes_free_their_slots() -> None:
    queue = WriteQueue()
    assert all(queue.try_start(SMALL) for _ in range(MIN_WINDOW))
    tasks = [asyncio.create_task(queue.wait(SMALL)) for _ in range(3)]
    await asyncio.sleep(0)
    tasks[0].cancel()
    queue.finish(SMALL)  # starts the second
    tasks[1].cancel()
    tasks[2].cancel()
    await asyncio.wait(tasks)
    assert [queue.try_start(SMALL), queue.try_start(SMALL)] == [True, False]


@pytest.mark.ci
@pytest.mark.parametrize(("size", "per_s"), CAPACITIES)
@pytest.mark.parametrize("latency_s", [4.5, 6.0])
@in_virtual_time
async def test_a_fixed_pool_whose_writes_fit_the_hold_time_is_never_refused(size: int, per_s: int, latency_s: float) -> None:
    cluster = Cluster(size, per_s)

    async def work() -> None:
        for _ in range(4):
            await cluster.write()

    await asyncio.gather(*(work() for _ in range(int(latency_s * per_s))))
    assert not cluster.refused_s
