"""An application registers, reports its health and deregisters. Its token has only ``service:write``."""

import pytest

from tests.interop.sdks.spring.clients import RELEASES, SPRING_4_3, WITH_APACHE
from tests.interop.sdks.spring.scene import HEARTBEATS, REREGISTER, WAIT_S
from tests.support.waiting import eventually


def test_the_default_http_check_follows_the_health_until_the_shutdown(scene):
    properties = {"discovery.tags": "blue,v2", "discovery.metadata.owner": "shop", "discovery.health-check-critical-timeout": "10m"}
    with scene.application(scene.token(scene.may_register), properties) as application:
        scene.wait_for("passing")
        (instance,) = scene.instances()
        service = instance["Service"]
        assert (service["ID"], service["Address"], service["Port"]) == (application.default_id, "127.0.0.1", application.port)
        assert (service["Tags"], service["Meta"]) == (["blue", "v2"], {"owner": "shop", "secure": "false"})
        assert [check["Type"] for check in instance["Checks"] if check["ServiceID"]] == ["http"]

        application.set_ready(ready=False)
        scene.wait_for("critical")
        assert any("/actuator/health: 503" in check["Output"] for check in scene.instances()[0]["Checks"])
        application.set_ready(ready=True)
        scene.wait_for("passing")
        assert application.warnings == []
    scene.wait_for()
    assert scene.instances() == []


@pytest.mark.parametrize("client", RELEASES + WITH_APACHE, ids=str)
def test_heartbeats_follow_the_health_until_the_shutdown(scene):
    with scene.application(scene.token(scene.may_register), HEARTBEATS) as application:
        scene.wait_for("passing")
        application.set_ready(ready=False)
        scene.wait_for("critical")
        application.set_ready(ready=True)
        scene.wait_for("passing")
        assert application.warnings == []
    scene.wait_for()
    assert scene.instances() == []


def test_out_of_service_is_maintenance_mode(scene):
    """All releases read the status without their token, and 4.3 also sets it without. Those requests need the anonymous token."""

    def set_status(status):
        return application.request("POST", "/actuator/serviceregistry", {"status": status}).is_success

    def status():
        return application.request("GET", "/actuator/serviceregistry").raise_for_status().text

    with scene.application(scene.token(scene.may_register), HEARTBEATS) as application:
        scene.wait_for("passing")
        if scene.client == SPRING_4_3:
            assert not set_status("OUT_OF_SERVICE")
            eventually(lambda: any("statusCode=403" in line for line in application.warnings), WAIT_S)
            anonymous = scene.may_register
        else:
            assert set_status("OUT_OF_SERVICE")
            scene.wait_for("passing", "critical")
            assert status() == "UP"
            anonymous = scene.may_read

        with scene.anonymous_token_with(anonymous + scene.may_see_nodes):
            eventually(lambda: set_status("OUT_OF_SERVICE") and status() == "OUT_OF_SERVICE", WAIT_S)
            scene.wait_for("passing", "critical")
            assert set_status("UP")
            scene.wait_for("passing")
            assert status() == "UP"


def test_a_removed_instance_registers_again_only_in_spring_4(scene):
    with scene.application(scene.token(scene.may_register), REREGISTER) as application:
        scene.wait_for("passing")
        scene.api.put(f"/v1/agent/service/deregister/{application.default_id}").raise_for_status()
        if scene.ignores_refusals:
            application.wait_for_refused_heartbeats()
            scene.wait_for()
        else:
            eventually(lambda: application.refused_heartbeats, WAIT_S, "a heartbeat fails")
            scene.wait_for("passing")
