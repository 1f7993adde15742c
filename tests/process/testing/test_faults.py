"""Faults that a test can trigger: a flapping service, a clock that jumps, a network that is cut, an agent that is lost."""

import time
from collections.abc import Iterator
from datetime import datetime

import psutil
import pytest

from rostra.testing import Agent, AgentFailed, Cluster
from rostra.testing.launcher import Launcher
from tests.support.waiting import eventually

from ..harness.names import Resolver
from .conftest import NETWORK

pytestmark = pytest.mark.process

HOUR_S = 3600.0
ALIVE, FAILED = 1, 4


@pytest.fixture
def agent(launcher: Launcher) -> Iterator[Agent]:
    agent = launcher.start()
    agent.wait_until_ready()
    yield agent
    agent.close()


@pytest.fixture(scope="module")
def cluster(launcher: Launcher) -> Iterator[Cluster]:
    cluster = Cluster(launcher, 3, 1, token="root")
    cluster.wait_until_ready()
    yield cluster
    for agent in cluster.agents:
        agent.close()


def test_a_service_fails_and_recovers_in_dns_at_once(agent: Agent) -> None:
    dns = Resolver(agent.host, agent.ports.dns)
    web = agent.add_service("web", port=80, address="10.0.0.1")
    assert dns.addresses("web.service.consul") == ["10.0.0.1"]
    web.fail()
    assert dns.addresses("web.service.consul") == []
    web.warn()
    assert dns.addresses("web.service.consul") == ["10.0.0.1"]
    before = agent.request("GET", "/v1/health/service/web").index
    with web.flapping(pause_s=0.001):
        eventually(lambda: agent.request("GET", "/v1/health/service/web").index > before + 4, 10.0, "the service flaps")
    assert dns.addresses("web.service.consul") == ["10.0.0.1"]
    web.remove()
    assert agent.request("GET", "/v1/catalog/service/web").value == []


def logged_at(agent: Agent) -> float:
    """The time of the last line in the log."""
    return datetime.fromisoformat(agent.log.splitlines()[-1].split()[0]).timestamp()


def test_a_jump_of_the_clock_ends_tokens_and_not_sessions(launcher: Launcher) -> None:
    agent = launcher.start(token="root")
    agent.wait_until_ready()
    session = agent.request("PUT", "/v1/session/create", {"TTL": "10s"}).value["ID"]
    token = agent.request("PUT", "/v1/acl/token", {"ExpirationTTL": "10m", "Policies": [{"Name": "global-management"}]}).value["SecretID"]
    agent.set_clock(HOUR_S)
    assert agent.request("PUT", f"/v1/kv/lock?acquire={session}", 1).value is True
    eventually(lambda: logged_at(agent) == pytest.approx(time.time() + HOUR_S, abs=60), 10.0, "the log has the new time")
    agent.token = token
    assert agent.request("GET", "/v1/acl/token/self").status == 403, "the token has expired"
    agent.token = "root"
    agent.set_clock(-HOUR_S)
    assert agent.request("PUT", f"/v1/kv/lock?release={session}", 1).value is True
    agent.close()


def test_a_lost_agent_comes_back_empty_at_the_same_address(agent: Agent) -> None:
    agent.add_service("web")
    agent.restart()
    assert agent.request("GET", "/v1/agent/services").value == {}


def test_agents_end_with_the_process_that_started_them() -> None:
    launcher = Launcher(NETWORK)
    agent = launcher.start()
    agent.wait_until_ready()
    process = psutil.Process(agent.pid)
    process.parent().kill()
    eventually(lambda: not process.is_running(), 10.0, "the agent has ended")
    with pytest.raises(AgentFailed, match="the process that starts agents has ended"):
        launcher.start()
    agent.close()
    launcher.close()


def test_a_flag_that_the_agent_refuses_is_an_error_at_once(launcher: Launcher) -> None:
    agent = launcher.start(["-dns-port=zero"])
    with pytest.raises(AgentFailed, match=r"exit code 1:\nrostra: .*zero"):
        agent.wait_until_ready()
    agent.close()


def test_servers_with_different_clocks_work_together(cluster: Cluster) -> None:
    for server, ahead_s in zip(cluster.servers, (HOUR_S, 0.0, -HOUR_S), strict=True):
        server.set_clock(ahead_s)
    for number, agent in enumerate(cluster.agents):
        assert agent.request("PUT", "/v1/kv/clock", number).value is True
        assert agent.request("GET", "/v1/kv/clock?raw&consistent").text == str(number)
    for server in cluster.servers:
        server.set_clock(0.0)


def statuses(agent: Agent) -> dict[str, int]:
    return {member["Name"]: member["Status"] for member in agent.request("GET", "/v1/agent/members").value}


def test_a_leader_that_is_cut_off_is_replaced(cluster: Cluster) -> None:
    leader, client = cluster.leader, cluster.clients[0]
    others = [agent for agent in cluster.agents if agent is not leader]
    cluster.cut(leader, others)
    assert client.request("PUT", "/v1/kv/a", 1).value is True, "the write waits for the new leader"
    assert cluster.leader is not leader
    assert leader.request("GET", "/v1/kv/a?stale").status == 404
    eventually(lambda: statuses(client)[leader.name] == FAILED, 20.0, "the others miss the old leader")
    cluster.heal()
    eventually(lambda: leader.request("GET", "/v1/kv/a").status == 200, 10.0, "the old leader knows the new one")
    eventually(lambda: all(set(statuses(agent).values()) == {ALIVE} for agent in cluster.agents), 10.0, "all are alive again")


def test_gossip_can_be_cut_in_one_direction(cluster: Cluster) -> None:
    client, server = cluster.clients[0], cluster.servers[0]
    cluster.cut(client, cluster.servers, one_way=True)
    eventually(lambda: statuses(server)[client.name] == FAILED, 20.0, "the client is not heard")
    cluster.heal()
    eventually(lambda: statuses(server)[client.name] == ALIVE, 10.0, "the client is back")
    with pytest.raises(ValueError, match="both sides"):
        cluster.cut(client, cluster.agents)


def test_two_agents_can_have_instances_with_the_same_id(cluster: Cluster) -> None:
    agent = cluster.servers[1]
    first, second = cluster.servers[0].add_service("web"), agent.add_service("web")
    assert len(agent.client.health.instances("web")) == 2
    second.fail()
    assert [each.node for each in agent.client.health.instances("web")] == ["server-1"]
    first.remove()
    second.remove()
