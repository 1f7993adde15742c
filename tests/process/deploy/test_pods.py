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

from tests.interop.kubernetes.chart import SERVERS, Objects, pods_in, rendered, started
from tests.support.waiting import eventually
from tests.unit.agent.tls.pki import Pki

from ..harness.program import Program, this_rostra
from ..harness.running import Running
from .pods import TOOLS, Network, start_pod

pytestmark = pytest.mark.process

START_LIMIT_S = 60.0
CLIENT = "127.0.52.1"
ETCD, ETCD_ADDRESS = "etcd.example", "127.0.53.1"


@pytest.fixture
def network() -> Iterator[Network]:
    if os.geteuid() != 0 or any(shutil.which(tool) is None for tool in TOOLS):
        pytest.skip(f"needs root and {', '.join(TOOLS)}")
    if subprocess.run(["unshare", "--net", "--mount", "true"], capture_output=True, check=False).returncode != 0:
        pytest.skip("namespaces of our own are not allowed here")
    made = Network()
    yield made
    made.close()


class Pods:
    """The pods of one release, with the Secrets from ``rostra init``."""

    def __init__(self, folder: Path, network: Network, objects: Objects) -> None:
        assert this_rostra().run(folder, "init", "-servers", SERVERS, str(folder / "secrets")).returncode == 0
        files = {file.name: file.read_text() for file in (folder / "secrets").iterdir()}
        self.secrets = {"rostra-servers": files, "rostra-clients": files}
        self.running: dict[str, list[Running]] = {}
        self._hosts = folder / "hosts"
        self._token = re.findall(r"CONSUL_HTTP_TOKEN=\W?([\w-]+)", files["admin.env"])[0]
        self._folder, self._network, self._objects = folder, network, objects

    def __enter__(self) -> Pods:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        if error is not None:
            error.add_note("\n".join(process.output for pod in self.running.values() for process in pod))
        for name in list(self.running):
            self.delete(name)

    def start_servers(self, servers: dict[str, str]) -> None:
        """The name of their Service then leads to these addresses only."""
        self._hosts.write_text("".join(f"{address} {SERVERS}\n" for address in servers.values()) + f"{ETCD_ADDRESS} {ETCD}\n")
        for name, address in servers.items():
            self.start("server", name, address)

    def start(self, component: str, name: str, address: str) -> None:
        pod = pods_in(self._objects)[component]
        prepare = partial(started, self._objects, pod, secrets=self.secrets, name=name, address=address)
        self.running[name] = start_pod(self._folder / name, pod, prepare, self._network, address, self._hosts)

    def delete(self, name: str) -> None:
        for process in self.running.pop(name):
            process.kill()

    def ask(self, address: str, path: str, *flags: str, token: str | None = None) -> str:
        if not all(process.is_running for pod in self.running.values() for process in pod):
            raise RuntimeError("an agent ended")
        header = f"X-Consul-Token: {self._token if token is None else token}"
        curl = ["curl", "-s", "--noproxy", "*", "-m", "10", "-H", header, *flags, f"http://{address}:8500/v1/{path}"]
        return subprocess.run([*self._network.prefix, *curl], capture_output=True, text=True, check=False).stdout

    def wait_for(self, address: str, path: str, pattern: str, *flags: str) -> None:
        eventually(lambda: re.search(pattern, self.ask(address, path, *flags)), START_LIMIT_S, f"{address} answers {path} with {pattern}")

    def form_a_closed_cluster(self, count: int) -> None:
        self.start_servers({f"rostra-server-{number}": f"127.0.50.{number + 1}" for number in range(count)})
        self.start("client", "machine", CLIENT)
        self.wait_for(CLIENT, "kv/motto", "^true", "-XPUT", "-dhello")
        assert "Permission denied" in self.ask(CLIENT, "kv/motto", "-XPUT", "-dopen", token="")
        assert "denied by ACLs" in self.ask(CLIENT, "operator/keyring", token="")
        self.wait_for("127.0.50.1", "operator/raft/configuration", f'("Voter":true.*){{{count}}}')


def test_the_pods_form_a_closed_cluster(tmp_path: Path, network: Network) -> None:
    objects = rendered()
    with Pods(tmp_path, network, objects) as pods:
        pods.form_a_closed_cluster(objects["StatefulSet/rostra-server"]["spec"]["replicas"])


@pytest.mark.interop("etcd")
def test_on_etcd_the_cluster_outlives_all_server_pods_with_their_names_and_addresses(tmp_path: Path, network: Network) -> None:
    objects = rendered(f"--set=servers.etcd.endpoints={{https://{ETCD}:2379}},servers.etcd.secret=etcd,servers.replicas=2")
    pki = Pki(tmp_path / "pki")
    pki.make("etcd", names=[ETCD])
    own = pki.make("client", "client")
    url = f"https://{ETCD_ADDRESS}:2379"
    flags = [f"--trusted-ca-file={pki.ca_file}", f"--cert-file={pki.folder}/etcd.pem", f"--key-file={pki.folder}/etcd-key.pem"]
    flags += ["--client-cert-auth", f"--listen-client-urls={url}", f"--advertise-client-urls={url}", "--unsafe-no-fsync"]
    with Pods(tmp_path, network, objects) as pods:
        pods.running["etcd"] = [Running(Program([*network.prefix, "etcd"]), tmp_path / "etcd", ["--log-level=error", *flags])]
        pods.secrets["etcd"] = {"ca.crt": pki.ca_file.read_text(), "tls.crt": own.certificate.decode(), "tls.key": own.key.decode()}
        pods.form_a_closed_cluster(2)
        pods.delete("rostra-server-0")
        pods.delete("rostra-server-1")
        pods.start_servers({"rostra-server-a": "127.0.51.1", "rostra-server-b": "127.0.51.2"})
        pods.wait_for(CLIENT, "kv/motto?raw", "^hello")
        pods.wait_for(CLIENT, "operator/raft/configuration", '("Node":"rostra-server-[ab]".*){2}')
