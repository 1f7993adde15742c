"""``remove-peer`` never costs a cluster its quorum."""

import pytest

from tests.support.waiting import eventually

from ..harness.defaults import SOON_S
from ..harness.machines import servers_in, started

pytestmark = [pytest.mark.process, pytest.mark.ci]


def test_after_the_loss_of_a_server_only_that_one_can_be_removed(tmp_path):
    with started(servers_in(tmp_path)) as site:
        site.wait_for_voters(3)
        leader = site.wait_for_leader()
        lost, follower = (each for each in site.machines if each is not leader)
        lost.destroy()

        def remove(server):
            return leader.run("operator", "raft", "remove-peer", f"-address={server.host}:{site.ports.server}")

        for server in (leader, follower):
            assert "would lose the quorum: only 1 of the 2 other voters respond" in remove(server).stderr
            assert leader.api.put("/v1/kv/alive", server.name).json() is True
        assert remove(lost).returncode == 0
        assert remove(leader).returncode == 0
        eventually(lambda: follower.api.put("/v1/kv/alive", "yes").is_success, SOON_S, "the last server leads")
