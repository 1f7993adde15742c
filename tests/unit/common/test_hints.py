"""Hints between an owner and a reader, over a real socket and page."""

import asyncio
import math
import os
import socket
import struct
import sys
import zlib
from contextlib import asynccontextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from rostra.common import hints
from rostra.common.hints import CountReader, Hint, HintReader, Publishers
from rostra.common.system import uptime_s
from rostra.v1.processes_pb2 import NodeProcess
from tests.support.virtual_time import skip
from tests.support.waiting import until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs shared memory")

FIRST, SECOND = "1" * 16, "2" * 16


@pytest.fixture
def directory(monkeypatch):
    monkeypatch.setattr(hints, "RETRY_S", 0.0)
    monkeypatch.setattr(hints, "HANDSHAKE_TIMEOUT_S", 30.0)
    with TemporaryDirectory(dir="/tmp") as name:  # short enough for a socket
        yield Path(name)


def listed(process_id, state="running"):
    return NodeProcess(id=process_id, roles=["consensus"], state=state)


def listing(process_id):
    publishers = Publishers()
    publishers.own_id = process_id
    publishers.update([listed(process_id)])
    return publishers


@asynccontextmanager
async def owner(directory, publishers=None):
    hint = Hint("consensus", directory, publishers or listing(FIRST), "node")
    hint.publish(7, math.inf, "cluster")
    await hint.start()
    serving = asyncio.create_task(hint.run())
    try:
        yield hint
    finally:
        serving.cancel()
        await asyncio.wait([serving])
        await hint.stop()


async def first_mark(reader):
    while (mark := reader.mark("cluster")) is None:  # noqa: ASYNC110 - a reader has no event
        await asyncio.sleep(0)
    return mark


async def test_a_reader_gets_only_a_valid_number(directory):
    reader = HintReader("consensus", directory, listing(FIRST))
    async with owner(directory) as hint:
        page, number = await first_mark(reader)
        assert (number, hint.take_reads(), hint.take_reads()) == (7, 1, 0)
        for invalid in [(0, math.inf, "cluster"), (8, uptime_s(), "cluster"), (8, math.inf, "other")]:
            hint.publish(*invalid)
            assert reader.mark("cluster") is None
        hint.publish(9, uptime_s() + 600, "cluster")
        assert reader.mark("cluster") == (page, 9)
        page.memory[0] = 10
        assert reader.mark("cluster") is None, "a torn write"


async def test_a_run_of_key_writes_counts_only_with_its_own_read_index(directory):
    reader = HintReader("consensus", directory, listing(FIRST))
    async with owner(directory) as hint:
        earlier = page, _ = await first_mark(reader)
        for only_keys_after, expected in [(0, False), (8, False), (7, True), (3, True)]:
            hint.publish(9, math.inf, "cluster", only_keys_after)
            assert reader.has_only_key_writes(earlier, (page, 9), "cluster") == expected
        assert not reader.has_only_key_writes(earlier, (page, 10), "cluster")
        assert not reader.has_only_key_writes(earlier, (page, 9), "other")
        assert not reader.has_only_key_writes(("another page", 7), (page, 9), "cluster")
        assert not reader.has_only_key_writes((page, 11), (page, 9), "cluster")


async def test_a_count_changes_with_its_subjects(directory):
    reader = CountReader("consensus", directory, listing(FIRST), "node")
    async with owner(directory) as hint:
        await first_mark(reader)
        for source in (reader, hint):
            for subjects, expected in [((), [True, True, True]), (("web",), [False, True, False]), (("db", "web"), [False, True, True])]:
                before = [source.mark(), source.mark("web"), source.mark("other", "db")]
                hint.count_change(*subjects)
                after = [source.mark(), source.mark("web"), source.mark("other", "db")]
                assert [old != new for old, new in zip(before, after, strict=True)] == expected


async def test_a_count_ends_after_three_seconds_unless_its_owner_runs(directory, monkeypatch):
    now = uptime_s()
    monkeypatch.setattr(hints, "uptime_s", lambda: now)
    reader = CountReader("consensus", directory, listing(FIRST), "node")
    async with owner(directory):
        before = await first_mark(reader)
        now += 2.9
        assert reader.mark("cluster") == before
        now += 0.2
        assert reader.mark("cluster") is None
        await skip(hints.RENEW_S + 0.01)
        assert reader.mark("cluster") == before


