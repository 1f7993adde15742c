"""The pods of the chart, started as Kubernetes would start them."""

import json
import re
import shutil
import signal
import subprocess
import sys
import uuid
from functools import partial
from pathlib import Path

import pytest

from tests.interop.kubernetes.chart import NAMESPACE, REPLICAS, SERVERS, Objects, pods_in, rendered, started
from tests.support.sizes import sized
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
REGISTER = """
import sys
from rostra.client import Service, sync
with sync.registered(Service("web"), sys.argv[1:], timeout=None):
    print("registered")
"""


class Pods:
    """The pods of one release, with the Secrets from ``rostra init``."""

    def __init__(self, directory: Path, network: Network, objects: Objects) -> None:
        assert this_rostra().run(directory, "init", "-servers", SERVERS, str(directory / "secrets")).returncode == 0
        self.objects = objects
        self.secrets: dict[str, dict[str, str]] = {}
        self.running: dict[str, list[Running]] = {}
        self._hosts = directory / "hosts"
        self._directory, self._network = directory, network
        self.replace_secrets()

    def __enter__(self) -> Pods:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        if error is not None:
            error.add_note("\n".join(process.output for pod in self.running.values() for process in pod))
        for name in list(self.running):
            self.delete(name)

    def replace_secrets(self) -> None:
        files = {file.name: file.read_text() for file in (self._directory / "secrets").iterdir()}
        self.secrets |= {"rostra-servers": files, "rostra-clients": files}
        self.token = re.findall(r"CONSUL_HTTP_TOKEN=\W?([\w-]+)", files["admin.env"])[0]

    def run(self, address: str, *words: str) -> None:
        """Runs a command of the operator at the agent with this address."""
        rostra = this_rostra()
        program = Program([*self._network.prefix, *rostra.command], rostra.environment)
        done = program.run(self._directory, *words, env={"CONSUL_HTTP_ADDR": f"{address}:8500", "CONSUL_HTTP_TOKEN": self.token})
        assert done.returncode == 0, done.stdout + done.stderr

    def lose(self, name: str) -> None:
        """Deletes the pod with its volume."""
        self.delete(name)
        shutil.rmtree(self._directory / name)

    def start_servers(self, servers: dict[str, str]) -> None:
        """Starts those that do not run. The name of their Service then leads to these addresses only."""
        self._hosts.write_text("".join(f"{address} {SERVERS}\n" for address in servers.values()) + f"{ETCD_ADDRESS} {ETCD}\n")
        for name, address in servers.items():
            if name not in self.running:
                self.start("server", name, address)

    def start(self, component: str, name: str, address: str) -> None:
        pod = pods_in(self.objects)[component]
        prepare = partial(started, self.objects, pod, secrets=self.secrets, name=name, address=address)
        self.running[name] = start_pod(self._directory / name, pod, prepare, self._network, address, self._hosts)

    def delete(self, name: str) -> None:
        for process in self.running.pop(name):
            process.kill()

    def ask(self, address: str, path: str, *flags: str, token: str | None = None) -> str:
        if not all(process.is_running for pod in self.running.values() for process in pod):
            raise RuntimeError("an agent ended")
        header = f"X-Consul-Token: {self.token if token is None else token}"
        return self.curl("-H", header, *flags, f"http://{address}:8500/v1/{path}")

    def curl(self, *words: str) -> str:
        curl = ["curl", "-s", "--noproxy", "*", "-m", "10", *words]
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


