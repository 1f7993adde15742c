"""IPv6 beside IPv4, on hosts that have both."""

import contextlib
import json
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import pytest

from tests.support.waiting import eventually

from .harness.defaults import STABLE_LEADER
from .harness.lan import Host, Lan, reason_against
from .harness.running import Running

LIMIT_S: Final = 30.0
PROBE: Final = """
import json, socket, sys
def answers(host, port):
    with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
        return probe.connect_ex((host, port)) == 0
print(json.dumps([port for port in (8300, 8301, 8302, 8303, 8500, 8502, 8600) if answers(sys.argv[1], port)]))
"""
FOR_AGENTS, FOR_CLIENTS = [8300, 8301, 8302, 8303], [8500, 8502, 8600]


class Machine:
    def __init__(self, host: Host, ipv6: str, directory: Path, stack: contextlib.ExitStack) -> None:
        self.host, self.ipv6, self.directory, self._stack = host, ipv6, directory, stack
        self.run("ip", "address", "add", f"{ipv6}/64", "dev", "eth0", "nodad")

    def run(self, *command: str) -> str:
        inside = ["ip", "netns", "exec", self.host.namespace, *command]
        return subprocess.run(inside, capture_output=True, text=True, timeout=120, check=False).stdout

    def start(self, *flags: str) -> Running:
        running = Running(
            self.host.program(), self.directory, ["agent", f"-node={self.host.name}", f"-data-dir={self.directory}/data", *flags]
        )
        self._stack.callback(running.kill)
        return running

    def open_ports(self, address: str) -> Any:
        return json.loads(self.run(sys.executable, "-Ic", PROBE, address))

    def curl(self, url: str, *options: str) -> str:
        return self.run("curl", "-s", "--noproxy", "*", *options, url)

    def dig(self, server: str, *question: str) -> list[str]:
        return sorted(self.run("dig", "+short", f"@{server}", "-p", "8600", *question).split())


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[list[Machine]]:
    if reason := reason_against():
        pytest.skip(reason)
    if not Path("/proc/net/if_inet6").exists() or not all(map(shutil.which, ("curl", "dig"))):
        pytest.skip("needs IPv6, curl and dig")
    with Lan(["one", "two"]).running() as lan, contextlib.ExitStack() as stack:
        yield [Machine(host, f"fd00:6::{number}", tmp_path / name, stack) for number, (name, host) in enumerate(lan.hosts.items(), 1)]


def test_nodes_have_and_listen_on_the_addresses_of_both_versions(machines: list[Machine]) -> None:
    one, two = machines
    both = f'-hcl=advertise_addr_ipv4 = "{one.host.address}" advertise_addr_ipv6 = "{one.ipv6}" dns_config {{ workers = 2 }}'
    server = one.start("-server", "-init", "-client=0.0.0.0", both, STABLE_LEADER)
    server.wait_for_line("cluster created: load the management token", LIMIT_S)
    (secret,) = re.findall(r"CONSUL_HTTP_TOKEN=(\S+)", next(one.directory.rglob("admin.env")).read_text())
    api, token = f"http://[{one.ipv6}]:8500/v1", f"-HX-Consul-Token: {secret}"
    eventually(lambda: "lan_ipv6" in two.curl(f"{api}/catalog/node/one", token), LIMIT_S, "the server has registered its addresses")
    tagged = json.loads(two.curl(f"{api}/catalog/node/one", token))["Node"]["TaggedAddresses"]
    assert [tagged[tag] for tag in ("lan_ipv4", "lan_ipv6", "wan_ipv4", "wan_ipv6")] == [one.host.address, one.ipv6] * 2
    for address in (one.host.address, one.ipv6):
        eventually(lambda address=address: two.open_ports(address) == FOR_AGENTS + FOR_CLIENTS, LIMIT_S, f"all ports at {address}")
    for name, transport in (("one.node.consul", "+notcp"), ("consul.service.consul", "+tcp")):
        eventually(lambda: two.dig(one.ipv6, transport, name, "A", name, "AAAA") == [one.host.address, one.ipv6], LIMIT_S, name)  # noqa: B023

    invitation = one.host.program().run(one.directory, "invite", env={"CONSUL_HTTP_TOKEN": secret}).stdout.strip()
    two.start(f"-invite={invitation}", f"-advertise={two.ipv6}")
    eventually(lambda: two.dig(one.ipv6, "two.node.consul", "AAAA") == [two.ipv6], LIMIT_S, "the client is in the catalog")
    assert one.open_ports(two.ipv6) == one.open_ports(two.host.address) == [8301]
    assert two.run("ss", "-Huln", "sport = 8301").split()[3] == "*:8301"


def test_ipv6_is_no_way_around_the_configuration(machines: list[Machine]) -> None:
    one, two = machines
    writers = f"-allow-write-http-from={two.host.address}/32"
    one.start("-dev", "-bind=0.0.0.0", f"-advertise={one.host.address}", "-client=0.0.0.0", writers)
    two.start("-dev", "-client=0.0.0.0 ::1")

    def write(host: str) -> str:
        return two.curl(f"http://{host}:8500/v1/kv/a", "-XPUT", "-o/dev/null", "-w%{http_code}")

    eventually(lambda: write(one.host.address) == "200", LIMIT_S, "an IPv4 client is judged by its IPv4 address")
    assert write(f"[{one.ipv6}]") == "403"
    eventually(lambda: two.open_ports(one.ipv6) == FOR_CLIENTS, LIMIT_S, "only the doors for clients are open")
    eventually(lambda: two.open_ports("::1") == one.open_ports(two.host.address) == FOR_CLIENTS, LIMIT_S, "the listed addresses are open")
    assert one.open_ports(two.ipv6) == []
