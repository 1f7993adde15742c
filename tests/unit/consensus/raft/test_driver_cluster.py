"""Three drivers in one loop, joined by a transport that hands batches over: forwarding, follower reads, failover, snapshots."""

import asyncio
import json
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import cast

import pytest

from rostra.common.model.consensus import Committed
from rostra.common.role_clients.consensus import configuration_from_proto, configuration_to_proto
from rostra.consensus.core.model import ChangeAction, EntryKind, Member, ReadMode, Suffrage
from rostra.consensus.raft.driver import Consensus
from rostra.consensus.raft.membership import RaftMembership
from rostra.consensus.service.attachment import Attachment, Entries, Restore, SnapshotWanted
from rostra.consensus.service.proposals import Outcome
from rostra.consensus.storage.disk_store import DiskStore
from rostra.consensus.storage.recovery import recover_from_file
from rostra.errors import BadRequest, Busy, Conflict, NoLeader, NotLeader, Timeout, UnknownOutcome
from rostra.v1.consensus_pb2 import GetConfigurationRequest
from tests.support.waiting import until

from .network import cluster, leader_of

pytestmark = pytest.mark.ci


async def applied_commands(server: Consensus, index: int) -> list[bytes]:
    """What a state machine of that server sees up to ``index``."""
    attachment = server.state_machines.attach(cluster_id="", applied_index=0, applied_term=0, primary=False)
    commands: list[bytes] = []
    try:
        async for delivery in attachment:
            if isinstance(delivery, Restore):
                assert delivery.meta is not None
                data = b"".join([chunk async for chunk in attachment.read_snapshot(delivery.meta)])
                commands = data.split(b" ")
                attachment.applied(delivery.meta.index)
                last = delivery.meta.index
            else:
                assert isinstance(delivery, Entries)
                commands += [entry.data for entry in delivery.entries if entry.kind == EntryKind.COMMAND]
                last = delivery.entries[-1].index
                attachment.applied(last)
            if last >= index:
                break
    finally:
        attachment.detach()
    return commands


def committed_indexes(outcomes: Sequence[Outcome]) -> list[int]:
    return [outcome.index for outcome in outcomes if isinstance(outcome, Committed)]


async def test_a_follower_forwards_proposals_and_answers_reads(tmp_path: Path) -> None:
    async with cluster(tmp_path) as (network, servers):
        leader = await leader_of(network)
        follower = next(server for server in servers if server is not leader)
        await follower.read_index(ReadMode.LEASE)
        (index,) = committed_indexes(await follower.propose([b"a"]))
        assert await follower.read_index(ReadMode.LEASE) >= index
        assert await follower.read_index(ReadMode.QUORUM) >= index
        assert await applied_commands(follower, index) == [b"a"]
        with pytest.raises(NotLeader):
            await follower.propose([b"a"], forwarded_by="n9")


async def test_the_leader_hurries_for_the_follower_that_forwarded_a_write(tmp_path: Path) -> None:
    async with cluster(tmp_path) as (network, servers):
        leader = await leader_of(network)
        follower, third = (server for server in servers if server is not leader)
        (_, index) = committed_indexes(await leader.propose([b"a", b"b"], forwarded_by=follower.core.id.node_id))
        assert [leader.core.progress[each.core.id].awaited_index for each in (follower, third)] == [index, 0]


async def test_a_reader_that_gives_up_early_does_not_take_the_answer_from_those_who_wait(tmp_path: Path) -> None:
    async with cluster(tmp_path) as (network, servers):
        leader = await leader_of(network)
        follower = next(server for server in servers if server is not leader)
        await follower.read_index(ReadMode.LEASE)
        network.cut = {follower.core.id}
        patient = asyncio.create_task(follower.read_index(ReadMode.LEASE, timeout_s=60.0))
        with pytest.raises(NoLeader):
            await follower.read_index(ReadMode.LEASE, timeout_s=0.01)
        network.cut = set()
        assert await patient > 0


