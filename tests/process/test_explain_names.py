"""``rostra explain`` takes the names that dig takes, and succeeds only if DNS really answers."""

import json
import signal
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from tests.support.ports import free_port
from tests.support.waiting import eventually

from .harness.defaults import SOON_S
from .harness.deployment import ROLES
from .harness.http import PLAIN
from .harness.machines import Machine, Site

pytestmark = pytest.mark.process

DOMAINS = ("-domain=corp.example", "-alt-domain=consul")
INSTANCES = (("web", "web-1", ["V2", "eu.west"]), ("web", "web-2", []), ("api.v1", "api", []), ("db.service.consul", "odd", []))


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Machine]:
    with Site(tmp_path_factory.mktemp("names"), *DOMAINS) as site:
        node = site.server("n1").serves()
        for port, (name, service_id, tags) in enumerate(INSTANCES, 8001):
            node.api.put("/v1/agent/service/register", {"Name": name, "ID": service_id, "Tags": tags, "Port": port}).raise_for_status()
        for name, tags in (("near", []), ("none", ["v3"])):
            node.api.ask("POST", "/v1/query", {"Name": name, "Service": {"Service": "web", "Tags": tags}}).raise_for_status()
        yield node


@pytest.mark.ci
@pytest.mark.parametrize(
    ("name", "code", "said"),
    [
        ("web.service.consul", 0, "web: 2 of 2 instances are in DNS (web.service.consul)"),
        ("WEB.Service.DC1.Corp.Example.", 0, "web: 2 of 2 instances are in DNS (web.service.dc1.corp.example)"),
        ("v2.web.service.consul", 0, "web: 1 of 2"),
        ("eu.west.web.service.dc1.dc.consul", 0, 'it does not have the tag "eu.west"'),
        ("v3.web.service.consul", 2, "web: 0 of 2"),
        ("_web._tcp.service.consul", 0, "web: 2 of 2"),
        ("_web._v2.consul", 0, "web: 1 of 2"),
        ("web.service.admin.port.consul", 2, "NXDOMAIN (no instance of the service has a port of that name)"),
        ("wbe.service.consul", 1, 'There is no service "wbe"; similar: web'),
        ("web.service.dc9.consul", 1, "unknown lookup type or datacenter"),
        ("n1.node.consul", 0, "n1.node.consul is in DNS"),
        ("n9.node.consul", 1, "NXDOMAIN"),
        ("near.query.consul", 0, "near.query.consul is in DNS"),
        ("none.query.consul", 1, "the query found no healthy instance"),
        ("web.service.example.org", 1, "only names that end in .corp.example or .consul"),
        ("web..consul", 1, 'There is no service "web..consul"'),
        ("api.v1", 2, "the service name is not a valid DNS name"),
        ("api.v1.service.consul", 2, "the service name is not a valid DNS name"),
        ("db.service.consul", 2, "the service name is not a valid DNS name"),
    ],
)
def test_it_takes_the_name_that_dig_was_given(node: Machine, name: str, code: int, said: str) -> None:
    done = node.run("explain", name)
    assert (done.returncode, said in done.stdout + done.stderr) == (code, True), done


def test_a_name_may_select_another_datacenter(tmp_path: Path) -> None:
    with Site(tmp_path) as site:
        here = site.server("n1").serves()
        there = site.server("n2", "-datacenter=dc2", f"-retry-join-wan={here.wan}").serves()
        there.api.put("/v1/agent/service/register", {"Name": "far", "Tags": ["a"]}).raise_for_status()
        eventually(lambda: here.cli("explain", "a.far.service.dc2.consul").startswith("far: 1 of 1"), SOON_S)
        assert here.cli("explain", "-datacenter=dc2", "far") == "far: 1 of 1 instance is in DNS (far.service.dc2.consul)\n"
        assert here.cli("explain", "n2.node.dc2.consul") == "n2.node.dc2.consul is in DNS\n"
        assert "is a name in datacenter dc1" in here.run("explain", "-datacenter=dc2", "far.service.consul").stderr


def test_it_succeeds_on_an_agent_whose_dns_port_is_disabled(tmp_path: Path) -> None:
    with Site(tmp_path) as site:
        node = site.server("n1", "-dns-port=-1")
        found = eventually(lambda: json.loads(node.cli("explain", "-format=json", "consul")), SOON_S)
        assert (found["dns_answered"], found["dns_service"]) == (1, "running")


def test_it_asks_the_process_that_has_the_port(tmp_path: Path) -> None:
    """That process has no DNS token, while the gateway has one. Later it hangs."""
    acl = '-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "root" agent = "root" dns = "{}" }} }}'
    with Site(tmp_path) as site:
        site.token, node = "root", site.machine("n1")
        node.start("-server", "-bootstrap", acl.format("root"), roles=[role for role in ROLES if role != "dns"])
        node.start("-server", "-bootstrap", acl.format(""), roles=["dns"])
        eventually(lambda: "a test DNS query returned NXDOMAIN" in node.run("explain", "consul").stdout, SOON_S)
        node.cli("acl", "set-agent-token", "dns", "root")
        eventually(lambda: node.run("explain", "consul").returncode == 0, SOON_S)
        site.token = ""
        assert 'the token lacks node:read on "n1"' in node.run("explain", "n1.node.consul").stderr
        hidden = node.api.get("/v1/console/dns?name=consul.service.consul").json()
        assert (hidden["result"], hidden["node"]) == (None, "")
        site.token = "root"
        node.api.act_for("root")
        assert node.api.get("/v1/console/dns?name=consul.service.consul").json()["node"] == "n1"
        node.process.send(signal.SIGSTOP)
        assert node.run("explain", "consul").returncode == 2


def test_a_separate_dns_process_is_ready_only_with_its_preloaded_names(tmp_path: Path) -> None:
    with Site(tmp_path) as site:
        node = site.machine("n1").start("-server", "-bootstrap", roles=["gossip", "consensus", "local", "gateway", "catalog"])
        catalog, metrics = node.process, f"{node.host}:{free_port()}"
        registration = {"Node": "x", "Address": "10.0.0.9", "Service": {"Service": "web"}}
        eventually(lambda: node.api.put("/v1/catalog/register", registration).is_success, SOON_S)
        node.start(*node.flags, f"-metrics-addr={metrics}", roles=["dns"])
        eventually(lambda: httpx.get(f"http://{metrics}/health/ready", **PLAIN).is_success, SOON_S)
        catalog.kill()
        assert node.dns.addresses("web.service.consul") == ["10.0.0.9"]
