"""The pods of the chart, started as Kubernetes would start them."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from functools import partial
from pathlib import Path

import pytest

from tests.interop.kubernetes.chart import SERVERS, Objects, pods_in, rendered, started
from tests.support.waiting import eventually
from tests.unit.agent.tls.pki import Pki

from ..harness.program import Program, this_rostra
from ..harness.running import Running
from .pods import BACKUPS, Network, start_pod

pytestmark = pytest.mark.process

START_LIMIT_S = 120.0
CLIENT = "127.0.52.1"
ETCD, ETCD_ADDRESS = "etcd.example", "127.0.53.1"
VALUES = "--set-json=" + json.dumps({
    "servers": {
        "extraVolumes": [{"name": "backups", "persistentVolumeClaim": {"claimName": "backups"}}],
        "extraVolumeMounts": [{"name": "backups", "mountPath": BACKUPS}],
        "extraConfig": {"autopilot": {"server_stabilization_time": "1s"}},
    },
    "backups": {"to": BACKUPS},
})  # fmt: skip
RESTORE = f"--set=servers.replicas=1,backups.restoreFrom={BACKUPS}"


class Pods:
    """The pods of one release, with the Secrets from ``rostra init``."""

    def __init__(self, folder: Path, network: Network, objects: Objects) -> None:
        assert this_rostra().run(folder, "init", "-servers", SERVERS, str(folder / "secrets")).returncode == 0
        self.objects = objects
        self.secrets: dict[str, dict[str, str]] = {}
        self.running: dict[str, list[Running]] = {}
        self._hosts = folder / "hosts"
        self._folder, self._network = folder, network
        self.replace_secrets()

    def __enter__(self) -> Pods:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        if error is not None:
            error.add_note("\n".join(process.output for pod in self.running.values() for process in pod))
        for name in list(self.running):
            self.delete(name)

    def replace_secrets(self) -> None:
        files = {file.name: file.read_text() for file in (self._folder / "secrets").iterdir()}
        self.secrets |= {"rostra-servers": files, "rostra-clients": files}
        self._token = re.findall(r"CONSUL_HTTP_TOKEN=\W?([\w-]+)", files["admin.env"])[0]

    def run(self, address: str, *words: str) -> None:
        """Runs a command of the operator at the agent with this address."""
        rostra = this_rostra()
        program = Program([*self._network.prefix, *rostra.command], rostra.environment)
        done = program.run(self._folder, *words, env={"CONSUL_HTTP_ADDR": f"{address}:8500", "CONSUL_HTTP_TOKEN": self._token})
        assert done.returncode == 0, done.stdout + done.stderr

    def lose(self, name: str) -> None:
        """Deletes the pod with its volume."""
        self.delete(name)
        shutil.rmtree(self._folder / name)

    def start_servers(self, servers: dict[str, str]) -> None:
        """Starts those that do not run. The name of their Service then leads to these addresses only."""
        self._hosts.write_text("".join(f"{address} {SERVERS}\n" for address in servers.values()) + f"{ETCD_ADDRESS} {ETCD}\n")
        for name, address in servers.items():
            if name not in self.running:
                self.start("server", name, address)

    def start(self, component: str, name: str, address: str) -> None:
        pod = pods_in(self.objects)[component]
        prepare = partial(started, self.objects, pod, secrets=self.secrets, name=name, address=address)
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


def test_the_pods_form_a_closed_cluster_and_return_after_new_secrets_and_losses(tmp_path: Path, network: Network) -> None:
    first, lost = "127.0.50.1", "rostra-server-2"
    with Pods(tmp_path, network, rendered(VALUES)) as pods:

        def wait_for_voters(at: str, *addresses: str) -> None:
            def voters() -> set[str]:
                return {each["Address"] for each in json.loads(pods.ask(at, "operator/raft/configuration"))["Servers"] if each["Voter"]}

            eventually(lambda: voters() == {f"{each}:8300" for each in addresses}, START_LIMIT_S, f"{addresses} vote")

        pods.form_a_closed_cluster(3)
        for invitation in json.loads(pods.ask(first, "acl/invitations")):
            pods.run(first, "invite", "revoke", invitation["ID"])
        pods.run(first, "rotate", "authority")
        pods.lose(lost)
        pods.start("server", lost, "127.0.50.4")
        assert pods.running[lost][0].wait(START_LIMIT_S) == 1
        assert "revoked" in pods.running[lost][0].output
        pods.delete(lost)
        pods.wait_for(first, "kv/motto", "^true", "-XPUT", "-dlater")

        pods.run(first, "secrets", "export", str(tmp_path / "secrets"))
        pods.replace_secrets()
        pods.start("server", lost, "127.0.50.4")
        wait_for_voters(first, first, "127.0.50.2", "127.0.50.4")
        pods.wait_for(first, "console/status", '"state":"passing","subject":"backups"')

        servers = {f"rostra-server-{number}": f"127.0.51.{number + 1}" for number in range(3)}
        for name in servers:
            pods.lose(name)
        pods.objects = rendered(VALUES, RESTORE)
        pods.secrets["rostra-restore"] = {"backup.key": (tmp_path / "secrets" / "backup.key").read_text()}
        pods.start_servers({"rostra-server-0": "127.0.51.1"})
        pods.wait_for("127.0.51.1", "kv/motto?raw", "^later")

        pods.objects = rendered(VALUES)
        del pods.secrets["rostra-restore"]
        pods.start_servers(servers)
        wait_for_voters("127.0.51.1", *servers.values())
        pods.delete("rostra-server-0")
        pods.start_servers(servers)
        for address in ("127.0.51.1", CLIENT):
            pods.wait_for(address, "kv/motto?raw&consistent", "^later")


@pytest.mark.interop("etcd")
def test_on_etcd_the_cluster_outlives_all_server_pods_and_begins_again_from_a_backup(tmp_path: Path, network: Network) -> None:
    on_etcd = (VALUES, f"--set=servers.etcd.endpoints={{https://{ETCD}:2379}},servers.etcd.secret=etcd,servers.replicas=2")
    pki = Pki(tmp_path / "pki")
    pki.make("etcd", names=[ETCD])
    own = pki.make("client", "client")
    url = f"https://{ETCD_ADDRESS}:2379"
    flags = [f"--trusted-ca-file={pki.ca_file}", f"--cert-file={pki.folder}/etcd.pem", f"--key-file={pki.folder}/etcd-key.pem"]
    flags += ["--client-cert-auth", f"--listen-client-urls={url}", f"--advertise-client-urls={url}", "--unsafe-no-fsync"]
    with Pods(tmp_path, network, rendered(*on_etcd)) as pods:
        pods.running["etcd"] = [Running(Program([*network.prefix, "etcd"]), tmp_path / "etcd", ["--log-level=error", *flags])]
        pods.secrets["etcd"] = {"ca.crt": pki.ca_file.read_text(), "tls.crt": own.certificate.decode(), "tls.key": own.key.decode()}
        pods.form_a_closed_cluster(2)
        pods.delete("rostra-server-0")
        pods.delete("rostra-server-1")
        pods.start_servers({"rostra-server-a": "127.0.51.1", "rostra-server-b": "127.0.51.2"})
        pods.wait_for(CLIENT, "kv/motto?raw", "^hello")
        pods.wait_for(CLIENT, "operator/raft/configuration", '("Node":"rostra-server-[ab]".*){2}')

        pods.run(CLIENT, "snapshot", "save", str(tmp_path / "backups" / "saved.snap.age"))
        (tmp_path / "backups" / "saved.snap.age").chmod(0o644)
        pods.lose("rostra-server-a")
        pods.lose("rostra-server-b")
        new_log = "--set=servers.extraConfig.etcd.prefix=/again/,servers.extraConfig.etcd.first_index=1000000"
        pods.objects = rendered(*on_etcd, new_log, f"{RESTORE}/saved.snap.age")
        pods.secrets["rostra-restore"] = {"backup.key": (tmp_path / "secrets" / "backup.key").read_text()}
        pods.start_servers({"rostra-server-c": "127.0.51.3"})
        pods.wait_for("127.0.51.3", "kv/motto?raw", "^hello")
        pods.objects = rendered(*on_etcd, new_log)
        del pods.secrets["rostra-restore"]
        pods.start_servers({"rostra-server-c": "127.0.51.3", "rostra-server-d": "127.0.51.4"})
        pods.wait_for("127.0.51.4", "kv/motto?raw", "^hello")
