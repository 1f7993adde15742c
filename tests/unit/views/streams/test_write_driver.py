"""When a small batch of writes waits for the results of earlier ones."""

import asyncio
import random
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

from rostra.common.loop.batching import FULL_BATCH
from rostra.common.role_clients.messages import WriteResult
from rostra.errors import BadRequest
from rostra.views.streams.write_driver import MAX_WAIT_S, WriteDriver
from rostra.views.streams.writes import LOW_LATENCY_S, MANY_IN_FLIGHT, Writes
from tests.support.virtual_time import in_virtual_time, skip


class Stream:
    """The Write stream of a driver. The test plays its callers and the catalog."""

    def __init__(self):
        self.writes = Writes(1000)
        watch_driver = SimpleNamespace(writes=self.writes, has_outage_exceeded=lambda _: False, mark_needed=lambda: None)
        self.driver = WriteDriver(None, watch_driver, random.Random(1))
        self.sizes = []
        self.tasks = [asyncio.create_task(work(self)) for work in (self.driver._send, self.driver._receive)]
        self._unanswered = []
        self._results = asyncio.Queue()
        self.receive = self._results.get

    async def send(self, batch):
        self.sizes.append(len(batch))
        self._unanswered += batch

    async def write(self, count):
        self.tasks += [asyncio.create_task(self.driver.write(SimpleNamespace(data=b""), 60.0)) for _ in range(count)]
        await skip(0)

    async def answer(self, error=None):
        batch, self._unanswered = self._unanswered, []
        self._results.put_nowait([WriteResult(write.sequence, 1, error) for write in batch])
        await skip(0)


@asynccontextmanager
async def used_stream(round_trip_s=LOW_LATENCY_S / 2, error=None):
    """A stream that has carried one write."""
    stream = Stream()
    await stream.write(1)
    await skip(round_trip_s)
    await stream.answer(error)
    stream.sizes.clear()
    yield stream
    for task in stream.tasks:
        task.cancel()
    await asyncio.gather(*stream.tasks, return_exceptions=True)


@in_virtual_time
async def test_small_batches_are_joined_until_the_earlier_results_arrive():
    async with used_stream() as stream:
        for count in (MANY_IN_FLIGHT, 1, 2):
            await stream.write(count)
        assert stream.sizes == [MANY_IN_FLIGHT]
        await stream.answer()
        assert stream.sizes == [MANY_IN_FLIGHT, 3]


@in_virtual_time
async def test_a_batch_stops_waiting_when_it_is_full():
    async with used_stream() as stream:
        for count in (MANY_IN_FLIGHT, FULL_BATCH - 1, 1):
            await stream.write(count)
        assert stream.sizes == [MANY_IN_FLIGHT, FULL_BATCH]


@in_virtual_time
async def test_a_few_overlapping_writes_do_not_wait():
    async with used_stream() as stream:
        for _ in range(4):
            await stream.write(1)
        assert stream.sizes == [1] * 4


@in_virtual_time
async def test_a_catalog_that_hangs_delays_a_batch_only_briefly_however_many_writes_follow():
    async with used_stream() as stream:
        await stream.write(MANY_IN_FLIGHT)
        for _ in range(2):
            await stream.write(1)
            await skip(MAX_WAIT_S * 0.6)
        assert stream.sizes == [MANY_IN_FLIGHT, 2]


@pytest.mark.parametrize(("round_trip_s", "error"), [(2 * LOW_LATENCY_S, None), (0.0, BadRequest("no"))], ids=["distant", "only a refusal"])
@in_virtual_time
async def test_nothing_waits_for_a_catalog_that_has_completed_no_write_quickly(round_trip_s, error):
    async with used_stream(round_trip_s, error) as stream:
        for count in (MANY_IN_FLIGHT, 1):
            await stream.write(count)
        assert stream.sizes == [MANY_IN_FLIGHT, 1]


@in_virtual_time
async def test_after_a_failover_the_catalog_may_be_distant():
    async with used_stream() as stream:
        stream.writes.on_stream_lost()
        for count in (MANY_IN_FLIGHT, 1):
            await stream.write(count)
        assert stream.sizes == [MANY_IN_FLIGHT, 1]
