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


def test_the_pods_form_a_closed_cluster_that_survives_new_addresses_and_a_lost_volume(tmp_path: Path, network: Network) -> None:
    objects, command, hosts = rendered(), this_rostra(), tmp_path / "hosts"
    assert command.run(tmp_path, "init", "-servers", SERVERS, str(tmp_path / "secrets")).returncode == 0
    files = {file.name: file.read_text() for file in (tmp_path / "secrets").iterdir()}
    secrets = {"rostra-servers": files, "rostra-clients": files}
    (token,) = re.findall(r"CONSUL_HTTP_TOKEN=\W?([\w-]+)", files["admin.env"])
    servers = [f"rostra-server-{number}" for number in range(objects["StatefulSet/rostra-server"]["spec"]["replicas"])]
    running: dict[str, list[Running]] = {}

    def start(component: str, name: str, address: str) -> None:
        pod = pods_in(objects)[component]
        prepare = partial(started, objects, pod, secrets=secrets, name=name, address=address)
        running[name] = start_pod(tmp_path / name, pod, prepare, network, address, hosts)

    def start_servers(net: str) -> None:
        hosts.write_text("".join(f"{net}.{number + 1} {SERVERS}\n" for number in range(len(servers))))
        for number, name in enumerate(servers):
            start("server", name, f"{net}.{number + 1}")

    def kill(*names: str) -> None:
        for name in names:
            for process in running.pop(name):
                process.kill()

    def ask(address: str, path: str, *flags: str, token: str = token) -> str:
        if not all(process.is_running for each in running.values() for process in each):
            raise RuntimeError("an agent ended")
        curl = ["curl", "-s", "--noproxy", "*", "-m", "10", "-H", f"X-Consul-Token: {token}", *flags, f"http://{address}:8500/v1/{path}"]
        return subprocess.run([*network.prefix, *curl], capture_output=True, text=True, check=False).stdout

    def wait_for(address: str, path: str, pattern: str, *flags: str) -> None:
        eventually(lambda: re.search(pattern, ask(address, path, *flags)), START_LIMIT_S, f"{address} answers {path} with {pattern}")

    try:
        start_servers("127.0.50")
        start("client", "machine", "127.0.52.1")
        wait_for("127.0.52.1", "kv/motto", "^true", "-XPUT", "-dhello")
        assert "Permission denied" in ask("127.0.52.1", "kv/motto", "-XPUT", "-dopen", token="")
        assert "denied" in ask("127.0.52.1", "operator/keyring", token="")
        wait_for("127.0.50.1", "operator/raft/configuration", '("Voter":true.*){3}')

        kill(*servers)
        shutil.rmtree(tmp_path / servers[0])
        start_servers("127.0.51")
        wait_for("127.0.51.1", "kv/motto?raw", "^hello$")
        wait_for("127.0.52.1", "kv/motto?raw", "^hello$")
    except (AssertionError, RuntimeError) as error:
        raise AssertionError(f"{error}\n" + "\n".join(process.output for each in running.values() for process in each)) from None
    finally:
        kill(*running)
