"""The steps of docs/tutorial.md on free ports. ``tests/process/test_pages.py`` runs the page itself, which needs namespaces and dig."""

import signal
import sys
from pathlib import Path

import pytest

from tests.support.ports import free_port
from tests.support.waiting import eventually

from ..process.harness.defaults import SOON_S
from ..process.harness.deployment import HOST, dev_services
from ..process.harness.fleet import AGENTS, Fleet
from ..process.harness.program import Program
from ..process.harness.running import Running
from ..process.pages.page import steps

pytestmark = pytest.mark.process

TUTORIAL = Path(__file__).parents[2] / "docs" / "tutorial.md"


@pytest.fixture(params=["one agent", "five services"])
def agent(request, start_dev, tmp_path):
    if request.param == "one agent":
        yield start_dev(node="laptop")
        return
    with dev_services(tmp_path) as services:
        services.start()
        yield services


def test_a_service_is_discovered_once_its_check_passes(agent, tmp_path, request):
    assert agent.cli("members").splitlines()[1].split()[:4] == ["laptop", f"{agent.address}:{agent.ports.serf_lan}", "alive", "server"]
    assert [node["Node"] for node in agent.api.get("/v1/catalog/nodes").json()] == ["laptop"]
    assert agent.dns.addresses("laptop.node.consul") == [agent.address]

    port = free_port()
    (definition,) = (step.text for step in steps(TUTORIAL) if step.name == "web.hcl")
    (tmp_path / "web.hcl").write_text(definition.replace("8080", str(port)))
    assert agent.cli("services", "register", str(tmp_path / "web.hcl")) == "Registered service: web\n"
    eventually(lambda: "refused" in agent.api.get("/v1/health/checks/web").json()[0]["Output"], SOON_S, "the check has failed")
    assert agent.cli("catalog", "services", "-tags").split() == ["consul", "web", "v1"]
    assert agent.api.get("/v1/health/service/web?passing").json() == []
    assert agent.dns.addresses("web.service.consul") == []

    web = Running(Program([sys.executable]), tmp_path, ["-m", "http.server", str(port), "--bind", HOST])
    request.addfinalizer(web.kill)
    eventually(lambda: agent.dns.addresses("web.service.consul") == [agent.address], SOON_S, "DNS has the service")
    assert [each["Service"]["Port"] for each in agent.api.get("/v1/health/service/web?passing").json()] == [port]

    assert agent.cli("services", "deregister", "-id", "web") == "Deregistered service: web\n"
    eventually(lambda: agent.dns.addresses("web.service.consul") == [], SOON_S, "DNS has dropped the service")
    for process in agent.running.values():
        process.send(signal.SIGINT)
    assert {process.wait(SOON_S) for process in agent.running.values()} == {0}, agent.output


def test_three_servers_forget_a_client_that_leaves_and_survive_the_crash_of_their_leader(tmp_path):
    fleet = Fleet(tmp_path, AGENTS, block=58)
    client = fleet.add_client("client")
    with fleet.running():
        leader = fleet.leader()
        survivor = next(server for server in fleet.servers if server is not leader)

        client.leave()
        eventually(lambda: survivor.status_of("client") == "left", SOON_S, "the client has left")
        eventually(lambda: "client" not in survivor.nodes(), SOON_S, "the catalog has forgotten the client")

        leader.kill()
        assert fleet.leader() is not leader
        eventually(lambda: "Success" in survivor.cli("kv", "put", "greeting", "hello"), SOON_S, "two servers accept a write")
        eventually(lambda: survivor.serf_health(leader.node) == "critical", SOON_S, "the crashed server is critical")
        assert survivor.status_of(leader.node) == "failed"

        fleet.start()
        eventually(lambda: leader.cli("kv", "get", "-stale", "greeting") == "hello\n", SOON_S, "the old leader has caught up")
