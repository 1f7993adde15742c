"""Read indexes that a follower gets from its leader without a turn of either driver."""

from __future__ import annotations

import asyncio
from pathlib import Path

import msgspec

from rostra.consensus.core.messages import ReadIndexQuery, ReadIndexReply
from rostra.consensus.core.model import ReadMode, ReadResult

from ..helpers import TIMING, Cluster
from .test_driver_cluster import cluster, leader_of


def test_only_a_leader_whose_lease_holds_replies_at_once() -> None:
    cluster = Cluster(3)
    leader, follower = cluster.elect("n1"), cluster["n2"]
    query = follower.core.query_leader(7, ReadMode.LEASE)
    assert query is not None
    assert leader.core.query_leader(7, ReadMode.LEASE) is None
    reply = leader.core.reply_at_once(query, cluster.now)
    assert reply == ReadIndexReply(query.cluster_id, leader.id, follower.id, query.term, context=7, index=leader.core.commit_index)
    assert leader.core.reply_at_once(query, cluster.now + TIMING.heartbeat_timeout_s) is None
    assert cluster["n3"].core.reply_at_once(msgspec.structs.replace(query, to=cluster["n3"].id), cluster.now) is None
    for changed in ({"quorum": True}, {"term": query.term + 1}, {"to": cluster["n3"].id}, {"cluster_id": "other"}):
        assert leader.core.reply_at_once(msgspec.structs.replace(query, **changed), cluster.now) is None, changed


def test_a_reply_counts_once_and_only_in_its_term() -> None:
    cluster = Cluster(3)
    leader, follower = cluster.elect("n1"), cluster["n2"]
    query = follower.core.query_leader(7, ReadMode.LEASE)
    assert query is not None
    reply = leader.core.reply_at_once(query, cluster.now)
    assert reply is not None
    assert follower.core.result_at_once(msgspec.structs.replace(reply, term=reply.term + 1)) is None
    assert follower.core.result_at_once(msgspec.structs.replace(reply, context=8)) is None
    assert follower.core.result_at_once(reply) == ReadResult(7, reply.index)
    assert follower.core.result_at_once(reply) is None


async def test_a_read_that_is_given_up_is_forgotten(tmp_path: Path) -> None:
    async with cluster(tmp_path) as (network, servers):
        leader = await leader_of(network)
        follower = next(server for server in servers if server is not leader)
        await follower.read_index(ReadMode.LEASE)
        network.cut.add(leader.core.id)
        network.sent.clear()
        reading = asyncio.create_task(follower.read_index(ReadMode.LEASE))
        await asyncio.sleep(0)
        assert ReadIndexQuery in [type(each) for batch, _ in network.sent for each in batch], "the question leaves at once"
        reading.cancel()
        await asyncio.wait([reading])
        assert not follower._reads._asked
