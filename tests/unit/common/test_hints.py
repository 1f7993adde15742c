"""Hints between an owner and a reader, over a real socket and page."""

import asyncio
import math
import os
import sys
from contextlib import asynccontextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from rostra.common import hints
from rostra.common.hints import Hint, HintReader
from rostra.common.system import uptime_s

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs shared memory")


@pytest.fixture
def directory(monkeypatch):
    monkeypatch.setattr(hints, "RETRY_S", 0.0)
    monkeypatch.setattr(hints, "HANDSHAKE_S", 30.0)
    with TemporaryDirectory(dir="/tmp") as name:  # short enough for a socket
        yield Path(name)


@asynccontextmanager
async def owner(directory):
    hint = Hint("consensus", directory)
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
    reader = HintReader("consensus", directory)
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


async def test_the_same_number_of_a_successor_is_another_mark(directory):
    reader = HintReader("consensus", directory)
    async with owner(directory):
        before = await first_mark(reader)
    assert (reader.mark("cluster"), os.listdir(directory)) == (None, [])
    async with owner(directory):
        assert await first_mark(reader) != before


async def test_a_deadline_counts_on_the_owners_clock(directory, monkeypatch):
    send = hints.socket.send_fds
    monkeypatch.setattr(hints.socket, "send_fds", lambda to, _, files: send(to, [hints._CLOCK.pack(uptime_s() + 1000)], files))
    reader = HintReader("consensus", directory)
    async with owner(directory) as hint:
        await first_mark(reader)
        hint.publish(7, uptime_s() + 1000, "cluster")
        assert reader.mark("cluster") is None


async def test_a_python_without_memfd_shares_its_page(directory, monkeypatch):
    monkeypatch.delattr(os, "memfd_create", raising=False)
    async with owner(directory):
        assert os.listdir(directory) == ["consensus.hint"]
        assert (await first_mark(HintReader("consensus", directory)))[1] == 7


async def test_an_owner_runs_without_shared_memory(directory, monkeypatch):
    def refuse(name):
        raise PermissionError

    monkeypatch.setattr(os, "memfd_create", refuse, raising=False)
    monkeypatch.setattr("rostra.common.memory_files.IN_MEMORY", str(directory / "missing"))
    async with owner(directory) as hint:
        before = hint.mark("")
        hint.count_change("")
        assert (hint.mark("") != before, os.listdir(directory)) == (True, [])
