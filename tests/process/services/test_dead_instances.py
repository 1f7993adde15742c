"""A dead instance leaves DNS although its node cannot report it, and a healthy one stays while the servers recover."""

import socket
import subprocess
from contextlib import contextmanager

import pytest

from tests.support.waiting import eventually

from ..harness.defaults import SOON_S
from ..harness.deployment import HOST
from ..harness.lan import Lan, reason_against
from ..harness.machines import Site

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]
ESTABLISHED_S = 60
MARKED = "has outdated check results"


@pytest.fixture
def site(tmp_path):
    """A server, and a client with the passing services ``dead`` and ``living``."""
    if reason := reason_against():
        pytest.skip(reason)
    with Lan(["server", "client"]).running() as lan, Site(tmp_path, lan=lan) as site:
        server = site.agent("server", "-server", "-bootstrap", host=lan.hosts["server"].address).serves()
        client = site.agent("client", f"-retry-join={server.lan}", "-retry-interval=1s", host=lan.hosts["client"].address).serves()
        for service in ({"Name": "dead", "Check": {"TTL": "1h", "Status": "passing"}}, {"Name": "living"}):
            client.api.put("/v1/agent/service/register", service).raise_for_status()
        eventually(lambda: resolves(server, "dead") and resolves(server, "living"), SOON_S)
        yield site


@contextmanager
def firewall(site, *matches):
    """Drops the client's outgoing packets that match."""

    def change(verb):
        for match in matches:
            command = ["ip", "-n", site.lan.hosts["client"].namespace, "rule", verb, "to", site["server"].host, *match.split(), "blackhole"]
            subprocess.run(command, check=True, timeout=SOON_S)

    change("add")
    yield
    change("del")


def resolves(node, service):
    return node.dns.code(f"{service}.service.consul") != "NXDOMAIN"


def tags_of_client(server):
    return {each["Name"]: each["Tags"] for each in server.api.get("/v1/agent/members").json()}["client"]


def problems(node):
    verdicts = node.api.get("/v1/console/status", within_s=15).json()["verdicts"]
    return {each["subject"]: each["text"] for each in verdicts if each["state"] == "critical"}


def only_living_returns(node):
    def is_back():
        if resolves(node, "dead"):
            raise RuntimeError("the dead instance has returned to DNS")
        return resolves(node, "living")

    eventually(is_back, SOON_S, "the living instance returns")
    assert not resolves(node, "dead")


def test_a_failure_that_a_client_cannot_send_leaves_dns(site):
    server, client = site["server"], site["client"]
    session = client.api.put("/v1/session/create").json()["ID"]
    with firewall(site, "dport 8300"):
        client.api.put("/v1/agent/check/fail/service:dead", within_s=15).raise_for_status()
        eventually(lambda: not resolves(server, "dead"), ESTABLISHED_S + SOON_S, "the dead instance leaves DNS")
        assert server.api.get(f"/v1/session/info/{session}").json(), "the node has lost its session"

        client.kill()
        client.start().responds()
        eventually(lambda: "no_server" not in tags_of_client(server).get("trouble", ""), SOON_S, "the server sees the new process")
        assert tags_of_client(server)["awaits"] == "server"
    only_living_returns(server)


def test_a_client_that_is_slow_to_reconnect_after_an_outage_keeps_its_healthy_instances(site):
    server, client = site["server"], site["client"]
    with firewall(site, "dport 8300"):
        server.kill()
        client.api.put("/v1/agent/check/fail/service:dead", within_s=15).raise_for_status()
        client.process.wait_for_line("kind=stale_views", SOON_S)
        server.start().serves()
        eventually(lambda: tags_of_client(server).get("awaits") == "server", SOON_S, "the client announces its unsent failure")
    eventually(lambda: "awaits" not in tags_of_client(server), SOON_S, "the client has sent it")
    assert (resolves(server, "dead"), resolves(server, "living")) == (False, True)
    assert MARKED not in server.output


def test_status_is_critical_as_soon_as_a_client_without_gossip_has_left_dns(site):
    client = site["client"]
    with firewall(site, "dport 8301", "sport 8301"):
        eventually(lambda: not resolves(client, "living"), SOON_S, "the servers fail the node")
        assert "marked this node as failed" in problems(client).get("network", "")
    eventually(lambda: resolves(client, "living") and "network" not in problems(client), SOON_S, "the node recovers")


def test_an_only_server_without_gossip_notices_that_its_local_is_down_too(start_six):
    node = start_six()
    with socket.create_server((HOST, 0)) as application:
        checks = {
            "dead": {"TCP": f"{HOST}:{application.getsockname()[1]}", "Interval": "1s"},
            "living": None,
            "timer": {"TTL": f"{ESTABLISHED_S + 5}s", "Status": "passing"},
        }
        for name, check in checks.items():
            node.api.put("/v1/agent/service/register", {"Name": name, "Check": check}).raise_for_status()
        session = node.api.put("/v1/session/create").json()["ID"]
        eventually(lambda: all(resolves(node, name) for name in checks), SOON_S)
        node.running["gossip"].kill()
        eventually(lambda: not resolves(node, "timer"), ESTABLISHED_S + SOON_S, "the leader has served for long enough")
        assert resolves(node, "living"), "local still runs the checks"
        node.running["local"].kill()
    eventually(lambda: not resolves(node, "dead"), SOON_S, "the dead instance leaves DNS")
    assert node.api.get(f"/v1/session/info/{session}").json(), "the node has lost its session"
    for role in ("gossip", "local"):
        node.start_one(role)
    eventually(lambda: resolves(node, "living"), SOON_S, "the living instance returns")
    eventually(lambda: not resolves(node, "dead"), SOON_S, "its check has run")
