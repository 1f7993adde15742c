"""An application finds the instances of another service, and its catalog watch notices their changes."""

import pytest

from tests.interop.sdks.spring.clients import RELEASES, WITH_APACHE, wait_for_poll
from tests.interop.sdks.spring.scene import UNREGISTERED, WAIT_S
from tests.support.waiting import eventually


def register(scene, number, **more):
    check = {"TTL": "1h", "Status": "passing"}
    service = {"Name": scene.name, "ID": f"{scene.name}-{number}", "Address": f"127.0.0.{number}", "Port": 8080, "Check": check}
    scene.api.put("/v1/agent/service/register", service | more).raise_for_status()


@pytest.mark.parametrize("client", RELEASES + WITH_APACHE, ids=str)
def test_discovery_and_the_catalog_watch_follow_the_instances(scene):
    def found():
        return sorted(instance["host"] for instance in application.get(f"/services/{scene.name}"))

    def assert_watch_notices(change):
        wait_for_poll("catalog", application)
        before = application.get("/catalog-index")
        change()
        eventually(lambda: application.get("/catalog-index") > before, WAIT_S, "the watch has a new index")

    register(scene, 2, Meta={"zone": "a"})
    scene.wait_for("passing")
    properties = {**UNREGISTERED, "discovery.query-passing": True, "discovery.catalog-services-watch-timeout": 1}
    with scene.application(scene.token(scene.may_read + scene.may_see_nodes), properties) as application:
        assert application.get("/services") == [scene.name]
        assert application.get(f"/services/{scene.name}") == [
            {"id": f"{scene.name}-2", "host": "127.0.0.2", "port": 8080, "metadata": {"zone": "a"}}
        ]
        assert application.get("/services/absent") == []
        assert application.get("/actuator/health")["components"]["consul"]["status"] == "UP"

        assert_watch_notices(lambda: register(scene, 3))
        eventually(lambda: found() == ["127.0.0.2", "127.0.0.3"], WAIT_S)
        scene.api.put(f"/v1/agent/check/fail/service:{scene.name}-2").raise_for_status()
        eventually(lambda: found() == ["127.0.0.3"], WAIT_S)
        assert_watch_notices(lambda: scene.api.put(f"/v1/agent/service/deregister/{scene.name}-3").raise_for_status())
        eventually(lambda: found() == [], WAIT_S)
        assert application.warnings == []


def test_a_query_with_tags_a_datacenter_and_stale_reads(scene):
    register(scene, 2, Tags=["blue"])
    register(scene, 3, Tags=["blue", "v2"])
    scene.wait_for("passing", "passing")
    properties = {
        **UNREGISTERED,
        f"discovery.server-list-query-tags.{scene.name}": "blue,v2",
        f"discovery.datacenters.{scene.name}": "dc1",
        "discovery.consistency-mode": "stale",
    }
    with scene.application(scene.token(scene.may_read + scene.may_see_nodes), properties) as application:
        assert [instance["host"] for instance in application.get(f"/services/{scene.name}")] == ["127.0.0.3"]
