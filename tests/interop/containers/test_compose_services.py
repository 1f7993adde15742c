"""``compose-services.yaml`` on Docker's engine."""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from . import image
from .agentless import check_agentless_application
from .compose import addresses, agents, curl, with_image
from .discovery import ROSTRA, wait_for
from .docker import DockerMachine
from .podman import COMPOSE, Machine, machines_of

pytestmark = [
    pytest.mark.skipif(not shutil.which("nginx"), reason="needs tests/support/install-peers"),
    pytest.mark.timeout(900),
]

FILE = image.DOCKER / "compose-services.yaml"
GRPC_CHECK = "import grpc; grpc.insecure_channel('127.0.0.1:8502').unary_unary('/grpc.health.v1.Health/Check')(b'', timeout=20)"


def import_balancer_images(machine: Machine) -> None:
    """Debian's HAProxy and nginx, on BusyBox, stand in for the official images."""
    peers = Path(shutil.which("nginx") or "").parents[1]
    programs = [peers / "sbin/haproxy", peers / "sbin/nginx", peers / "lib/nginx/modules/ngx_stream_module.so"]
    linked = subprocess.check_output(["ldd", *programs], env={"LD_LIBRARY_PATH": str(next(peers.glob("lib/*-linux-gnu")))}, text=True)
    root = machine.directory / "balancers"
    files = {file: root / file.removeprefix(str(peers)).lstrip("/") for file in re.findall(r"/[^\s:]+", linked)}
    # The container has no ld.so.cache, so it finds libraries only in the default directories.
    files |= {file: root / "lib" / name for name, file in re.findall(r"(\S+) => (/\S+)", linked)}
    for file, target in files.items():
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, target)
    (root / "bin").mkdir()
    (root / "bin/haproxy").symlink_to("/sbin/haproxy")
    (root / "bin/nginx").write_text('#!/bin/sh\nexec /sbin/nginx -g "load_module /lib/nginx/modules/ngx_stream_module.so;" "$@"\n')
    (root / "bin/nginx").chmod(0o755)
    container = machine.engine("create", machine.busybox(), "true")
    machine.engine("cp", f"{root}/.", f"{container}:/")
    for name in ("balancer", "dns-balancer"):
        machine.engine("commit", container, yaml.safe_load(FILE.read_text())["services"][name]["image"])


class Cluster:
    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self.up()
        self.token = machine.compose(FILE, "run", "--rm", "-T", "init", "cat /secrets/admin/admin.env").partition("=")[2]
        self.keys: list[str] = []

    def up(self, *options: str) -> None:
        self.machine.run(COMPOSE, "--file", FILE, "up", "--detach", *options, limit_s=300)

    def get(self, path: str) -> str:
        return curl(self.machine, path, "--fail", token=self.token)

    def wait_until_serving(self, key: str, *, gateways: int) -> None:
        """Checks each protocol through the load balancers, and that all earlier writes are present."""
        machine = self.machine

        def used() -> set[str]:
            return {json.loads(self.get("/v1/agent/self"))["Config"]["NodeName"] for _ in range(2 * gateways)}

        def lookups() -> set[str]:
            return {machine.run("dig", "@127.0.0.1", "-p8600", "+short", mode, "server-1.node.consul") for mode in ("+tcp", "+notcp") * 3}

        wait_for("a write succeeds", lambda: curl(machine, f"/v1/kv/{key}", "-XPUT", "-d1", token=self.token) == "true")
        self.keys.append(key)
        wait_for("no write is lost", lambda: json.loads(self.get("/v1/kv/?keys")) == sorted(self.keys))
        wait_for("each gateway gets requests", lambda: len(used()) == gateways)
        wait_for("DNS responds", lambda: lookups() == {addresses(machine)["gossip-1"]})
        wait_for("gRPC responds", lambda: machine.run(sys.executable, "-c", GRPC_CHECK) == "")

    def wait_until_healthy(self) -> None:
        wait_for("rostra status passes", lambda: self.machine.run(ROSTRA, "status", variables={"CONSUL_HTTP_TOKEN": self.token}))


def operate(machine: Machine) -> None:
    cluster = Cluster(machine)
    cluster.wait_until_serving("started", gateways=2)
    cluster.wait_until_healthy()
    assert curl(machine, "/v1/kv/a", "-XPUT", "-d1").startswith("Permission denied")
    assert "<title>" in cluster.get("/ui/")
    assert {each["RestartCount"] for each in agents(machine)} == {0}
    check_agentless_application(machine, "rostra-services_default", "balancer:8500", cluster.token)

    leader = json.loads(cluster.get("/v1/status/leader")).partition(":")[0]
    number = next(name[-1] for name, address in addresses(machine).items() if address == leader)
    victims = [machine.compose(FILE, "ps", "--quiet", name).split()[0] for name in (f"consensus-{number}", "gateway", "dns")]
    machine.engine("kill", *victims)
    cluster.wait_until_serving("killed", gateways=1)

    for count in (3, 1):
        cluster.up(f"--scale=gateway={count}", f"--scale=dns={count}")
        cluster.wait_until_serving(f"scaled-{count}", gateways=count)

    machine.compose(FILE, "down")
    cluster.up()  # the containers get their addresses in another order
    cluster.wait_until_serving("recreated", gateways=2)
    cluster.wait_until_healthy()


@with_image
def test_the_cluster_survives_killed_containers_scaling_and_recreation() -> None:
    with machines_of(DockerMachine) as [machine]:
        machine.engine("load", "--input", image.archive())
        import_balancer_images(machine)
        try:
            operate(machine)
        except AssertionError as error:
            error.add_note(machine.compose(FILE, "logs", "--tail=12"))
            raise
