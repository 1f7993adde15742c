"""A reboot of a server whose services share a data directory, where the health checker starts last."""

import json
import socket
from contextlib import suppress

import dns.exception
import pytest

from tests.support.waiting import eventually

from ..deploy.previous import LAST, NoHistory, commit_of, prepared_version
from ..harness.defaults import SOON_S
from ..harness.deployment import HOST, ROLES

pytestmark = pytest.mark.process


@pytest.fixture
def switched_off(start_six):
    """Returns the stopped node, and a session. The service ``dead`` was passing, and has not returned."""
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
    return node, session


@pytest.fixture
def rebooted(switched_off):
    """The node runs again, without ``local``."""
    node, session = switched_off
    for role in ROLES:
        if role != "local":
            node.start_one(role)
    eventually(lambda: "cluster leadership acquired" in node.output and node.api.put("/v1/kv/written").is_success, SOON_S, "a leader")
    return node, session


@pytest.mark.ci
def test_a_reboot_keeps_the_sessions(rebooted):
    node, session = rebooted
    node.start()
    lock = node.api.get("/v1/kv/lock")
    assert (lock.status_code, lock.is_success and lock.json()[0].get("Session")) == (200, session)


@pytest.mark.ci
def test_a_result_from_before_the_reboot_does_not_count(rebooted):
    node, _ = rebooted
    eventually(lambda: node.dns.code("dead.service.consul") == "NXDOMAIN", SOON_S, "DNS drops the old result")
    assert checks(node) == {"serfHealth": "passing", "_node_unchecked": "critical", "service:dead": "passing"}
    node.start()
    eventually(lambda: node.dns.addresses("unchecked.service.consul"), SOON_S, "the node's services return")
    eventually(lambda: checks(node) == {"serfHealth": "passing", "service:dead": "critical"}, SOON_S, "the new result")
    assert_only_the_leader_removed_its_check(node)


def test_not_even_the_first_response_has_a_result_from_before_the_reboot(switched_off):
    node, _ = switched_off
    for role in ("gossip", "catalog", "dns", "gateway", "consensus"):
        node.start_one(role)

    def first_code():
        for _ in range(100):  # without a pause, because the old result would be served for only 0.1 s
            with suppress(dns.exception.Timeout):
                if (code := node.dns.code("dead.service.consul", within_s=0.1)) != "SERVFAIL":
                    return code
        return None

    assert eventually(first_code, SOON_S, "DNS responds") == "NXDOMAIN"


def test_a_leader_of_the_last_release_returns_the_services_too(rebooted):
    node, _ = rebooted
    current = node.program
    try:
        node.program = prepared_version(commit_of(LAST))
    except NoHistory as reason:
        pytest.skip(str(reason))
    eventually(lambda: "_node_unchecked" in checks(node), SOON_S, "the leader adds its check")
    for role in ("consensus", "catalog"):
        node.running[role].kill()
        node.start_one(role)
    node.program = current
    node.start()
    eventually(lambda: node.dns.addresses("unchecked.service.consul"), SOON_S, "the node's services return")
    assert_only_the_leader_removed_its_check(node)


def assert_only_the_leader_removed_its_check(node):
    """If ``local`` removed it before gossip's tag has changed, the leader would add it again."""
    node.running["catalog"].wait_for_line("is running its checks again")
    assert "_node_unchecked" not in node.running["local"].output


def checks(node):
    return {each["CheckID"]: each["Status"] for each in node.api.get(f"/v1/health/node/{node.node}").json()}
