"""Spring Cloud Bus uses Consul's events. Its starter and binder are not available for 5.0.5 and 5.1.1.

The binder of 4.3.0 sends no token. It also writes each byte of a message as a decimal number, so even its shortest message is too large.
"""

import json
import uuid

import httpx
import pytest

from tests.interop.sdks.spring.clients import WITH_BUS, StartError
from tests.interop.sdks.spring.scene import UNREGISTERED, WAIT_S
from tests.process.harness.http import PLAIN
from tests.support.pressure import stretched
from tests.support.waiting import eventually

AT_AN_AGENT = pytest.mark.parametrize("layout", ["consul", "agent", "five-processes"], indirect=True, scope="module")


@pytest.fixture
def client():
    return WITH_BUS


@pytest.fixture(autouse=True)
def anonymous_bus(scene):
    with scene.anonymous_token_with('event "springCloudBus" { policy = "write" }'):
        yield


def bus_application(scene):
    """It sends no acknowledgments, because they are too large as well."""
    return scene.application("", UNREGISTERED, spring={"spring.cloud.bus.ack.enabled": False})


def fire(scene, payload):
    url = f"http://{scene.cluster.http_address}/v1/event/fire/springCloudBus"
    return httpx.put(url, content=payload, timeout=stretched(WAIT_S), **PLAIN)


def broadcast_color(scene, color):
    message = {
        "type": "EnvironmentChangeRemoteApplicationEvent",
        "id": str(uuid.uuid4()),
        "originService": "test",
        "destinationService": "**",
        "values": {"color": color},
    }
    fire(scene, json.dumps(message)).raise_for_status()


@AT_AN_AGENT
def test_each_message_arrives_once(scene):
    broadcast_color(scene, "outdated")
    eventually(lambda: scene.api.get("/v1/event/list").json(), WAIT_S, "the agent has the event")
    with bus_application(scene) as application:
        for colors in (["red"], ["green", "blue"], ["white"]):
            for color in colors:
                broadcast_color(scene, color)
            eventually(lambda last=colors[-1]: application.setting("color") == last, WAIT_S, f"{colors} arrive")
        assert application.get("/bus-messages") == ["EnvironmentChangeRemoteApplicationEvent"] * 4


@AT_AN_AGENT
def test_messages_of_400_bytes_fail_and_so_do_all_of_the_binder(scene):
    response = fire(scene, "x" * 400)
    assert (response.status_code, "512 bytes" in response.text) == (500, True), response.text
    with bus_application(scene) as application:
        assert application.request("POST", "/actuator/busrefresh").status_code == 500
        eventually(lambda: any("exceeds configured limit of 512 bytes" in line for line in application.log), WAIT_S)


@pytest.mark.parametrize("layout", ["replica"], indirect=True, scope="module")
def test_the_bus_needs_an_agent(scene):
    with pytest.raises(StartError, match="statusCode=501"), bus_application(scene):
        pass
