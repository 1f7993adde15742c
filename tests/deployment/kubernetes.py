"""A real Kubernetes of three nodes, and a fourth machine outside of it. It must be started in namespaces of the test's own.

The control plane runs at the bridge. Each machine has network, mount and host name namespaces, and routes to all pods. There are no
control groups, so limits of memory have no effect. Nothing enforces a NetworkPolicy.
"""

import hashlib
import io
import json
import os
import shutil
import subprocess
import sys
import tarfile
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

from rostra.agent.tls.authority import make_authority, make_certificate
from tests.support.waiting import eventually

from ..interop.containers.docker import UNPACKED

BINARIES: Final = Path(os.environ.get("ROSTRA_KUBERNETES", "/opt/rostra-kubernetes"), "bin")
PLUGINS: Final = Path("/usr/lib/cni")
PROGRAMS: Final = (
    *(BINARIES / name for name in ("kube-apiserver", "kubelet", "kubectl", "helm", "coredns")), PLUGINS / "bridge",
    UNPACKED / "usr/bin/containerd", "etcd", "runc", "iptables", "conntrack", "busybox", "catatonit", "nsenter", "dig", "curl",
)  # fmt: skip
NODES: Final = (1, 2, 3)
OUTSIDE: Final = 4
BRIDGE: Final = "192.0.2.254"
SERVICES, API_SERVICE = "10.96.0.0/16", "10.96.0.1"
PODS: Final = "10.244.0.0/16"
TOOLS: Final = "localhost/tools:1"
"""An image with BusyBox. Its own command only waits, so it is also the sandbox of each pod."""
VOLUMES_PER_NODE: Final = 4
KERNEL_SETTINGS: Final = {"kernel/panic": 10, "kernel/panic_on_oops": 1, "vm/overcommit_memory": 1, "vm/panic_on_oom": 0}
"""A kubelet writes these unless it reads these values. It gets files of its own, and the machine keeps its settings."""


