"""Requests and assertions that apply to every read path."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from .model import Ask
from .site import site_with

SMALL, LARGE = 24, 1050
"""Nodes, each with an instance of web."""
WEB, NODES, CHECKS, NAMES = Ask("instances", "web"), Ask("nodes"), Ask("checks"), Ask("names")
KEY, DIRECTORY = Ask("key", "app/B"), Ask("directory", "app/")
CHOSEN = Ask("instances", "WEB", tags=("bLUE", "V1"), zone="z0", passing=True, filtered=True)
PLAIN = (WEB, NODES, CHECKS, NAMES, KEY, DIRECTORY)
ASKS = (
    *PLAIN,
    CHOSEN,
    Ask("instances", "web", passing=True),
    Ask("instances", "web", tags=("BLUE",)),
    *(Ask(kind, zone="z0") for kind in ("nodes", "checks", "names")),
    *(Ask(kind, filtered=True) for kind in ("nodes", "checks")),
)


@pytest.fixture(autouse=True)
def slices_never_end(monkeypatch):
    for clock in ("perf_counter", "thread_time"):
        monkeypatch.setattr(f"rostra.common.loop.time_slices.{clock}", lambda: 0.0)


def assert_right(site, ask, who, found):
    rows, index = found
    assert rows == site.model.rows(ask, who), (ask, who)
    assert 1 < index <= site.log.last_index, (ask, who)


async def assert_waits_for_the_leader(site, ask, who, read):
    """The leader has committed a write that this server lacks. The read must show it, with its index."""
    site.log.ahead = 1
    reading = asyncio.create_task(read)
    await asyncio.sleep(0.3)
    assert not reading.done(), (ask, who, "answered without the leader's last write")
    site.log.ahead = 0
    site.model.change(ask)
    assert await reading == (site.model.rows(ask, who), site.model.index), (ask, who)


@asynccontextmanager
async def at_follower(directory, size):
    async with site_with(directory, 5, size) as site:
        site.log.lead(2)
        await asyncio.sleep(1)
        yield site
