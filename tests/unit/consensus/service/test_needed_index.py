"""What a server reports of the entries that its catalog needs to be current, also if it does not have them."""

import asyncio
import math

from tests.support.virtual_time import in_virtual_time
from tests.unit.consensus.etcd.servers import Cluster
from tests.unit.consensus.raft.network import status_of

from .servers import raft


@in_virtual_time
async def test_a_follower_whose_disk_hangs_reports_the_write_that_it_lacks() -> None:
    async with raft() as (network, leader):
        follower = network.others(leader)[0]
        network.disks[follower].takes_s = math.inf
        (written,) = await leader.propose([b"a"])
        await asyncio.sleep(1)
        report = (await status_of(follower)).leadership
        assert report.last_contact_ms < 500
        assert report.needed_index >= written.index > follower.core.deliverable_index
        network.disks[follower].takes_s = 0.0
        await asyncio.sleep(1)
        assert follower.needed_index == follower.core.deliverable_index


@in_virtual_time
async def test_heartbeats_alone_show_a_follower_what_is_committed() -> None:
    async with raft() as (network, leader):
        follower = network.others(leader)[0]
        deliver = follower.deliver
        follower.deliver = lambda batch: deliver([each for each in batch if not getattr(each, "entries", ())])
        (written,) = await leader.propose([b"a"])
        await asyncio.sleep(1)
        assert follower.needed_index >= written.index > follower.core.log.last_index


@in_virtual_time
async def test_with_etcd_no_state_is_current_while_the_server_does_not_follow_the_log() -> None:
    async with Cluster() as cluster:
        cluster.start("a")
        engine = (await cluster.leader()).consensus
        await asyncio.sleep(1)
        assert engine.needed_index == engine.view.commit_index
        link = (await cluster.leader()).link
        link.is_stuck = True
        await asyncio.sleep(4)
        assert engine.needed_index > 2**62
        link.is_stuck = False
        await asyncio.sleep(1)
        assert engine.needed_index == engine.view.commit_index

        link.cut = True
        engine.restart_watch()
        await asyncio.sleep(30)
        assert engine.needed_index == engine.view.commit_index, "the age is the time since etcd has answered"
