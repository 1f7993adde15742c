"""``provider=k8s`` with the real API server of Kubernetes. No pod runs: the tests write the status that a kubelet would."""

import json
from base64 import b64encode
from pathlib import Path
from typing import Any

import pytest

from rostra.common.kubernetes import api, kubeconfig
from rostra.common.programs.look_ups import read_look_up
from rostra.errors import Unavailable
from rostra.gossip.auto_join import k8s
from rostra.gossip.auto_join.finder import Finder
from tests.interop.kubernetes.api_server import HOST, READER, ApiServer

SERVERS = {"label_selector": "app=rostra,component=server", "namespace": "shop"}
ON_PODS = ["10.1.0.1", "10.1.0.2:9301", "10.1.0.3:9302", "10.1.0.4:9303"]


@pytest.fixture(scope="module")
def cluster(api_server: ApiServer) -> ApiServer:
    create = api_server.create

    def pod(number: int, port: str = "", *, phase: str = "Running", component: str = "server", **ports: int) -> None:
        path = "/api/v1/namespaces/shop/pods"
        metadata = {"labels": {"app": "rostra", "component": component}, "annotations": {k8s.PORT_ANNOTATION: port} if port else {}}
        container = {"name": "a", "image": "a", "ports": [{"name": "gossip", **ports}] if ports else []}
        made = create(path, f"pod-{number}", metadata=metadata, spec={"containers": [container]})
        made["status"] |= {"phase": phase, "podIP": f"10.1.0.{number}", "hostIP": f"10.2.0.{number}"}
        api_server.api.put(f"{path}/pod-{number}/status", json=made).raise_for_status()

    create("/api/v1/namespaces", "shop")
    permissions = "/apis/rbac.authorization.k8s.io/v1/namespaces/shop"
    create(f"{permissions}/roles", "pods", rules=[{"apiGroups": [""], "resources": ["pods"], "verbs": ["list"]}])
    users = [{"kind": "User", "name": name} for name in ("reader", "kubernetes")]
    create(f"{permissions}/rolebindings", "pods", roleRef={"kind": "Role", "name": "pods"}, subjects=users)
    pod(1)
    pod(2, "9301")
    pod(3, "gossip", containerPort=9302, hostPort=19302)
    pod(4, "gossip", containerPort=9303)
    pod(5, "missing")
    pod(6, phase="Pending")
    pod(7, component="client")
    return api_server


async def test_an_entry_finds_the_running_pods_that_fit_with_their_ports(cluster: ApiServer) -> None:
    file = cluster.kubeconfig({"token": READER})
    entry = f'provider=k8s kubeconfig={file} namespace=shop label_selector="app=rostra,component=server"'
    assert await Finder(read_look_up(entry), "lan").find() == ON_PODS


def test_the_addresses_of_the_hosts_come_with_their_ports_over_several_pages(cluster: ApiServer, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(api, "ITEMS_PER_REQUEST", 1)
    pairs = {**SERVERS, "kubeconfig": cluster.kubeconfig({"tokenFile": "token"}), "host_network": "true"}
    assert list(k8s.addresses(pairs)) == ["10.2.0.1", "10.2.0.2:9301", "10.2.0.3:19302"]
    assert list(k8s.addresses({**pairs, "field_selector": "metadata.name=pod-1"})) == ["10.2.0.1"]


def test_a_pod_uses_its_service_account(cluster: ApiServer, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(kubeconfig, "SERVICE_ACCOUNT", cluster.directory)
    for name, value in {"HOME": tmp_path, "KUBERNETES_SERVICE_HOST": HOST, "KUBERNETES_SERVICE_PORT": cluster.port}.items():
        monkeypatch.setenv(name, str(value))
    assert list(k8s.addresses(SERVERS)) == ON_PODS


def test_a_kubeconfig_may_have_a_certificate_or_a_plugin(cluster: ApiServer) -> None:
    certificate, key = (b64encode((cluster.directory / name).read_bytes()).decode() for name in ("own.crt", "own.key"))
    response = {"name": "ANSWER", "value": json.dumps({"status": {"token": READER}})}
    users: list[dict[str, Any]] = [
        {"client-certificate-data": certificate, "client-key-data": key},
        {"client-certificate": "own.crt", "client-key": "own.key"},
        {"exec": {"command": "printenv", "args": ["ANSWER"], "env": [response]}},
    ]
    for user in users:
        assert list(k8s.addresses({**SERVERS, "kubeconfig": cluster.kubeconfig(user, **{"tls-server-name": "kubernetes"})})) == ON_PODS


def test_a_missing_right_and_a_wrong_certificate_are_named(cluster: ApiServer) -> None:
    with pytest.raises(Unavailable, match=r'403: .* cannot list resource "pods" .* namespace "default"'):
        list(k8s.addresses({"kubeconfig": cluster.kubeconfig({"token": READER})}))
    with pytest.raises(OSError, match="CERTIFICATE_VERIFY_FAILED"):
        list(k8s.addresses({**SERVERS, "kubeconfig": cluster.kubeconfig({"token": READER}, **{"tls-server-name": "other"})}))
