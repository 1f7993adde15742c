"""Pods in the catalog, with Services and EndpointSlices from the real API server. The test writes the slices as their controller would."""

import json
import signal
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from rostra.common.kubernetes import api
from tests.interop.kubernetes.api_server import ADMIN, READER, ApiServer
from tests.interop.kubernetes.tunnel import Tunnel
from tests.process.harness.deployment import TRUSTING, Deployment, dev_agent
from tests.support.ports import Ports
from tests.support.waiting import eventually

ROOT = "3c1f0d2e-7b54-4a19-9e60-5d8a2b7c4f01"
RULES = 'service_prefix "" { policy = "write" } service "consul" { policy = "read" }'
SERVICES, SLICES = "/api/v1/namespaces/store/services", "/apis/discovery.k8s.io/v1/namespaces/store/endpointslices"
LABEL = {"rostra-sync": "true"}
WEB = "web-store.service.consul"
WITHIN_S = 30.0


def endpoints(**pods: bool) -> list[dict[str, Any]]:
    """By name, whether the pod is ready. ``a1`` runs on the machine ``a`` at 10.1.0.1."""
    return [
        {"addresses": [f"10.1.0.{name[1]}"], "nodeName": name[0], "conditions": {"ready": is_ready}, "targetRef": {"name": name}}
        for name, is_ready in pods.items()
    ]


def add(kubernetes: ApiServer, name: str, pods: list[dict[str, Any]], labels: dict[str, str] = LABEL, **spec: Any) -> None:
    spec = {"ports": [{"name": "http", "port": 80}, {"name": "admin", "port": 81}], **spec}
    kubernetes.create(SERVICES, name, metadata={"labels": labels}, spec=spec)
    ports = [{"name": "admin", "port": 8081}, {"name": "http", "port": 8080}]
    metadata = {"labels": {**labels, "kubernetes.io/service-name": name}}
    kubernetes.create(SLICES, name, metadata=metadata, addressType="IPv4", endpoints=pods, ports=ports)


def patch(kubernetes: ApiServer, path: str, **change: Any) -> None:
    kubernetes.api.patch(path, json=change, headers={"Content-Type": "application/merge-patch+json"}).raise_for_status()


def closed(**tokens: str) -> str:
    pairs = " ".join(f'{name} = "{secret}"' for name, secret in {"dns": ROOT, **tokens}.items())
    return f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ {pairs} }} }}'


@pytest.fixture
def tunnel(api_server: ApiServer) -> Iterator[Tunnel]:
    with Tunnel(api_server.port) as tunnel:
        yield tunnel


@pytest.fixture
def agents(api_server: ApiServer, tunnel: Tunnel, tmp_path: Path) -> Iterator[tuple[Deployment, Deployment]]:
    """A server, and a client on the machine ``a`` that has only the permissions which the guide gives."""
    permissions = "/apis/rbac.authorization.k8s.io/v1"
    rule = {"apiGroups": ["", "discovery.k8s.io"], "resources": ["services", "endpointslices"], "verbs": ["list", "watch"]}
    api_server.create("/api/v1/namespaces", "store")
    api_server.create(f"{permissions}/clusterroles", "sync", rules=[rule])
    role, user = {"kind": "ClusterRole", "name": "sync"}, {"kind": "User", "name": "reader"}
    api_server.create(f"{permissions}/clusterrolebindings", "sync", roleRef=role, subjects=[user])
    with ExitStack() as stack:
        server = dev_agent(tmp_path / "server", TRUSTING, closed(agent=ROOT, initial_management=ROOT), token=ROOT)
        stack.callback(server.stop)
        server.start()
        server.api.put("/v1/acl/policy", {"Name": "pods", "Rules": RULES}).raise_for_status()
        of_pods, of_node = (
            server.api.put("/v1/acl/token", body).json()["SecretID"]
            for body in ({"Policies": [{"Name": "pods"}]}, {"NodeIdentities": [{"NodeName": "client", "Datacenter": "dc1"}]})
        )
        file = api_server.kubeconfig({"token": READER}, **{"proxy-url": tunnel.url})
        ports = Ports.free()
        command = [
            "agent", "-node=client", "-bind=127.0.0.1", f"-data-dir={tmp_path / 'data'}", f"-retry-join=127.0.0.1:{server.ports.serf_lan}",
            TRUSTING, *ports.flags(), closed(agent=of_node),
            "-kubernetes", f'-hcl=kubernetes {{ node = "a" token = "{of_pods}" kubeconfig = "{file}" }}',
        ]  # fmt: skip
        client = Deployment(tmp_path / "client", "client", ports, {"agent": command})
        client.api.act_for(ROOT)
        stack.callback(client.stop)
        yield server, client


