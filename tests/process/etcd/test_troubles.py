"""A real etcd that refuses, is full or is shared by mistake: who leads, and what ``rostra status`` says at every agent."""

import contextlib
import re
from pathlib import Path

import pytest

from rostra.common.model.troubles import KINDS
from tests.support.waiting import eventually

from ..harness import machines
from ..harness.deployment import six_processes
from ..harness.etcd import Etcd, started
from ..harness.machines import servers_in
from .cluster import NETWORK, PREFIX, USER, on_etcd
from .keys import VALUE_BYTES, has, put, store

pytestmark = [pytest.mark.process, pytest.mark.interop("etcd", "etcdctl"), pytest.mark.timeout(400)]

HOLD = '-hcl=performance { rpc_hold_timeout = "2s" }'


def names(agents, kind, *, is_named=True):
    for agent in agents:

        def is_so(agent=agent):
            status = agent.api.get("/v1/console/status", within_s=10).json()
            assert any(KINDS[kind].text in each["text"] for each in status["verdicts"]) is is_named, status["verdicts"]
            return True

        eventually(is_so, 40, f"status names {kind}: {is_named}")


def test_a_leader_whose_password_or_role_is_no_longer_valid_makes_way_and_says_why(tmp_path: Path) -> None:
    with started(Etcd(tmp_path, 1)) as etcd:
        etcd.switch_auth_on(PREFIX, *USER)
        with machines.started(on_etcd(tmp_path, etcd, [HOLD], count=2)) as rostra:
            rostra.wait_for_voters(2)
            leader = rostra.wait_for_leader()
            (other,) = (each for each in rostra.machines if each is not leader)
            etcd.ctl("user", "passwd", USER[0], "--interactive=false", stdin="another\n")
            (tmp_path / "password").write_text("another")
            assert other.api.put("/v1/agent/reload").status_code == 200
            put(leader, "refused")  # an idle leader notices nothing, and a follower that has no stream to it yet writes to etcd itself
            store(other, "key", b"written")
            eventually(lambda: other.leader().startswith(f"{other.host}:"), 20, "the other server leads")
            eventually(lambda: re.search("cannot write to etcd.*authentication failed", leader.process.output), 20, "the leader logs why")
            names(rostra.machines, "etcd_refuses")
            assert leader.api.put("/v1/agent/reload").status_code == 200
            has(leader, "key", b"written")
            names(rostra.machines, "etcd_refuses", is_named=False)

            etcd.ctl("role", "grant-permission", USER[0], "--prefix=true", "read", PREFIX)
            eventually(lambda: "permission denied" in put(other, "refused"), 20, "a write is told why it fails")
            eventually(lambda: not etcd.ctl("get", f"{PREFIX}leader"), 20, "nobody leads")
            etcd.ctl("role", "grant-permission", USER[0], "--prefix=true", "readwrite", PREFIX)
            store(leader, "again")
            rostra.wait_for_leader()


def test_a_second_cluster_on_the_same_prefix_gets_nothing_and_writes_nothing(tmp_path: Path) -> None:
    with started(Etcd(tmp_path, 1)) as etcd, contextlib.ExitStack() as stack:
        flags = ["-consensus-engine=etcd", f"-etcd-endpoint={etcd.endpoints[0]}", HOLD]
        (prod,) = stack.enter_context(machines.started(servers_in(tmp_path / "prod", 1, flags, first_host=1, network=NETWORK))).machines
        store(prod, "secret", b"of prod")
        second = servers_in(tmp_path / "staging", 1, flags, first_host=2, network=NETWORK)
        stack.callback(second.stop)
        (staging,) = second.machines
        staging.start()
        names([staging], "other_cluster")
        assert "of prod" not in staging.api.get("/v1/kv/secret?raw&stale", within_s=10).text
        assert put(staging, "foreign") != "true"
        assert [node["Address"] for node in prod.api.get("/v1/catalog/nodes").json()] == [prod.host]
        assert prod.api.get("/v1/kv/?keys").json() == ["secret"]
        eventually(lambda: prod.api.get("/v1/console/status").json()["state"] == "passing", 20)


def test_the_troubles_of_etcd_reach_the_status_of_a_server_in_six_processes(tmp_path: Path) -> None:
    with started(Etcd(tmp_path, 3, quota_bytes=8 << 20)) as etcd:
        node = six_processes(tmp_path, "-consensus-engine=etcd", *(f"-etcd-endpoint={each}" for each in etcd.endpoints), HOLD)
        try:
            node.start()
            etcd.fill(VALUE_BYTES)
            etcd.members[2].kill()
            names([node], "etcd_full")
            names([node], "etcd_member_down")
            etcd.members[1].kill()
            names([node], "etcd_silent")
            etcd.start()
            etcd.make_space()
            for kind in ("etcd_silent", "etcd_full", "etcd_member_down"):
                names([node], kind, is_named=False)
            assert "never retrieved" not in node.output
        finally:
            node.kill()
