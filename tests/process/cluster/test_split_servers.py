"""Servers whose gossip, consensus and catalog each have an address and a directory of their own."""

import json
import shutil
import socket
from contextlib import ExitStack

import pytest

from tests.support.ports import Ports
from tests.support.waiting import eventually

from ..harness.deployment import Deployment
from ..harness.etcd import Etcd, started
from ..harness.split import PARTS
from .split_nodes import SOON_S, Site, join

pytestmark = [pytest.mark.process, pytest.mark.timeout(240)]


@pytest.fixture
def site(tmp_path):
    with ExitStack() as stack:
        yield Site(tmp_path, stack)


def verdicts(node):
    return {each["subject"]: each for each in node.api.get("/v1/console/status").json()["verdicts"]}


def wait_until_well(node):
    def is_well():
        assert [each for each in verdicts(node).values() if each["state"] != "passing"] == []
        return True

    eventually(is_well, SOON_S, f"{node.node} is well")


def wait_for_verdict(node, subject, state, words):
    def is_there():
        verdict = verdicts(node)[subject]
        assert (verdict["state"], words in verdict["text"]) == (state, True), verdict
        return True

    eventually(is_there, SOON_S, f"{subject} is {state}")


def announced(node, name, query=""):
    return next(each["Tags"].get("rpc_host") for each in node.api.get(f"/v1/agent/members{query}").json() if each["Name"] == name)


def peers(node):
    return sorted(node.api.get("/v1/status/peers").json())


def write_and_read(node, key, query=""):
    eventually(lambda: node.api.put(f"/v1/kv/{key}{query}", key).is_success, SOON_S, f"{node.node} writes {key}")
    assert node.api.get(f"/v1/kv/{key}{query}").json()[0]["Key"] == key


def refusal(process):
    assert process.wait(SOON_S) == 1
    return process.output


def test_three_split_servers_serve_a_client_and_another_datacenter_while_any_host_is_lost(site):
    first = site.split("s1", "-bootstrap-expect=3")
    servers = [first, *(site.split(name, "-bootstrap-expect=3", join(first)) for name in ("s2", "s3"))]
    for server in servers:
        server.launch()
    client = site.agent("c1", join(first))
    client.start(SOON_S)
    addresses = sorted(each.server_address for each in servers)
    eventually(lambda: peers(client) == addresses, SOON_S, "gossip has told the client the host of each consensus")
    wait_until_well(first)
    assert f"the Raft log in {first.directories['consensus']} on " in verdicts(first)["disk"]["text"]

    far = site.agent("far", "-server", "-bootstrap", "-datacenter=dc2", f"-retry-join-wan={first.address}:{first.ports.serf_wan}")
    far.start(SOON_S)
    write_and_read(far, "from-afar", "?dc=dc1")

    by_address = {each.server_address: each for each in servers}
    leader = eventually(lambda: by_address[client.api.get("/v1/status/leader").json()], SOON_S, "the client knows a leader")
    for part in PARTS:
        leader.running[part].kill()
        write_and_read(client, f"without-{part}")
        leader.start(SOON_S)
    wait_until_well(client)
    assert peers(client) == addresses


@pytest.mark.interop("etcd", "etcdctl")
def test_split_servers_keep_their_log_on_etcd(site, tmp_path):
    with started(Etcd(tmp_path / "etcd", count=1)) as etcd:
        on_etcd = ["-consensus-engine=etcd", f"-hcl=etcd {{ endpoints = {json.dumps(etcd.endpoints)} }}"]
        first = site.split("s1", *on_etcd)
        first.start(SOON_S)
        second, client = site.split("s2", *on_etcd, join(first)), site.agent("c1", join(first))
        second.start(SOON_S)
        client.start(SOON_S)
        write_and_read(client, "on-etcd")
        wait_until_well(second)
        assert peers(client) == [first.server_address, second.server_address]


def test_gossip_remembers_the_host_until_the_server_is_whole_again(site):
    server = site.split("s1", "-bootstrap")
    server.start(SOON_S)
    write_and_read(server, "kept")
    file = server.data / "roles.json"
    eventually(lambda: "hosts" in json.loads(file.read_text()), SOON_S, "gossip has stored the host")
    server.kill()
    server.bring_back("gossip")
    assert announced(server, "s1") == announced(server, "s1.dc1", "?wan=1") == server.hosts["consensus"]

    server.kill()
    server.running.clear()
    shutil.move(server.directories["consensus"] / "consensus", server.data)
    own = [f"-data-dir={server.data}", f"-bind={server.address}", f"-client={server.address}"]
    server.commands = {"gossip": ["agent", "-server", *own, *server.shared]}
    server.start(SOON_S)
    assert announced(server, "s1") is announced(server, "s1.dc1", "?wan=1") is None
    eventually(lambda: peers(server) == [f"{server.address}:{server.ports.server}"], SOON_S, "Raft has the address of gossip")
    assert server.api.get("/v1/kv/kept").is_success
    assert "hosts" not in json.loads(file.read_text())