@pytest.mark.interop("dig")
def test_replicas_that_start_before_the_servers_become_ready_and_answer(tmp_path: Path, network: Network) -> None:
    gateway, dns, server = "127.0.54.1", "127.0.54.2", "127.0.50.1"
    with Pods(tmp_path, network, rendered(REPLICAS, "--set=servers.replicas=1")) as pods:

        def probes(path: str) -> str:
            return pods.curl("--write-out", " %{http_code}\n", *(f"http://{host}:9107/health/{path}" for host in (gateway, dns)))

        pods.start_servers({})
        pods.start("gateway-replica", "gateway", gateway)
        pods.start("dns-replica", "dns", dns)
        for name in ("gateway", "dns"):
            pods.running[name][0].wait_for_line("no server has admitted", START_LIMIT_S)
        assert " 200" not in probes("ready")
        pods.start_servers({"rostra-server-0": server})
        eventually(lambda: probes("ready").count(" 200") == 2, START_LIMIT_S, "both replicas are ready")
        assert probes("live").count(" 200") == 2

        pods.wait_for(gateway, "catalog/nodes", "rostra-server-0")
        assert pods.ask(gateway, "kv/motto", "-XPUT", "-dhello") == "true"
        verified = ("--cacert", f"{tmp_path}/secrets/authority.pem", "--connect-to", f"::{gateway}:")
        assert "Permission denied" in pods.curl(*verified, "-XPUT", "https://client.dc1.consul:8501/v1/kv/motto")
        assert "<title>" in pods.curl(*verified, "https://client.dc1.consul:8501/ui/")
        variables = {"CONSUL_CACERT": verified[1], "CONSUL_TLS_SERVER_NAME": "client.dc1.consul", "CONSUL_HTTP_TOKEN": pods.token}
        done = Program([*network.prefix, sys.executable, "-c", REGISTER]).run(tmp_path, f"https://{gateway}:8502", env=variables)
        assert done.stdout == "registered\n", done.stderr
        dig = [*network.prefix, "dig", f"@{dns}", "-p8600", "+short", "rostra-server-0.node.consul"]
        eventually(lambda: subprocess.check_output(dig, text=True).split() == [server], START_LIMIT_S, "DNS has the server")


@pytest.mark.interop("etcd")
def test_on_etcd_the_cluster_outlives_all_server_pods_and_begins_again_from_a_backup(tmp_path: Path, network: Network) -> None:
    on_etcd = (VALUES, f"--set=servers.etcd.endpoints={{https://{ETCD}:2379}},servers.etcd.secret=etcd,servers.replicas=2")
    pki = Pki(tmp_path / "pki")
    pki.make("etcd", names=[ETCD])
    own = pki.make("client", "client")
    url = f"https://{ETCD_ADDRESS}:2379"
    flags = [f"--trusted-ca-file={pki.ca_file}", f"--cert-file={pki.directory}/etcd.pem", f"--key-file={pki.directory}/etcd-key.pem"]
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
        new_log = "--set=servers.extraConfig.etcd.prefix=/again/"
        pods.objects = rendered(*on_etcd, new_log, f"{RESTORE}/saved.snap.age")
        pods.secrets["rostra-restore"] = {"backup.key": (tmp_path / "secrets" / "backup.key").read_text()}
        pods.start_servers({"rostra-server-c": "127.0.51.3"})
        pods.wait_for("127.0.51.3", "kv/motto?raw", "^hello")
        pods.objects = rendered(*on_etcd, new_log)
        del pods.secrets["rostra-restore"]
        pods.start_servers({"rostra-server-c": "127.0.51.3", "rostra-server-d": "127.0.51.4"})
        pods.wait_for("127.0.51.4", "kv/motto?raw", "^hello")


