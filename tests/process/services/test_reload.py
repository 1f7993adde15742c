"""Every reloadable key takes effect in a running agent, and in separate processes."""

import json
from queue import SimpleQueue

import grpc
import pytest

from rostra.config.key import Kind
from rostra.config.keys import SETTINGS
from rostra.envoy.v3.discovery_pb2 import DiscoveryRequest, DiscoveryResponse
from rostra.v1.agent_pb2 import ReloadRequest
from rostra.v1.agent_pb2_grpc import AgentServiceStub
from rostra.xds.resources import ENDPOINTS, METHOD, SERVICE
from tests.support.pressure import stretched
from tests.support.waiting import eventually

from ..harness.defaults import SOON_S
from ..harness.deployment import durable_agent, six_processes

pytestmark = [pytest.mark.process, pytest.mark.ci]

TOKEN = "aaaaaaaa-0000-4000-8000-000000000001"
OPEN_ACLS = f'acl {{ enabled = true default_policy = "allow" tokens {{ initial_management = "{TOKEN}" }} }}'
ALL_READERS = f'-hcl={OPEN_ACLS} telemetry {{ statsd_address = "127.0.0.1:9" }}'
VALUES = {
    "node_meta": {"rack": "r1"},
    "service": {"name": "web"},
    "services": [{"name": "web"}],
    "check": {"name": "alive", "ttl": "1h"},
    "checks": [{"name": "alive", "ttl": "1h"}],
    "watches": [{"type": "nodes", "args": ["true"]}],
    "recursors": ["127.0.0.9"],
    "dns_config.service_ttl": {"*": "5s"},
    "dns_config.allow_recursion": ["127.0.0.0/8"],
    "http_config.web_origins": ["https://ops.example"],
    "log_level": "debug",
    "telemetry.prefix_filter": ["-consul.raft"],
}
ALIASES = {
    "limits.http_max_request_body_size": "http_config.max_body_bytes",
    "http_config.read_header_timeout": "http_config.header_timeout",
    "http_config.read_timeout": "http_config.body_timeout",
}


def other_value(key):
    if key.path in VALUES:
        return VALUES[key.path]
    if key.kind is Kind.INT:
        return key.default + 1
    if key.choices:
        return next(each for each in key.choices if each != key.default)
    return {Kind.BOOL: not key.default, Kind.FLOAT: 1000, Kind.DURATION: "77s", Kind.SECRET: TOKEN}[key.kind]


def reload(node, values):
    """Replaces the configuration file, and returns the applied keys and those that need a restart."""
    document = {}
    for path, value in values.items():
        *tables, name = path.split(".")
        table = document
        for each in tables:
            table = table.setdefault(each, {})
        table[name] = value
    (node.directory / "reloaded.json").write_text(json.dumps(document))
    with grpc.insecure_channel(node.grpc_address) as channel:
        response = AgentServiceStub(channel).Reload(ReloadRequest(), timeout=stretched(SOON_S))
    return set(response.applied), set(response.needs_restart)


@pytest.fixture(scope="module", params=[durable_agent, six_processes])
def running(request, tmp_path_factory):
    directory = tmp_path_factory.mktemp("reload")
    (directory / "reloaded.json").write_text("{}")
    deployment = request.param(directory, ALL_READERS, f"-config-file={directory}/reloaded.json")
    try:
        deployment.start()
        yield deployment
    finally:
        deployment.stop()


@pytest.fixture
def node(running):
    reload(running, {})
    return running


def test_every_reloadable_key_has_a_reader(node):
    for key in (each for each in SETTINGS.values() if each.reloadable):
        expected = {key.path, key.deprecated or ALIASES.get(key.path, key.path)}
        assert reload(node, {key.path: other_value(key)}) == (expected, set())
        assert reload(node, {}) == (expected, set())


def test_node_meta_reaches_the_catalog_and_can_be_removed(node):
    for meta in ({"rack": "r1"}, {}):
        reload(node, {"node_meta": meta})
        assert node.api.get("/v1/agent/self").json()["Meta"].get("rack") == meta.get("rack")
        eventually(lambda meta=meta: len(node.api.get("/v1/catalog/nodes?node-meta=rack:r1").json()) == len(meta), SOON_S)


def test_only_passing_reaches_dns_and_an_open_xds_stream(node):
    services = [
        {"id": status, "name": "web", "address": address, "port": 80, "check": {"ttl": "1h", "status": status}}
        for status, address in (("passing", "127.0.9.1"), ("warning", "127.0.9.2"))
    ]
    reload(node, {"services": services})
    eventually(lambda: len(node.api.get("/v1/health/service/web").json()) == 2, SOON_S)
    requests = SimpleQueue()
    requests.put(DiscoveryRequest(type_url=ENDPOINTS, resource_names=["web"]))
    with grpc.insecure_channel(node.grpc_address) as channel:
        method = channel.stream_stream(f"/{SERVICE}/{METHOD}", DiscoveryRequest.SerializeToString, DiscoveryResponse.FromString)
        responses = method(iter(requests.get, None), timeout=stretched(SOON_S))
        try:
            for only_passing in (False, True, False):
                reload(node, {"services": services, "dns_config.only_passing": only_passing})
                response = next(responses)
                assert (b"127.0.9.2" not in response.SerializeToString()) is only_passing
                assert len(node.dns.addresses("web.service.consul")) == (1 if only_passing else 2)
                receipt = {"version_info": response.version_info, "response_nonce": response.nonce}
                requests.put(DiscoveryRequest(type_url=ENDPOINTS, resource_names=["web"], **receipt))
        finally:
            requests.put(None)


def test_an_invalid_definition_changes_nothing(node):
    limit = {"limits.kv_max_value_size": 4, "node_meta": {"rack": "r1"}}
    with pytest.raises(grpc.RpcError, match=r"(?i)script"):
        reload(node, {**limit, "check": {"name": "script", "args": ["true"], "interval": "1s"}})
    assert node.api.put("/v1/kv/a", 12345).is_success
    assert "rack" not in node.api.get("/v1/agent/self").json()["Meta"]
    assert reload(node, limit) == (set(limit), set())
    assert node.api.put("/v1/kv/a", 12345).status_code == 413


def test_a_key_that_needs_a_restart_keeps_its_value_beside_a_reloaded_one(node):
    assert reload(node, {"domain": "other", "dns_config.node_ttl": "5s"}) == ({"dns_config.node_ttl"}, {"domain"})
    assert node.dns.addresses(f"{node.node}.node.consul") == [node.address]
