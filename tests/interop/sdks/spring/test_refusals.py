"""Spring Cloud Consul 4.3 does not start if a request is refused. 5.0 and 5.1 start, even with ``fail-fast``, and log no reason."""

import pytest

from tests.interop.sdks.spring.clients import StartError

FAIL_FAST = {"discovery.fail-fast": True, "config.fail-fast": True}


def assert_refused(scene, starting, reason):
    if scene.ignores_refusals:
        with starting as application:
            assert application.get("/actuator/health")["status"] == "UP"
            assert application.warnings == []
            assert scene.instances() == []
    else:
        with pytest.raises(StartError, match=reason), starting:
            pass


def test_a_token_that_may_not_register(scene):
    assert_refused(scene, scene.application(scene.token(scene.may_see_nodes), FAIL_FAST), "statusCode=403")


def test_prefer_agent_address_needs_an_agent(scene):
    starting = scene.application(scene.token(scene.may_register), {**FAIL_FAST, "discovery.prefer-agent-address": True})
    if scene.layout == "replica":
        assert_refused(scene, starting, "statusCode=400.*Address")
    else:
        with starting:
            scene.wait_for("passing")
            assert scene.instances()[0]["Service"]["Address"] == ""
