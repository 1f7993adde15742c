"""What single faults do to a server: one situation for each test, on an etcd in memory and in virtual time."""

import asyncio
from typing import Any

import pytest

from rostra.common.model.consensus import Committed
from rostra.consensus.core.model import ReadMode
from rostra.consensus.etcd import lease, snapshots
from rostra.consensus.etcd.levels import raise_level
from rostra.consensus.etcd.membership import EtcdMembership
from rostra.consensus.etcd.methods import delete, put, transaction
from rostra.consensus.storage.storage import StorageFull
from rostra.errors import BadRequest, Conflict, NoLeader, NotLeader, Refused, RostraError, Timeout, UnknownOutcome, Unsupported
from rostra.etcd import wire_pb2
from rostra.v1 import consensus_pb2
from rostra.version import VERSION
from tests.support.virtual_time import in_virtual_time
from tests.support.waiting import until

from .link import Faults
from .proposals import commands_in, propose, propose_all
from .servers import KEYS, Cluster, Streams

# -- writes ----------------------------------------------------------------------------------------------------------


@in_virtual_time
async def test_a_batch_whose_answer_was_lost_comes_back_by_the_watch_and_is_not_appended_again() -> None:
    async with Cluster() as cluster:
        server = cluster.start("a")
        await cluster.leader()
        cluster.faults.lost_response = 1.0
        proposing = asyncio.ensure_future(propose(server, "x"))
        await until(lambda: "x" in commands_in(cluster))
        await asyncio.sleep(8)  # the call has ended without knowing the outcome
        cluster.faults.lost_response = 0.0
        await asyncio.wait([proposing])
        await propose(server, "y")
        assert commands_in(cluster) == ["x", "y"]


@in_virtual_time
async def test_a_refusal_is_not_definite_while_an_earlier_attempt_is_open() -> None:
    """The first attempt is on its way for seconds. Then etcd runs out of space, and refuses the next one."""
    async with Cluster() as cluster:
        server = cluster.start("a")
        await cluster.leader()
        cluster.faults.late, cluster.faults.late_s = 1.0, (12.0, 12.0)
        proposing = asyncio.ensure_future(propose(server, "x", timeout_s=60))
        await asyncio.sleep(7.1)
        cluster.faults.late, cluster.store.full = 0.0, True
        await asyncio.sleep(1)
        cluster.store.full = False
        (outcome,) = await proposing
        assert isinstance(outcome, Committed)
        await asyncio.sleep(10)
        assert commands_in(cluster) == ["x"]


@in_virtual_time
async def test_a_refusal_of_the_first_attempt_is_definite() -> None:
    async with Cluster() as cluster:
        server = cluster.start("a")
        await cluster.leader()
        cluster.store.full = True
        with pytest.raises(Refused, match="space exceeded"):
            await propose(server, "x")
        cluster.store.full = False
        await propose(server, "y")
        assert commands_in(cluster) == ["y"]


@in_virtual_time
async def test_a_server_does_not_write_before_it_has_read_the_log() -> None:
    async with Cluster() as cluster:
        await propose_all(cluster.start("a"), 100)
        late = cluster.start("b")
        with pytest.raises(NoLeader):
            late.consensus.propose_if_leader([b"early"])
        assert isinstance((await propose(late, "early"))[0], Committed)
        assert late.link.transactions < 20  # none that had to fail


@pytest.mark.ci
@in_virtual_time
async def test_a_server_that_slept_through_a_trim_loads_the_snapshot_and_writes_again() -> None:
    async with Cluster(snapshot_threshold=50) as cluster:
        sleeper, _ = cluster.start("a"), cluster.start("b")
        await cluster.leader()
        await propose(sleeper, "first")
        sleeper.link.cut = True
        position = sleeper.state.log.last_index
        await propose_all(cluster.servers["b"], 300)
        await until(lambda: min(cluster.batches()) > position + 1)
        sleeper.link.cut = False
        assert isinstance((await propose(sleeper, "awake", timeout_s=30))[0], Committed)
        assert await sleeper.consensus.read_index(ReadMode.LEASE) == cluster.last_index
        await cluster.settled()
        assert sleeper.machine.restored == 1
        assert sleeper.machine.applied == cluster.servers["b"].machine.applied


