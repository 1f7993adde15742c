"""A reboot of a server whose services share a data directory, where the health checker starts last."""

import json
import socket

import pytest

from tests.support.waiting import eventually

from ..harness.defaults import SOON_S
from ..harness.deployment import HOST, ROLES

pytestmark = [pytest.mark.process, pytest.mark.ci]


@pytest.fixture
def rebooted(start_six):
    """Returns the node without ``local``, and a session. The service ``dead`` was passing, and has not returned."""
    node = start_six()
    with socket.create_server((HOST, 0)) as application:
        check = {"TCP": f"{HOST}:{application.getsockname()[1]}", "Interval": "1s"}
        node.api.put("/v1/agent/service/register", {"Name": "dead", "Check": check}).raise_for_status()
        node.api.put("/v1/agent/service/register", {"Name": "unchecked"}).raise_for_status()
        session = node.api.put("/v1/session/create", {"Behavior": "delete"}).json()["ID"]
        assert node.api.put(f"/v1/kv/lock?acquire={session}").json() is True
        eventually(lambda: node.dns.addresses("dead.service.consul"), SOON_S, "the check passes")
        roles = node.data / "roles.json"
        eventually(lambda: "boot:" in roles.read_text(), SOON_S, "gossip stores the boot ID")
        node.kill()
    roles.write_text(json.dumps({key.replace("boot:", "boot:former-"): value for key, value in json.loads(roles.read_text()).items()}))
    for role in ROLES:
        if role != "local":
            node.start_one(role)
    eventually(lambda: "cluster leadership acquired" in node.output and node.api.put("/v1/kv/written").is_success, SOON_S, "a leader")
    return node, session


def test_a_reboot_keeps_the_sessions(rebooted):
    node, session = rebooted
    node.start()
    lock = node.api.get("/v1/kv/lock")
    assert (lock.status_code, lock.is_success and lock.json()[0].get("Session")) == (200, session)


def test_a_result_from_before_the_reboot_does_not_count(rebooted):
    node, _ = rebooted
    eventually(lambda: node.dns.code("dead.service.consul") == "NXDOMAIN", SOON_S, "DNS drops the old result")
    assert checks(node) == {"serfHealth": "passing", "_node_unchecked": "critical", "service:dead": "passing"}
    node.start()
    eventually(lambda: node.dns.addresses("unchecked.service.consul"), SOON_S, "the node's services return")
    eventually(lambda: checks(node) == {"serfHealth": "passing", "service:dead": "critical"}, SOON_S, "the new result")


def checks(node):
    return {each["CheckID"]: each["Status"] for each in node.api.get(f"/v1/health/node/{node.node}").json()}
