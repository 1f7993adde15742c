"""Commands and snapshots of the largest sizes, which must fit into etcd's requests and gRPC's responses."""

import asyncio
import random
import time
from pathlib import Path

import pytest

from rostra.common.model.keys import MAX_COMMAND_BYTES, SMALL_COMMAND_BYTES
from rostra.common.role_clients.consensus import MAX_CHUNK_BYTES, SnapshotStart
from rostra.common.rpc.inprocess import MAX_MESSAGE_BYTES
from rostra.consensus.etcd.log import PAGE
from rostra.errors import BadRequest
from rostra.version import COMMAND_LEVEL

from ..consensus.engines import Server, follow, running

pytestmark = [pytest.mark.process, pytest.mark.interop("etcd", "etcdctl"), pytest.mark.timeout(180)]

COMMANDS = PAGE + 1
"""More than a server asks etcd for at once."""
SNAPSHOT_BYTES = 8 << 20
"""More than gRPC's own limit of 4 MiB, in many parts."""
TRAILING = 64
"""So many entries of the log stay when a snapshot covers them."""


async def hand_over(leader: Server, index: int, data: bytes) -> None:
    """As the leader's state machine: stores a snapshot of everything up to ``index``."""
    async with leader.client() as client:
        cluster_id = (await client.get_status()).cluster_id
        async with client.attach(primary=True, command_level=COMMAND_LEVEL) as stream:
            last = (await follow(stream, index)).entries[-1]
            await stream.send_snapshot_start(SnapshotStart(cluster_id, last.index, last.term))
            for offset in range(0, len(data), MAX_CHUNK_BYTES):
                piece = data[offset : offset + MAX_CHUNK_BYTES]
                await stream.send_snapshot_data(offset, piece, last=offset + len(piece) == len(data))
            async with asyncio.timeout(60):
                while True:
                    if int((await client.get_status()).stats["last_snapshot_index"]) == last.index:
                        return
                    await asyncio.sleep(0.05)


async def test_an_empty_server_gets_a_long_log_of_large_commands_and_then_a_large_snapshot(tmp_path: Path) -> None:
    largest, data = b"x" * SMALL_COMMAND_BYTES, random.Random(1).randbytes(SNAPSHOT_BYTES)
    with running("etcd", tmp_path) as cluster:
        leader = await cluster.wait_for_leader()
        other = next(server for server in cluster.servers if server is not leader)
        for _ in range(COMMANDS):
            (result,) = await other.propose(largest, timeout_s=30)
            assert result.error is None
        other.kill()
        other.start()
        await cluster.wait_for_leader()
        seen = await other.read(result.index)
        assert [entry.data for entry in seen.entries if entry.data] == [largest] * COMMANDS

        for _ in range(TRAILING + 10):
            (result,) = await leader.propose(b"small")
        handing = asyncio.ensure_future(hand_over(leader, result.index, data))
        slowest = 0.0
        while not handing.done():
            began = time.monotonic()
            (result,) = await leader.propose(b"beside it")
            assert result.error is None
            slowest = max(slowest, time.monotonic() - began)
        await handing
        print(f"slowest write beside a snapshot: {slowest:.2f} s")
        other.kill()
        other.start()
        await cluster.wait_for_leader()
        seen = await other.read(result.index)
        assert seen.snapshot == data

        leader = await cluster.wait_for_leader()
        for size in (1_800_000, MAX_COMMAND_BYTES):  # etcd refuses the first, and its gRPC the second
            (result,) = await leader.propose(b"x" * size, timeout_s=30)
            assert isinstance(result.error, BadRequest)
            assert f"raise --max-request-bytes on every etcd member to {MAX_MESSAGE_BYTES}" in str(result.error)
        (result,) = await leader.propose(b"small")
        assert result.error is None


async def test_with_a_raised_limit_of_etcd_the_largest_command_reaches_every_server(tmp_path: Path) -> None:
    largest = b"x" * MAX_COMMAND_BYTES
    with running("etcd", tmp_path, [f"--max-request-bytes={MAX_MESSAGE_BYTES}"]) as cluster:
        leader = await cluster.wait_for_leader()
        other = next(server for server in cluster.servers if server is not leader)
        (result,) = await other.propose(largest, timeout_s=30)
        assert result.error is None
        for server in cluster.servers:
            assert [entry.data == largest for entry in (await server.read(result.index)).entries if entry.data] == [True]
