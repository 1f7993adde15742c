"""A link gets only what its policies show: through the reader's HTTP API, and with its certificate directly at the provider's ports."""

import asyncio
import json
import ssl
from typing import Any

import grpc
import httpx
import pytest

from rostra.agent.admission.exchange import AdmitLink, send_request
from rostra.agent.tls.authority import key_digest, make_key, public_part, read_public_key
from rostra.common.admission.directory import AdmissionDirectory
from rostra.common.admission.invitation import read_link_invitation
from rostra.common.listener.link_rules import LINK_METHODS, ONLY_DISCOVERY
from rostra.common.listener.who_may_call import ROWS
from rostra.common.rpc.caller import LINK_KEY, TOKEN_KEY
from rostra.v1 import catalog_pb2, catalog_stream_pb2, console_pb2, queries_pb2
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub
from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import Machine
from tests.support.ports import free_port
from tests.support.sizes import sized
from tests.support.waiting import eventually

from .clusters import RULES, Pair
from .conftest import ON_ETCD

SERVER_NAME = "server.west.consul"
SERVICES = catalog_stream_pb2.Topic(kind=catalog_stream_pb2.TOPIC_KIND_SERVICES)
LIST_SERVICES = "/rostra.v1.CatalogService/ListServices"
HIDDEN = b"hidden-"
REQUESTS: dict[str, Any] = {
    "Watch": catalog_stream_pb2.WatchRequest(hello={"protocol_min": 1, "protocol_max": 1}),
    "ListTopic": catalog_stream_pb2.ListTopicRequest(topic=SERVICES),
    "ListServiceInstances": catalog_pb2.ListServiceInstancesRequest(service="vault"),
    "WatchServiceInstances": catalog_pb2.WatchServiceInstancesRequest(service="vault"),
    "ListNodeServices": catalog_pb2.ListNodeServicesRequest(node="host-1"),
    "ListChecks": catalog_pb2.ListChecksRequest(node="host-1"),
    "ExecuteQuery": queries_pb2.ExecuteQueryRequest(query="privileged"),
    "ListInstances": console_pb2.ListInstancesRequest(node="host-1"),
    "GetServiceHistory": console_pb2.GetServiceHistoryRequest(service="vault"),
    "GetNodeImpact": console_pb2.GetNodeImpactRequest(node="host-1"),
    "Find": console_pb2.FindRequest(query="hidden"),
}
"""Requests for what the link must not see. The other methods get an empty request."""


@pytest.fixture(scope="module", params=sized(["raft", "split"], full=["raft", "split", ON_ETCD]))
def mode(request: pytest.FixtureRequest) -> str:
    """Only split servers have role ports, and send the mark over the network."""
    return str(request.param)


class DirectReader:
    """Uses an invitation itself, and calls the provider without the reader's filter. It also has the provider's management token."""

    def __init__(self, pair: Pair, name: str) -> None:
        self.provider = provider = pair.provider
        invite, key = read_link_invitation(pair.invite(name)), make_key()
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        request = AdmitLink(invitation=invite.secret, expires_s=invite.expires_s, key=public_part(key).decode())
        response = asyncio.run(send_request(f"{provider.catalogs[0].host}:{provider.site.admission_port}", context, SERVER_NAME, request))
        self.authority = response.authority.encode()
        self.key_and_certificate = key + response.certificate.encode()
        self.credentials = grpc.ssl_channel_credentials(self.authority, key, response.certificate.encode())
        self.mark = (LINK_KEY, f"{response.member} {key_digest(read_public_key(public_part(key))).hex()}")
        self.token = (TOKEN_KEY, provider.site.token)
        self.server_port = f"{(provider.splits[0].consensus if provider.splits else provider.first).host}:{provider.site.ports.server}"

    def connect(self, address: str, node: Machine | None = None) -> grpc.Channel:
        """With ``node``, uses that node's certificate instead."""
        credentials = self.credentials
        if node is not None:
            own = AdmissionDirectory(node.data)
            credentials = grpc.ssl_channel_credentials(self.authority, own.key.read_bytes(), own.certificate.read_bytes())
        return grpc.secure_channel(address, credentials, [("grpc.ssl_target_name_override", SERVER_NAME), ("grpc.enable_http_proxy", 0)])


