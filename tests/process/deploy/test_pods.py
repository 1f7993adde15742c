"""The pods of the chart, started as Kubernetes would start them."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from tests.interop.kubernetes.chart import SERVERS, pods_in, rendered, started
from tests.support.waiting import eventually

from ..harness.program import this_rostra
from ..harness.running import Running
from .pods import TOOLS, Network, start_pod

pytestmark = pytest.mark.process

START_LIMIT_S = 60.0


@pytest.fixture
def network() -> Iterator[Network]:
    if os.geteuid() != 0 or any(shutil.which(tool) is None for tool in TOOLS):
        pytest.skip(f"needs root and {', '.join(TOOLS)}")
    if subprocess.run(["unshare", "--net", "--mount", "true"], capture_output=True, check=False).returncode != 0:
        pytest.skip("namespaces of our own are not allowed here")
    made = Network()
    yield made
    made.close()


def test_the_pods_form_a_closed_cluster(tmp_path: Path, network: Network) -> None:
    objects, command, hosts = rendered(), this_rostra(), tmp_path / "hosts"
    assert command.run(tmp_path, "init", "-servers", SERVERS, str(tmp_path / "secrets")).returncode == 0
    files = {file.name: file.read_text() for file in (tmp_path / "secrets").iterdir()}
    secrets = {"rostra-servers": files, "rostra-clients": files}
    (token,) = re.findall(r"CONSUL_HTTP_TOKEN=\W?([\w-]+)", files["admin.env"])
    replicas = objects["StatefulSet/rostra-server"]["spec"]["replicas"]
    servers = {f"rostra-server-{number}": f"127.0.50.{number + 1}" for number in range(replicas)}
    hosts.write_text("".join(f"{address} {SERVERS}\n" for address in servers.values()))
    running: list[Running] = []

    def start(component: str, name: str, address: str) -> None:
        pod = pods_in(objects)[component]
        prepare = partial(started, objects, pod, secrets=secrets, name=name, address=address)
        running.extend(start_pod(tmp_path / name, pod, prepare, network, address, hosts))

    def ask(address: str, path: str, *flags: str, token: str = token) -> str:
        if not all(process.is_running for process in running):
            raise RuntimeError("an agent ended")
        curl = ["curl", "-s", "--noproxy", "*", "-m", "10", "-H", f"X-Consul-Token: {token}", *flags, f"http://{address}:8500/v1/{path}"]
        return subprocess.run([*network.prefix, *curl], capture_output=True, text=True, check=False).stdout

    def wait_for(address: str, path: str, pattern: str, *flags: str) -> None:
        eventually(lambda: re.search(pattern, ask(address, path, *flags)), START_LIMIT_S, f"{address} answers {path} with {pattern}")

    try:
        for name, address in servers.items():
            start("server", name, address)
        start("client", "machine", "127.0.52.1")
        wait_for("127.0.52.1", "kv/motto", "^true", "-XPUT", "-dhello")
        assert "Permission denied" in ask("127.0.52.1", "kv/motto", "-XPUT", "-dopen", token="")
        assert "denied by ACLs" in ask("127.0.52.1", "operator/keyring", token="")
        wait_for("127.0.50.1", "operator/raft/configuration", '("Voter":true.*){3}')
    except (AssertionError, RuntimeError) as error:
        raise AssertionError(f"{error}\n" + "\n".join(process.output for process in running)) from None
    finally:
        for process in running:
            process.kill()
