"""``rostra status`` rests on effects: it notices faults that no code names. With ``-s``, the tests print how long that took."""

import json
import signal
import subprocess
import time
from pathlib import Path

import pytest

from tests.support.waiting import eventually

from ..harness.etcd import Etcd, started
from ..harness.fleet import AGENTS, ROLES_APART, Fleet, Node
from ..harness.lan import Lan, reason_against
from . import planted

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]

BLOCK = 201
NOTICED_S = 30.0
BACK_S = 60.0


def not_well(node: Node) -> dict[str, str]:
    """The text and the advice of each verdict that is not passing. The disk of the test's machine is not judged."""
    verdicts = node.api.get("/v1/console/status", within_s=15).json()["verdicts"]
    return {
        each["subject"]: f"{each['state']}: {each['text']} {each['advice']}"
        for each in verdicts
        if each["state"] != "passing" and each["subject"] != "disk"
    }


def becomes_well(*nodes: Node) -> None:
    def is_well(node: Node) -> bool:
        assert not_well(node) == {}, node.node
        return True

    for node in nodes:
        eventually(lambda node=node: is_well(node), BACK_S)


def says(node: Node, subject: str, *texts: str, since: float) -> None:
    def has_them() -> bool:
        found = not_well(node)
        assert all(text in found.get(subject, "") for text in texts), found
        return True

    eventually(has_them, NOTICED_S)
    print(f"\n{node.node}: {subject} after {time.monotonic() - since:.1f} s: {not_well(node)}")


def serve(node: Node, service: str) -> None:
    check = {"TTL": "1h", "Status": "passing"}
    assert node.api.put("/v1/agent/service/register", {"Name": service, "Check": check}).is_success


def fail(node: Node, service: str) -> None:
    assert node.api.put(f"/v1/agent/check/fail/service:{service}", within_s=15).is_success


def plant(node: Node, fault: str) -> Path:
    (file := node.directory / "work" / fault).touch()
    return file


def test_it_notices_faults_that_no_code_names(tmp_path: Path) -> None:
    fleet = Fleet(tmp_path, AGENTS, block=BLOCK, servers=1, apart=["deaf"])
    (server,) = fleet.servers
    loses, rejects, deaf, closes = map(fleet.add_client, (planted.LOSES, planted.REJECTS, planted.DEAF, planted.CLOSES))
    usual = deaf.program
    for node in (server, deaf, closes):
        node.program = planted.build()
    deaf.start_one("dns")  # its other processes, and so its status, are sound
    deaf.program = usual
    with fleet.running():
        for node in (loses, rejects, server):
            serve(node, "web")
        eventually(lambda: all(len(deaf.dns.addresses("web.service.consul")) == 3 for _ in range(5)), BACK_S, "DNS has a view")
        becomes_well(*fleet.nodes.values())

        began = time.monotonic()
        files = [plant(server, planted.LOSES), plant(server, planted.REJECTS), plant(deaf, planted.DEAF)]
        plant(closes, planted.CLOSES)
        for node in (server, rejects, loses):
            fail(node, "web")
        says(deaf, "sync", "critical", "No server confirms", since=began)
        says(rejects, "sync", "critical", "fail to sync to the catalog", "the moon is in the wrong phase", since=began)
        says(loses, "sync", "critical", "fail to sync to the catalog", since=began)
        says(closes, "network", "critical", f"{closes.bound}:{closes.ports.dns} (UDP)", since=began)
        assert server.dns.addresses("web.service.consul") == sorted([loses.address, rejects.address]), "two failed instances"
        assert len(deaf.dns.addresses("web.service.consul")) == 3, "and there a third"
        says(server, "network", "warning", "closes: One of the node's ports", since=began)
        assert "sync" not in not_well(server)
        assert 'rostra_trouble{kind="unsynced"} 1' in loses.api.get("/v1/agent/metrics?format=prometheus").text

        for file in files:
            file.unlink()
        for node in (deaf.running["dns"], closes.only):
            node.kill()
        closes.program = usual
        fleet.start()
        becomes_well(*fleet.nodes.values())
        assert server.dns.addresses("web.service.consul") == []