@pytest.mark.parametrize("roles", sized(["false"], full=["false", "true"]))
def test_a_server_is_ready_with_its_vote_and_gives_it_up_when_its_pod_is_scaled_away(tmp_path: Path, network: Network, roles: str) -> None:
    """One of two voters is no majority. A server of files stands for Kubernetes."""
    first, second = "127.0.50.1", "127.0.50.2"
    scale = tmp_path / f"backups/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/rostra-server/scale"
    scale.parent.mkdir(parents=True)
    scale.write_text('{"spec": {"replicas": 1}}')
    kubeconfig = tmp_path / "backups" / "kubeconfig"
    kubeconfig.write_text(json.dumps({
        "current-context": "test",
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "clusters": [{"name": "test", "cluster": {"server": "http://127.0.0.1:8000"}}],
        "users": [{"name": "test", "user": {"token": "test"}}],
    }))  # fmt: skip
    kubeconfig.chmod(0o644)
    values = (
        VALUES,
        f"--set=servers.roles={roles},extraConfig.kubernetes.kubeconfig={BACKUPS}/kubeconfig,extraConfig.performance.leave_drain_time=1s",
    )
    with Pods(tmp_path, network, rendered(*values, "--set=servers.replicas=1")) as pods:
        files = Program([*network.prefix, sys.executable, "-m", "http.server"])
        pods.running["kubernetes"] = [Running(files, tmp_path / "kubernetes", ["--bind=127.0.0.1", f"--directory={kubeconfig.parent}"])]
        pods.start_servers({"rostra-server-0": first})
        pods.wait_for(first, "operator/autopilot/configuration", "^true", "-XPUT", '-d{"ServerStabilizationTime": "1h"}')
        pods.objects = rendered(*values, "--set=servers.replicas=2")
        pods.start_servers({"rostra-server-0": first, "rostra-server-1": second})
        containers = pods_in(pods.objects)["server"]["containers"]
        probes = [f"http://{second}:{each['ports'][0]['containerPort']}{each['readinessProbe']['httpGet']['path']}" for each in containers]
        eventually(lambda: "is not a voter" in pods.curl(*probes), START_LIMIT_S, "the learner is not ready")
        pods.wait_for(first, "operator/autopilot/configuration", "^true", "-XPUT", '-d{"MaxTrailingLogs": 250}')
        eventually(lambda: pods.curl(*probes) == "ready\n" * len(probes), START_LIMIT_S, "the voter is ready")

        for process in pods.running["rostra-server-1"]:
            process.send(signal.SIGTERM)
        assert {process.wait(START_LIMIT_S) for process in pods.running["rostra-server-1"]} == {0}
        pods.delete("rostra-server-1")
        pods.wait_for(first, "kv/motto", "^true", "-XPUT", "-dalone")


def test_with_ipv6_the_pods_are_ready_and_the_job_creates_its_token_once(tmp_path: Path, network: Network) -> None:
    """The pods share one machine, so each can listen on the very addresses that the chart names."""
    address, service, token = "fd00::7", f"rostra.{NAMESPACE}.svc", str(uuid.uuid4())
    if subprocess.run([*network.prefix, "ip", "address", "add", address, "dev", "lo", "nodad"], check=False).returncode:
        pytest.skip("needs IPv6")
    (hosts := tmp_path / "hosts").write_text(f"{address} {SERVERS} {service}\n")
    with_names = [*network.prefix, "unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', str(hosts)]
    objects = rendered("--set=ipv6=true,servers.replicas=1,servers.hostNetwork=true")
    (job,) = [each for each in rendered("--set=clients.registerPods=true,clients.createPodsToken=true").values() if each["kind"] == "Job"]
    with Pods(tmp_path, network, objects) as pods:
        for component, port in (("server", 9117), ("client", 9107)):
            pod, rostra = pods_in(objects)[component], this_rostra()
            replacements = {path: f"{tmp_path}/{component}{path}" for path in ("/etc/", "/run/")}
            replacements["/var/lib/rostra"] = f"{tmp_path}/{port}"  # short, because the path of a socket is limited
            start = started(objects, pod, pod["containers"][0], pods.secrets, f"rostra-{component}-0", address).replaced(replacements)
            start.write_files()
            program = Program([*with_names, *rostra.command], {**rostra.environment, **start.environment})
            pods.running[component] = [Running(program, tmp_path / component, start.arguments)]
            probe = f"http://[{address}]:{port}/health/ready?voter"
            eventually(lambda probe=probe: pods.curl(probe) == "ready\n", START_LIMIT_S, f"the {component} is ready")

        (container,) = job["spec"]["template"]["spec"]["containers"]
        create = Program([*with_names, sys.executable, *container["command"][1:], container["args"][0], f"{tmp_path}/secrets/cluster.json"])
        assert "must contain a UUID" in create.run(tmp_path, env={"PODS_TOKEN": f"{token}\n"}).stderr
        assert [create.run(tmp_path, env={"PODS_TOKEN": token}).returncode for _ in range(2)] == [0, 0]
        pods.ask(f"[{address}]", "agent/service/register", "-XPUT", '-d{"Name": "web"}', token=token)
        pods.wait_for(f"[{address}]", "catalog/service/web", address)
        assert "Permission denied" in pods.ask(f"[{address}]", "kv/motto", "-XPUT", token=token)