async def test_a_count_is_only_for_its_node_and_only_from_an_admitted_process(directory):
    reader = CountReader("consensus", directory, listing(FIRST), "node")
    async with owner(directory, publishers := listing(FIRST)) as hint:
        await first_mark(reader)
        publishers.update([listed(SECOND)])
        assert reader.mark() is None
        hint._node_id = "other"
        publishers.update([listed(FIRST)])
        assert reader.mark() is None


async def test_the_page_of_version_0_12_has_a_read_index_but_no_count(directory, monkeypatch):
    """Its count has no deadline, and ignores checks."""
    value = struct.pack("=Qd", 7, math.inf)
    page = struct.pack("=16sI", value, zlib.crc32(value + b"cluster")) + bytes(1)
    write = os.write
    monkeypatch.setattr(hints.Hint, "_publish_count", lambda _: None)
    monkeypatch.setattr(hints.os, "write", lambda file, _: write(file, page))
    async with owner(directory) as hint:
        mark = await first_mark(of_index := HintReader("consensus", directory, listing(FIRST)))
        assert (mark[1], of_index.has_only_key_writes(mark, mark, "cluster")) == (7, False)
        reader = CountReader("consensus", directory, listing(FIRST), "cluster")
        await until(reader._current_page)
        assert reader.mark() is None
        hint._page = bytearray(hints._PAGE_BYTES)
        hint.publish(7, math.inf, "cluster")
        assert hint._page[:20] == page[:20], "the layout that readers of 0.12 expect"


async def test_the_same_number_of_a_successor_is_another_mark(directory):
    reader = HintReader("consensus", directory, listing(FIRST))
    async with owner(directory):
        before = await first_mark(reader)
    assert (reader.mark("cluster"), os.listdir(directory / "hints")) == (None, [])
    async with owner(directory):
        assert await first_mark(reader) != before


async def test_a_deadline_counts_on_the_owners_clock(directory, monkeypatch):
    send = hints.socket.send_fds
    monkeypatch.setattr(hints.socket, "send_fds", lambda to, _, files: send(to, [hints._CLOCK.pack(uptime_s() + 1000)], files))
    reader = HintReader("consensus", directory, listing(FIRST))
    async with owner(directory) as hint:
        await first_mark(reader)
        hint.publish(7, uptime_s() + 1000, "cluster")
        assert reader.mark("cluster") is None


async def test_a_python_without_memfd_shares_its_page(directory, monkeypatch):
    monkeypatch.delattr(os, "memfd_create", raising=False)
    async with owner(directory):
        assert os.listdir(directory / "hints") == ["c1111111"]
        assert (await first_mark(HintReader("consensus", directory, listing(FIRST))))[1] == 7


async def test_an_owner_runs_without_shared_memory(directory, monkeypatch):
    def refuse(name):
        raise PermissionError

    monkeypatch.setattr(os, "memfd_create", refuse, raising=False)
    monkeypatch.setattr("rostra.common.files.memory_files.IN_MEMORY", str(directory / "missing"))
    async with owner(directory) as hint:
        before = hint.mark("")
        hint.count_change()
        assert (hint.mark("") != before, os.listdir(directory)) == (True, [])


@pytest.mark.parametrize("processes", [[], [listed(SECOND)], [listed(FIRST, "down")]], ids=["no gossip", "replaced", "down"])
async def test_only_an_admitted_process_publishes(directory, processes):
    reader = HintReader("consensus", directory, listing(FIRST))
    async with owner(directory, publishers := listing(FIRST)) as hint:
        page, _ = await first_mark(reader)
        publishers.update(processes)
        assert reader.mark("cluster") is None
        hint.publish(8, math.inf, "cluster")
        assert reader.mark("cluster") is None
        publishers.update([listed(FIRST)])
        assert reader.mark("cluster") == (page, 8)


async def test_a_reader_leaves_a_predecessor_that_still_publishes(directory):
    reader = HintReader("consensus", directory, publishers := listing(FIRST))
    async with owner(directory), owner(directory, listing(SECOND)) as successor:
        successor.publish(9, math.inf, "cluster")
        assert (await first_mark(reader))[1] == 7
        publishers.update([listed(SECOND), listed(FIRST, "down")])
        assert (await first_mark(reader))[1] == 9
        publishers.update([])
        assert reader.mark("cluster") is None


async def test_an_owner_removes_only_the_sockets_of_killed_predecessors(directory):
    (shared := directory / "hints").mkdir()
    (shared / "c3333333").touch()
    for name in ("c2222222", "other"):
        with socket.socket(socket.AF_UNIX) as killed:
            killed.bind(str(shared / name))
    async with owner(directory):
        assert sorted(os.listdir(shared)) == ["c1111111", "c3333333", "other"]
