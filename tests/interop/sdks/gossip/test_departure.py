"""A current Serf member distinguishes an agent that has left from one that has crashed."""

import pytest

from tests.interop.sdks.gossip.go_peers import AGENT_FLAGS, WAIT_S, running_peer, wait_for_status
from tests.interop.sdks.layouts import LAYOUTS, NODE
from tests.support.waiting import eventually


@pytest.fixture(params=["agent", "five-processes"])
def agent(request, tmp_path):
    with LAYOUTS[request.param](tmp_path, *AGENT_FLAGS) as running:
        yield running


@pytest.fixture
def peer(agent):
    with running_peer("go") as running:
        running.join(agent)
        wait_for_status(agent, "go", "alive")
        assert running.status_of(NODE) == "alive"
        yield running


def test_an_agent_that_leaves_is_listed_as_left(agent, peer):
    agent.api.put("/v1/agent/leave", within_s=WAIT_S).raise_for_status()
    eventually(lambda: peer.status_of(NODE) == "left", WAIT_S, "the peer lists the agent as left")


def test_an_agent_that_is_killed_is_listed_as_failed(agent, peer):
    agent.kill()
    eventually(lambda: peer.status_of(NODE) == "failed", 2 * WAIT_S, "the peer lists the agent as failed")
