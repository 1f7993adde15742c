"""What is registered reads back as it was written: on every path, in filters, after a restart and from a backup."""

import json
import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import grpc
import pytest

from rostra.v1 import catalog_pb2
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub
from tests.support.waiting import eventually

from .conftest import Start
from .harness.deployment import Deployment
from .harness.http import index_of

pytestmark = [pytest.mark.ci, pytest.mark.process]

PROXY = {
    "DestinationServiceName": "db", "LocalServicePort": 81, "Config": {"snake_case": [1, None, {"b": ""}]}, "Expose": {"Checks": True},
    "MeshGateway": {},
    "Upstreams": [
        {"DestinationType": "service", "DestinationName": name, "LocalBindPort": port, "MeshGateway": {}}
        for name, port in (("a", 1), ("b", 2))
    ],
}  # fmt: skip
PORTS = [{"Name": "http", "Port": 80, "Default": False}, {"Name": "Admin", "Port": 81, "Default": True}]
LOCALITY = {"Region": "eu", "Zone": "eu-1"}
FIELDS = {
    "Kind": "connect-proxy", "Address": "https://192.0.2.7/x", "Proxy": PROXY, "Connect": {"Native": True}, "Ports": PORTS,
    "Locality": LOCALITY,
}  # fmt: skip
FILE = """
locality { region = "eu" zone = "eu-1" }
service {
  name = "filed"
  kind = "connect-proxy"
  address = "https://192.0.2.7/x"
  ports { name = "http" port = 80 }
  ports { name = "Admin" port = 81 default = true }
  locality { region = "eu" zone = "eu-1" }
  connect { native = true }
  proxy {
    destination_service_name = "db"
    local_service_port = 81
    expose { checks = true }
    upstreams { destination_name = "a" local_bind_port = 1 }
    upstreams { destination_name = "b" local_bind_port = 2 }
    config { snake_case = 1 }
  }
}
"""


def shown(record: dict[str, Any], prefix: str = "") -> dict[str, Any]:
    return {name: record.get(prefix + name) for name in FIELDS}


def assert_kept(agent: Deployment, name: str, fields: dict[str, Any]) -> None:
    (instance,) = eventually(lambda: agent.api.get(f"/v1/health/service/{name}").json(), 10)
    assert (shown(instance["Service"]), instance["Service"]["Port"]) == (fields, 81)
    eventually(lambda: agent.api.get(f"/v1/catalog/node/{instance['Node']['Node']}").json()["Node"].get("Locality") == LOCALITY, 10)
    assert shown(agent.api.get(f"/v1/catalog/service/{name}").json()[0], "Service") == fields


