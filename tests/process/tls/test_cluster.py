"""A cluster whose servers show each other certificates: who is in, who is not, and what an operator reads of it."""

import signal
from datetime import timedelta
from pathlib import Path

import grpc
import pytest

from tests.support.ports import Ports
from tests.support.waiting import eventually

from ..harness.machines import Site, servers_in
from ..harness.program import Program
from .clients import agent, is_let_in, shown_by, started
from .pki import Pki

pytestmark = pytest.mark.process


def test_three_servers_with_mutual_tls_form_a_cluster_that_keeps_writes(three: Site) -> None:
    three.wait_for_voters(3)
    follower = next(server for server in three.machines if f"{server.host}:{server.ports.server}" != server.leader())
    follower.api.register("written-over-tls", "10.0.0.1")
    for server in three.machines:
        assert server.api.get("/v1/catalog/node/written-over-tls").json()["Node"]["Address"] == "10.0.0.1"
        assert "TLS-Outgoing: true, TLS-Incoming: true" in server.process.output


def test_the_server_port_takes_clients_of_our_authority_and_nobody_else(three: Site, pki: Pki, stranger: Pki) -> None:
    address = f"{three.machines[0].host}:{three.machines[0].ports.server}"
    assert is_let_in(address, shown_by(pki))
    assert not is_let_in(address, None), "plaintext"
    assert not is_let_in(address, grpc.ssl_channel_credentials(pki.ca_file.read_bytes())), "no certificate"
    assert not is_let_in(address, shown_by(stranger, ca=pki)), "a certificate of another authority"
    three.wait_for_voters(3)


def test_a_client_agent_with_a_certificate_lives_on_the_servers(three: Site, pki: Pki, tmp_path: Path) -> None:
    with started(agent(tmp_path, three, "-node=c1", pki.block("internal_rpc", "client", "verify_server_hostname = true"))) as client:
        eventually(lambda: "consul" in client.api.get("/v1/catalog/services").json(), 20.0, "the client reads from the servers")
        eventually(lambda: "c1" in {each["Node"] for each in client.api.get("/v1/catalog/nodes").json()}, 20.0, "and is in the catalog")


def test_a_client_agent_without_a_certificate_says_why_it_knows_nothing(three: Site, tmp_path: Path) -> None:
    with started(agent(tmp_path, three, "-node=c2")) as client:
        line = client.process.wait_for_line("failed to establish a TLS connection", 20.0)
        assert "the peer uses TLS, but this agent has no certificate (tls.internal_rpc)" in line
        response = client.api.get("/v1/catalog/nodes", within_s=20.0)
        assert response.status_code == 500
        assert response.text.startswith("rpc error getting client: no catalog answers this agent: ")
        assert "cannot be reached: the peer uses TLS, but this agent has no certificate" in response.text


@pytest.mark.parametrize("stray_proposes", [True, False], ids=["proposing", "waiting"])
@pytest.mark.parametrize("kind", ["without a certificate", "of another authority"])
def test_a_stray_server_is_not_taken_into_a_new_cluster_and_somebody_says_why(
    kind: str, stray_proposes: bool, pki: Pki, stranger: Pki, tmp_path: Path
) -> None:
    servers = servers_in(tmp_path, 2, [], first_host=151)
    good, stray = servers.machines
    good.flags += [pki.block("internal_rpc"), f"-node-id={'0' if not stray_proposes else 'f'}0000000-0000-4000-8000-000000000001"]
    stray.flags += [f"-node-id={'0' if stray_proposes else 'f'}0000000-0000-4000-8000-000000000001"]
    if kind == "of another authority":
        stray.flags.append(stranger.block("internal_rpc"))
    asks = stray if stray_proposes else good
    reason = {
        ("without a certificate", True): "the peer uses TLS, but this agent has no certificate",
        ("without a certificate", False): "the peer does not use TLS",
        ("of another authority", True): "the peer's certificate is not signed by a CA that this agent trusts",
        ("of another authority", False): "the peer's certificate is not signed by a CA that this agent trusts",
    }[kind, stray_proposes]
    try:
        for server in servers.machines:
            server.start()
        line = asks.process.wait_for_line("failed to establish a TLS connection", 20.0)
        assert reason in line
        assert (stray if asks is good else good).host in line
        asks.process.wait_for_line("bootstrap is waiting: ", 5.0)
        assert [server.leader() for server in servers.machines] == ["", ""]
    finally:
        servers.stop()


