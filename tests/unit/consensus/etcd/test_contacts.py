"""A lease proves only that a server reaches etcd: servers that are cut off, refused, or of another cluster. In virtual time."""

import asyncio
import contextlib

import pytest

from rostra.common.model.consensus import Committed
from rostra.consensus.core.model import ReadMode
from rostra.consensus.etcd.keys import Server
from rostra.consensus.etcd.servers.contacts import isolation_reason
from rostra.consensus.etcd.servers.pool import PoolState
from rostra.errors import NoLeader, NotLeader, RostraError
from rostra.v1.consensus_pb2 import ServerContacts
from tests.support.virtual_time import in_virtual_time
from tests.support.waiting import until

from .proposals import commands_in, propose
from .servers import Cluster


async def started(cluster, names):
    """The leader, and the others."""
    cluster.start(*names)
    await asyncio.sleep(3)
    leader = await cluster.leader()
    return leader, [each for each in cluster.servers.values() if each is not leader]


def leaders(cluster):
    return [name for name, each in cluster.servers.items() if each.consensus.leadership.is_leader]


def troubles(cluster):
    return {name: list(found) for name, each in cluster.servers.items() if (found := each.consensus.troubles())}


async def duty(server, command="duty"):
    """What the leader's catalog does to end a session, or to fail a node."""
    return await propose(server, command, only_in_term=server.state.log.last_term, forwarded_by="n9")


def cut(cluster, server, way):
    for other in cluster.servers.values():
        if other is not server:
            if way in ("all", "server port", "outgoing"):
                cluster.blocked.add((server.name, other.name))
            if way in ("all", "server port", "incoming"):
                cluster.blocked.add((other.name, server.name))
            if way in ("all", "gossip port"):  # its own gossip has noticed nothing yet, except that nobody answers
                other.gossip.failed.add(server.name)
                server.gossip.unanswered_probes = 2


@pytest.mark.ci
@in_virtual_time
@pytest.mark.parametrize("way", ["all", "server port", "gossip port", "outgoing", "incoming"])
@pytest.mark.parametrize("names", ["ab", "abc", "abcd"])
async def test_a_leader_that_is_cut_off_does_no_duty_resigns_and_stays_out(names, way, caplog):
    async with Cluster() as cluster:
        leader, others = await started(cluster, names)
        for each in others:
            each.gossip.clients["alive"] = 1
        cut(cluster, leader, way)
        if way == "incoming":
            await asyncio.sleep(2.1)  # the others must have asked once
        with pytest.raises(NotLeader):
            await duty(leader)
        assert "partitioned from the other servers: stepping down" in caplog.text
        for _ in range(60):
            await asyncio.sleep(0.5)
            assert leader.name not in leaders(cluster)
        is_undecided = len(names) == 2 and way not in ("all", "gossip port")  # nothing shows which of the two the clients reach
        assert len(leaders(cluster)) == (not is_undecided)
        assert troubles(cluster) == {name: ["cut_off"] for name in (names if is_undecided else leader.name)}
        with pytest.raises(NotLeader):
            await duty(leader)
        assert commands_in(cluster) == []
        assert isinstance((await propose(others[0], "write"))[0], Committed)

        cluster.blocked.clear()
        for each in cluster.servers.values():
            each.gossip.failed, each.gossip.unanswered_probes = set(), 0
        await until(lambda: not troubles(cluster))
        assert isinstance((await duty(await cluster.leader()))[0], Committed)


@pytest.mark.ci
@in_virtual_time
async def test_a_follower_that_is_cut_off_names_no_leader_and_takes_no_vacant_office():
    async with Cluster() as cluster:
        leader, (lonely, *_) = await started(cluster, "abcd")
        cut(cluster, lonely, "all")
        await until(lambda: lonely.consensus.leadership.leader is None)
        assert lonely.consensus.leadership.needs_no_leader
        assert isinstance((await duty(leader))[0], Committed)
        await asyncio.sleep(2)
        for _ in range(10):
            cluster.store.revoke(*tuple(cluster.store.leases))  # for a moment, the first to return is the only server
            await asyncio.sleep(5)
            assert (await cluster.leader()) is not lonely
        assert not any(b'"name":"%s"' % lonely.name.encode() in each.kv.value for each in cluster.store.history if b"leader" in each.kv.key)


def test_servers_that_have_left_gossip_and_still_answer_do_not_isolate_the_last_one():
    others = [Server(name, name, name, f"{name}:8300", 1) for name in "bc"]
    responses = dict.fromkeys("bc", ServerContacts())
    assert not isolation_reason("a", others, responses, PoolState(left={"b", "c"}))
    assert isolation_reason("a", others, responses, PoolState()) == "b at b:8300 is not alive in gossip; c at c:8300 is not alive in gossip"


@pytest.mark.parametrize("has_most", [True, False])
def test_of_two_servers_that_have_lost_each_other_the_one_with_most_members_may_lead(has_most):
    assert bool(isolation_reason("a", [Server("b", "b", "b", "b:8300", 1)], {}, PoolState(has_majority=has_most))) is not has_most


@in_virtual_time
async def test_a_server_that_hangs_delays_no_duty():
    async with Cluster() as cluster:
        leader, (hanging, _) = await started(cluster, "abc")
        cluster.blocked.add((leader.name, hanging.name))
        async with asyncio.timeout(0.5):
            await asyncio.gather(*(duty(leader, str(number)) for number in range(50)))
        assert commands_in(cluster) == [str(number) for number in range(50)]


