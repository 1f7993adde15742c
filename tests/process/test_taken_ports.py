"""A default port that another process uses: nothing claims that it is open, and it opens once it is free."""

import json
import socket
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

import dns.message
import dns.query
import grpc
import httpx
import pytest
from grpc_health.v1 import health_pb2, health_pb2_grpc

from tests.support.ports import free_port
from tests.support.waiting import eventually

from .harness.defaults import SOON_S
from .harness.deployment import ROLES
from .harness.http import PLAIN
from .harness.machines import DEFAULT_PORTS, Machine, Site

pytestmark = pytest.mark.process


@contextmanager
def default_node(directory: Path) -> Generator[tuple[Machine, str]]:
    """Yields a server with the default ports on an address of its own, and the URL of its readiness probe."""
    host = "127.84.{}.{}".format(*divmod(free_port(), 256))
    with Site(directory, ports=DEFAULT_PORTS) as site:
        site.flags = [f"-metrics-addr={host}:9090"]
        yield site.machine("n1", "-server", "-bootstrap", host=host), f"http://{host}:9090/health/ready"


def occupy(host: str, port: int, kind: socket.SocketKind) -> socket.socket:
    held = socket.socket(socket.AF_INET, kind)
    held.bind((host, port))
    if kind is socket.SOCK_STREAM:
        held.listen()
    return held


def probe(url: str) -> str:
    return httpx.get(url, **PLAIN).text.strip()


def assert_dns_answers(node: Machine) -> None:
    question = dns.message.make_query("consul.service.consul", "A")
    for ask in (dns.query.udp, dns.query.tcp):
        assert ask(question, node.host, port=8600, timeout=SOON_S).answer


@pytest.mark.ci
def test_all_default_ports_open_once_they_are_free(tmp_path: Path) -> None:
    with default_node(tmp_path) as (node, ready):
        with occupy(node.host, 8600, socket.SOCK_STREAM):
            with occupy(node.host, 8500, socket.SOCK_STREAM), occupy(node.host, 8502, socket.SOCK_STREAM):
                process = node.start().process
                assert "(HTTP: in use, HTTPS: -1, gRPC: in use, DNS: in use)" in process.wait_for_line("Client Addr", SOON_S)
                eventually(lambda: probe(ready) == "not ready: DNS port, HTTP port", SOON_S)
            process.wait_for_line(f"HTTP listening: address={node.host}:8500", SOON_S)
            eventually(lambda: probe(ready) == "not ready: DNS port", SOON_S)
            assert "running!" not in process.output
        process.wait_for_line("agent: rostra agent running!$", SOON_S)
        eventually(lambda: probe(ready) == "ready", SOON_S)
        node.serves()
        assert_dns_answers(node)
        with grpc.insecure_channel(node.grpc, options=[("grpc.enable_http_proxy", 0)]) as channel:
            assert health_pb2_grpc.HealthStub(channel).Check(health_pb2.HealthCheckRequest(), timeout=SOON_S).status == 1
        eventually(lambda: node.run("status").returncode == 0, SOON_S)
        node.stop()
        assert process.output.count("running!") == 1
        assert process.output.index(f"DNS listening: address={node.host}:8600") < process.output.index("running!")


@pytest.mark.parametrize("roles", [("agent",), ROLES], ids=["agent", "six processes"])
def test_no_instance_is_in_dns_while_its_port_is_taken(tmp_path: Path, roles: tuple[str, ...]) -> None:
    with default_node(tmp_path) as (node, ready):
        with occupy(node.host, 8600, socket.SOCK_DGRAM):
            # A separate DNS process runs without its port only if it has another listener.
            node.start(*node.flags, f'-hcl=addresses {{ dns = "{node.host} unix://{tmp_path}/dns" }}', roles=roles)
            eventually(lambda: json.loads(node.run("explain", "-format=json", "consul").stdout)["total"] == 1, SOON_S)
            eventually(lambda: node.run("explain", "consul").returncode == 2, SOON_S)
            assert "the agent's DNS port is in use by another process" in node.run("explain", "consul").stdout
            assert node.run("explain", "n1.node.consul").returncode == 2
            eventually(lambda: probe(ready) == "not ready: DNS port", SOON_S)
        eventually(lambda: node.run("explain", "consul").returncode == 0, SOON_S)
        assert_dns_answers(node)
        eventually(lambda: probe(ready) == "ready", SOON_S)


@pytest.mark.ci
@pytest.mark.parametrize("is_first_taken", [False, True])
def test_dns_on_one_of_two_addresses_is_enough_for_all_but_status(tmp_path: Path, is_first_taken: bool) -> None:
    with default_node(tmp_path) as (node, ready):
        other = node.host.replace("127.84.", "127.85.")
        addresses = f"{other} {node.host}" if is_first_taken else f"{node.host} {other}"
        with occupy(other, 8600, socket.SOCK_DGRAM):
            node.start(*node.flags, f'-hcl=addresses {{ dns = "{addresses}" }}')
            eventually(lambda: probe(ready) == "ready", SOON_S)
            eventually(lambda: node.run("explain", "consul").returncode == 0, SOON_S)
            assert_dns_answers(node)
            status = node.run("status")
            assert (status.returncode, f"{other}:8600" in status.stdout) == (2, True), status