@pytest.mark.parametrize(
    ("kind", "reason"),
    [("without a certificate", "the peer does not use TLS"), ("of another authority", "not signed by a CA that this agent trusts")],
)
def test_a_stray_server_is_not_taken_into_a_running_cluster(kind: str, reason: str, three: Site, stranger: Pki, tmp_path: Path) -> None:
    site = Site(tmp_path, "-retry-interval=1s", "-serf-wan-port=-1", ports=three.ports)
    stray = site.machine("stray", "-server", f"-retry-join={three.machines[0].lan}", host="127.0.0.148")
    if kind == "of another authority":
        stray.flags.append(stranger.block("internal_rpc"))
    leader = three.wait_for_leader().process
    said = len(leader.lines)
    with started(stray):
        eventually(
            lambda: any("failed to establish a TLS connection" in line and reason in line for line in leader.lines[said:]),
            20.0,
            "the reason",
        )
        three.wait_for_voters(3)
        assert stray.leader() == ""


def test_certificates_are_renewed_one_server_after_the_other_without_losing_the_leader(pki: Pki, tmp_path: Path) -> None:
    flags = [pki.block("internal_rpc", more="verify_server_hostname = true")]
    pki.age("internal_rpc", timedelta(days=10))
    servers = servers_in(tmp_path, 3, flags, first_host=161)

    def on_now() -> int:
        return servers.machines[0].api.get("/v1/console/now").json()["certificates"]["count"]

    def days_left() -> int:
        gauges = servers.machines[0].api.get("/v1/agent/metrics").json()["Gauges"]
        return round(next(each["Value"] for each in gauges if each["Name"] == "consul.agent.tls.cert.expiry") / 86_400)

    try:
        servers.start()
        leader = servers.machines[0].leader()
        servers.wait_for_voters(3)
        eventually(lambda: on_now() == 3, 20.0)
        assert days_left() == 10
        eventually(lambda: "certificate expires soon" in servers.machines[0].process.output, 20.0)
        pki.renew("internal_rpc")
        for server in servers.machines:
            server.process.send(signal.SIGHUP)
            assert "tls.internal_rpc" in server.process.wait_for_line("configuration reloaded", 5.0)
        eventually(lambda: on_now() == 0, 20.0)
        assert days_left() == 365
        for number, server in enumerate(servers.machines):
            server.api.register(f"after-reload-{number}", "10.0.0.1")
        assert {server.leader() for server in servers.machines} == {leader}
        assert not any("lost connection to peer" in server.process.output for server in servers.machines)
        # One that comes back shows the new certificate, to servers that started with the old.
        down = next(server for server in servers.machines if not leader.startswith(f"{server.host}:"))
        down.kill()
        down.start()
        servers.wait_for_leader()
        down.api.register("after-restart", "10.0.0.1")
    finally:
        servers.stop()


@pytest.mark.parametrize("flaw", ["missing", "another key"])
def test_a_bad_certificate_is_named_with_its_key_before_anything_starts(flaw: str, program: Program, pki: Pki, tmp_path: Path) -> None:
    certificate, key = pki.make()
    match flaw:
        case "missing":
            key.unlink()
        case "another key":
            key = pki.make()[1]
    block = f'-hcl=tls {{ defaults {{ ca_file = "{pki.ca_file}" cert_file = "{certificate}" key_file = "{key}" }} }}'
    done = program.run(tmp_path, "agent", "-dev", "-node=n", *Ports.free().flags(), block)
    assert done.returncode == 1
    lines = done.stderr.splitlines()
    assert [line.split(" ")[1] for line in lines] == ["tls.https.key_file", "tls.grpc.key_file", "tls.internal_rpc.key_file"]
    assert all(str(key) in line for line in lines)
    assert program.run(tmp_path, "validate", "--", "-dev", block).stderr.replace("rostra: ", "") == done.stderr.replace("rostra: ", "")