@dataclass(frozen=True, slots=True)
class Machine:
    name: str
    address: str
    directory: Path
    enter: tuple[str, ...] = ()
    """The command that runs another one on this machine."""

    def run(self, *command: str | Path, stdin: str = "", env: Mapping[str, str] | None = None) -> str:
        """Returns the output of a command that must succeed."""
        done = subprocess.run(
            [*self.enter, *command], input=stdin, env=os.environ | dict(env or {}), capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, f"{' '.join(map(str, command))}\n{done.stdout}{done.stderr}"
        return done.stdout

    def start(self, *command: str | Path) -> None:
        """Starts a daemon, in its own session. It ends with the namespaces, and logs to the machine's directory."""
        log = self.directory / f"{Path(command[0]).name}.log"
        self.run("sh", "-c", 'setsid "$@" >>"$0" 2>&1 &', log, *command)

    def write(self, name: str, content: object) -> Path:
        """Writes text as it is, and anything else as JSON."""
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(content if isinstance(content, str) else json.dumps(content))
        return path


class Kubernetes:
    """Sets ``KUBECONFIG`` and ``PATH``, so that commands of a guide run as they are."""

    def __init__(self, directory: Path, runtime: Path) -> None:
        self.control = Machine("control", BRIDGE, directory)
        self._kubeconfig = directory / "kubeconfig"
        search_path = f"{Path(sys.executable).parent}:{BINARIES}:{UNPACKED}/usr/bin:{os.environ['PATH']}"
        os.environ.update(KUBECONFIG=str(self._kubeconfig), HOME=str(directory), PATH=search_path)
        self.control.run("sh", "-ec", f"ip link add machines type bridge; ip address add {BRIDGE}/24 dev machines; ip link set machines up")
        self._start_control_plane()
        self.nodes = [self._add_machine(f"node-{number}", number) for number in NODES]
        self.outside = self._add_machine("outside", OUTSIDE)
        for number, node in zip(NODES, self.nodes, strict=True):
            self._start_node(node, number, runtime)
            self.control.run("ip", "route", "add", f"10.244.{number}.0/24", "via", node.address)
        self.load(_tools_image(directory))
        self.configure_dns()
        self._add_volumes()
        eventually(lambda: len(self.get("nodes")["items"]) == len(NODES), 120, "the nodes register")
        self.kubectl("wait", "--for=condition=Ready", "--timeout=120s", "nodes", "--all")
        eventually(lambda: self.get("serviceaccount", "default"), 120, "the controllers run")

    def kubectl(self, *arguments: str | Path, stdin: str = "") -> str:
        return self.control.run("kubectl", *arguments, stdin=stdin)

    def get(self, *arguments: str) -> Any:
        return json.loads(self.kubectl("get", "--output=json", *arguments))

    def apply(self, *objects: Mapping[str, Any]) -> None:
        self.kubectl("apply", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))

    def load(self, archive: Path) -> None:
        """Gives an image to every node, as ``kind load`` does."""
        with ThreadPoolExecutor() as threads:
            list(threads.map(lambda node: node.run("ctr", "--namespace=k8s.io", "images", "import", archive), self.nodes))

    def configure_dns(self, blocks: str = "", *, cache_s: int = 0) -> None:
        """Adds blocks to the Corefile, or a cache. CoreDNS runs on the first node, from which it reaches the addresses of Services."""
        node = self.nodes[0]
        is_running = (node.directory / "Corefile").exists()
        records = f"kubernetes cluster.local {{\n kubeconfig {self._kubeconfig} test\n ttl {cache_s or 5}\n }}"
        cache = f"cache {cache_s}" if cache_s else ""
        zone = f".:53 {{\n errors\n reload 2s 1s\n {records}\n {cache}\n}}\n"
        corefile = node.write("Corefile", zone + blocks)
        if not is_running:
            node.start("coredns", "-conf", corefile)

    def _start_control_plane(self) -> None:
        control, now = self.control, datetime.now(UTC)
        authority = make_authority(now, 1)
        own = make_certificate(authority, "server", now, 1, ["kubernetes", "kubernetes.default.svc"], [BRIDGE, API_SERVICE])
        trusted = control.write("ca.crt", authority.certificate.decode())
        certificate, key = control.write("api.crt", own.certificate.decode()), control.write("api.key", own.key.decode())
        tokens = control.write("tokens.csv", "token-of-admin,admin,1,system:masters\n")
        control.write(self._kubeconfig.name, {
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
            "clusters": [{"name": "test", "cluster": {"server": f"https://{BRIDGE}:6443", "certificate-authority": str(trusted)}}],
            "users": [{"name": "admin", "user": {"token": "token-of-admin"}}],
        })  # fmt: skip
        control.start("etcd", f"--data-dir={control.directory}/etcd")
        control.start(
            "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--advertise-address={BRIDGE}", f"--tls-cert-file={certificate}",
            f"--tls-private-key-file={key}", f"--token-auth-file={tokens}", "--authorization-mode=RBAC",
            f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}", "--service-account-issuer=test",
            f"--service-cluster-ip-range={SERVICES}", "--kubelet-preferred-address-types=InternalIP", "--watch-cache=false",
        )  # fmt: skip
        eventually(lambda: self.kubectl("get", "--raw=/readyz"), 120, "the API server is ready")
        alone = (f"--kubeconfig={self._kubeconfig}", "--leader-elect=false", "--secure-port=0")
        control.start(
            "kube-controller-manager", *alone, f"--root-ca-file={trusted}", f"--flex-volume-plugin-dir={control.directory}/plugins",
            "--use-service-account-credentials",  # as with kubeadm
        )  # fmt: skip
        control.start("kube-scheduler", *alone)

    def _add_machine(self, name: str, number: int) -> Machine:
        directory = self.control.directory / name
        for private in ("lib", "log"):
            (directory / private).mkdir(parents=True)
        holder = self.control.run("unshare", "--net", "--mount", "--uts", "sh", "-c", "sleep infinity >/dev/null 2>&1 & echo $!").strip()
        machine = Machine(name, f"192.0.2.{number}", directory, ("nsenter", f"--target={holder}", "--net", "--mount", "--uts"))
        self.control.run("ip", "link", "add", name, "up", "master", "machines", "type", "veth", "peer", "eth0", "netns", holder)
        routes = [f"ip route add 10.244.{other}.0/24 via 192.0.2.{other}" for other in NODES if other != number]
        machine.run("sh", "-e", stdin="\n".join([
            f"hostname {name}",
            f"mount --bind {directory}/lib /var/lib; mount --bind {directory}/log /var/log; mount -t tmpfs run /run; "
            "mount --make-rshared /",
            f"ip link set lo up; ip link set eth0 up; ip address add {machine.address}/24 dev eth0; ip route add default via {BRIDGE}",
            *routes,
        ]))  # fmt: skip
        return machine

    def _start_node(self, node: Machine, number: int, runtime: Path) -> None:
        for setting, value in KERNEL_SETTINGS.items():
            node.run("mount", "--bind", node.write(setting, f"{value}\n"), f"/proc/sys/{setting}")
        addresses = {"type": "host-local", "subnet": f"10.244.{number}.0/24", "routes": [{"dst": "0.0.0.0/0"}]}
        bridge = {"type": "bridge", "bridge": "pods", "isGateway": True, "hairpinMode": True, "ipam": addresses}
        ports = {"type": "portmap", "capabilities": {"portMappings": True}}
        network = node.write("cni/pods.conflist", {"cniVersion": "0.4.0", "name": "pods", "plugins": [bridge, ports]})
        node.start("containerd", "--config", node.write("containerd.toml", f"""
            version = 2
            disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
            [plugins."io.containerd.grpc.v1.cri"]
            sandbox_image = "{TOOLS}"
            disable_cgroup = true
            disable_apparmor = true
            restrict_oom_score_adj = true
            cni = {{ bin_dir = "{PLUGINS}", conf_dir = "{network.parent}" }}
            containerd.runtimes.runc = {{ runtime_type = "io.containerd.runc.v2", options = {{ BinaryName = "{runtime}" }} }}
        """))  # fmt: skip
        eventually(lambda: node.run("ctr", "version"), 60, "containerd answers")
        kubelet = node.write("kubelet.json", {
            "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}}, "authorization": {"mode": "AlwaysAllow"},
            "cgroupsPerQOS": False, "enforceNodeAllocatable": [], "failSwapOn": False, "oomScoreAdj": 0,
            "evictionHard": {"nodefs.available": "0%"}, "imageGCHighThresholdPercent": 100, "localStorageCapacityIsolation": False,
            "clusterDomain": "cluster.local", "clusterDNS": [self.nodes[0].address], "resolvConf": "",
            "volumePluginDir": str(node.directory / "plugins"),
        })  # fmt: skip
        kubeconfig = f"--kubeconfig={self._kubeconfig}"
        node.start("kubelet", kubeconfig, f"--config={kubelet}", f"--node-ip={node.address}", "--housekeeping-interval=60s")
        node.start("kube-proxy", kubeconfig, f"--cluster-cidr={PODS}", "--conntrack-max-per-core=0", "--oom-score-adj=0")

    def _add_volumes(self) -> None:
        default = {"storageclass.kubernetes.io/is-default-class": "true"}
        objects: list[dict[str, Any]] = [{
            "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "local", "annotations": default},
            "provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer",
        }]  # fmt: skip
        for node in self.nodes:
            here = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [node.name]}]}
            for number in range(VOLUMES_PER_NODE):
                path = node.directory / f"volume-{number}"
                path.mkdir()
                objects.append({
                    "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"{node.name}-{number}"},
                    "spec": {"storageClassName": "local", "capacity": {"storage": "100Gi"}, "accessModes": ["ReadWriteOnce"],
                             "local": {"path": str(path)}, "nodeAffinity": {"required": {"nodeSelectorTerms": [here]}}},
                })  # fmt: skip
        self.apply(*objects)


def _tools_image(directory: Path) -> Path:
    """Writes ``TOOLS`` in the format of ``docker save``."""
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w", dereference=True) as files:
        for program in ("busybox", "catatonit"):
            files.add(str(shutil.which(program)), f"bin/{program}")
    image = {
        "os": "linux",
        "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[os.uname().machine],
        "config": {"Entrypoint": ["/bin/catatonit", "-P"], "Env": ["PATH=/bin"]},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer.getvalue()).hexdigest()}"]},
    }
    manifest = [{"Config": "image.json", "RepoTags": [TOOLS], "Layers": ["layer.tar"]}]
    parts = {"layer.tar": layer.getvalue(), "image.json": json.dumps(image).encode(), "manifest.json": json.dumps(manifest).encode()}
    with tarfile.open(directory / "tools.tar", "w") as archive:
        for name, content in parts.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))
    return directory / "tools.tar"