async def test_when_the_leader_dies_another_takes_over_and_every_acknowledged_write_is_there(tmp_path: Path) -> None:
    async with cluster(tmp_path) as (network, _):
        leader = await leader_of(network)
        before = [b"%d" % number for number in range(50)]
        assert len(committed_indexes(await leader.propose(before))) == 50
        await network.stop(leader)
        successor = await leader_of(network)
        (index,) = committed_indexes(await successor.propose([b"after"]))
        for server in network.servers.values():
            assert await applied_commands(server, index) == [*before, b"after"]


async def test_a_leader_that_is_cut_off_answers_nothing_and_names_unknown_outcomes(tmp_path: Path) -> None:
    async with cluster(tmp_path) as (network, _):
        leader = await leader_of(network)
        network.cut = {leader.core.id}
        lost = asyncio.create_task(leader.propose([b"lost"], timeout_s=60.0))
        undecided = asyncio.create_task(leader.propose([b"undecided"], timeout_s=0.05))
        (outcome,) = await undecided
        assert isinstance(outcome, UnknownOutcome)
        term = leader.core.term
        successor = await leader_of(network, lambda leadership: leadership.term > term)
        await successor.propose([b"kept"])
        network.cut = set()
        (outcome,) = await lost
        assert isinstance(outcome, NotLeader), "another entry is committed in its place: it will never be"


async def test_everybody_learns_who_leads_now_so_that_nobody_waits_for_who_led(tmp_path: Path) -> None:
    async with cluster(tmp_path) as (network, _):
        former = await leader_of(network)
        network.cut = {former.core.id}
        leader = await leader_of(network, lambda leadership: leadership.term > former.core.term)
        (follower,) = (server for server in network.servers.values() if server not in (former, leader))
        async for leadership in follower.watch_leadership():
            if leadership.leader == leader.core.id:
                break
        assert network.links[follower.core.id].leaders[-1] == leader.core.id


async def test_leadership_is_handed_over_on_request(tmp_path: Path) -> None:
    async with cluster(tmp_path) as (network, servers):
        leader = await leader_of(network)
        target = next(server for server in servers if server is not leader)
        leadership = await leader.transfer_leadership(target.core.id)
        assert leadership.leader == target.core.id


async def test_a_new_leader_removes_the_former_one_at_its_first_attempt(tmp_path: Path) -> None:
    async with cluster(tmp_path) as (network, servers):
        former = await leader_of(network)
        target = next(server for server in servers if server is not former)
        handing_over = asyncio.create_task(former.transfer_leadership(target.core.id))
        async for leadership in target.watch_leadership():
            if leadership.leader == target.core.id:
                break
        assert not target.core.term_confirmed
        await target.change_membership(ChangeAction.REMOVE, Member(former.core.id, Suffrage.VOTER))
        assert former.core.id not in target.core.configuration.voters
        await handing_over


async def test_a_removal_waits_for_a_voter_that_has_not_answered_the_new_leader_yet(tmp_path: Path) -> None:
    async with cluster(tmp_path) as (network, servers):
        former = await leader_of(network)
        target, late = (server for server in servers if server is not former)
        network.cut = {late.core.id}
        await former.transfer_leadership(target.core.id)
        await target.read_index(ReadMode.QUORUM)
        target.core.progress[late.core.id].contact_at += 600  # never overdue, like a voter that answers but stores nothing
        member = Member(former.core.id, Suffrage.VOTER)
        with pytest.raises(Conflict, match="would lose the quorum"):
            await target.change_membership(ChangeAction.REMOVE, member, timeout_s=0.01)
        network.cut = set()
        await target.change_membership(ChangeAction.REMOVE, member, timeout_s=60.0)
        assert former.core.id not in target.core.configuration.voters


