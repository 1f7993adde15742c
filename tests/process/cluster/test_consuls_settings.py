"""Settings that people bring from Consul, in running agents."""

import socket
from pathlib import Path

import pytest

from tests.support.waiting import eventually

from ..conftest import Start
from ..harness.machines import servers_in
from ..harness.names import Resolver
from ..harness.program import Program
from ..tls.pki import Pki

pytestmark = pytest.mark.process

NETWORK = "127.0.179"


def test_a_server_with_no_way_to_start_a_cluster_is_joined_later(tmp_path: Path) -> None:
    servers = servers_in(tmp_path, 2, ['-hcl=autopilot { server_stabilization_time = "0s" }'], first_host=1, network=NETWORK)
    first, second = servers.machines
    for server in servers.machines:
        server.flags = [flag for flag in server.flags if not flag.startswith(("-bootstrap-expect", "-retry-join"))]
    first.flags.append("-bootstrap")
    try:
        first.start()
        second.start()
        second.process.wait_for_line("waits for rostra join", 30.0)
        eventually(lambda: second.leader() == "" and first.leader(), 30.0)
        response = second.api.put(f"/v1/agent/join/{first.host}:{first.ports.serf_lan}")
        assert response.status_code == 200, response.text
        servers.wait_for_voters(2)
    finally:
        servers.stop()


def test_changed_files_are_reloaded_and_the_log_goes_to_syslog(start_dev: Start, tmp_path: Path) -> None:
    pki, directory = Pki(tmp_path / "pki"), tmp_path / "conf"
    directory.mkdir()

    def heard(text: str) -> str:
        while text not in (line := syslog.recv(1 << 16).decode()):
            pass
        return line

    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as syslog:
        syslog.bind(str(tmp_path / "log"))
        syslog.settimeout(60.0)
        to_syslog = f'-hcl=enable_syslog = true syslog_facility = "LOCAL3" syslog_socket = "{tmp_path}/log" log_level = "info"'
        node = start_dev("-auto-reload-config", f"-config-dir={directory}", pki.block("https"), to_syslog)
        (directory / "web.hcl").write_text("service {")
        assert heard("configuration not reloaded").startswith("<155>rostra[")
        (directory / "web.hcl").write_text('service { name = "web" socket_path = "/run/web.sock" }')
        assert heard("configuration reloaded").startswith("<157>rostra[")
        assert node.api.get("/v1/agent/service/web").json()["SocketPath"] == "/run/web.sock"
        pki.renew("https")
        heard("applied=tls.https")


@pytest.mark.parametrize("name", ["rostra", pytest.param("consul", marks=pytest.mark.interop("consul"))])
def test_addresses_of_another_datacenter_are_translated(name: str, tmp_path: Path) -> None:
    program = Program(["consul"]) if name == "consul" else None
    one = servers_in(tmp_path / "1", 1, ["-hcl=translate_wan_addrs = true"], 11, network=NETWORK, program=program)
    two = servers_in(tmp_path / "2", 1, ["-datacenter=dc2"], 12, network=NETWORK, program=program)
    local, far = one.machines[0], two.machines[0]
    local.flags += [f"-serf-wan-port={local.ports.serf_wan}"]
    far.flags += [f"-serf-wan-port={far.ports.serf_wan}", f"-retry-join-wan={local.host}:{local.ports.serf_wan}", "-retry-interval-wan=1s"]
    tagged = {"lan": "10.2.0.1", "wan": "203.0.113.1"}
    web = {"Service": "web", "Address": "10.2.0.2", "Port": 80, "TaggedAddresses": {"wan": {"Address": "203.0.113.2", "Port": 8080}}}
    try:
        one.start()
        two.start()
        for service in (web, {"Service": "db", "Port": 5432}):
            far.api.register("n", "10.2.0.1", TaggedAddresses=tagged, Service=service)
        local.api.register("n", "10.2.0.1", TaggedAddresses=tagged)
        query = {"Name": "q", "Service": {"Service": "web", "Failover": {"Datacenters": ["dc2"]}}}
        assert local.api.ask("POST", "/v1/query", query).status_code == 200
        eventually(
            lambda: local.api.get("/v1/catalog/nodes?dc=dc2").is_success and far.api.get("/v1/catalog/nodes?dc=dc1").is_success, 30.0
        )

        node = local.api.get("/v1/catalog/node/n?dc=dc2").json()
        assert (node["Node"]["Address"], node["Node"]["TaggedAddresses"]["lan"]) == ("203.0.113.1", "10.2.0.1")
        assert (node["Services"]["web"]["Address"], node["Services"]["web"]["Port"]) == ("203.0.113.2", 8080)
        assert local.api.get("/v1/catalog/nodes?dc=dc2").json()[0]["Address"] == "203.0.113.1"
        (listed,) = local.api.get("/v1/catalog/service/web?dc=dc2").json()
        assert (listed["Address"], listed["ServiceAddress"], listed["ServicePort"]) == ("203.0.113.1", "203.0.113.2", 8080)
        for (found,) in (local.api.get("/v1/health/service/web?dc=dc2").json(), local.api.get("/v1/query/q/execute").json()["Nodes"]):
            assert (found["Node"]["Address"], found["Service"]["Address"], found["Service"]["Port"]) == ("203.0.113.1", "203.0.113.2", 8080)
        dns = Resolver(local.host, local.ports.dns)
        names = ("n.node.dc2", "db.service.dc2", "web.service.dc2", "q.query", "n.node")
        assert [dns.addresses(f"{each}.consul")[0] for each in names] == [*["203.0.113.1"] * 2, *["203.0.113.2"] * 2, "10.2.0.1"]
        assert dns.ask("web.service.dc2.consul", "SRV").answer[0][0].port == 8080

        far.api.register("n", "10.2.0.1", TaggedAddresses=tagged | {"wan": "203.0.113.9", "lan_ipv6": "fd00::1", "wan_ipv6": "2001:db8::1"})
        eventually(lambda: dns.addresses("n.node.dc2.consul") == ["203.0.113.9"], 30.0)
        assert dns.addresses("n.node.dc2.consul", "AAAA") == ["2001:db8::1"]
        for server, path, header in ((local, "", "true"), (far, "?dc=dc1", None)):
            response = server.api.get(f"/v1/catalog/node/n{path}")
            assert (response.json()["Node"]["Address"], response.headers.get("X-Consul-Translate-Addresses")) == ("10.2.0.1", header)
    finally:
        one.stop()
        two.stop()
