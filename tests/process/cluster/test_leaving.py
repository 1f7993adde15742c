"""Which nodes return after a leave, and which the catalog removes. No agent has join addresses, unless the test says so."""

import signal
from contextlib import ExitStack

import pytest

from tests.support.waiting import eventually

from ..harness import etcd
from ..harness.defaults import QUICK_PROMOTION, SOON_S
from ..harness.deployment import ROLES
from ..harness.machines import Site, site_in

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]

AGENT = ("agent",)
SERVERS = {"s1", "s2", "s3"}
QUICK_LEAVE = ('-hcl=performance { leave_drain_time = "1s" }', '-hcl=gossip_wan { gossip_interval = "100ms" }')


@pytest.fixture
def site(tmp_path, request):
    with ExitStack() as stack:
        site = stack.enter_context(Site(tmp_path, QUICK_PROMOTION, *QUICK_LEAVE, network="127.0.115"))
        if getattr(request, "param", "raft") == "etcd":
            store = stack.enter_context(etcd.started(etcd.Etcd(tmp_path)))
            site.flags += ["-consensus-engine=etcd", *(f"-etcd-endpoint={each}" for each in store.endpoints)]
        yield site


def three_servers(site, roles_of_last=AGENT):
    servers = [site.machine(name, "-server", "-bootstrap-expect=3") for name in sorted(SERVERS)]
    for server in servers:
        server.start(roles=roles_of_last if server is servers[-1] else AGENT).responds()
        server.cli("join", servers[0].lan)
    until_whole(servers)
    return servers


def until_whole(servers):
    for server in servers:
        server.serves().sees(**dict.fromkeys(SERVERS, "alive"))
    eventually(lambda: servers[0].voters() == SERVERS, SOON_S, "three voters")


def client_of(server, name):
    client = server.site.agent(name)
    client.cli("join", server.lan)
    return client.serves()


def leave(machine):
    machine.cli("leave")
    for process in machine.processes:
        process.wait(SOON_S)


def nodes(server):
    return {each["Node"] for each in server.api.get("/v1/catalog/nodes").json()}


def assert_stays_out(machine):
    """The write waits for a leader during the hold time, which is longer than a return takes."""
    assert not machine.responds().api.put("/v1/kv/back", within_s=SOON_S).is_success
    assert machine.members() == {machine.name: "alive"}
    assert "To rejoin, run rostra join" in machine.output


@pytest.mark.parametrize("site", ["raft", "etcd"], indirect=True)
def test_a_server_returns_after_ctrl_c(site):
    servers = three_servers(site)
    servers[2].stop(signal.SIGINT).start()
    until_whole(servers)


def test_a_whole_cluster_returns_after_ctrl_c(site):
    servers = three_servers(site)
    for server in servers:
        server.stop(signal.SIGINT)
    for server in servers:
        server.start()
    until_whole(servers)


def test_an_only_server_that_left_finds_its_clients(site):
    server = site.server("s1")
    client = client_of(server, "c1")
    leave(server)
    client.sees(s1="left")
    server.start().sees(c1="alive")
    client.serves()


@pytest.mark.parametrize(("site", "roles"), [("raft", AGENT), ("raft", ROLES), ("etcd", AGENT)], indirect=["site"])
def test_a_server_that_left_stays_out_until_it_is_instructed_to_join(site, roles):
    first, _, last = servers = three_servers(site, roles)
    leave(last)
    assert_stays_out(last.start(roles=roles))
    assert_stays_out(last.stop(signal.SIGINT).start(roles=roles))
    assert last.members(wan=True) == {"s3.dc1": "alive"}
    assert first.voters() == nodes(first) == {"s1", "s2"}

    last.cli("join", first.lan)
    until_whole(servers)
    last.sees(wan=True, s1__dc1="alive")
    last.stop(signal.SIGINT).start(roles=roles)
    until_whole(servers)


@pytest.mark.parametrize("leaves", [leave, lambda client: client.stop(signal.SIGINT)], ids=["command", "ctrl-c"])
def test_a_client_that_left_stays_out_until_it_has_join_addresses(site, leaves):
    server = site.server("s1")
    client = client_of(server, "c1")
    leaves(client)
    assert_stays_out(client.start())
    assert_stays_out(client.stop(signal.SIGUSR2).start())
    assert nodes(server) == {"s1"}
    client.stop().start(f"-retry-join={server.lan}").serves()


def test_a_member_of_a_secure_cluster_returns_after_a_leave(tmp_path):
    """Its stored server addresses count as join addresses."""
    with site_in(tmp_path) as site:
        server = site.first("s1")
        client = site.machine("c1").start(f"-invite={server.invite()}").serves()
        leave(client)
        eventually(lambda: nodes(server) == {"s1"}, SOON_S)
        client.flags = []
        client.start().serves()


def test_clients_that_leave_during_an_election_are_removed(site):
    servers = three_servers(site)
    clients = [client_of(servers[0], name) for name in ("c1", "c2")]
    site.wait_for_leader().kill()
    for client in clients:
        client.process.send(signal.SIGINT)
    eventually(lambda: nodes(site.up[0]) == SERVERS, SOON_S, "the clients are removed")


def test_a_node_that_restarts_empty_and_leaves_is_removed(site):
    server = site.server("s1")
    client = client_of(server, "c1")
    client.destroy()
    client.start().responds().cli("join", server.lan)
    new_id = client.api.get("/v1/agent/self").json()["Config"]["NodeID"]
    eventually(lambda: new_id in server.api.get("/v1/agent/members").text, SOON_S, "gossip has the new ID")
    client.stop(signal.SIGINT)
    eventually(lambda: nodes(server) == {"s1"}, SOON_S, "the node is removed")


def test_a_node_that_is_pruned_while_the_only_catalog_is_down_is_removed(site):
    server = site.machine("s1").start("-server", "-bootstrap", roles=ROLES).serves()
    client_of(server, "c1").kill()
    server.sees(c1="failed")
    server.processes[ROLES.index("catalog")].kill()
    server.cli("force-leave", "-prune", "c1")
    server.start(roles=["catalog"])
    eventually(lambda: nodes(server) == {"s1"}, SOON_S, "the node is removed")
    assert server.members() == {"s1": "alive"}


def test_a_server_without_consensus_does_not_delay_the_replacement_of_another(site):
    first, _, last = three_servers(site)
    joining = ("-server", f"-retry-join={first.lan}")
    site.machine("broken").start(*joining, "-node-id=00000000-0000-4000-8000-000000000001", roles=["gossip"])
    first.sees(broken="alive")
    last.kill()
    first.cli("force-leave", "s3")
    site.agent("s4", *joining)
    eventually(lambda: first.voters() == {"s1", "s2", "s4"}, SOON_S, "the replacement votes")