async def test_a_leader_whose_disk_is_full_hands_over_and_follows_again_when_there_is_room(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("rostra.consensus.storage.storage_thread.FULL_RETRY_S", 0.01)
    async with cluster(tmp_path) as (network, _):
        leader = await leader_of(network)
        full = cast(DiskStore, leader._store)._lmdb
        monkeypatch.setattr(full, "free_bytes", lambda: 0)
        term = leader.core.term
        (before,) = committed_indexes(await leader.propose([b"before"]))  # on the disks of the two others
        successor = await leader_of(network, lambda leadership: leadership.term > term)
        assert successor is not leader
        with pytest.raises(Busy, match="the disk is full"):
            await leader.propose([b"refused"])
        (after,) = committed_indexes(await successor.propose([b"after"]))
        monkeypatch.setattr(full, "free_bytes", lambda: 1 << 40)
        assert await applied_commands(leader, after) == [b"before", b"after"]
        assert before < after


async def cannot_write(leader: Consensus) -> set[str]:
    """The nodes with a full disk, as a client of the leader learns them."""
    response = await RaftMembership(leader, None).get_configuration(GetConfigurationRequest())
    passed_on = configuration_from_proto(configuration_to_proto(configuration_from_proto(response)))
    return {member.node_id for member in passed_on.members if member.cannot_write}


async def test_the_leader_knows_whose_disk_is_full(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rostra.consensus.storage.storage_thread.FULL_RETRY_S", 0.01)
    async with cluster(tmp_path) as (network, servers):
        leader = await leader_of(network)
        follower = next(server for server in servers if server is not leader)
        progress = leader.core.progress[follower.core.id]
        with monkeypatch.context() as full:
            full.setattr(follower._store._lmdb, "free_bytes", lambda: 0)
            await leader.propose([b"a"])
            await until(lambda: progress.cannot_write)
            assert await cannot_write(leader) == {follower.core.id.node_id}
        await until(lambda: not progress.cannot_write)
        assert await cannot_write(leader) == set()
        leader.core.cannot_write = True
        assert await cannot_write(leader) == {leader.core.id.node_id}


async def test_an_empty_server_joins_by_a_snapshot_and_becomes_a_voter(tmp_path: Path) -> None:
    async with cluster(tmp_path) as (network, _):
        leader = await leader_of(network)
        sent = [b"%d" % number for number in range(100)]
        index = committed_indexes(await leader.propose(sent))[-1]
        machine = leader.state_machines.attach(cluster_id="", applied_index=0, applied_term=0, primary=True)
        with pytest.raises(BadRequest, match="has applied only index 0"):
            await machine.offer_snapshot(index, one(b""))
        await applied_by(machine, index)
        await machine.offer_snapshot(index, one(b" ".join(sent)))
        assert leader.core.log.base_index == index - 5

        new = network.start("n4")
        member = Member(new.core.id, Suffrage.LEARNER, "n4")
        await leader.change_membership(ChangeAction.ADD_LEARNER, member)
        (last,) = committed_indexes(await leader.propose([b"later"]))
        assert await applied_commands(new, last) == [*sent, b"later"]
        await until(lambda: leader.core._progress[member.id].match_index >= last)  # the leader has heard so
        await leader.change_membership(ChangeAction.PROMOTE, member)
        assert new.core.id in leader.core.configuration.voters


async def applied_by(machine: Attachment, index: int) -> None:
    async for delivery in machine:
        assert isinstance(delivery, Entries)
        machine.applied(delivery.entries[-1].index)
        if machine.applied_index >= index:
            return


async def one(data: bytes) -> AsyncIterator[bytes]:
    yield data


async def test_a_voter_with_a_full_disk_does_not_count_for_the_quorum_after_a_removal(tmp_path: Path, monkeypatch) -> None:
    async with cluster(tmp_path) as (network, servers):
        leader = await leader_of(network)
        full, healthy = (server for server in servers if server is not leader)
        await until(lambda: all(each.match_index for each in leader.core.progress.values()))
        monkeypatch.setattr(full._store._lmdb, "free_bytes", lambda: 0)
        await leader.propose([b"a"])
        await until(lambda: leader.core.progress[full.core.id].cannot_write)
        with pytest.raises(Conflict, match="would lose the quorum"):
            await leader.change_membership(ChangeAction.REMOVE, Member(healthy.core.id, Suffrage.VOTER))
        await leader.change_membership(ChangeAction.REMOVE, Member(full.core.id, Suffrage.VOTER))
        committed_indexes(await leader.propose([b"b"]))


async def test_a_transfer_fails_if_its_target_does_not_win_the_election(tmp_path: Path, monkeypatch) -> None:
    async with cluster(tmp_path) as (network, servers):
        leader = await leader_of(network)
        target = next(server for server in servers if server is not leader)
        await leader.propose([b"a"])
        await until(lambda: leader.core.progress[target.core.id].match_index == leader.core.log.last_index)
        monkeypatch.setattr(target._store._lmdb, "free_bytes", lambda: 0)
        with pytest.raises(Timeout):
            await leader.transfer_leadership(target.core.id)


async def test_a_server_that_led_without_the_survivor_of_a_recovery_does_not_mix_their_logs(tmp_path: Path, caplog) -> None:
    async with cluster(tmp_path) as (network, _):
        survivor = await leader_of(network)
        await network.stop(survivor)
        lost = await leader_of(network)
        for command in (b"lost", b"too"):
            await lost.propose([command])
        for server in list(network.servers.values()):
            await network.stop(server)
        name, file = survivor.core.id.node_id, tmp_path / "peers.json"
        file.write_text(json.dumps([{"id": name, "address": ""}]))
        parts = network.parts(name)
        recover_from_file(file, **parts, node_id=name)
        parts["store"].close()
        network.start(name)
        leader = await leader_of(network)
        await leader.propose([b"a", b"b", b"c"])
        network.start(lost.core.id.node_id)
        await leader.change_membership(ChangeAction.ADD_LEARNER, Member(lost.core.id, Suffrage.LEARNER))
        progress = leader.core.progress[lost.core.id]
        await until(lambda: progress.match_index or "conflicts with this server's state" in caplog.text)
        assert not progress.match_index

        refused = network.servers[lost.core.id]
        await until(lambda: refused.leadership.leader is None)
        for request in (refused.read_index(ReadMode.LEASE), refused.propose([b"d"])):
            with pytest.raises(NoLeader):
                await request


@pytest.mark.parametrize("fault", ["corrupt", "missing"])
async def test_a_leader_replaces_a_snapshot_that_it_cannot_read_for_a_new_server(tmp_path: Path, fault: str) -> None:
    async with cluster(tmp_path) as (network, _):
        leader = await leader_of(network)
        index = committed_indexes(await leader.propose([b"x"] * 20))[-1]
        machine = leader.state_machines.attach(cluster_id="", applied_index=0, applied_term=0, primary=True)
        await applied_by(machine, index)
        await machine.offer_snapshot(index, one(b"the-state"))
        (path,) = (tmp_path / leader.core.id.node_id).glob("snapshots/*.snapshot")
        if fault == "missing":
            path.unlink()
        else:
            path.write_bytes(path.read_bytes().replace(b"the-state", b"the-stale"))

        new = network.start("n4")
        await leader.change_membership(ChangeAction.ADD_LEARNER, Member(new.core.id, Suffrage.LEARNER, "n4"))
        async with asyncio.timeout(10):
            wanted = 0
            while not 0 < wanted <= machine.applied_index:
                match await anext(machine):
                    case Entries(entries):
                        machine.applied(entries[-1].index)
                    case SnapshotWanted(minimum_index):
                        wanted = minimum_index
        await machine.offer_snapshot(machine.applied_index, one(b"the-state"))
        (last,) = committed_indexes(await leader.propose([b"later"]))
        assert await applied_commands(new, last) == [b"the-state", b"later"]
