"""The limits for callers without a token delay nobody else."""

import signal
import socket
import ssl
import threading
from contextlib import ExitStack

import grpc
import pytest

from tests.support.http2 import window
from tests.support.ports import free_port
from tests.support.pressure import stretched
from tests.support.waiting import eventually

from ..cluster.acl_cluster import ACL, MANAGEMENT, put
from ..harness.deployment import HOST, durable_agent, six_processes

pytestmark = [pytest.mark.process, pytest.mark.ci]

CHECK = "/grpc.health.v1.Health/Check"


def status(channel, token, timeout_s):
    return channel.unary_unary(CHECK).future(b"", timeout=timeout_s, metadata=[("x-consul-token", token)]).code().name


@pytest.mark.parametrize("layout", [durable_agent, six_processes])
def test_a_valid_token_passes_stuck_calls_at_every_port_even_without_a_leader(tmp_path, layout):
    node = layout(tmp_path, ACL, '-hcl=limits { rpc_handshake_timeout = "1h" }')
    node.api.act_for(MANAGEMENT)
    role_port = free_port(HOST)
    node.commands["catalog" if "catalog" in node.commands else "agent"].append(f"-grpc-addr={HOST}:{role_port}")
    with ExitStack() as stack:
        stack.callback(node.kill)
        stack.callback(node.api.close)
        node.start()
        web = {"ServiceIdentities": [{"ServiceName": "web"}]}
        token, powerless = (put(node, "/v1/acl/token", body)["SecretID"] for body in (web, {}))
        put(node, "/v1/acl/token/00000000-0000-0000-0000-000000000002", web)
        stack.callback((ended := threading.Event()).set)
        for port in (node.ports.server, role_port, node.ports.grpc):
            channel = stack.enter_context(grpc.insecure_channel(f"{HOST}:{port}"))
            stuck = []
            for secret in ("", token):  # neither request ever arrives
                stuck.append(channel.stream_unary(CHECK).future(iter(ended.wait, True), metadata=[("x-consul-token", secret)]))
                eventually(lambda channel=channel: status(channel, "", 0.3) == "DEADLINE_EXCEEDED", 20, "the host's turn is taken")
            assert status(channel, token, stretched(10)) == "OK"
            assert {status(channel, each, 0.3) for each in ("anonymous", "invented", powerless)} == {"DEADLINE_EXCEEDED"}
            if "consensus" in node.running:
                node.running["consensus"].send(signal.SIGSTOP)


@pytest.mark.parametrize(("has_acl", "needs_certificate"), [(False, False), (True, False), (True, True)])
def test_only_a_port_for_strangers_has_the_small_window(tmp_path, has_acl, needs_certificate):
    flags = [ACL] if has_acl else []
    authority, stem = tmp_path / "work/consul-agent-ca.pem", tmp_path / "work/dc1-server-consul-0"
    if needs_certificate:
        flags.append(
            f'-hcl=tls {{ grpc {{ verify_incoming = true ca_file = "{authority}" cert_file = "{stem}.pem" key_file = "{stem}-key.pem" }} }}'
        )
    node = durable_agent(tmp_path, *flags)
    node.api.act_for(MANAGEMENT)
    with ExitStack() as stack:
        stack.callback(node.stop)
        for command in ("ca create", "cert create -server") if needs_certificate else ():
            node.program.run(tmp_path, "tls", *command.split()).check_returncode()
        node.start()
        connection = stack.enter_context(socket.create_connection((HOST, node.ports.grpc), stretched(20)))
        if needs_certificate:
            context = ssl.create_default_context(cafile=authority)
            context.load_cert_chain(f"{stem}.pem", f"{stem}-key.pem")
            context.set_alpn_protocols(["h2"])
            connection = stack.enter_context(context.wrap_socket(connection, server_hostname="localhost"))
        assert (window(connection) == 16 * 1024) == (has_acl and not needs_certificate)