def response_to(channel: grpc.Channel, path: str, *metadata: tuple[str, str]) -> bytes:
    """Returns the encoded responses; for a watch, only the first."""
    name = path.rpartition("/")[2]
    request = REQUESTS[name].SerializeToString() if path in LINK_METHODS and name in REQUESTS else b""
    call = channel.stream_stream(path)(iter([request]), metadata=metadata, timeout=SOON_S)
    try:
        return next(call) if name.startswith("Watch") else b"".join(call)
    finally:
        call.cancel()


def is_refused(channel: grpc.Channel, path: str, *metadata: tuple[str, str]) -> bool:
    try:
        response_to(channel, path, *metadata)
    except grpc.RpcError as error:
        return error.code() is grpc.StatusCode.UNIMPLEMENTED or error.details() == ONLY_DISCOVERY
    return False


def test_the_certificate_of_a_link_gets_nothing_beyond_its_policies(pair: Pair) -> None:
    provider = pair.provider
    service = {"ID": "hidden-id", "Service": "vault", "Tags": ["hidden-tag"]}
    check = {"Name": "hidden-check", "ServiceID": "hidden-id", "Status": "warning", "Output": "hidden-output"}
    provider.put("/v1/catalog/register", {"Node": "host-1", "Address": "192.0.2.10", "Service": service, "Check": check})
    provider.register("hidden-service")
    provider.put("/v1/kv/hidden-key", "hidden-value")
    provider.put("/v1/session/create", {"Name": "hidden-session"})
    query = {"Name": "privileged", "Token": provider.site.token, "Service": {"Service": "vault"}}
    provider.first.api.ask("POST", "/v1/query", query).raise_for_status()
    reader = DirectReader(pair, "direct")
    paths = {path for path in ROWS if not path.startswith("grpc.", 1)}
    with reader.connect(reader.server_port) as channel:
        assert b"web" in response_to(channel, LIST_SERVICES)
        assert [path for path in LINK_METHODS if HIDDEN in response_to(channel, path, reader.token)] == []
        assert [path for path in paths - LINK_METHODS if not is_refused(channel, path, reader.token)] == []
    for split in provider.splits[:1]:
        for host in split.hosts:
            with reader.connect(f"{host.host}:{split.port}") as channel:
                assert [path for path in paths if not is_refused(channel, path, reader.token)] == []
                assert [path for path in paths if not is_refused(channel, path, reader.mark)] == []
    eventually(lambda: any("refused a call from a linked cluster" in each.output for each in provider.site.machines), SOON_S)


def test_the_certificate_of_a_link_is_anonymous_at_the_public_ports(pair: Pair, tmp_path) -> None:
    provider, reader, https_port = pair.provider, DirectReader(pair, "public"), free_port()
    (tmp_path / "ca.pem").write_bytes(reader.authority)
    (tmp_path / "link.pem").write_bytes(reader.key_and_certificate)
    mutual = {"verify_incoming": True, "ca_file": str(tmp_path / "ca.pem")}
    (tmp_path / "tls.json").write_text(json.dumps({"tls": {"https": mutual, "grpc": mutual | {"use_auto_cert": True}}}))
    agent = provider.client("mutual", f"-https-port={https_port}", f"-config-file={tmp_path}/tls.json")
    with grpc.secure_channel(f"{agent.host}:{provider.site.ports.grpc}", reader.credentials, [("grpc.enable_http_proxy", 0)]) as channel:
        assert b"web" in response_to(channel, LIST_SERVICES, reader.token)
        assert b"web" not in response_to(channel, LIST_SERVICES) + response_to(channel, LIST_SERVICES, reader.mark)
    context = ssl.create_default_context(cafile=tmp_path / "ca.pem")
    context.load_cert_chain(tmp_path / "link.pem")
    with httpx.Client(base_url=f"https://{agent.host}:{https_port}/v1", verify=context, trust_env=False, timeout=SOON_S) as https:
        assert "web" in https.get("catalog/services", headers=[reader.token]).json()
        assert https.get("catalog/services", headers=[reader.mark]).json() == {}
        refused = (https.get("kv/serves"), https.put("kv/new"), https.get("acl/tokens"), https.get("snapshot"), https.get("agent/self"))
        assert {response.status_code for response in refused} == {403}