@pytest.mark.ci
@in_virtual_time
async def test_a_batch_that_was_sent_before_a_trim_has_an_unknown_outcome() -> None:
    """It may be among the entries that this server never sees."""
    async with Cluster(snapshot_threshold=50) as cluster:
        sleeper, _ = cluster.start("a"), cluster.start("b")
        await cluster.leader()
        await cluster.settled()
        sleeper.link.faults = Faults(lost_response=1.0, broken_watch=1.0)
        proposing = asyncio.ensure_future(sleeper.consensus.propose([b"x"], forwarded_by="n9", timeout_s=60))
        await until(lambda: "x" in commands_in(cluster))
        sleeper.link.cut = True
        position = cluster.last_index
        await propose_all(cluster.servers["b"], 300)
        await until(lambda: min(cluster.batches()) > position + 1)
        sleeper.link.cut, sleeper.link.faults = False, Faults()
        with pytest.raises(UnknownOutcome):
            await proposing


@in_virtual_time
async def test_commands_for_a_term_are_refused_after_the_next_election() -> None:
    async with Cluster() as cluster:
        cluster.start("a", "b")
        leader = await cluster.leader()
        term = leader.consensus.leadership.term
        assert isinstance((await propose(leader, "mine", only_in_term=term))[0], Committed)
        leader.link.cut = True  # it does not learn of the other leader
        await until(lambda: any(each.consensus.leadership.term > term for each in cluster.servers.values()))
        leader.link.cut = False
        with pytest.raises(NotLeader):
            await propose(leader, "late", only_in_term=term)
        assert commands_in(cluster) == ["mine"]


@in_virtual_time
async def test_writes_go_on_while_there_is_no_leader() -> None:
    async with Cluster() as cluster:
        cluster.start("a", "b")
        leader = await cluster.leader()
        await cluster.settled()
        await cluster.stop(leader.name, kill=True)
        (other,) = cluster.servers.values()
        began = asyncio.get_running_loop().time()
        await propose(other, "x")
        assert asyncio.get_running_loop().time() - began < 0.1
        assert not other.consensus.leadership.is_leader
        assert await cluster.leader(4) is other


@in_virtual_time
async def test_followers_send_their_writes_to_the_leader() -> None:
    async with Cluster() as cluster:
        cluster.start("a", "b")
        leader = await cluster.leader()
        follower = next(each for each in cluster.servers.values() if each is not leader)
        await until(lambda: follower.consensus.leadership.leader)
        before = follower.link.transactions
        await asyncio.gather(*(propose(follower, str(number)) for number in range(50)))
        assert follower.link.transactions == before
        assert len(commands_in(cluster)) == 50


# -- memory, snapshots -----------------------------------------------------------------------------------------------


@pytest.mark.ci
@in_virtual_time
async def test_followers_forget_what_a_snapshot_covers() -> None:
    async with Cluster(snapshot_threshold=50) as cluster:
        cluster.start("a", "b", "c")
        await propose_all(await cluster.leader(), 300)
        await asyncio.sleep(3)
        assert all(server.state.log.base_index > 100 for server in cluster.servers.values())


@pytest.mark.ci
@in_virtual_time
async def test_a_lost_snapshot_is_named_and_the_next_one_takes_its_place(caplog: pytest.LogCaptureFixture) -> None:
    async with Cluster(snapshot_threshold=50) as cluster:
        server = cluster.start("a")
        await cluster.leader()
        await propose_all(server, 100)
        await until(lambda: server.state.newest)
        cluster.store.txn(transaction((), [delete(KEYS.snapshot)]))
        joining_node = cluster.start("b")
        await asyncio.sleep(1)
        assert not joining_node.state.is_current
        assert "the snapshot of the earlier entries is missing" in str([getattr(each, "reason", "") for each in caplog.records])
        await propose_all(server, 100)
        await cluster.settled()
        assert joining_node.machine.applied == server.machine.applied


@in_virtual_time
async def test_small_changes_do_not_rewrite_a_large_snapshot() -> None:
    async with Cluster(snapshot_threshold=10) as cluster:
        server = cluster.start("a")
        await cluster.leader()
        await asyncio.gather(*(propose(server, f"{number:x}" + "".join(cluster.rng.choices("abcdefgh", k=1000))) for number in range(20)))
        await until(lambda: server.state.newest)
        first = server.state.newest
        await propose_all(server, 20)
        await asyncio.sleep(3)
        assert server.state.newest is first