def test_processes_start_while_gossip_is_down_and_follow_it_when_it_is_back(site, tmp_path):
    server = site.split("s1", "-bootstrap")
    server.launch()
    client = site.agent("c1", join(server), commands=("gossip", "local", "dns", "gateway"))
    client.start(SOON_S)
    stored = {client.data / "dns.identity": "rpc_host", client.data / "gateway.identity": "rpc_host"}
    stored[server.directories["consensus"] / "consensus.identity"] = '"has_log":true'
    eventually(lambda: all(text in file.read_text() for file, text in stored.items()), SOON_S, "the processes know their node")
    client.kill()
    server.kill()

    ports, listeners = Ports.free(), server.listeners
    flags = [f"-gossip={listeners['gossip']}", f"-local={listeners['gossip']}", f"-catalog={listeners['catalog']}", *ports.flags()]
    without_directory = site.keep(Deployment(tmp_path / "bare", "s1", ports, {"gateway": ["gateway", *flags]}))
    for node, name in ((server, "consensus"), (server, "catalog"), (client, "dns"), (client, "gateway"), (without_directory, "gateway")):
        node.start_one(name)
    write_and_read(client, "without-gossip")
    write_and_read(without_directory, "without-a-folder")
    eventually(lambda: client.dns.addresses("s1.node.consul") == [server.address], SOON_S, "DNS answers")

    server.start(SOON_S)
    eventually(lambda: without_directory.api.get("/v1/console/status").json()["node"] == "s1", SOON_S)
    without_directory.assert_alive()
    assert "restarting this process" not in server.output


def test_a_split_that_cannot_work_exits_and_names_the_flag(site):
    lacking = [("consensus", "-advertise"), ("consensus", "-catalog"), ("catalog", "-consensus"), ("gossip", "-catalog")]
    servers = [site.split(f"s{number}", "-bootstrap-expect=3") for number in range(len(lacking))]
    for server, (part, flag) in zip(servers, lacking, strict=True):
        server.commands[part] = server.command(part, without=flag)
        server.launch()
    alone = site.split("alone")
    alone.commands["catalog"] = alone.command("catalog", without="-gossip")
    alone.start_one("catalog").wait_for_line(r"waiting for gossip.* -gossip", SOON_S)
    for server, (part, flag) in zip(servers, lacking, strict=True):
        output = refusal(server.running[part])
        assert f"{flag} is missing" in output
        assert flag == "-advertise" or f"{flag} {server.listeners[flag[1:]]}" in output


def test_a_server_is_well_only_if_a_read_through_its_announced_port_succeeds(site):
    """All three layouts still serve their own node."""
    misplaced, cut = site.split("misplaced", "-bootstrap"), site.split("cut", "-bootstrap-expect=2")
    misplaced.commands["consensus"] = misplaced.command("consensus", without="-advertise")
    cut.hosts["consensus"] = cut.address
    cut.commands["consensus"] = cut.command("consensus", without="-catalog")
    other = site.agent("other", "-server", "-bootstrap-expect=2", join(cut))
    behind_nat = site.agent("nat", "-server", "-bootstrap", "-advertise=127.6.61.1")
    behind_nat.start_one("agent")
    misplaced.launch()
    cut.launch()
    other.start(SOON_S)
    write_and_read(misplaced, "served")
    write_and_read(cut, "served")

    wait_for_verdict(misplaced, "services", "warning", "give consensus -advertise")
    wait_for_verdict(misplaced, "network", "critical", f"{misplaced.address}:{misplaced.ports.server} cannot be reached")
    wait_for_verdict(cut, "network", "critical", "check -catalog")
    cut.running["consensus"].wait_for_line(f"waiting for catalog.*-catalog {cut.listeners['catalog']}", SOON_S)
    wait_for_verdict(other, "network", "warning", "cut: A read through")
    # Only the leader's catalog knows the health of servers. If that is behind the broken port, the verdict of the other node is unknown.
    leader = cut if other.api.get("/v1/status/leader").json().startswith(f"{cut.address}:") else other
    wait_for_verdict(leader, "servers", "critical", "reads through the server's announced port are failing")  # one of two is no majority
    wait_for_verdict(behind_nat, "network", "critical", "check -advertise")

    with socket.create_connection((behind_nat.address, behind_nat.ports.server)):
        for server in (misplaced, cut):
            server.running["consensus"].kill()
            server.commands["consensus"] = server.command("consensus")
            server.launch()
        for node in (behind_nat, misplaced, cut, other):
            wait_until_well(node)
