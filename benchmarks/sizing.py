"""The memory and disk space of three durable servers with 500 MB of values, while idle and while a follower catches up."""

import argparse
import asyncio
import random
import signal
import ssl
import sys
import tempfile
from collections.abc import Awaitable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

sys.path.insert(0, str(Path(__file__).parents[1]))

import fleet_data as data
import psutil
import rows
import uvloop
from agentless import Results
from fleet_load import Http, Listener, store_all

from tests.process.harness.fleet import AGENTS, Fleet, Node
from tests.support.waiting import eventually

VALUE_BYTES: Final = 200_000
CONNECTIONS: Final = 4
SAMPLE_S: Final = 0.05
SETTLE_S: Final = 15.0
CATCH_UP_S: Final = 180.0
REWRITES: Final = 2
"""Two rewrites of all values make the leader compact the entries that the stopped follower needs."""


def memory_mb(server: Node) -> float:
    """Returns the anonymous resident memory."""
    memory = psutil.Process(server.only.pid).memory_info()
    return float(memory.rss - memory.shared) / 1e6


def disk_mb(server: Node) -> float:
    blocks = 0
    for path in (server.directory / "data").rglob("*"):
        with suppress(FileNotFoundError):  # compaction has removed it
            blocks += path.stat().st_blocks
    return blocks * 512 / 1e6


def writes(count: int) -> Iterator[Http]:
    """Yields one write for each key. The values are random, so that they cannot be compressed or shared."""
    for number in range(count):
        yield data.http("PUT", f"/v1/kv/values/{number}", random.randbytes(VALUE_BYTES), b"true", token="")


async def write_all(server: Node, count: int, repeats: int = 1) -> None:
    listener = Listener(server.bound, server.ports.http, 0, server.ports.dns, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
    for _ in range(repeats):
        await store_all(listener, writes(count), CONNECTIONS)


async def note_peaks(results: Results, phase: str, servers: Sequence[Node], work: Awaitable[object]) -> None:
    """Samples the servers until ``work`` is done, and notes the largest values."""
    task = asyncio.ensure_future(work)
    memory = disk = 0.0
    while not task.done():
        memory, disk = max(memory, *map(memory_mb, servers)), max(disk, *map(disk_mb, servers))
        await asyncio.sleep(SAMPLE_S)
    await task
    results.note(f"{phase}: memory", memory, "MB")
    results.note(f"{phase}: disk", disk, "MB")


async def catch_up(leader: Node, follower: Node, count: int) -> None:
    """Rewrites the values, and returns when the follower has applied the last write."""
    await write_all(leader, count)
    leader.api.put("/v1/kv/last", True).raise_for_status()
    await asyncio.to_thread(eventually, lambda: follower.api.get("/v1/kv/last?stale").is_success, CATCH_UP_S, "the follower catches up")


async def measure(fleet: Fleet, count: int) -> Results:
    results, leader, follower = Results(), fleet.leader(), fleet.followers()[0]
    await write_all(leader, count)
    await asyncio.sleep(SETTLE_S)
    await note_peaks(results, "idle", fleet.servers, asyncio.sleep(1))
    follower.only.send(signal.SIGKILL)
    await note_peaks(results, "rewriting all values", [leader], write_all(leader, count, REWRITES))
    follower.start_one("agent")
    await note_peaks(results, "a follower catches up under write load", fleet.servers, catch_up(leader, follower, count))
    return results


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-megabytes", type=int, default=500, help="the total size of the values")
    rows.add_option(parser)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory, Fleet(Path(directory), AGENTS, block=90).running() as fleet:
        return uvloop.run(measure(fleet, options.megabytes * 1_000_000 // VALUE_BYTES)).finish(options.json)


if __name__ == "__main__":
    sys.exit(main())
