"""``provider=k8s`` with the real API server of Kubernetes, on etcd. ``./install`` puts it into /opt. No pod runs: the tests write the
status that a kubelet would."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from base64 import b64encode
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, NamedTuple

import httpx
import pytest
import yaml

from rostra.agent.tls.authority import make_authority, make_certificate
from rostra.common.client_tls import client_context
from rostra.common.programs.look_ups import read_look_up
from rostra.errors import Unavailable
from rostra.gossip.auto_join import k8s, kubeconfig
from rostra.gossip.auto_join.finder import Finder
from tests.support.ports import free_port
from tests.support.waiting import eventually

SERVER = Path(os.environ.get("ROSTRA_KUBERNETES", "/opt/rostra-kubernetes"), "bin", "kube-apiserver")
HOST = "127.0.0.1"
ADMIN, READER = "token-of-admin", "token-of-reader"
SERVERS = {"label_selector": "app=rostra,component=server", "namespace": "shop"}
ON_PODS = ["10.1.0.1", "10.1.0.2:9301", "10.1.0.3:9302", "10.1.0.4:9303"]

pytestmark = pytest.mark.skipif(
    not (SERVER.exists() and shutil.which("etcd")), reason="needs etcd, and kube-apiserver from tests/interop/kubernetes/install"
)


class Cluster(NamedTuple):
    folder: Path
    port: int

    def kubeconfig(self, user: Mapping[str, Any], **cluster: Any) -> str:
        """Writes a file whose second context is the current one."""
        place = {"server": f"https://{HOST}:{self.port}", "certificate-authority": "ca.crt", **cluster}
        document = {
            "current-context": "b",
            "contexts": [{"name": "a", "context": {"cluster": "none"}}, {"name": "b", "context": {"cluster": "c", "user": "u"}}],
            "clusters": [{"name": "c", "cluster": place}],
            "users": [{"name": "u", "user": dict(user)}],
        }
        (self.folder / "kubeconfig").write_text(yaml.safe_dump(document))
        return str(self.folder / "kubeconfig")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    folder, now = tmp_path_factory.mktemp("kubernetes"), datetime.now(UTC)
    authority = make_authority(now, 1)
    own = make_certificate(
        authority, "server", now, 1, ["kubernetes"], [HOST]
    )  # for the server, and for a client with the name "kubernetes"
    files = {"ca.crt": authority.certificate, "own.crt": own.certificate, "own.key": own.key, "token": f"{READER}\n".encode()}
    for name, content in {**files, "tokens.csv": f"{ADMIN},admin,1,system:masters\n{READER},reader,2\n".encode()}.items():
        (folder / name).write_bytes(content)
    port, store, peer = free_port(), f"http://{HOST}:{free_port()}", f"http://{HOST}:{free_port()}"
    etcd = ["etcd", f"--listen-client-urls={store}", f"--advertise-client-urls={store}", f"--listen-peer-urls={peer}",
            f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}"]  # fmt: skip
    server = [str(SERVER), f"--etcd-servers={store}", f"--bind-address={HOST}", f"--advertise-address={HOST}", f"--secure-port={port}",
              "--tls-cert-file=own.crt", "--tls-private-key-file=own.key", "--client-ca-file=ca.crt", "--token-auth-file=tokens.csv",
              "--service-account-key-file=own.key", "--service-account-signing-key-file=own.key", "--service-account-issuer=test",
              "--authorization-mode=RBAC", "--disable-admission-plugins=ServiceAccount", "--endpoint-reconciler-type=none",
              "--service-cluster-ip-range=10.0.0.0/24", "--watch-cache=false"]  # fmt: skip
    with ExitStack() as stack:
        log = stack.enter_context((folder / "log").open("wb"))
        for command in (etcd, server):
            process = subprocess.Popen(command, cwd=folder, env={"PATH": os.environ["PATH"]}, stdout=log, stderr=log)
            stack.enter_context(process)
            stack.callback(process.kill)
        tls, headers = client_context(ca_file=str(folder / "ca.crt")), {"Authorization": f"Bearer {ADMIN}"}
        api = stack.enter_context(httpx.Client(base_url=f"https://{HOST}:{port}", verify=tls, headers=headers, trust_env=False, timeout=60))

        def is_ready() -> bool:
            assert process.poll() is None, (folder / "log").read_text()[-2000:]
            with suppress(httpx.TransportError):
                return api.get("/readyz").is_success
            return False

        eventually(is_ready, 90.0, "the API server is ready")
        fill(api)
        yield Cluster(folder, port)


def fill(api: httpx.Client) -> None:
    def create(path: str, name: str, **body: Any) -> Any:
        return api.post(path, json={**body, "metadata": {"name": name, **body.get("metadata", {})}}).raise_for_status().json()

    def pod(number: int, port: str = "", *, phase: str = "Running", component: str = "server", **ports: int) -> None:
        path = "/api/v1/namespaces/shop/pods"
        metadata = {"labels": {"app": "rostra", "component": component}, "annotations": {k8s.PORT_ANNOTATION: port} if port else {}}
        container = {"name": "a", "image": "a", "ports": [{"name": "gossip", **ports}] if ports else []}
        made = create(path, f"pod-{number}", metadata=metadata, spec={"containers": [container]})
        made["status"] |= {"phase": phase, "podIP": f"10.1.0.{number}", "hostIP": f"10.2.0.{number}"}
        api.put(f"{path}/pod-{number}/status", json=made).raise_for_status()

    create("/api/v1/namespaces", "shop")
    rights = "/apis/rbac.authorization.k8s.io/v1/namespaces/shop"
    create(f"{rights}/roles", "pods", rules=[{"apiGroups": [""], "resources": ["pods"], "verbs": ["list"]}])
    users = [{"kind": "User", "name": name} for name in ("reader", "kubernetes")]
    create(f"{rights}/rolebindings", "pods", roleRef={"kind": "Role", "name": "pods"}, subjects=users)
    pod(1)
    pod(2, "9301")
    pod(3, "gossip", containerPort=9302, hostPort=19302)
    pod(4, "gossip", containerPort=9303)
    pod(5, "missing")
    pod(6, phase="Pending")
    pod(7, component="client")


async def test_an_entry_finds_the_running_pods_that_fit_with_their_ports(cluster: Cluster) -> None:
    file = cluster.kubeconfig({"token": READER})
    entry = f'provider=k8s kubeconfig={file} namespace=shop label_selector="app=rostra,component=server"'
    assert await Finder(read_look_up(entry), "lan").find() == ON_PODS


def test_the_addresses_of_the_hosts_come_with_their_ports_over_several_pages(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(k8s, "PODS_PER_REQUEST", 1)
    pairs = {**SERVERS, "kubeconfig": cluster.kubeconfig({"tokenFile": "token"}), "host_network": "true"}
    assert list(k8s.addresses(pairs)) == ["10.2.0.1", "10.2.0.2:9301", "10.2.0.3:19302"]
    assert list(k8s.addresses({**pairs, "field_selector": "metadata.name=pod-1"})) == ["10.2.0.1"]


def test_a_pod_uses_its_service_account(cluster: Cluster, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(kubeconfig, "SERVICE_ACCOUNT", cluster.folder)
    for name, value in {"HOME": tmp_path, "KUBERNETES_SERVICE_HOST": HOST, "KUBERNETES_SERVICE_PORT": cluster.port}.items():
        monkeypatch.setenv(name, str(value))
    assert list(k8s.addresses(SERVERS)) == ON_PODS


def test_a_kubeconfig_may_have_a_certificate_or_a_plugin(cluster: Cluster) -> None:
    certificate, key = (b64encode((cluster.folder / name).read_bytes()).decode() for name in ("own.crt", "own.key"))
    answer = {"name": "ANSWER", "value": json.dumps({"status": {"token": READER}})}
    users: list[dict[str, Any]] = [
        {"client-certificate-data": certificate, "client-key-data": key},
        {"client-certificate": "own.crt", "client-key": "own.key"},
        {"exec": {"command": "printenv", "args": ["ANSWER"], "env": [answer]}},
    ]
    for user in users:
        assert list(k8s.addresses({**SERVERS, "kubeconfig": cluster.kubeconfig(user, **{"tls-server-name": "kubernetes"})})) == ON_PODS


def test_a_missing_right_and_a_wrong_certificate_are_named(cluster: Cluster) -> None:
    with pytest.raises(Unavailable, match=r'403: .* cannot list resource "pods" .* namespace "default"'):
        list(k8s.addresses({"kubeconfig": cluster.kubeconfig({"token": READER})}))
    with pytest.raises(OSError, match="CERTIFICATE_VERIFY_FAILED"):
        list(k8s.addresses({**SERVERS, "kubeconfig": cluster.kubeconfig({"token": READER}, **{"tls-server-name": "other"})}))
