"""Read indexes that a follower gets from its leader."""

import asyncio
from pathlib import Path

from rostra.consensus.core.messages import ReadIndexQuery
from rostra.consensus.core.model import ReadMode

from .network import cluster, leader_of


async def test_a_read_that_is_given_up_is_forgotten(tmp_path: Path) -> None:
    async with cluster(tmp_path) as (network, servers):
        leader = await leader_of(network)
        follower = next(server for server in servers if server is not leader)
        await follower.read_index(ReadMode.LEASE)
        network.cut.add(leader.core.id)
        network.sent.clear()
        reading = asyncio.create_task(follower.read_index(ReadMode.LEASE))
        async with asyncio.timeout(60):
            while ReadIndexQuery not in map(type, network.sent):  # noqa: ASYNC110 - the driver needs some turns
                await asyncio.sleep(0)
        reading.cancel()
        await asyncio.wait([reading])
        assert not follower._reads._in_flight
