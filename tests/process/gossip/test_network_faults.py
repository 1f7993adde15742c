"""Faults of a machine's network that gossip survives: each is reported, and ends with its cause."""

import shutil
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from ..harness.defaults import STABLE_LEADER
from ..harness.lan import Host, Lan, reason_against
from ..harness.running import Running
from .pools import QUICK

pytestmark = pytest.mark.process


def on(host: Host, *command: str) -> None:
    subprocess.run(["ip", "netns", "exec", host.namespace, *command], check=True, timeout=60)


def test_blocked_udp_a_lost_address_and_another_source_address_are_reported(tmp_path: Path) -> None:
    if reason := reason_against() or ("" if shutil.which("nft") else "needs nft"):
        pytest.skip(reason)
    with Lan(["server", "client"]).running() as lan, ExitStack() as stack:

        def start(name: str, *flags: str) -> Running:
            directory = tmp_path / name
            running = Running(
                lan.hosts[name].program(),
                directory,
                ["agent", f"-node={name}", f"-data-dir={directory}/data", STABLE_LEADER, *QUICK, *flags],
            )
            stack.callback(running.kill)
            return running

        host, seed = lan.hosts["client"], lan.hosts["server"].address
        second = f"{host.address}0"
        on(host, "ip", "address", "add", f"{second}/24", "dev", "eth0")
        behind_nat = "-advertise-wan=192.0.2.1"
        server = start("server", "-server", "-bootstrap", f"-bind={seed}", behind_nat)
        client = start("client", f"-bind={second}", f"-retry-join={seed}")
        client.wait_for_line(f"do not come from the bind address.* from={host.address} bind={second}", 30)

        on(host, "nft", "add table ip test; add chain ip test in { type filter hook input priority 0; udp dport 8301 drop; }")
        client.wait_for_line("trouble begins: kind=udp_blocked", 30)
        server.wait_for_line("is reachable over TCP, but not over UDP.* member=client", 30)
        on(host, "nft", "delete table ip test")
        client.wait_for_line("trouble ends: kind=udp_blocked", 30)

        on(host, "ip", "address", "del", f"{second}/24", "dev", "eth0")
        client.wait_for_line(f"trouble begins: kind=address_lost.* advertises {second}", 30)
        on(host, "ip", "address", "add", f"{second}/24", "dev", "eth0")
        client.wait_for_line("trouble ends: kind=address_lost", 30)
        assert "address_lost" not in server.output
        assert "bind address" not in server.output