@pytest.mark.parametrize("backup_format", ["rostra", "consul"])
def test_the_fields_of_a_service_read_back_everywhere_and_last(start_durable: Start, tmp_path: Path, backup_format: str) -> None:
    (file := tmp_path / "filed.hcl").write_text(FILE)
    agent, filed = start_durable(f"-config-file={file}"), {**FIELDS, "Proxy": {**PROXY, "Config": {"snake_case": 1}}}
    api = agent.api
    assert api.put("/v1/agent/service/register", {"Name": "own", **FIELDS}).status_code == 200
    api.register("far", "[2001:db8::1]", Locality=LOCALITY, Service={"Service": "told", **FIELDS})
    (tmp_path / "sent.hcl").write_text(FILE.replace('"filed"', '"sent"'))
    agent.cli("services", "register", str(tmp_path / "sent.hcl"))

    again = api.get("/v1/agent/service/own").json()
    assert api.put("/v1/agent/service/register", again).status_code == 200
    assert api.get("/v1/agent/service/own").json() == again
    for text, count in (
        ('Service.Proxy.Upstreams.DestinationName == "b" and Service.Connect.Native == true and Service.Ports.Name == "http"', 1),
        ('Service.Locality.Zone == "eu-1" and Node.Locality.Region == "eu"', 1),
        ("Service.Proxy.LocalServicePort == 80", 0),
    ):
        assert len(api.get(f"/v1/health/service/told?filter={text}").json()) == count
    with grpc.insecure_channel(agent.grpc_address) as channel:
        request = catalog_pb2.ListServiceInstancesRequest(service="told")
        service = CatalogServiceStub(channel).ListServiceInstances(request, timeout=10).instances[0].service
        assert (json.loads(service.proxy_json)["Config"], service.ports[1].name, service.locality.zone) == (
            PROXY["Config"],
            "Admin",
            "eu-1",
        )
        service.proxy_json = '{"Upstreams": [1]}'
        wrong = catalog_pb2.RegisterRequest(registration={"node": {"name": "far", "address": "192.0.2.1"}, "service": service})
        with pytest.raises(grpc.RpcError, match=r"Proxy.Upstreams\[0\] must be an object"):
            CatalogServiceStub(channel).Register(wrong, timeout=10)

    backup = api.get(f"/v1/snapshot?format={backup_format}").content
    api.deregister("far")
    (tmp_path / "backup").write_bytes(backup)
    agent.cli("snapshot", "restore", str(tmp_path / "backup"))
    agent.only.send(signal.SIGTERM)
    agent.only.wait()
    agent.start()
    for name, fields in (("own", FIELDS), ("told", FIELDS), ("filed", filed), ("sent", filed)):
        assert_kept(agent, name, fields)
        assert name == "told" or shown(api.get("/v1/agent/services").json()[name]) == fields
    assert api.get("/v1/catalog/node/far").json()["Node"]["Address"] == "[2001:db8::1]"


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"Connect": {"SidecarService": {}}}, '"Connect.SidecarService" is not supported'),
        ({"connect": {"sidecar_service": {"port": 1}}}, '"Connect.SidecarService" is not supported'),
        ({"Proxy": {"LocalServicePort": "80"}}, "Proxy.LocalServicePort must be a whole number"),
        ({"Proxy": {"Config": json.loads('{"a":' * 40 + "1" + "}" * 40)}}, "Proxy is nested deeper"),
        ({"Port": 1, "Ports": PORTS}, "are mutually exclusive"),
        ({"Ports": [{"Name": "a", "Port": 1}, {"Name": "A", "Port": 2}]}, "two ports with the same name"),
        ({"Ports": [{"Name": name, "Port": 1, "Default": True} for name in "ab"]}, "more than one default"),
        ({"Ports": [{"Port": 1}]}, "Service.Ports[0] requires a Name"),
    ],
)
def test_a_wrong_service_is_refused_on_every_path(agent: Deployment, fields: dict[str, Any], text: str) -> None:
    service = {"Service": "wrong", **fields}
    for path, body in (
        ("/v1/agent/service/register", service),
        ("/v1/catalog/register", {"Node": "n", "Address": "192.0.2.1", "Service": service}),
        ("/v1/txn", [{"Service": {"Verb": "set", "Node": agent.node, "Service": service}}]),
    ):
        response = agent.api.put(path, body)
        assert response.status_code in (400, 409)
        assert text in response.text.replace('\\"', '"')
    assert agent.api.get("/v1/catalog/service/wrong").json() == []


def test_dns_finds_hosts_and_ports(node: Deployment) -> None:
    node.api.register("dressed", "http://192.0.2.1:1", Service={"Service": "many", "Ports": PORTS})
    node.api.register("dressed", "http://192.0.2.1:1", Service={"Service": "many", "ID": "one", "Address": "[2001:db8::1]:443"})

    def ports(name: str) -> list[int]:
        return sorted(item.port for rrset in node.dns.ask(f"{name}.consul", "SRV").answer for item in rrset)

    eventually(lambda: ports("many.service") == [81, 443], 10)
    for name in ("many.service.http.port", "_many._tcp.service.http.port.dc1.dc", "_many._tcp.HTTP.port.dc1"):
        assert ports(name) == [80]
    assert ports("many.service.admin.port") == [81]
    assert node.dns.addresses("many.service.http.port.consul") == node.dns.addresses("dressed.node.consul") == ["192.0.2.1"]
    assert node.dns.addresses("many.service.consul", "AAAA") == ["2001:db8::1"]
    assert node.dns.addresses("1.2.0.192.in-addr.arpa", "PTR") == ["dressed.node.dc1.consul."]
    codes = [node.dns.code(f"{name}.consul") for name in ("many.service.no.port", "dressed.node.http.port", "http.port", "port")]
    assert codes[:2] == ["NXDOMAIN", "NXDOMAIN"]
    assert codes[2:] == [node.dns.code("service.consul")] * 2
    node.api.deregister("dressed")


