"""Checks and connections between roles resolve names as the operating system does. Each test has its own network and files in /etc."""

import signal
import socket
import subprocess
from functools import partial

import pytest

from tests.interop.stack.isolation import in_namespaces, own_directory
from tests.process.harness.machines import Site
from tests.process.harness.program import this_rostra
from tests.process.harness.running import Running
from tests.support.waiting import eventually

pytestmark = pytest.mark.process
isolated = partial(in_namespaces, prepare=lambda: None)

LIMIT_S = 60
HOSTS = """
127.0.0.1 localhost
127.0.0.11 prod-1 consul
127.0.0.12 test-1 consul
127.0.0.13 dead-1 consul
127.0.0.12 dns
::1 both
127.0.0.11 both
"""


def replace_in_etc(name, text):
    (own_directory() / name).write_text(text)
    subprocess.run(["mount", "--bind", own_directory() / name, f"/etc/{name}"], check=True)


@pytest.mark.ci
@isolated
def test_a_grpc_check_probes_the_host_that_it_names():
    replace_in_etc("hosts", HOSTS)
    with Site(own_directory()) as site:
        agent = site.agent("a", "-dev", '-hcl=addresses { grpc = "127.0.0.1 127.0.0.11 127.0.0.12" }')
        expected = {"dead-1": "critical", "test-1": "passing", "dns": "passing", "both": "passing", "[::]": "passing", "": "passing"}
        for host in expected:
            check = {"Name": f"to {host}", "GRPC": f"{host}:{site.ports.grpc}", "Interval": "1s"}
            agent.api.put("/v1/agent/check/register", check).raise_for_status()

        def compare():
            checks = agent.api.get("/v1/agent/checks").json()
            assert {name.removeprefix("to "): each["Status"] for name, each in checks.items() if each["Output"]} == expected
            return True

        eventually(compare, LIMIT_S)


@pytest.mark.parametrize("name", ["test-1", "dns"])
@isolated
def test_a_gateway_connects_to_the_catalog_that_it_names(name):
    replace_in_etc("hosts", HOSTS)
    with Site(own_directory()) as site:
        for node, host in (("prod", "127.0.0.11"), ("test", "127.0.0.12")):
            site.agent(node, "-dev", f"-grpc-addr={host}:8513", host=host)
        gateway = site.machine("gateway")
        flags = [f"-catalog={name}:8513", f"-client={gateway.host}", *site.ports.flags("http", "grpc")]
        gateway.processes.append(Running(this_rostra(), site.directory, ["gateway", *flags]))
        nodes = eventually(lambda: gateway.api.get("/v1/catalog/nodes").json(), LIMIT_S)
        assert [each["Node"] for each in nodes] == ["test"]


@pytest.mark.parametrize(
    "command",
    [
        ["gateway", "-catalog=slow.test:8513"],
        ["dns", "-servers=slow.test"],
        ["agent", "-dev", "-retry-join=slow.test"],
        ["agent", "-dev", '-hcl=check { name = "c" grpc = "slow.test:1" interval = "1s" }'],
    ],
    ids=["role", "replica", "join", "check"],
)
@isolated
def test_a_lookup_without_a_response_delays_no_shutdown(command):
    replace_in_etc("resolv.conf", "nameserver 127.0.0.1\noptions timeout:30 attempts:5\n")
    with socket.socket(type=socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.0.1", 53))
        silent.settimeout(LIMIT_S)
        process = Running(this_rostra(), own_directory(), command)
        try:
            while b"slow" not in silent.recv(512):
                pass
            process.send(signal.SIGTERM)
            assert process.wait(15) == 0
        finally:
            process.kill()
