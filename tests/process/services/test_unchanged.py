"""Reads that reuse a response or a barrier show each change at once."""

import signal

import httpx
import pytest

from tests.support.waiting import eventually

from ..harness.deployment import HOST, durable_agent, six_processes
from ..harness.hints import saved_reads

pytestmark = [pytest.mark.process, pytest.mark.ci]

TOKEN = "aaaaaaaa-0000-4000-8000-000000000001"
ACL = f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{TOKEN}" agent = "{TOKEN}" dns = "{TOKEN}" }} }}'
MEMBERS, SERVICES = "/v1/agent/members", "/v1/agent/services"


def repeated(node, path):
    """Returns the response, after checking that the cached ones equal the first."""
    responses = [node.api.get(path) for _ in range(6)]
    assert len({(each.status_code, each.content, frozenset(each.headers)) for each in responses}) == 1
    return responses[-1]


def wait_until_reused(node, path, reads=200):
    goal = saved_reads(node, "response") + reads
    eventually(lambda: repeated(node, path) and saved_reads(node, "response") > goal, 30, "the metric counts them")


@pytest.fixture(scope="module", params=[durable_agent, six_processes])
def node(request, tmp_path_factory):
    node = request.param(tmp_path_factory.mktemp("unchanged"), ACL)
    node.api.act_for(TOKEN)
    try:
        node.start()
        yield node
    finally:
        node.stop()


@pytest.mark.parametrize("path", [MEMBERS, SERVICES, "/v1/status/leader"])
def test_responses_are_reused(node, path):
    wait_until_reused(node, path)


def test_registrations_are_visible(node):
    for port in range(1, 10):
        node.api.put("/v1/agent/service/register", {"Name": "web", "Port": port})
        assert repeated(node, SERVICES).json()["web"]["Port"] == port
        node.api.put("/v1/agent/service/deregister/web")
        assert repeated(node, SERVICES).json() == {}


def test_a_join_and_a_leave_are_visible(node, tmp_path):
    other = durable_agent(tmp_path, ACL, "-server=false", "-bootstrap=false", node="other")
    try:
        other.start_one("agent")
        other.wait_until_live("agent")
        eventually(lambda: repeated(node, MEMBERS) and node.api.put(f"/v1/agent/join/{HOST}:{other.ports.serf_lan}").is_success, 30, "join")
        assert "other" in node.api.get(MEMBERS).text
    finally:
        other.stop()
    node.api.get(MEMBERS)
    node.api.put("/v1/agent/force-leave/other").raise_for_status()
    assert [each["Status"] for each in node.api.get(MEMBERS).json() if each["Name"] == "other"] != [1]


def test_a_revoked_permission_is_visible(node):
    node.api.put("/v1/agent/service/register", {"Name": "secret"})
    node.api.put("/v1/kv/secret", 1)
    rules = "\n".join(f'{kind}_prefix "" {{ policy = "read" }}' for kind in ("node", "service", "key"))
    policy = node.api.put("/v1/acl/policy", {"Name": "reader", "Rules": rules}).json()["ID"]
    query = "?token=" + node.api.put("/v1/acl/token", {"Policies": [{"ID": policy}]}).json()["SecretID"]
    for path in (MEMBERS, SERVICES, "/v1/kv/secret") * 6:
        assert node.api.get(path + query).json()
    assert not httpx.get(f"http://{node.http_address}{SERVICES}", trust_env=False).json()
    node.api.ask("DELETE", f"/v1/acl/policy/{policy}").raise_for_status()
    assert node.api.get(f"/v1/kv/secret{query}").status_code == 403
    assert (node.api.get(MEMBERS + query).json(), node.api.get(SERVICES + query).json()) == ([], {})


@pytest.mark.parametrize("query", ["", "?raw", "?pretty"])
def test_a_repeated_key_is_read_as_a_consistent_read_does(node, query):
    path = f"/v1/kv/hot{len(query)}"
    for method, value in [("PUT", 1), ("PUT", 2), ("DELETE", None), ("PUT", 3), ("PUT", "x" * 400_000)]:
        node.api.ask(method, path, value).raise_for_status()
        default, consistent = repeated(node, path + query), node.api.get(f"{path}{query or '?'}&consistent")
        assert (default.content, default.headers["X-Consul-Index"]) == (consistent.content, consistent.headers["X-Consul-Index"])


def test_separate_services_reuse_barriers_for_keys(node):
    if "gossip" not in node.running:
        pytest.skip("one process sends no barriers")
    node.api.put("/v1/kv/often", 1)
    goal = saved_reads(node, "barrier") + 200
    eventually(lambda: repeated(node, "/v1/kv/often") and saved_reads(node, "barrier") > goal, 30, "the metric counts them")


@pytest.mark.parametrize(("role", "path"), [("local", "/v1/agent/checks"), ("catalog", "/v1/acl/policies"), ("gossip", MEMBERS)])
def test_a_cached_response_ends_if_its_service_hangs(node, role, path):
    if role not in node.running:
        pytest.skip("one process hangs as a whole")

    def fails():
        try:
            return not node.api.get(path, within_s=1).is_success
        except httpx.TimeoutException:
            return True

    wait_until_reused(node, path, 30)
    node.running[role].send(signal.SIGSTOP)
    try:
        eventually(fails, 10, "the old response is no longer served")
    finally:
        node.running[role].send(signal.SIGCONT)
