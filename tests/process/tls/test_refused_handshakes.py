"""A gRPC port logs why it has refused a TLS handshake. The reasons come from the installed gRPC, so the handshakes are real."""

import re
import socket
import sys
from contextlib import contextmanager
from dataclasses import replace

import grpc
import pytest

from tests.support.waiting import eventually

from ..harness.deployment import dev_agent
from ..harness.program import this_rostra
from .clients import is_let_in, shown_by

pytestmark = [pytest.mark.ci, pytest.mark.process, pytest.mark.skipif(sys.platform != "linux", reason="needs glibc")]


@contextmanager
def agent_with_tls(directory, pki, *flags, **variables):
    agent = dev_agent(directory, pki.block("grpc", more="verify_incoming = true"), *flags)
    agent.program = replace(this_rostra(), environment=variables)
    try:
        agent.start()
        yield agent, f"127.0.0.1:{agent.ports.grpc}"
    finally:
        agent.stop()


def test_each_reason_is_logged_once_with_the_port_and_the_peer(pki, stranger, tmp_path):
    with agent_with_tls(tmp_path, pki, "-enable-script-checks") as (agent, address):
        socket.create_connection(("127.0.0.1", agent.ports.grpc)).close()
        assert is_let_in(address, shown_by(pki))
        for credentials in (None, None, grpc.ssl_channel_credentials(pki.ca_file.read_bytes()), shown_by(stranger, ca=pki)):
            assert not is_let_in(address, credentials)
        agent.only.wait_for_line("certificate is not trusted", 30)
        assert re.findall(r"refused a gRPC connection:? +(.*)", agent.output) == [
            f'port={agent.ports.grpc} peer=127.0.0.1 reason="{reason}"'
            for reason in (
                "the client does not use TLS",
                "the client sent no certificate",
                "the client's certificate is not trusted: unable to get local issuer certificate",
            )
        ]

        check = {"Name": "env", "Args": ["sh", "-c", "echo variables: ${GRPC_TRACE-no} ${GRPC_VERBOSITY-no} >&2"], "Interval": "1s"}
        agent.api.put("/v1/agent/check/register", check).raise_for_status()
        output = eventually(lambda: agent.api.get("/v1/agent/checks").json()["env"]["Output"], 30)
        assert output == "variables: no no\n"
    assert "handshaker.cc" not in agent.output


def test_an_operator_can_read_the_log_of_grpc_instead(pki, tmp_path):
    with agent_with_tls(tmp_path, pki, GRPC_VERBOSITY="INFO") as (agent, address):
        assert not is_let_in(address, None)
        eventually(lambda: "WRONG_VERSION_NUMBER" in agent.output, 30)
