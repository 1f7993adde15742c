"""Versions side by side: a kind of command that is new is used only once every server understands it, and from then on permanently
(docs/design/versions.md)."""

from pathlib import Path
from random import Random

import pytest

from rostra.consensus.core.configuration import Configuration
from rostra.consensus.core.messages import AppendResponse, SnapshotInstalled
from rostra.consensus.core.model import ChangeAction, Member, SnapshotMeta, Suffrage
from rostra.consensus.core.raft import Core, Role
from rostra.consensus.core.ready import Options
from rostra.consensus.storage.disk_store import DiskStore
from rostra.errors import NotLeader, NotReady, Unsupported

from ..helpers import CLUSTER, TIMING, Cluster, Server

OLD, NEW = Options(command_level=9), Options(command_level=10)


def rolled(cluster: Cluster, name: str, options: Options) -> Server:
    """Stops a server and starts another version on its disk."""
    server = cluster[name]
    server.options = options
    server.start()
    server.pump()
    return server


def use(leader: Server, level: int = 10) -> None:
    leader.core.require_level(level, leader.cluster.now)
    leader.propose(b"new")
    leader.cluster.deliver()


@pytest.fixture
def cluster() -> Cluster:
    """Three old servers, of which n1 leads."""
    cluster = Cluster(3, OLD)
    cluster.elect("n1")
    cluster.deliver()
    return cluster


def test_a_new_command_is_refused_by_name_until_every_server_understands_it(cluster: Cluster) -> None:
    with pytest.raises(Unsupported, match="the leader supports only level 9"):
        use(cluster["n1"])
    for name in ("n2", "n3"):
        rolled(cluster, name, NEW)
    leader = cluster.elect("n2")
    cluster.advance(0.2)
    with pytest.raises(Unsupported, match="server n1 supports only level 9"):
        use(leader)
    assert leader.core.configuration.level == 1
    rolled(cluster, "n1", NEW)
    cluster.advance(0.3)
    use(leader)
    assert {server.core.configuration.level for server in cluster.servers.values()} == {10}
    assert leader.core.commit_index == leader.core.log.last_index


def test_a_server_that_the_leader_never_heard_prevents_the_first_use() -> None:
    cluster = Cluster(3, NEW)
    cluster.cut.add("n3")
    leader = cluster.elect("n1")
    cluster.deliver()
    with pytest.raises(Unsupported, match="server n3 is not responding"):
        use(leader)
    cluster.cut.clear()
    cluster.advance(0.3)
    use(leader)
    assert leader.core.configuration.level == 10


def test_a_level_that_every_supported_version_has_needs_no_confirmation() -> None:
    """An old cluster that starts with this version must take writes with a mere majority."""
    cluster = Cluster(3, NEW)
    cluster.cut.add("n3")
    leader = cluster.elect("n1")
    cluster.deliver()
    use(leader, level=9)
    assert (leader.core.configuration.level, leader.core.commit_index) == (9, leader.core.log.last_index)
    with pytest.raises(Unsupported, match="server n3 is not responding"):
        use(leader)


@pytest.mark.parametrize("gone", ["n1", "n3"])
def test_a_server_that_died_does_not_prevent_the_first_use(gone: str) -> None:
    """A former leader, or a follower."""
    cluster = Cluster(3, NEW)
    cluster.elect("n1")
    cluster.deliver()
    cluster.cut.add(gone)
    cluster.advance(5.0)
    (leader,) = (server for server in cluster.servers.values() if server.name != gone and server.core.role is Role.LEADER)
    use(leader)
    assert leader.core.configuration.level == 10
    assert leader.core.commit_index == leader.core.log.last_index


def after_a_power_cut(cluster: Cluster, *staying_off: str) -> Server:
    """The leader of the servers that start again."""
    cluster.queue.clear()
    cluster.cut.update(staying_off)
    for server in cluster.servers.values():
        server.start()
    return cluster.elect(next(name for name in cluster.servers if name not in staying_off))


@pytest.mark.parametrize("staying_off", [("n1", "n2"), ("n4", "n5")])
def test_a_majority_is_enough_for_the_first_use_after_a_power_cut(staying_off: tuple[str, str]) -> None:
    cluster = Cluster(5, NEW)
    cluster.elect("n1")
    cluster.advance(0.2)
    leader = after_a_power_cut(cluster, *staying_off)
    use(leader)
    assert leader.core.configuration.level == 10


