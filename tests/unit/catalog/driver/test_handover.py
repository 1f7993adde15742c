"""Reports of the applied index are rare, unless consensus waits for one."""

import asyncio
from contextlib import asynccontextmanager

from rostra.catalog.driver import handover as handover_module
from rostra.catalog.driver.handover import REPORT_BYTES, Handover
from rostra.consensus.service.attachment import DEFAULT_WINDOW_BYTES
from rostra.consensus.service.stalls import POLL_INTERVAL_S
from tests.support.virtual_time import in_virtual_time, skip

from ..conftest import stop
from ..helpers import Book, op


class Attached:
    """A state, its sender, and the stream, which records what consensus would get."""

    def __init__(self):
        self.book = Book()
        self.reports = []
        self.snapshots = []
        self.handover = Handover(self, lambda: self.book.state, "cluster", lambda: True, lambda: 0, tuple)

    async def apply(self, size_bytes=100, then_s=0.0):
        self.book.do(op("set", b"key"))
        self.handover.report(size_bytes)
        await skip(then_s)

    async def report_applied(self, index):
        self.reports.append(index)

    async def send_snapshot_start(self, start):
        self.snapshots.append(start.last_index)

    async def send_snapshot_data(self, offset, data, *, last):
        pass


@asynccontextmanager
async def pausing():
    """The first entry is reported immediately, which starts the pause."""
    attached = Attached()
    task = asyncio.create_task(attached.handover.run())
    await attached.apply()
    assert attached.reports == [1]
    yield attached
    await stop(task)


@in_virtual_time
async def test_a_series_of_entries_shares_one_report_that_precedes_the_next_check_for_stalls():
    async with pausing() as attached:
        for _ in range(3):
            await attached.apply(then_s=0.03)
        assert attached.reports == [1]
        await skip(POLL_INTERVAL_S / 2)
        assert attached.reports == [1, 4]


@in_virtual_time
async def test_large_entries_are_reported_before_they_fill_the_window():
    async with pausing() as attached:
        for _ in range(4):
            await attached.apply(DEFAULT_WINDOW_BYTES // 8)
        await attached.apply()
        assert attached.reports == [1, 3, 5]


async def test_the_driver_counts_the_size_of_entries(in_process_world, monkeypatch):
    monkeypatch.setattr(handover_module, "REPORT_PAUSE_S", 1000.0)
    for count in range(1, 5):
        for _ in range(4):
            in_process_world.consensus.do(op("set", b"key", bytes(REPORT_BYTES // 4)))
        await in_process_world.until(lambda index=4 * count: in_process_world.consensus.applied == index)


@in_virtual_time
async def test_a_snapshot_does_not_wait_for_the_pause():
    async with pausing() as attached:
        attached.handover.request_snapshot(1)
        await skip(0)
        assert attached.snapshots == [1]


@in_virtual_time
async def test_a_snapshot_follows_the_entry_that_it_needs_immediately():
    async with pausing() as attached:
        attached.handover.request_snapshot(3)
        await attached.apply()
        await attached.apply()
        assert attached.snapshots == [3]