@in_virtual_time
@pytest.mark.parametrize("survivor_leads", [True, False])
async def test_the_survivor_leads_when_all_other_servers_are_dead(survivor_leads, caplog):
    async with Cluster() as cluster:
        leader, others = await started(cluster, "abc")
        survivor = leader if survivor_leads else others[0]
        for name in set("abc") - {survivor.name}:
            await cluster.stop(name, kill=True)
        survivor.gossip.unanswered_probes = 9
        assert await cluster.leader(4) is survivor
        assert isinstance((await duty(survivor))[0], Committed)
        await asyncio.sleep(10)
        assert "partitioned" not in caplog.text
        assert not troubles(cluster)


@in_virtual_time
async def test_a_leader_that_may_not_write_gives_up_its_lease_until_it_may(caplog):
    async with Cluster() as cluster:
        leader, (other,) = await started(cluster, "ab")
        leader.link.may_write = False
        with contextlib.suppress(RostraError):
            await propose(other, "first")
        await until(lambda: leaders(cluster) == [other.name])
        assert isinstance((await propose(other, "second"))[0], Committed)
        assert [each.reason for each in caplog.records if "cannot write to etcd" in each.message] == [
            "etcd rejected the request: permission denied"
        ]
        await asyncio.sleep(30)
        assert (troubles(cluster), list(other.state.servers)) == ({leader.name: ["etcd_refuses"]}, [other.name])
        assert leader.consensus.leadership.leader is None, "its clients look for another server"
        leader.link.may_write = True
        await until(lambda: len(other.state.servers) == 2 and not troubles(cluster))


@in_virtual_time
async def test_a_leader_whose_calls_hang_while_its_lease_is_renewed_makes_way():
    async with Cluster() as cluster:
        leader, (other,) = await started(cluster, "ab")
        leader.link.is_stuck = True
        await until(lambda: leaders(cluster) == [other.name])
        assert troubles(cluster) == {leader.name: ["etcd_silent"]}


@pytest.mark.ci
@in_virtual_time
async def test_a_silent_etcd_and_a_restored_one_are_troubles_and_no_waiting_server_keeps_the_office():
    async with Cluster() as cluster:
        server, _ = await started(cluster, "a")
        backup = cluster.store.backup()
        await propose(server, "lost")
        server.link.cut = True
        await until(lambda: troubles(cluster) == {"a": ["etcd_silent"]})
        cluster.store.restore(backup)
        server.link.cut = False
        await until(lambda: troubles(cluster) == {"a": ["etcd_restored"]})
        assert cluster.start("b") is await cluster.leader()


@pytest.mark.ci
@in_virtual_time
@pytest.mark.parametrize("pause_s", [0, 5])
async def test_a_server_of_another_cluster_serves_and_writes_nothing_and_says_so(pause_s):
    async with Cluster() as cluster:
        cluster.start("a", gossip_key="prod", has_addresses=False)
        await asyncio.sleep(pause_s)
        cluster.start("b", gossip_key="staging", has_addresses=False)
        inside = await cluster.leader()
        (outside,) = (each for each in cluster.servers.values() if each is not inside)
        await propose(inside, "secret")
        for _ in range(2):  # while it waits, and after it has given up
            for call in (propose(outside, "foreign"), outside.consensus.read_index(ReadMode.LEASE)):
                with pytest.raises(NoLeader):
                    await call
        assert troubles(cluster) == {outside.name: ["other_cluster"]}
        assert (leaders(cluster), list(inside.state.servers)) == ([inside.name], [inside.name])
        await cluster.stop(inside.name)
        await asyncio.sleep(30)
        assert troubles(cluster) == {outside.name: ["other_cluster"]}, "a restart of the other cluster does not let it in"
        assert (commands_in(cluster), outside.machine.applied, leaders(cluster)) == (["secret"], [], [])


@pytest.mark.ci
@in_virtual_time
@pytest.mark.parametrize("slow", ["the first", "the second", "partition"])
async def test_a_slow_start_or_a_partition_is_no_other_cluster(slow):
    async with Cluster() as cluster:
        first = cluster.start("a", is_joined=slow != "the first", has_addresses=slow == "the first")
        await cluster.leader()
        second = cluster.start("b", is_joined=slow == "the first", has_addresses=slow == "the second")
        if slow == "partition":
            cut(cluster, second, "server port")
        await asyncio.sleep(60)
        assert (troubles(cluster), leaders(cluster)) == ({"b": ["cut_off"]}, ["a"])
        cluster.blocked.clear()
        first.gossip.is_joined = second.gossip.is_joined = True
        assert isinstance((await propose(await admitted(second), "x"))[0], Committed)
        await asyncio.sleep(1)
        assert not troubles(cluster)


@in_virtual_time
async def test_a_restarted_server_that_only_the_others_remember_is_admitted():
    """Its catalog then has gossip search for them."""
    async with Cluster() as cluster:
        await started(cluster, "ab")
        await cluster.stop("a")
        await admitted(cluster.start("a", is_joined=False, has_addresses=False))


@in_virtual_time
async def test_a_server_that_stays_out_is_admitted_only_after_a_join():
    async with Cluster() as cluster:
        await started(cluster, "ab")
        await cluster.stop("a")
        server = cluster.start("a", is_joined=False, has_addresses=False)
        server.gossip.stays_out = True
        await asyncio.sleep(5)
        assert not server.state.is_admitted
        server.gossip.is_joined = True
        await admitted(server)


async def admitted(server):
    await until(lambda: server.state.cluster_id)
    return server
