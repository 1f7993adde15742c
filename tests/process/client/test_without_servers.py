"""A program that starts, and one that runs, on a node whose servers are gone."""

import pytest

from rostra.client import NotReachable
from rostra.client.sync import Client
from rostra.testing import StartCluster
from tests.support.pressure import stretched
from tests.support.waiting import eventually

pytestmark = pytest.mark.process


def test_a_program_gets_what_its_agent_knows_and_learns_that_it_is_old(rostra_cluster: StartCluster) -> None:
    cluster = rostra_cluster(2, clients=1)
    (agent,), leader = cluster.clients, cluster.leader
    (follower,) = (server for server in cluster.servers if server is not leader)
    agent.add_service("shop", port=80)
    with Client(agent.url, timeout=stretched(20.0)) as running, Client(agent.url, timeout=stretched(20.0)) as starting:
        running.keys.put("shop/colour", "green")
        eventually(lambda: not running.health.known("shop").is_old, 20.0)
        eventually(lambda: all(server.client.keys.get("shop/colour", stale=True) for server in cluster.servers), 20.0)

        leader.kill()
        with pytest.raises(NotReachable):
            starting.keys.get("shop/colour", timeout=0.5)
        assert starting.keys.get("shop/colour", stale=True).value == b"green"
        settings = starting.keys.settings("shop")
        assert (settings, settings.is_old) == ({"colour": "green"}, True)

        follower.kill()
        assert starting.health.choose("shop").port == 80
        assert starting.health.known("shop").is_old
        eventually(lambda: running.health.known("shop").is_old, 40.0)
