"""TLS as files for Consul set it up: clients without a certificate, cipher suites, and checks with the agent's certificate."""

import contextlib
import socket
import ssl
import threading
from collections.abc import Generator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import grpc
import pytest

from rostra.v1 import consensus_pb2, consensus_pb2_grpc
from tests.support.ports import free_port
from tests.support.waiting import eventually
from tests.unit.agent.tls.pki import for_servers_only

from ..conftest import Start
from ..external.targets import register, shown
from ..harness.deployment import HOST
from ..harness.machines import Site, servers_in
from .clients import agent, started
from .pki import Pki

pytestmark = pytest.mark.process

SECRET = "7d0e2b2c-0000-4000-8000-00000000c0de"
ACL = f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{SECRET}" default = "{SECRET}" }} }}'
AES_128, AES_256, CHACHA = "ECDHE-ECDSA-AES128-GCM-SHA256", "ECDHE-ECDSA-AES256-GCM-SHA384", "ECDHE-ECDSA-CHACHA20-POLY1305"


def only_authority(pki: Pki) -> str:
    return f'-hcl=tls {{ defaults {{ ca_file = "{pki.ca_file}" verify_outgoing = true verify_server_hostname = true }} }}'


def test_servers_that_ask_for_no_certificates_serve_a_client_without_one_but_not_as_a_server(
    pki: Pki, stranger: Pki, tmp_path: Path
) -> None:
    flags = [pki.block(more="verify_incoming = false verify_server_hostname = true"), ACL]
    for_servers_only(pki.work / "defaults-server.pem", pki.work / "consul-agent-ca-key.pem")
    servers = servers_in(tmp_path / "servers", 2, flags, first_host=171)
    try:
        servers.start()
        with started(agent(tmp_path / "a", servers, "-node=a", only_authority(pki), ACL)) as client:
            eventually(lambda: client.api.put("/v1/kv/written", "1").status_code == 200, 30.0, "the client writes")
            assert "TLS-Outgoing: true, TLS-Incoming: false" in client.process.output
        with started(agent(tmp_path / "b", servers, "-node=b", only_authority(stranger), ACL)) as client:
            assert "not signed by a CA that this agent trusts" in client.process.wait_for_line("failed to establish a TLS connection", 20.0)
        address = f"{servers.machines[0].host}:{servers.machines[0].ports.server}"
        trust, name = grpc.ssl_channel_credentials(pki.ca_file.read_bytes()), [("grpc.ssl_target_name_override", "server.dc1.consul")]
        with grpc.secure_channel(address, trust, name) as channel, pytest.raises(grpc.RpcError) as refusal:
            consensus_pb2_grpc.ConsensusServiceStub(channel).GetConfiguration(consensus_pb2.GetConfigurationRequest(), timeout=30.0)
        assert refusal.value.code() is grpc.StatusCode.PERMISSION_DENIED
    finally:
        servers.stop()


def test_a_client_without_a_certificate_says_what_to_write_if_servers_ask_for_one(three: Site, pki: Pki, tmp_path: Path) -> None:
    with started(agent(tmp_path, three, "-node=c", only_authority(pki))) as client:
        assert "verify_incoming = false on the peer" in client.process.wait_for_line("failed to establish a TLS connection", 20.0)


def accepted(port: int) -> set[str]:
    """The versions and suites with which a handshake succeeds."""
    found = set()
    for suite in (AES_128, AES_256, CHACHA, "TLSv1.3"):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        context.set_alpn_protocols(["h2", "http/1.1", "dot"])
        if suite != "TLSv1.3":
            context.maximum_version = ssl.TLSVersion.TLSv1_2
            context.set_ciphers(suite)
        with socket.create_connection((HOST, port), 30.0) as plain, contextlib.suppress(OSError), context.wrap_socket(plain):
            found.add(suite)
    return found


@pytest.mark.parametrize(
    ("setting", "expected"),
    [
        ('tls_cipher_suites = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"', {AES_256, "TLSv1.3"}),
        ('tls_min_version = "TLSv1_3"', {"TLSv1.3"}),
    ],
    ids=["suites", "version"],
)
def test_every_port_accepts_only_the_configured_suites_and_versions(setting: str, expected: set[str], start_dev: Start, pki: Pki) -> None:
    https, dns = free_port(), free_port()
    node = start_dev(pki.block(more=f"verify_incoming = false {setting}"), f"-https-port={https}", f"-dns-tls-port={dns}")
    assert [accepted(port) for port in (https, dns, node.ports.grpc, node.ports.server)] == [expected] * 4


@contextlib.contextmanager
def service_for_agents(pki: Pki) -> Generator[int]:
    """The port of an HTTPS service that demands a certificate. It answers with the serial number of the client's."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.end_headers()
            self.wfile.write(self.connection.getpeercert()["serialNumber"].encode())

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*pki.make("server", "-additional-dnsname=web.example"))
    context.load_verify_locations(pki.ca_file)
    context.verify_mode = ssl.CERT_REQUIRED
    with HTTPServer(("127.0.0.179", 0), Handler) as server:  # an address that is not in its certificate
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()


def test_checks_show_the_certificate_of_the_agent_and_follow_a_reload(start_dev: Start, pki: Pki) -> None:
    with service_for_agents(pki) as port:
        check = f'http = "https://127.0.0.179:{port}/" interval = "1s"'
        node = start_dev(
            pki.block("internal_rpc"),
            '-hcl=enable_agent_tls_for_checks = true server_name = "web.example" check_update_interval = "0s"',
            f'-hcl=check {{ id = "right" name = "a" {check} }} check {{ id = "wrong" name = "b" {check} tls_server_name = "db.example" }}',
        )

        def state(check_id: str, field: str) -> str:
            return str(node.api.get("/v1/agent/checks").json()[check_id][field])

        eventually(lambda: state("right", "Status") == "passing", 20.0)
        eventually(lambda: "db.example" in state("wrong", "Output"), 20.0)
        assert state("wrong", "Status") == "critical"
        before = state("right", "Output")
        pki.renew("internal_rpc")
        node.cli("reload")
        eventually(lambda: state("right", "Output") != before and state("right", "Status") == "passing", 20.0)


def test_checks_of_external_nodes_never_show_the_certificate_of_the_agent(start_dev: Start, pki: Pki) -> None:
    with service_for_agents(pki) as port:
        url = f"https://127.0.0.179:{port}/"
        node = start_dev(
            pki.block("internal_rpc"),
            '-hcl=enable_agent_tls_for_checks = true external_checks { enabled = true allow = ["127.0.0.179/32"] }',
            f'-hcl=check {{ name = "own" http = "{url}" interval = "1s" tls_skip_verify = true }}',
        )
        register(node.api, "external", "warning", HTTP=url, TLSSkipVerify=True)
        eventually(lambda: node.api.get("/v1/agent/checks").json()["own"]["Status"] == "passing", 20.0)
        eventually(lambda: shown(node.api, "external")["state"] != "warning", 20.0)
        assert shown(node.api, "external")["state"] == "critical"
