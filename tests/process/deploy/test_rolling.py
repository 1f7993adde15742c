"""Rolling restarts and upgrades fail no request, and lose no write and no lock."""

import pytest

from ..harness.deployment import FIVE
from ..harness.program import prepared_rostra
from .load import Load
from .rolling import ETCD, RAFT, make_secure, rolling_in

pytestmark = pytest.mark.process

ON_ETCD = pytest.param(ETCD, marks=pytest.mark.interop("etcd", "etcdctl"))


@pytest.mark.ci
@pytest.mark.parametrize("is_upgrade", [False, True], ids=["restart", "upgrade"])
def test_three_servers_are_replaced_and_the_leader_hands_over(tmp_path, request, is_upgrade):
    with rolling_in(tmp_path) as cluster:
        cluster.start(request.getfixturevalue("last_release") if is_upgrade else prepared_rostra())
        with Load(cluster.servers) as load:
            cluster.upgrade(prepared_rostra(), load)
        assert load.failed + load.losses(cluster.servers) == []
        assert any("leadership transferred" in server.processes[0].output for server in cluster.servers)


@pytest.mark.parametrize("roles", [("agent",), FIVE], ids=["one process", "five processes"])
@pytest.mark.parametrize("access", ["open", "secure"])
@pytest.mark.parametrize("engine", [RAFT, ON_ETCD])
def test_an_upgrade_is_undone_while_one_server_is_old_and_then_completed(tmp_path, last_release, engine, access, roles):
    with rolling_in(tmp_path, engine=engine, roles=roles) as cluster:
        if access == "secure":
            make_secure(cluster, last_release)
        cluster.start(last_release)
        with Load(cluster.servers) as load:
            *followers, _ = cluster.leader_last()
            for server in followers:
                cluster.replace(server, prepared_rostra(), load)
            cluster.make_leader(*followers)  # so the last release must read what this version has written as the leader
            for server in followers:
                cluster.replace(server, last_release, load)
            cluster.upgrade(prepared_rostra(), load)
        assert load.failed + load.losses(cluster.servers) == []
        print(f"{len(load.acknowledged)} writes, the slowest took {load.slowest_s:.2f} s")