def test_no_outside_caller_can_set_the_mark(pair: Pair) -> None:
    provider, reader = pair.provider, DirectReader(pair, "marked")
    client = provider.client("c1")
    for machine in (provider.first, client):
        with grpc.insecure_channel(f"{machine.host}:{provider.site.ports.grpc}", [("grpc.enable_http_proxy", 0)]) as channel:
            assert b"web" not in response_to(channel, LIST_SERVICES, reader.mark)
    with reader.connect(reader.server_port, client) as channel:
        assert b"web" not in response_to(channel, LIST_SERVICES, reader.mark)
    for split in provider.splits[:1]:
        with reader.connect(f"{split.catalog.host}:{split.port}", client) as channel, pytest.raises(grpc.RpcError, match="only a server"):
            response_to(channel, LIST_SERVICES, reader.mark)


def test_a_new_key_for_a_link_ends_the_calls_of_the_old_one(pair: Pair) -> None:
    old = DirectReader(pair, "replaced")
    with old.connect(old.server_port) as channel:
        watch = CatalogServiceStub(channel).WatchServiceInstances(catalog_pb2.WatchServiceInstancesRequest(service="web"), timeout=SOON_S)
        assert next(watch).instances
        DirectReader(pair, "replaced")
        with pytest.raises(grpc.RpcError, match="PERMISSION_DENIED"):
            list(watch)
        with pytest.raises(grpc.RpcError, match="revoked or replaced"):
            response_to(channel, LIST_SERVICES)


def test_a_revocation_ends_open_calls_within_two_seconds(pair: Pair) -> None:
    reader = DirectReader(pair, "revoked")
    with reader.connect(reader.server_port) as channel:
        watch = CatalogServiceStub(channel).WatchServiceInstances(catalog_pb2.WatchServiceInstancesRequest(service="web"), timeout=SOON_S)
        assert next(watch).instances
        pair.provider.first.cli("link", "revoke", "revoked")
        eventually(watch.done, 2, "the watch has ended")
        assert watch.code() is grpc.StatusCode.PERMISSION_DENIED


READS = (
    "catalog/services", "catalog/nodes", "catalog/service/web", "catalog/node/host-1", "catalog/node-services/host-1", "health/service/web",
    "health/node/host-1", "health/checks/web", "health/state/any", "internal/ui/services", "console/services", "console/nodes",
)  # fmt: skip
REFUSED = (
    "GET kv/serves", "PUT kv/new", "DELETE kv/serves", "GET session/list", "PUT session/create", "GET query", "GET acl/token/self",
    "GET acl/tokens", "GET snapshot", "GET operator/raft/configuration", "GET operator/autopilot/health", "PUT event/fire/deploy",
    "GET coordinate/nodes", "GET console/locks", "GET operator/usage",
)  # fmt: skip


def test_the_http_api_serves_only_discovery_through_a_link(pair: Pair) -> None:
    pair.link()
    api, wrong = pair.reader.first.api, []
    refused_tokens = {pair.reader.token("only-web", RULES): "service:read", pair.provider.site.token: "ACL not found"}
    for path in READS:
        for options in ("", "&stale", "&near=_agent"):
            response = api.get(f"/v1/{path}?dc=west{options}")
            if not response.is_success or "billing" in response.text:
                wrong.append((path + options, response.status_code, response.text))
        for secret, reason in refused_tokens.items():
            response = api.get(f"/v1/{path}?dc=west", headers={"X-Consul-Token": secret})
            if response.status_code != 403 or reason not in response.text:
                wrong.append((path, response.status_code, response.text))
    for method, path in map(str.split, REFUSED):
        response = api.ask(method, f"/v1/{path}?dc=west")
        if response.status_code != 403:
            wrong.append((f"{method} {path}", response.status_code, response.text))
    assert not wrong, "\n".join(map(str, wrong))
    assert api.put("/v1/catalog/register?dc=west", {"Node": "new", "Address": "192.0.2.1"}).status_code == 403