def test_an_upgraded_cluster_remembers_the_levels_and_keeps_its_way_back(cluster: Cluster) -> None:
    for name in cluster.servers:
        rolled(cluster, name, NEW)
    cluster.elect("n1")
    cluster.advance(0.3)
    rolled(cluster, "n3", OLD)
    cluster.advance(0.3)
    with pytest.raises(Unsupported, match="server n3 supports only level 9"):
        use(after_a_power_cut(cluster, "n3"))
    cluster.cut.clear()
    rolled(cluster, "n3", NEW)
    cluster.advance(0.3)
    use(after_a_power_cut(cluster, "n1"))


def test_a_member_that_nobody_has_heard_is_not_taken_to_understand_what_the_others_do() -> None:
    cluster = Cluster(3, NEW)
    leader = cluster.elect("n1")
    cluster.advance(0.2)
    leader.core.change_membership(ChangeAction.ADD_LEARNER, Member(leader.id._replace(node_id="n4"), Suffrage.LEARNER), cluster.now)
    cluster.advance(0.2)
    with pytest.raises(Unsupported, match="server n4 is not responding"):
        use(after_a_power_cut(cluster))


def test_a_new_version_can_be_rolled_back_before_the_first_use_and_not_after(cluster: Cluster) -> None:
    for name in ("n2", "n3"):
        rolled(cluster, name, NEW)
    leader = cluster.elect("n2")
    rolled(cluster, "n1", NEW)
    cluster.advance(0.3)
    rolled(cluster, "n3", OLD)
    cluster.advance(0.3)
    with pytest.raises(Unsupported, match="server n3 supports only level 9"):
        use(leader)
    rolled(cluster, "n3", NEW)
    cluster.advance(0.3)
    use(leader)
    with pytest.raises(Unsupported, match=r"uses command level 10, but this version of rostra supports only level 9"):
        rolled(cluster, "n3", OLD)


def test_an_old_version_takes_no_entry_nor_snapshot_of_a_newer_cluster() -> None:
    cluster = Cluster(2, NEW)
    leader = cluster.elect("n1")
    cluster.deliver()
    follower = cluster["n2"]
    follower.core.options = OLD  # as if it had been rolled back in the moment of the first use
    before = follower.core.log.last_index
    leader.core.require_level(10, cluster.now)
    leader.pump()
    with pytest.raises(Unsupported, match="level 10"):
        cluster.deliver()
    assert follower.core.log.last_index == before
    newer = leader.core.configuration.encode()
    meta = SnapshotMeta("s", "cluster", 50, 9, 0, newer, 40)
    with pytest.raises(Unsupported, match="level 10"):
        follower.core.step(SnapshotInstalled("cluster", leader.id, follower.id, leader.core.term, meta=meta), cluster.now)
    assert follower.core.snapshot is None


def test_an_older_version_refuses_a_newer_store_on_disk(tmp_path: Path) -> None:
    store = DiskStore(tmp_path)
    core = Core(recovered=store.recover(), node_id="n1", reader=store, timing=TIMING, random=Random(1), now=0.0, options=NEW)
    member = Member(core.id, Suffrage.VOTER)
    core.bootstrap(Configuration("cluster", (member,), 10))
    ready = core.ready(0.0)
    assert ready is not None
    assert ready.write is not None
    store.perform([ready.write])
    found = store.recover()
    with pytest.raises(Unsupported, match="cluster cluster uses command level 10"):
        Core(recovered=found, node_id="n1", reader=store, timing=TIMING, random=Random(1), now=0.0, options=OLD)
    store.close()


def test_the_level_stays_over_changes_of_the_membership_and_never_falls() -> None:
    cluster = Cluster(3, NEW)
    leader = cluster.elect("n1")
    cluster.deliver()
    use(leader)
    leader.core.change_membership(ChangeAction.REMOVE, Member(cluster["n3"].id, Suffrage.VOTER), cluster.now)
    leader.pump()
    cluster.deliver()
    assert leader.core.configuration.level == 10
    use(leader, level=9)
    assert leader.core.configuration.level == 10


def test_raising_the_level_waits_for_a_change_under_way_and_for_office() -> None:
    cluster = Cluster(3, NEW)
    leader = cluster.elect("n1")
    cluster.deliver()
    joining_node = Member(leader.id._replace(node_id="n4", store_id="s4"), Suffrage.LEARNER)
    leader.core.change_membership(ChangeAction.ADD_LEARNER, joining_node, cluster.now)
    with pytest.raises(Unsupported, match="server n4 is not responding"):
        leader.core.require_level(10, cluster.now)
    leader.core.step(AppendResponse(CLUSTER, joining_node.id, leader.id, leader.core.term, 0, True, 0, command_level=10), cluster.now)
    with pytest.raises(NotReady, match="not committed yet"):
        leader.core.require_level(10, cluster.now)
    with pytest.raises(NotLeader):
        cluster["n2"].core.require_level(10, cluster.now)
    assert cluster["n2"].core.role is Role.FOLLOWER
