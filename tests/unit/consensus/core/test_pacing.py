"""How many messages a write takes, and how soon the followers know of its commit."""

import pytest

from rostra.consensus.core.messages import AppendRequest
from rostra.consensus.core.model import ChangeAction, Member, ReadMode, Suffrage
from rostra.consensus.core.raft import Role
from rostra.consensus.core.ready import Options
from rostra.consensus.core.timing import MAX_DELAY_S

from ..helpers import Cluster, Server

pytestmark = pytest.mark.ci

STEP_S = 0.002


def led(count: int = 3) -> tuple[Cluster, Server]:
    """A cluster whose next heartbeat is 0.1 s away, and its leader."""
    cluster = Cluster(count, Options(max_delay_s=MAX_DELAY_S))
    leader = cluster.elect("n1")
    cluster.advance(0.5)
    cluster.advance(leader.core.heartbeat_at - cluster.now)
    cluster.delivered.clear()
    return cluster, leader


def write(cluster: Cluster, leader: Server, through: str = "") -> int:
    index = leader.core.propose([b"a"], cluster.now)
    leader.core.expedite(through, index)
    leader.pump()
    cluster.deliver()
    return index


def series(cluster: Cluster, leader: Server, count: int = 150, through: str = "") -> int:
    for _ in range(count):
        cluster.advance(STEP_S)
        index = write(cluster, leader, through)
        assert leader.core.commit_index == index, "no commit waits for the delay"
    return index


def commits(cluster: Cluster) -> set[int]:
    return {server.core.deliverable_index for server in cluster.servers.values()}


@pytest.mark.parametrize(("servers", "messages"), [(3, 5), (5, 10)])
def test_a_lone_write_is_known_everywhere_at_once_and_a_spare_follower_gets_one_message(servers: int, messages: int) -> None:
    cluster, leader = led(servers)
    index = write(cluster, leader)
    assert commits(cluster) == {index}
    assert len(cluster.delivered) == messages


@pytest.mark.parametrize(("through", "most"), [("", 2.3), ("n3", 3.3)])
def test_a_write_of_a_series_takes_little_more_than_an_append_and_its_answer(through: str, most: float) -> None:
    cluster, leader = led()
    series(cluster, leader, through=through)
    cluster.delivered.clear()
    series(cluster, leader, 100, through)
    assert len(cluster.delivered) / 100 <= most


def test_no_follower_is_behind_a_series_by_more_than_the_longest_delay() -> None:
    cluster, leader = led()
    for _ in range(200):
        index = series(cluster, leader, 1)
        assert index - min(commits(cluster)) <= MAX_DELAY_S / STEP_S + 1
    end = cluster.now + MAX_DELAY_S
    while commits(cluster) != {index}:
        assert leader.core.deadline <= end
        cluster.advance(leader.core.deadline - cluster.now)


def test_a_few_writes_are_hardly_delayed_and_a_pause_ends_a_series() -> None:
    cluster, leader = led()
    series(cluster, leader)
    cluster.advance(MAX_DELAY_S)
    index = series(cluster, leader, 3)
    cluster.advance(STEP_S / 2)
    assert commits(cluster) == {index}


@pytest.mark.parametrize("name", ["n2", "n3"])
def test_a_follower_that_waits_for_its_write_or_read_is_notified_immediately(name: str) -> None:
    cluster, leader = led()
    follower = cluster[name]
    series(cluster, leader)
    index = write(cluster, leader, through=name)
    assert follower.core.deliverable_index == index
    index = series(cluster, leader, 3)
    follower.read(ReadMode.LEASE)
    cluster.deliver()
    assert follower.core.deliverable_index == follower.reads[-1].index == index


def test_when_the_follower_that_commits_dies_one_write_waits_for_the_longest_delay() -> None:
    cluster, leader = led()
    series(cluster, leader, through="n2")
    cluster.cut = {"n2"}
    index = write(cluster, leader, through="n2")
    cluster.advance(MAX_DELAY_S)
    assert leader.core.commit_index == index
    series(cluster, leader, 20)


def test_a_follower_that_is_far_behind_is_not_kept_waiting_between_appends() -> None:
    cluster, leader = led()
    series(cluster, leader)
    index = leader.propose(*[bytes(100_000)] * 100) + 99
    cluster.deliver()
    cluster.advance(MAX_DELAY_S)
    assert {server.core.log.last_index for server in cluster.servers.values()} == {index}


def test_a_transfer_and_a_removal_are_not_delayed() -> None:
    cluster, leader = led()
    series(cluster, leader)
    leader.core.transfer(min(cluster.servers.values(), key=lambda server: server.core.log.last_index).id, cluster.now)
    leader.pump()
    cluster.deliver()
    (successor,) = (server for server in cluster.servers.values() if server.core.role is Role.LEADER)
    assert successor is not leader
    series(cluster, successor)
    index = successor.core.change_membership(ChangeAction.REMOVE, Member(successor.id, Suffrage.VOTER), cluster.now)
    successor.pump()
    cluster.deliver()
    assert commits(cluster) == {index}


def test_of_followers_with_the_same_log_the_quickest_commits() -> None:
    cluster, leader = led()
    leader.core.progress[cluster["n2"].id].response_s = 0.01
    write(cluster, leader)
    assert next(each.to for each in cluster.delivered if isinstance(each, AppendRequest)) == cluster["n3"].id