@pytest.mark.ci
@in_virtual_time
async def test_a_joining_node_never_takes_half_a_snapshot_for_the_whole(monkeypatch: pytest.MonkeyPatch) -> None:
    """Two newer snapshots appear while it reads, and the parts of the first one are deleted."""
    monkeypatch.setattr(snapshots, "PART_BYTES", 100)
    async with Cluster(snapshot_threshold=1 << 30) as cluster:
        server = cluster.start("a")
        await cluster.leader()
        await propose_all(server, 300)
        await cluster.settled()

        async def state() -> Any:
            for _ in range(4):
                yield cluster.rng.randbytes(500)

        await server.consensus.state_machines.save_snapshot(100, state())
        await until(lambda: server.state.newest)
        reading = server.consensus.state_machines.read_snapshot(server.state.snapshot)
        await anext(reading)
        await server.consensus.state_machines.save_snapshot(200, state())
        await until(lambda: server.state.newest.index == 200)
        await anext(reading)  # the one before the newest is still there
        await server.consensus.state_machines.save_snapshot(300, state())
        with pytest.raises(RostraError, match="replaced"):
            async for _ in reading:
                pass


@pytest.mark.parametrize("kept", [slice(-5), slice(5, None)])
@in_virtual_time
async def test_a_corrupt_snapshot_is_noticed(kept: slice) -> None:
    async with Cluster(snapshot_threshold=20) as cluster:
        server = cluster.start("a")
        await cluster.leader()
        await propose_all(server, 50)
        await until(lambda: server.state.newest)
        part = cluster.store.keys[KEYS.part(server.state.newest.id, 0)]
        part.value = part.value[kept]
        with pytest.raises(RostraError, match="corrupt"):
            async for _ in server.consensus.state_machines.read_snapshot(server.state.snapshot):
                pass


@pytest.mark.ci
@in_virtual_time
async def test_without_space_for_a_snapshot_what_the_last_one_covers_is_deleted() -> None:
    async with Cluster(snapshot_threshold=50, trailing=1000) as cluster:
        server = cluster.start("a")
        await cluster.leader()
        await propose_all(server, 70)
        await until(lambda: server.state.newest)
        covered = server.state.newest.index
        await propose_all(server, 70)
        assert min(cluster.batches()) == 1
        cluster.store.full = True
        with pytest.raises(StorageFull):
            await server.consensus.state_machines.save_snapshot(server.state.log.last_index, _nothing())
        assert min(cluster.batches()) == covered
        cluster.store.full = False
        joining_node = cluster.start("b")
        await cluster.settled()
        assert joining_node.machine.applied == server.machine.applied


async def _nothing() -> Any:
    yield b"data"


@pytest.mark.ci
@in_virtual_time
async def test_history_is_compacted_only_where_it_is_allowed() -> None:
    for allowed in (False, True):
        async with Cluster(snapshot_threshold=20, compact=allowed) as cluster:
            server = cluster.start("a")
            await cluster.leader()
            for _ in range(3):
                await propose_all(server, 50)
                await asyncio.sleep(2)
            assert bool(cluster.store.compacted) == allowed


@in_virtual_time
async def test_a_watch_that_lost_changes_to_a_compaction_begins_anew() -> None:
    async with Cluster() as cluster:
        server, other = cluster.start("a"), cluster.start("b")
        await cluster.leader()
        other.link.cut = True
        await propose_all(server, 50)
        cluster.store.compact(cluster.store.revision)
        other.link.cut = False
        await cluster.settled()
        assert other.machine.applied == server.machine.applied


# -- reads -----------------------------------------------------------------------------------------------------------


@in_virtual_time
async def test_a_read_sees_writes_that_the_watch_has_not_reported() -> None:
    async with Cluster() as cluster:
        writer, reader = cluster.start("a"), cluster.start("b")
        await cluster.leader()
        await until(lambda: reader.state.is_current)
        cluster.store.on_change.clear()  # no watch reports anything any more
        (outcome,) = await writer.consensus.propose([b"x"], forwarded_by="n9")
        assert await reader.consensus.read_index(ReadMode.LEASE) >= outcome.index