def test_a_query_reads_back_as_it_was_written(agent: Deployment) -> None:
    failover = {"NearestN": 0, "Datacenters": None, "Targets": [{"Peer": "", "Datacenter": "dc2"}]}
    written = {"Service": "web", "Failover": failover, "Tags": [], "NodeMeta": {}, "ServiceMeta": None, "IgnoreCheckIDs": None}
    path = "/v1/query/" + agent.api.ask("POST", "/v1/query", {"Name": "q", "Service": written}).json()["ID"]
    found = agent.api.get(path).json()[0]["Service"]
    assert {name: found[name] for name in written} == written
    both = agent.api.put(path, {"Name": "q", "Service": {**written, "Failover": {**failover, "NearestN": 1}}})
    assert "Targets cannot be used together" in both.text
    assert agent.api.ask("DELETE", path).status_code == 200


@pytest.mark.parametrize("query", ["", "filter=ServiceName==web", "node-meta=a:b"])
def test_a_watch_of_the_list_of_services_wakes_when_an_instance_changes(node: Deployment, query: str) -> None:
    api, path = node.api, f"/v1/catalog/services?{query}"

    def register(service_id: str, port: int, **more: Any) -> None:
        api.register("watched", "192.0.2.1", NodeMeta={"a": "b"}, Service={"Service": "web", "ID": service_id, "Port": port}, **more)

    register("1", 80)
    for change in (
        lambda: register("2", 80),
        lambda: register("2", 81),
        lambda: api.put("/v1/catalog/deregister", {"Node": "watched", "ServiceID": "2"}),
    ):
        before = api.get(path)
        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(api.get, f"{path}&index={index_of(before)}", within_s=20)
            change()
            assert (waiting.result().json(), index_of(waiting.result()) > index_of(before)) == (before.json(), True)
    before = api.get(path)
    register("1", 80, Check={"Name": "up", "ServiceID": "1"})
    assert index_of(api.get(path)) == index_of(before)
    api.deregister("watched")


def test_usage_counts_the_instances(node: Deployment) -> None:
    before = node.api.get("/v1/operator/usage")
    for service in ({"Service": "a"}, {"Service": "a", "ID": "a2"}, {"Service": "p", "Kind": "connect-proxy"}):
        node.api.register("counted", "192.0.2.1", Service=service)
    (usage,) = node.api.get(f"/v1/operator/usage?global&index={index_of(before)}").json()["Usage"].values()
    mesh = usage.pop("ConnectServiceInstances")
    assert usage == {"Services": 3, "ServiceInstances": 4, "BillableServiceInstances": 2, "Nodes": 2}
    assert (len(mesh), sum(mesh.values()), mesh["connect-proxy"]) == (5, 1, 1)
    lines = [line.split() for line in node.cli("operator", "usage", "instances", "-all-datacenters").splitlines()]
    for line in ("Billable Service Instances Total: 2", "3 2", "Total 2", "connect-proxy 1"):
        assert line.split() in lines
    node.api.register("counted", "192.0.2.1", Service={"Service": "p", "Kind": "api-gateway"})
    (usage,) = node.api.get("/v1/operator/usage").json()["Usage"].values()
    assert {kind: count for kind, count in usage["ConnectServiceInstances"].items() if count} == {"api-gateway": 1}
    node.api.deregister("counted")
    assert node.api.get("/v1/operator/usage").json()["Usage"] == before.json()["Usage"]
