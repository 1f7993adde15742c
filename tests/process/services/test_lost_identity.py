"""Processes with a directory each, while their gossip is down or has lost its own."""

import json
import shutil
import socket
from contextlib import ExitStack, suppress
from dataclasses import replace

import pytest

from tests.support.ports import free_port
from tests.support.waiting import eventually

from ..cluster.split_nodes import Site, join
from ..harness.defaults import SOON_S
from ..harness.deployment import ROLES
from .apart import SECRET, apart

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]

TAKEOVER_S = 40


@pytest.fixture
def site(tmp_path):
    with ExitStack() as stack:
        yield Site(tmp_path, stack)


def node_id(node):
    return node.api.get(f"/v1/catalog/node/{node.node}").json()["Node"]["ID"]


def lose_gossip(node):
    node.running["gossip"].kill()
    shutil.rmtree(node.directory / "gossip")
    node.start_one("gossip")


def follows_checks(node, server, within_s=SOON_S):
    """Each call registers a new service."""
    name = f"web-{free_port()}"
    service = {"Name": name, "Check": {"TTL": "1h", "Status": "passing"}}
    eventually(lambda: node.api.put("/v1/agent/service/register", service).is_success, within_s)
    eventually(lambda: server.dns.addresses(f"{name}.service.consul"), within_s, "the new instance is in DNS")
    eventually(lambda: node.api.put(f"/v1/agent/check/fail/service:{name}").is_success, SOON_S)
    eventually(lambda: server.dns.code(f"{name}.service.consul") == "NXDOMAIN", SOON_S, "the failed instance has left DNS")


def test_the_checks_of_a_client_go_on_after_its_gossip_has_lost_its_id(site, tmp_path):
    server = site.agent("server", "-server", "-bootstrap")
    server.start()
    client = apart(site, tmp_path, "client", join(server), roles=("gossip", "local", "dns", "gateway"), spans_hosts=False)
    client.start()
    former = node_id(client)
    lose_gossip(client)
    eventually(lambda: node_id(client) != former, TAKEOVER_S + SOON_S, "the catalog has the new ID")
    follows_checks(client, server)
    client.assert_alive()


@pytest.mark.parametrize("others", ["run", "start later"])
@pytest.mark.parametrize("spans_hosts", [True, False], ids=["renamed", "random ID"])
def test_gossip_gets_the_node_id_back_from_the_raft_log(site, tmp_path, spans_hosts, others):
    server = apart(site, tmp_path, "first", "-server", "-bootstrap", spans_hosts=spans_hosts)
    server.start()
    former = node_id(server)
    eventually(lambda: '"has_log":true' in (server.directory / "consensus/consensus.identity").read_text(), SOON_S)
    if spans_hosts:
        server.kill()
        server.node, server.commands["gossip"][1] = "second", "-node=second"
        server.start()
        stored = [server.directory / role / f"{role}.identity" for role in ROLES[1:]]
        eventually(lambda: all('"second"' in file.read_text() for file in stored), SOON_S, "each process has stored the name")
    session = server.api.put("/v1/session/create").json()["ID"]
    assert server.api.put(f"/v1/kv/lock?acquire={session}").json() is True

    if others == "start later":
        server.kill()
    lose_gossip(server)
    if others == "start later":
        server.wait_until_live("gossip")
        server.bring_back("catalog")  # with gossip's new ID
    server.start(2 * SOON_S)
    eventually(lambda: (server.directory / "gossip/node-id").read_text().strip() == former, SOON_S, "gossip has the former ID")
    follows_checks(server, server)
    assert node_id(server) == former
    assert others == "start later" or server.api.get("/v1/kv/lock").json()[0]["Session"] == session
    server.assert_alive()


def test_a_supervised_gossip_takes_the_id_without_an_exit_because_its_directory_may_not_last(site, tmp_path):
    server = apart(site, tmp_path, "server", "-server", "-bootstrap", spans_hosts=False)
    server.start()
    former, address = node_id(server), f"rostra-test-{free_port()}"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(f"\0{address}")
        manager.setblocking(False)
        server.program = replace(server.program, environment={**server.program.environment, "NOTIFY_SOCKET": f"@{address}"})
        lose_gossip(server)
        heard = []

        def is_ready_with_former_id():
            has_id = (server.directory / "gossip/node-id").read_text().strip() == former
            with suppress(BlockingIOError):
                while True:
                    heard.append((has_id, manager.recv(4096).decode()))
            return any(has_id and "READY=1" in text for has_id, text in heard)

        eventually(is_ready_with_former_id, SOON_S)
    assert not any("STOPPING" in text for _, text in heard)
    server.assert_alive()


def test_a_gossip_with_another_configured_id_exits_and_the_server_keeps_serving(site, tmp_path):
    server = apart(site, tmp_path, "server", "-server", "-bootstrap")
    server.start()
    former = node_id(server)
    server.running["gossip"].kill()
    server.commands["gossip"].append(f"-node-id={SECRET}")
    assert server.start_one("gossip").wait(SOON_S) == 1
    assert f"the Raft log belongs to {former}: set node_id to that" in server.running["gossip"].output
    assert server.api.put("/v1/kv/served").is_success

    server.commands["gossip"][-1] = f"-node-id={former}"
    server.start()
    follows_checks(server, server)


def test_the_process_that_runs_a_leave_forgets_the_cluster_too(site, tmp_path):
    server = apart(site, tmp_path, "server", "-server", "-bootstrap")
    server.start()
    stored = [server.directory / role / f"{role}.identity" for role in ROLES[1:]]
    eventually(lambda: all(json.loads(file.read_text())["cluster"] for file in stored), SOON_S)
    server.cli("leave")
    for process in server.running.values():
        process.wait(SOON_S)
    assert [json.loads(file.read_text())["cluster"] for file in stored] == [""] * len(stored)


def test_an_only_server_without_its_node_id_file_names_the_id_of_its_raft_log(site):
    server = site.agent("server", "-server", "-bootstrap", "-hcl=performance { raft_multiplier = 1 }")
    server.start()
    assert server.api.put("/v1/kv/kept").is_success
    former = node_id(server)
    server.kill()
    (server.data / "node-id").unlink()
    server.start_one("agent").wait_for_line(f"restart this node once with -node-id {former}", SOON_S)
    server.kill()
    server.commands["agent"].append(f"-node-id={former}")
    server.start()
    assert server.api.get("/v1/kv/kept").is_success
