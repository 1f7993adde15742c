"""Joins to the port of the other pool, or to no gossip port at all."""

import pytest

from tests.process.deploy.previous import NoHistory, commit_of, prepared_version
from tests.process.harness.defaults import QUICK_PROMOTION
from tests.process.harness.machines import Machine, Site
from tests.process.harness.program import Program
from tests.support.waiting import eventually

from .pools import PATIENT, json, try_cli

pytestmark = pytest.mark.process

LIMIT_S = 60.0


@pytest.fixture
def released() -> Program:
    """The last release that accepts members of the WAN pool in its LAN pool."""
    try:
        return prepared_version(commit_of("0.12.0"))
    except NoHistory as error:
        pytest.skip(str(error))


@pytest.mark.ci
def test_a_join_to_the_other_pool_fails_and_names_the_right_port(agents: Site) -> None:
    server = agents.server("edge.dc1")  # in both pools, its name ends with the datacenter
    client = agents.agent("c1", f"-retry-join={server.wan}")
    advice = f"this is a WAN gossip port: join the LAN port {agents.ports.serf_lan} instead"
    code, said = try_cli(client, "join", server.wan)
    assert (code, advice in said) == (1, True), said
    client.process.wait_for_line(f"join failed.*{advice}")
    assert client.members() == {"c1": "alive"}

    code, said = try_cli(server, "join", "-wan", server.lan)
    assert (code, f"join the WAN port {agents.ports.serf_wan} instead" in said) == (1, True), said
    assert server.members(wan=True) == {"edge.dc1.dc1": "alive"}

    client.cli("join", f"edge.dc1/{server.lan}")
    server.sees(c1="alive")
    assert client.members() == server.members() == {"edge.dc1": "alive", "c1": "alive"}


def test_a_join_to_a_port_without_gossip_fails_and_names_the_right_port(agents: Site) -> None:
    server, ports = agents.server("s1").serves(), agents.ports
    for port in (ports.server, ports.http, ports.grpc, ports.dns):
        code, said = try_cli(server, "join", f"{server.host}:{port}")
        assert (code, f"this agent's LAN gossip port is {ports.serf_lan}" in said) == (1, True), said


def three_servers(agents: Site, released: Program, port: int) -> list[Machine]:
    servers = [agents.machine(f"s{number}") for number in (1, 2, 3)]
    for server in servers:
        server.start(*server_flags(servers, server, port), program=released)
    for server in servers:
        server.responds()
    return servers


def server_flags(servers: list[Machine], server: Machine, port: int) -> list[str]:
    joins = [f"-retry-join={other.host}:{port}" for other in servers if other is not server]
    return ["-server", "-bootstrap-expect=3", "-retry-interval=1s", PATIENT, QUICK_PROMOTION, *joins]


def assert_no_doubles(agents: Site) -> None:
    names = {machine.name for machine in agents.machines}
    for machine in agents.machines:
        eventually(lambda each=machine: each.members() == dict.fromkeys(names, "alive"), LIMIT_S, f"{machine.name} lists each node once")
    first = agents["s1"]
    eventually(lambda: {node["Node"] for node in json(first.api.get("/v1/catalog/nodes"))} == names, LIMIT_S, "the catalog is right")
    eventually(lambda: first.voters() == {"s1", "s2", "s3"}, LIMIT_S, "Raft has the right names")
    eventually(lambda: first.run("status").returncode == 0, LIMIT_S, "the cluster is healthy")


@pytest.mark.timeout(240)
def test_a_rolling_upgrade_removes_the_doubles_of_an_earlier_join(agents: Site, released: Program) -> None:
    servers = three_servers(agents, released, agents.ports.serf_lan)
    client = agents.machine("c1").start(PATIENT, f"-retry-join={servers[0].lan}", program=released).serves()
    agents.wait_for_voters(3)
    servers[0].sees(wan=True, s1__dc1="alive", s2__dc1="alive", s3__dc1="alive")
    client.cli("join", servers[0].wan)
    for machine in agents.machines:
        machine.sees(s1__dc1="alive", s2__dc1="alive", s3__dc1="alive")

    for machine in agents.machines:
        machine.stop().start(program=agents.program).responds()
        machine.cli("join", client.lan)  # the client is the last to lose its doubles
        machine.sees(s1="alive", s2="alive", s3="alive", c1="alive")
        assert {name for name, status in machine.members().items() if status == "alive"} == {"s1", "s2", "s3", "c1"}
        agents.wait_for_leader()
    assert_no_doubles(agents)


@pytest.mark.timeout(240)
def test_servers_that_met_through_their_wan_ports_get_their_names_back(agents: Site, released: Program) -> None:
    servers = three_servers(agents, released, agents.ports.serf_wan)
    agents.wait_for_leader()
    eventually(lambda: len(names := servers[0].voters()) == 3 and any("." in name for name in names), LIMIT_S, "a name is wrong")

    for server in servers:
        server.stop().start(*server_flags(servers, server, agents.ports.serf_lan), program=agents.program).responds()
        agents.wait_for_leader()
    assert_no_doubles(agents)
    for server in servers:
        server.api.put("/v1/agent/service/register", {"Name": "web"}).raise_for_status()
    eventually(lambda: len(servers[0].dns.addresses("web.service.consul")) == 3, LIMIT_S, "the services of all servers are in DNS")
