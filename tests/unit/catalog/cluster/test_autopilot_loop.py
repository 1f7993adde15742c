"""Autopilot over time, with servers for which a change fails."""

import asyncio
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from rostra.catalog.cluster.autopilot import Autopilot, is_lost
from rostra.common.model.members import MemberStatus
from rostra.common.role_clients.consensus import Configuration, Leadership
from rostra.errors import Conflict, Timeout
from tests.support.virtual_time import in_virtual_time

from .servers import ALL, SETTINGS, THREE, raft, server

LOST = 60_000
DEAD_THIRD = [*THREE[:2], raft("3", contact_ms=LOST)]


class Cluster:
    """Consensus for an autopilot. Every change of server 0 has the ``fault``. No change may lower the failure tolerance."""

    def __init__(self, members, servers, fault="fails"):
        self.members = {each.node_id: each for each in members}
        self.fault = fault
        self.changes = []
        self.gossip = SimpleNamespace(servers=servers, is_current=True, current_for_s=60.0, settled=True)
        leadership = SimpleNamespace(current=Leadership(is_leader=True, commit_index=100), configurations=self)
        self.autopilot = Autopilot(
            consensus=self, datacenter="dc1", members=self.gossip, leadership=leadership, settings=lambda: SETTINGS, heartbeat_s=0.1
        )

    @property
    def voters(self):
        return {node_id for node_id, each in self.members.items() if each.voter}

    @property
    def tolerance(self):
        working = sum(each.voter and not is_lost(each) and not each.cannot_write for each in self.members.values())
        return working - len(self.voters) // 2 - 1

    async def run_for(self, seconds):
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(self.autopilot.run(), seconds)

    async def get_configuration(self, timeout_s):
        return Configuration(len(self.changes), "cluster", list(self.members.values()), leader_id="1")

    async def add_learner(self, member, only_at_index):
        await self._change("add", member.node_id, raft(member.node_id, voter=False))

    async def promote(self, member, only_at_index):
        await self._change("promote", member.node_id, replace(member, voter=True))

    async def remove(self, member, only_at_index):
        await self._change("remove", member.node_id, None)

    async def _change(self, action, node_id, changed):
        match self.fault if node_id == "0" else None:
            case "fails":
                raise Conflict("refused")
            case "hangs":
                await asyncio.wait([asyncio.Future()], timeout=7)
                raise Timeout("no response")
            case "has no effect":
                return
        before = self.tolerance
        if changed is None:
            del self.members[node_id]
        else:
            self.members[node_id] = changed
        self.changes.append(f"{action} {node_id}")
        assert self.tolerance >= before


@pytest.mark.parametrize("fault", ["fails", "hangs", "has no effect"])
@in_virtual_time
async def test_a_server_that_cannot_be_added_blocks_no_replacement_and_is_tried_again(fault):
    cluster = Cluster(DEAD_THIRD, [server("0"), *ALL[:2], server("3", MemberStatus.FAILED), server("4")], fault)
    await cluster.run_for(60)
    assert cluster.changes == ["add 4", "promote 4", "remove 3"]
    cluster.fault = None
    await cluster.run_for(15)
    assert cluster.voters == set("0124")


@pytest.mark.parametrize(
    ("broken", "listed"),
    [
        pytest.param(raft("0", contact_ms=LOST), server("0"), id="look"),
        pytest.param(raft("0"), server("0", address="10.9.9.9"), id="move"),
        pytest.param(raft("0", voter=False), server("0"), id="promote"),
        pytest.param(raft("0", contact_ms=LOST), server("0", MemberStatus.LEFT), id="remove"),
    ],
)
@in_virtual_time
async def test_no_kind_of_failing_change_blocks_the_others(broken, listed):
    cluster = Cluster([broken, *THREE, raft("4", contact_ms=LOST)], [listed, *ALL, server("4", MemberStatus.LEFT), server("5")])
    await cluster.run_for(30)
    assert cluster.changes == ["add 5", "promote 5", "remove 4"]


@in_virtual_time
async def test_a_failed_voter_of_three_stays_while_its_replacement_cannot_be_added():
    cluster = Cluster(DEAD_THIRD, [server("0"), *ALL[:2], server("3", MemberStatus.FAILED)])
    await cluster.run_for(30)
    assert not cluster.changes


@in_virtual_time
async def test_a_learner_with_a_full_disk_gets_no_vote_and_delays_no_removal():
    members = [*THREE, raft("4", contact_ms=LOST), replace(raft("5", voter=False), cannot_write=True)]
    cluster = Cluster(members, [*ALL, server("4", MemberStatus.LEFT), server("5")])
    await cluster.run_for(30)
    assert cluster.changes == ["remove 4"]


@in_virtual_time
async def test_a_server_that_returns_after_a_leave_must_become_stable_again():
    cluster = Cluster(THREE, ALL)
    await cluster.run_for(15)
    del cluster.members["3"]
    cluster.gossip.servers = [*ALL[:2], server("3", MemberStatus.LEFT)]
    await cluster.run_for(2)
    cluster.gossip.servers = ALL
    await cluster.run_for(9)
    assert cluster.changes == ["add 3"]
    await cluster.run_for(4)
    assert cluster.voters == set("123")