@in_virtual_time
async def test_readers_that_wait_share_a_round() -> None:
    async with Cluster() as cluster:
        server = cluster.start("a")
        await cluster.leader()
        rounds = {server.consensus.join_read(ReadMode.LEASE) for _ in range(100)}
        assert len(rounds) == 1
        assert await rounds.pop() == cluster.last_index


# -- leadership and servers ------------------------------------------------------------------------------------------


@in_virtual_time
async def test_a_revoked_lease_gives_another_leader_and_a_new_lease() -> None:
    async with Cluster() as cluster:
        cluster.start("a", "b")
        term = (await cluster.leader()).consensus.leadership.term
        cluster.store.revoke(*tuple(cluster.store.leases))
        await until(lambda: all(each.consensus.leadership.term > term for each in cluster.servers.values()))
        await until(lambda: len(cluster.servers["a"].state.servers) == 2)


@in_virtual_time
async def test_a_leader_that_stops_is_replaced_at_once() -> None:
    async with Cluster() as cluster:
        cluster.start("a", "b")
        leader = await cluster.leader()
        await cluster.settled()
        await cluster.stop(leader.name)
        await cluster.leader(0.2)


@pytest.mark.ci
@in_virtual_time
async def test_a_second_process_of_a_node_ends_with_a_message() -> None:
    """Its data directory was copied, and with it the node ID."""
    async with Cluster() as cluster:
        first = cluster.start("a")
        await cluster.leader()
        del cluster.servers["a"]
        second = cluster.start("a")
        await until(lambda: second.failure)
        assert isinstance(second.failure, Conflict)
        assert "has the same ID as this node" in str(second.failure)
        await first.stop()


@pytest.mark.parametrize("names", ["a", "ab"])
@in_virtual_time
async def test_a_second_process_of_a_node_uses_the_log_only_after_the_first_has_died(names: str) -> None:
    async with Cluster() as cluster:
        cluster.start(*names)
        leader = await cluster.leader()
        await until(lambda: len(leader.state.servers) == len(names))
        cluster.servers["first"] = cluster.servers["a"]
        second = cluster.start("a")
        with pytest.raises(NoLeader):
            await propose(second, "x", timeout_s=1)
        await cluster.stop("first", kill=True)
        await propose(second, "y")
        assert commands_in(cluster) == ["y"]


@in_virtual_time
async def test_a_restarted_server_waits_for_the_end_of_its_former_lease() -> None:
    async with Cluster() as cluster:
        cluster.start("a")
        await cluster.leader()
        await cluster.stop("a", kill=True)
        again = cluster.start("a")
        await until(lambda: again.state.servers.get("a") and again.state.servers["a"].process == again.state.id.store_id, 4)


@in_virtual_time
async def test_members_are_the_running_servers_and_can_only_be_removed() -> None:
    async with Cluster() as cluster:
        cluster.start("a", "b")
        leader = await cluster.leader()
        await until(lambda: len(leader.state.servers) == 2)
        membership = EtcdMembership(leader.consensus, leader.link, Streams(cluster))
        found = await membership.get_configuration(consensus_pb2.GetConfigurationRequest())
        assert [member.id.node_id for member in found.configuration.members] == ["a", "b"]
        assert found.leader.node_id == leader.name
        request = consensus_pb2.ChangeMemberRequest()
        request.member.id.node_id = other = "b" if leader.name == "a" else "a"
        with pytest.raises(BadRequest):
            await membership.change_member(request)
        for action in (consensus_pb2.MEMBER_CHANGE_ACTION_ADD_LEARNER, consensus_pb2.MEMBER_CHANGE_ACTION_PROMOTE):
            request.action = action
            with pytest.raises(Unsupported, match="joins automatically"):
                await membership.change_member(request)
        request.action = consensus_pb2.MEMBER_CHANGE_ACTION_REMOVE
        await membership.change_member(request)
        await asyncio.sleep(15)
        assert leader.state.servers.keys() == {leader.name}
        assert cluster.servers[other].consensus.leadership.leader is not None
        await cluster.stop(leader.name)
        await asyncio.sleep(5)
        assert cluster.servers[other].consensus.leadership.leader is None, "a removed server does not lead"


