"""``rostra explain`` and ``rostra changes`` with a real node."""

import json
import re
from collections.abc import Iterator

import dns.message
import dns.query
import pytest

from .harness.deployment import HOST, Deployment

pytestmark = [pytest.mark.ci, pytest.mark.process]

TTL = {"Name": "alive", "TTL": "10m"}
INSTANCES = {
    "shop-1": {"Port": 8001},
    "shop-2": {"Port": 8002, "Check": TTL},
    "shop-3": {"Port": 8003},
    "shop-4": {"Port": 8004, "Address": "shop.example.org"},
    "shop-5": {"Port": 8005, "Address": "10.0.0.300"},
}


@pytest.fixture
def shop(node: Deployment) -> Iterator[Deployment]:
    """A service whose instances are left out of DNS for each reason, or not."""
    for name, more in INSTANCES.items():
        body = {"ID": name, "Name": "shop", "Address": "10.0.0.9", **more}
        assert node.api.put("/v1/agent/service/register", body).status_code == 200
    assert node.api.put("/v1/agent/service/maintenance/shop-3?enable=true&reason=disk%20swap").status_code == 200
    yield node
    for name in INSTANCES:
        assert node.api.put(f"/v1/agent/service/deregister/{name}").status_code == 200


def answered_ports(node: Deployment) -> set[int]:
    """The instances in DNS."""
    response = dns.query.tcp(dns.message.make_query("shop.service.consul", "SRV"), HOST, port=node.ports.dns, timeout=10)
    return {record.port for rrset in response.answer for record in rrset}


def test_explain_says_what_dns_answers_and_why_not(shop: Deployment) -> None:
    text = shop.cli("explain", "-all", "shop")
    assert text.splitlines()[0] == "shop: 2 of 5 instances are in DNS (shop.service.consul)"
    found = {line.split()[0]: re.split(r"  +", line) for line in text.splitlines()[3:]}
    assert {name: cells[3] for name, cells in found.items()} == {
        "shop-1": "yes", "shop-2": "no", "shop-3": "no", "shop-4": "partly", "shop-5": "no"
    }  # fmt: skip
    assert found["shop-2"][-1] == 'check "alive" is critical'
    assert found["shop-3"][-1] == "in maintenance: disk swap"
    assert found["shop-5"][-1] == 'the address "10.0.0.300" is neither an IP address nor a host name'
    assert answered_ports(shop) == {8001, 8004}


def test_a_check_that_passes_brings_an_instance_back_at_once(shop: Deployment) -> None:
    """Each response shows the change before it, also in a process that gets the catalog from another."""
    for state, ports in (("pass", {8001, 8002, 8004}), ("fail", {8001, 8004})) * 3:
        assert shop.api.put(f"/v1/agent/check/{state}/service:shop-2?note=because").status_code == 200
        explained = json.loads(shop.cli("explain", "-all", "-format=json", "shop"))
        assert {row["port"] for row in explained["rows"] if row["dns"]["answered"]} == answered_ports(shop) == ports
    assert 'check "alive" is critical: because' in shop.cli("explain", "shop")


def test_changes_shows_what_happened_in_order(shop: Deployment) -> None:
    for state in ("pass", "fail"):
        assert shop.api.put(f"/v1/agent/check/{state}/service:shop-2?note=because").status_code == 200
    lines = [line.partition("  ")[2] for line in shop.cli("changes", "-last=1m", "-service=shop", "shop-2").splitlines()]
    assert lines[-3:] == [
        f"instance shop-2 of shop on {shop.node}: registered, critical: 10.0.0.9  [by the agent]",
        f'check "service:shop-2" of shop on {shop.node}: critical → passing: because  [by the agent]',
        f'check "service:shop-2" of shop on {shop.node}: passing → critical: because  [by the agent]',
    ]
    newest = json.loads(shop.cli("changes", "-format=json", "-kind=check", "-node", shop.node))[-1]
    assert (newest["before"], newest["after"], newest["instances"]) == ("passing", "critical", 1)