@pytest.mark.interop("etcd", "etcdctl")
def test_a_client_names_a_full_etcd_and_one_that_is_down(tmp_path: Path) -> None:
    with started(Etcd(tmp_path, 1, quota_bytes=8 << 20)) as etcd:
        flags = ["-consensus-engine=etcd", f"-etcd-endpoint={etcd.endpoints[0]}"]
        fleet = Fleet(tmp_path, AGENTS, block=BLOCK + 1, servers=2)
        for server in fleet.servers:
            server.commands["agent"] += flags
        client = fleet.add_client("client")
        with fleet.running():
            serve(client, "web")
            becomes_well(client)
            assert "2 servers tolerates 1 failure" in client.api.get("/v1/console/status").text

            etcd.fill()
            began = time.monotonic()
            fail(client, "web")
            response = client.api.put("/v1/kv/refused", 1, within_s=15)
            assert (response.status_code, "etcd rejected the request" in response.text, "may or may not" in response.text) == (
                500,
                True,
                False,
            ), response.text
            eventually(lambda: "etcd" in json.dumps(not_well(client)), NOTICED_S)
            print(f"\nnot well, and names etcd, after {time.monotonic() - began:.1f} s: {not_well(client)}")
            says(client, "sync", "critical", "fail to sync to the catalog", "space exceeded", since=began)
            etcd.make_space()
            becomes_well(client)
            eventually(lambda: client.dns.addresses("web.service.consul") == [], NOTICED_S)

            etcd.members[0].kill()
            says(client, "servers", "critical", "Check that etcd", since=time.monotonic())
            assert "reach each other" not in json.dumps(not_well(client))


def test_a_server_that_leaves_is_missed_until_it_returns_or_fewer_are_intended(tmp_path: Path) -> None:
    fleet = Fleet(tmp_path, AGENTS, block=BLOCK + 2)
    first, _, last = fleet.servers
    with fleet.running():
        becomes_well(first)
        last.leave()
        last.kill()
        says(first, "servers", "warning", "expects 3 servers, but has 2", "set-config -min-quorum=2", since=time.monotonic())
        metrics = "/v1/agent/metrics?format=prometheus"
        eventually(lambda: "rostra_autopilot_missing_voters_count 1" in fleet.leader().api.get(metrics).text, BACK_S)
        first.cli("operator", "autopilot", "set-config", "-min-quorum=2")
        becomes_well(first)
        first.cli("operator", "autopilot", "set-config", "-min-quorum=0")
        assert "servers" in not_well(first)
        fleet.start()
        becomes_well(first)

        fleet.leader().kill()
        fleet.leader()
        fleet.start()
        becomes_well(*fleet.servers)
        assert "trouble begins" not in fleet.output, "a start, a leave and an election are no troubles"


def test_old_views_of_another_datacenter_are_a_warning(tmp_path: Path) -> None:
    local = Fleet(tmp_path, AGENTS, block=BLOCK + 4, servers=1)
    far = Fleet(tmp_path, ROLES_APART, block=BLOCK + 5, servers=1, datacenter="dc2")
    (here,), (there,) = local.servers, far.servers
    with local.running(), far.running():
        here.cli("join", "-wan", f"{there.address}:{far.ports.serf_wan}")
        eventually(lambda: here.dns.addresses("consul.service.dc2.consul") == [there.address], BACK_S)
        becomes_well(here, there)
        there.running["catalog"].send(signal.SIGSTOP)
        says(here, "sync", "warning", "The datacenter is dc2", since=time.monotonic())
        there.running["catalog"].send(signal.SIGCONT)
        becomes_well(here, there)


def test_a_process_that_has_lost_its_network_is_noticed(tmp_path: Path) -> None:
    """As when the container of gossip is replaced, and that of consensus keeps the old network."""
    if reason := reason_against():
        pytest.skip(reason)
    with Lan(["old"]).running() as lan:
        host = lan.hosts["old"]
        fleet = Fleet(tmp_path, ROLES_APART, block=BLOCK + 3, servers=1)
        (server,) = fleet.servers
        server.commands["consensus"] = [word.replace(f"-bind={server.bound}", "-bind=0.0.0.0") for word in server.commands["consensus"]]
        usual, server.program = server.program, host.program()
        server.start_one("consensus")
        server.program = usual
        try:
            for role in server.commands.keys() - {"consensus"}:
                server.start_one(role)
            becomes_well(server)
            began = time.monotonic()
            for interface in ("eth0", "eth1"):
                subprocess.run(["ip", "-n", host.namespace, "address", "flush", "dev", interface], check=True, timeout=60)
            says(server, "network", "critical", "has lost its network", str(server.ports.server), since=began)
        finally:
            fleet.stop()
