"""A WAN federation with access control and encrypted gossip: key rotation, and the outage of a whole datacenter."""

from base64 import b64encode

import pytest

from tests.process.harness.fleet import AGENTS, Fleet
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]

SOON_S = 60.0
FIRST, SECOND, THIRD = (b64encode(bytes([number]) * 32).decode() for number in (1, 2, 3))
KEYRING = "/v1/operator/keyring"
ACL = """-hcl=primary_datacenter = "dc1"
acl { enabled = true  default_policy = "deny"  enable_token_replication = true  tokens { default = "root"  %s = "root" } }"""


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    """A server and a client in dc1, and a server in dc2."""
    directory, flags = tmp_path_factory.mktemp("outage"), ("-retry-interval-wan=1s", f"-encrypt={FIRST}")
    one = Fleet(directory, AGENTS, block=78, servers=1, flags=[*flags, ACL % "initial_management"])
    join = f"-retry-join-wan={one.servers[0].address}:{one.ports.serf_wan}"
    two = Fleet(directory, AGENTS, block=79, servers=1, datacenter="dc2", flags=[*flags, join, ACL % "replication"])
    client = one.add_client("c1")
    with one.running(), two.running():
        eventually(lambda: client.api.get("/v1/catalog/nodes?dc=dc2").status_code == 200, SOON_S, "dc2 responds")
        yield one.servers[0], client, two.servers[0]


def network_verdict(node):
    return next(each for each in node.api.get("/v1/console/status").json()["verdicts"] if each["subject"] == "network")


def test_a_client_agent_estimates_wan_round_trips(nodes) -> None:
    _, client, _ = nodes
    eventually(lambda: len(client.api.get("/v1/coordinate/datacenters").json()) == 2, SOON_S, "both have coordinates")
    assert "using WAN coordinates" in client.cli("rtt", "-wan", "dc1-s1.dc1", "dc2-s1.dc2")


def test_a_removed_gossip_key_is_gone_in_every_datacenter(nodes) -> None:
    local, client, far = nodes
    for asked, old, new in ((client, FIRST, SECOND), (far, SECOND, THIRD)):
        for method, key in (("POST", new), ("PUT", new), ("DELETE", old), ("DELETE", old)):
            response = asked.api.ask(method, KEYRING, {"Key": key}, within_s=SOON_S)
            assert response.status_code == 200, response.text
        for server in (local, far):
            assert [list(pool["Keys"]) for pool in server.api.get(KEYRING).json()] == [[new], [new]]


def test_an_unreachable_datacenter_is_neither_absent_nor_healthy(nodes) -> None:
    local, client, far = nodes
    far.api.register("db-1", "10.2.0.1", Service={"Service": "db"})

    def finds_db(node) -> bool:
        over_http = node.api.get("/v1/health/service/db?dc=dc2&stale")
        return "10.2.0.1" in over_http.text and node.dns.addresses("db.service.dc2.consul") == ["10.2.0.1"]

    for _ in range(3):  # a first read does not create a view
        eventually(lambda: finds_db(local) and finds_db(client), SOON_S, "before the outage")
    far.hang()
    try:
        eventually(lambda: client.api.get("/v1/status/peers?dc=dc2").text == "No path to datacenter", SOON_S, "gossip has noticed")
        assert client.dns.code("other.service.dc2.consul", within_s=SOON_S) == "SERVFAIL"
        fresh = client.api.get("/v1/health/service/db?dc=dc2", within_s=SOON_S)
        assert (fresh.status_code, fresh.text) == (500, "No path to datacenter")
        for node in (local, client):
            eventually(lambda node=node: "(affected: dc2)." in network_verdict(node)["text"], SOON_S, f"{node.node} warns")
            assert network_verdict(node)["state"] == "warning"
            assert node.api.get("/v1/catalog/datacenters").json() == ["dc1", "dc2"]
            assert finds_db(node)
            missed = node.api.ask("POST", KEYRING, {"Key": FIRST}, within_s=SOON_S)
            assert missed.status_code == 500
            assert "dc2 (LAN) error: No path to datacenter" in missed.text
    finally:
        far.go_on()
    far.cli("join", "-wan", f"{local.address}:{local.ports.serf_wan}")  # gossip itself retries only every 30 s
    eventually(lambda: client.dns.code("other.service.dc2.consul", within_s=SOON_S) == "NXDOMAIN", SOON_S, "dc2 responds again")
    eventually(lambda: "dc2" not in network_verdict(client)["text"], SOON_S, "the warning ends")