@in_virtual_time
async def test_a_removed_leader_resigns_as_soon_as_there_is_another_server() -> None:
    async with Cluster() as cluster:
        removed = cluster.start("a")
        await cluster.leader()
        cluster.store.txn(transaction((), [delete(KEYS.server("a"))]))
        await asyncio.sleep(2)
        assert removed.consensus.leadership.is_leader
        other = cluster.start("b")
        await asyncio.sleep(2)
        assert await cluster.leader() is other


@in_virtual_time
async def test_a_server_whose_lease_ended_is_not_taken_for_a_removed_one() -> None:
    """The watch reports the end of its old key, and only much later the new one."""
    async with Cluster() as cluster:
        server = cluster.start("a")
        await cluster.leader()
        await until(lambda: server.state.servers)
        cluster.store.on_change.clear()  # the watch is late
        cluster.store.revoke(*tuple(cluster.store.leases))
        ended = [event for event in cluster.store.history[-2:] if event.kv.key == KEYS.server("a")]
        await asyncio.sleep(2)
        server.state.apply_events(wire_pb2.WatchResponse(events=ended))
        assert not server.state.servers
        await asyncio.sleep(2)
        server.consensus._follower.catch_up_again()
        await until(lambda: server.state.servers)
        await cluster.leader()


@in_virtual_time
async def test_leadership_goes_to_another_server_on_request() -> None:
    async with Cluster() as cluster:
        cluster.start("a", "b")
        leader = await cluster.leader()
        await until(lambda: len(leader.state.servers) == 2)
        assert (await leader.consensus.transfer_leadership()).leader_name != leader.name


@in_virtual_time
async def test_a_transfer_fails_if_the_leader_is_elected_again() -> None:
    async with Cluster() as cluster:
        leader = cluster.start("a")
        await cluster.leader()
        cluster.start("b")
        await until(lambda: len(leader.state.servers) == 2)
        await cluster.stop("b", kill=True)
        with pytest.raises(Timeout):
            await leader.consensus.transfer_leadership()
        assert leader.consensus.leadership.is_leader


# -- versions --------------------------------------------------------------------------------------------------------


@in_virtual_time
async def test_the_level_of_commands_rises_when_every_server_understands_it() -> None:
    async with Cluster() as cluster:
        old, new = cluster.start("a", level=9), cluster.start("b", level=10)
        await until(lambda: len(new.state.servers) == 2)
        with pytest.raises(Unsupported, match="server a supports only level 9"):
            await propose(new, "x", level=10)
        await cluster.stop("a")
        await until(lambda: len(new.state.servers) == 1)
        third = cluster.start("c", level=10)
        await until(lambda: len(third.state.servers) == 2)
        first, second = await asyncio.gather(propose(new, "x", level=10), propose(third, "y", level=10))
        assert isinstance(first[0], Committed)
        assert isinstance(second[0], Committed)
        old = cluster.start("a", level=9)
        await until(lambda: old.failure)
        assert isinstance(old.failure, Unsupported)


@in_virtual_time
async def test_a_server_waits_beside_an_old_one_and_then_keeps_such_servers_out(monkeypatch, caplog) -> None:
    monkeypatch.setattr(lease, "raise_level", raise_level_unless_old)
    async with Cluster() as cluster:
        old = cluster.start("old", level=8)
        await propose(old, "x")
        new = cluster.start("new")
        await asyncio.sleep(60)
        assert (list(old.state.servers), old.state.level, new.state.is_admitted, new.failure) == (["old"], 1, False, None)
        (warning,) = (each for each in caplog.records if each.message == "waiting for an old server to stop")
        assert warning.reason == f"server old runs a rostra before 0.12, and rostra {VERSION} works only with 0.12 or later"
        await propose(old, "y")
        await cluster.stop("old", kill=True)
        await cluster.leader()
        await propose(new, "z")
        assert (commands_in(cluster), new.state.level) == (["x", "y", "z"], 9)
        old = cluster.start("old", level=8)
        await until(lambda: old.failure)
        assert "uses command level 9" in str(old.failure)


async def raise_level_unless_old(state, access, level, supported_level) -> None:
    """An old server registers at any level."""
    if supported_level >= level:
        await raise_level(state, access, level, supported_level)


