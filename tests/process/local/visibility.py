"""Checks that an agent's changes are immediately visible in HTTP and DNS."""

import contextlib
from collections.abc import Callable

import dns.rdatatype
import httpx

from tests.support.waiting import eventually

from ..harness.deployment import Deployment
from ..harness.http import PLAIN

ROUNDS = 3


def ports_in_dns(node: Deployment, service: str) -> list[int]:
    response = node.dns.ask(f"{service}.service.consul", "SRV")
    return sorted(item.port for rrset in response.answer if rrset.rdtype == dns.rdatatype.SRV for item in rrset)


def ports_in_http(node: Deployment, service: str) -> list[int]:
    """By another connection than that of the node's ``api``, without a barrier."""
    with contextlib.closing(httpx.Client(base_url=f"http://{node.http_address}", timeout=30.0, **PLAIN)) as client:
        return sorted(each["Service"]["Port"] for each in client.get(f"/v1/health/service/{service}?passing&stale").json())


def assert_each_change_is_seen_at_once(node: Deployment) -> None:
    """Of services, checks, TTL checks and maintenance. Leaves nothing."""
    roles_are_apart = "dns" in node.running
    service = {"Name": "done", "Port": 1, "Check": {"TTL": "10m", "Status": "passing"}}
    put: Callable[..., httpx.Response] = node.api.put
    for number in range(ROUNDS):
        name = f"done{number}"
        for path, body, ports in (
            ("service/register", {**service, "Name": name}, [1]),
            ("service/register", {**service, "Name": name, "Port": 2}, [2]),
            (f"check/fail/service:{name}", None, []),
            (f"check/pass/service:{name}", None, [2]),
            ("check/register", {"Name": f"more{number}", "ServiceID": name, "TTL": "10m"}, []),
            (f"check/deregister/more{number}", None, [2]),
            (f"service/maintenance/{name}?enable=true", None, []),
            (f"service/maintenance/{name}?enable=false", None, [2]),
            ("maintenance?enable=true", None, []),
            ("maintenance?enable=false", None, [2]),
            (f"service/deregister/{name}", None, []),
        ):
            response = put(f"/v1/agent/{path}", body, within_s=10.0)
            assert response.status_code == 200, response.text
            if roles_are_apart:
                for seen in (ports_in_dns, ports_in_http):
                    eventually(lambda seen=seen, name=name, ports=ports: seen(node, name) == ports, 5.0, path)
            assert (path, ports_in_dns(node, name), ports_in_http(node, name)) == (path, ports, ports)
