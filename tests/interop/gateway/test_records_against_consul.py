"""What a real Consul 1.8.7 and a real agent show after the same writes, and which writes move the index of the list of services."""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.process.harness.deployment import Deployment, dev_agent, dev_consul
from tests.process.harness.http import index_of
from tests.support.waiting import eventually

pytestmark = pytest.mark.interop

UPSTREAM = {"DestinationName": "db", "Datacenter": "dc2", "LocalBindPort": 3, "Config": {"c": True}}
PROXY = {"destination_service_name": "web", "Config": {"a_b": 1}, "Upstreams": [UPSTREAM]}
NODE = {"Node": "far", "Address": "http://192.0.2.1:1"}


def web(service_id: str, **more: Any) -> dict[str, Any]:
    return {**NODE, "Service": {"Service": "web", "ID": service_id, "Tags": ["a"], "Address": "db.example:80", **more}}


WRITES: list[tuple[str, dict[str, Any]]] = [
    ("register", web("1", Weights={"Passing": 3})),
    ("register", web("2", Address="[2001:db8::1]", Meta={"external-source": "nomad"})),
    ("register", web("3")),
    ("register", web("3")),
    ("register", web("3", Port=1)),
    ("register", {**NODE, "Check": {"Name": "of node", "Status": "warning"}}),
    ("register", {**NODE, "Check": {"Name": "of 1", "ServiceID": "1"}}),
    ("register", {**NODE, "NodeMeta": {"a": "b"}}),
    ("deregister", {"Node": "far", "ServiceID": "3"}),
    ("register", {**NODE, "Service": {"Service": "proxy", "Kind": "connect-proxy", "Port": 1, "Proxy": PROXY}}),
    ("register", {**NODE, "Service": {"Service": "native", "Connect": {"Native": True}}}),
]


@pytest.fixture(scope="module")
def both(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Deployment, Deployment]]:
    with dev_consul(tmp_path_factory.mktemp("consul")) as consul:
        ours = dev_agent(tmp_path_factory.mktemp("rostra"))
        try:
            ours.start()
            yield ours, consul
        finally:
            ours.stop()


def without(records: list[dict[str, Any]], *names: str) -> list[dict[str, Any]]:
    return [{name: value for name, value in record.items() if name not in names} for record in records]


def test_the_same_writes_move_the_index_and_leave_the_same_records(both: tuple[Deployment, Deployment]) -> None:
    def observe(agent: Deployment) -> Any:
        api, moved = agent.api, []
        agent.api.put("/v1/agent/service/register", {"Name": "first"})  # returns after the agent has registered its own service
        for verb, body in WRITES:
            before = index_of(api.get("/v1/catalog/services"))
            assert api.put(f"/v1/catalog/{verb}", body).status_code == 200
            moved.append(index_of(api.get("/v1/catalog/services")) > before)
        paths = ("catalog/service/web", "catalog/service/proxy", "catalog/service/native", "internal/ui/services?filter=Node.Node==far")
        return [
            moved,
            *(each for path in paths for each in without(api.get(f"/v1/{path}").json(), "CreateIndex", "ModifyIndex", "Datacenter")),
        ]

    for ours, theirs in zip(*map(observe, both), strict=True):
        assert ours == theirs


def test_checks_get_the_new_tags_of_their_service(both: tuple[Deployment, Deployment]) -> None:
    for agent in both:
        for tags in (["canary"], ["live"]):
            service = {"Name": "tagged", "Tags": tags, "Check": {"TTL": "1h"}}
            assert agent.api.put("/v1/agent/service/register", service).status_code == 200
            eventually(
                lambda api=agent.api, tags=tags: [each["ServiceTags"] for each in api.get("/v1/health/checks/tagged").json()] == [tags], 10
            )