@pytest.mark.parametrize("level", [9, 10])
@in_virtual_time
async def test_a_new_cluster_id_keeps_the_level_of_the_log(level: int) -> None:
    async with Cluster() as cluster:
        await propose(cluster.start("a", level=level), "x", level=level)
        await cluster.stop("a")
        cluster.store.txn(transaction((), [delete(KEYS.cluster)]))
        await propose(cluster.start("b", level=11), "y")
        assert cluster.servers["b"].state.level == level
        await propose(cluster.start("a", level=level), "z")
        assert commands_in(cluster) == ["x", "y", "z"]


# -- another log in the place of this one ----------------------------------------------------------------------------


@in_virtual_time
async def test_an_older_backup_is_recognised_and_said_in_one_line(caplog: pytest.LogCaptureFixture) -> None:
    async with Cluster() as cluster:
        server = cluster.start("a")
        await propose_all(server, 10)
        backup = cluster.store.backup()
        await propose_all(server, 10)
        server.link.cut = True
        cluster.store.restore(backup)
        await asyncio.sleep(1)
        server.link.cut = False
        await asyncio.sleep(20)
        said = [record for record in caplog.records if "older backup" in record.getMessage()]
        assert len(said) == 1
        for refused in (server.consensus.read_index(ReadMode.LEASE), propose(server, "x")):
            with pytest.raises(NoLeader, match="older backup"):
                await refused
        former = server.state.cluster_id
        del cluster.store.keys[KEYS.cluster]  # what the line says
        await until(lambda: server.state.cluster_id not in ("", former))
        assert isinstance((await propose(server, "y"))[0], Committed)
        assert commands_in(cluster) == [f"a{number}" for number in range(10)] + ["y"]


@in_virtual_time
async def test_a_running_server_does_not_begin_an_empty_cluster_in_an_emptied_etcd(caplog: pytest.LogCaptureFixture) -> None:
    async with Cluster() as cluster:
        server = cluster.start("a")
        await propose_all(server, 5)
        server.link.cut = True
        cluster.store.restore((1, {}, []))
        await asyncio.sleep(1)
        server.link.cut = False
        await asyncio.sleep(10)
        assert not cluster.store.keys.keys() - {KEYS.server("a")}
        assert "no longer has entry 7 of term 2: it was emptied" in caplog.text


@in_virtual_time
@pytest.mark.parametrize("key", [KEYS.snapshot, KEYS.server("x"), KEYS.log_start + b"strange"])
async def test_a_strange_value_is_named_and_ends_nothing(key: bytes, caplog: pytest.LogCaptureFixture) -> None:
    """An administrator wrote below the prefix by mistake, and deletes it later."""
    async with Cluster() as cluster:
        server = cluster.start("a")
        await propose_all(server, 5)
        cluster.store.txn(transaction((), [put(key, b"{")]))
        await asyncio.sleep(2)
        assert isinstance((await propose(server, "x"))[0], Committed)
        assert f"{key.decode()}, which was not written by this version" in str([getattr(each, "reason", "") for each in caplog.records])
        cluster.store.txn(transaction((), [delete(key)]))
        await asyncio.sleep(1)
        other = cluster.start("b")
        await cluster.settled()
        assert other.machine.applied == server.machine.applied
        assert server.failure is None


@in_virtual_time
async def test_indexes_go_on_where_another_log_ended() -> None:
    async with Cluster(first_index=1000) as cluster:
        server = cluster.start("a")
        (outcome,) = await propose(server, "x")
        assert outcome.index > 1000
        await cluster.settled()
        assert server.machine.applied == [(outcome.index, "x")]
        joining_node = cluster.start("b")
        await cluster.settled()
        assert joining_node.machine.applied == server.machine.applied


@in_virtual_time
async def test_raising_the_level_in_an_emptied_etcd_fails_instead_of_looping() -> None:
    async with Cluster() as cluster:
        cluster.start("a", level=9)
        await cluster.leader()
        await cluster.stop("a")
        server = cluster.start("b", level=10)
        await propose_all(server, 5)
        cluster.store.restore((1, {}, []))
        with pytest.raises(RostraError, match="lost its cluster ID"):
            await asyncio.wait_for(propose(server, "x", level=10), 20)