async def test_a_watch_that_the_server_ends_is_no_failure(api_server: ApiServer, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(api, "WATCH_S", 1)
    monkeypatch.setenv("HTTPS_PROXY", "http://127.0.0.1:0")  # not for a server on loopback
    client, query = api.Api(api_server.kubeconfig({"token": ADMIN})), {"fieldSelector": "metadata.name=watched"}
    ((_, version),) = [page async for page in client.pages("/api/v1/namespaces", query, dict)]
    made = api_server.create("/api/v1/namespaces", "watched")
    names: list[str] = []
    while not names:  # on a busy machine, a watch may end before its first event
        version = await client.watch("/api/v1/namespaces", query, dict, version, lambda item, _: names.append(item["metadata"]["name"]))
    assert names == ["watched"]
    assert int(version) >= int(made["metadata"]["resourceVersion"])


def test_pods_are_in_dns_and_outlive_a_restart_of_the_agent_while_the_api_server_is_down(
    api_server: ApiServer, tunnel: Tunnel, agents: tuple[Deployment, Deployment]
) -> None:
    server, client = agents

    def answers(name: str, *addresses: str) -> None:
        eventually(lambda: server.dns.addresses(name) == list(addresses), WITHIN_S, f"{name} gives {addresses}")

    def ports(name: str) -> set[int]:
        return {record.port for records in server.dns.ask(name, "SRV").answer for record in records}

    def status_has(text: str) -> None:
        eventually(lambda: text in json.dumps(client.api.get("/v1/console/status").json()), WITHIN_S, f"the status has {text}")

    def created() -> dict[str, int]:
        return {each["ServiceID"]: each["CreateIndex"] for each in server.api.get("/v1/catalog/service/web-store").json()}

    add(api_server, "web", endpoints(a1=True, a2=False, b3=True))
    add(api_server, "private", endpoints(a4=True), labels={})
    client.start()
    answers(WEB, "10.1.0.1")
    assert (ports(WEB), ports("web-store.service.admin.port.consul")) == ({8080}, {8081})
    patch(api_server, f"{SLICES}/web", endpoints=endpoints(a1=True, a2=True, b3=True))
    answers(WEB, "10.1.0.1", "10.1.0.2")

    add(api_server, "door", endpoints(a5=True), type="NodePort", ports=[{"name": "http", "port": 80, "nodePort": 30080}])
    answers("k8s.door-store.service.consul", client.address)
    assert ports("door-store.service.consul") == {30080}
    assert set(server.api.get("/v1/catalog/services").json()) == {"consul", "web-store", "door-store"}
    patch(api_server, f"{SERVICES}/door", metadata={"annotations": {"consul.hashicorp.com/service-weight": "heavy"}})
    answers("door-store.service.consul")
    status_has("Service store/door: consul.hashicorp.com/service-weight")

    before = created()
    tunnel.is_cut = True
    client.only.wait_for_line("source is not responding", WITHIN_S)
    client.only.send(signal.SIGTERM)
    assert client.only.wait() == 0
    patch(api_server, f"{SLICES}/web", endpoints=endpoints(a1=True, b3=True))
    client.start()
    status_has("Cannot read Kubernetes Services")
    assert created() == before
    assert server.dns.addresses(WEB) == ["10.1.0.1", "10.1.0.2"]
    tunnel.is_cut = False
    answers(WEB, "10.1.0.1")
    assert created() == {"k8s:store:web:a1": before["k8s:store:web:a1"]}

    patch(api_server, f"{SERVICES}/web", metadata={"labels": {"rostra-sync": None}})
    answers(WEB)
